//! Tests that need other programs: Chromium, PowerDNS, nginx, a registry, moto, `man` and more. A missing program is a
//! failure, so plain `cargo test` leaves this target out. `.ci/install` installs the programs, and `.ci/run` runs the
//! tests.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod addresses;
mod alerts;
mod checks;
mod dns_powerdns;
#[path = "../executable/mod.rs"]
mod executable;
mod generated;
mod init;
mod maintenance;
mod namespaces;
mod notices;
mod oauth;
mod page;
mod publish;
mod publish_and_roll_out;
mod recipes;
mod registry;
mod rfc2136;
mod route53;
mod several_names;
mod short;
mod standby;
mod trio;

// Helpers of the target `all`, which uses the parts that are dead code here.
#[path = "../handlers/cases.rs"]
mod cases;
#[path = "../cluster/chat.rs"]
mod chat;
#[allow(dead_code)]
#[path = "../cluster/components.rs"]
mod components;
#[path = "../debian_powerdns/mod.rs"]
mod debian_powerdns;
#[path = "../cluster/handler_command.rs"]
mod handler_command;
#[path = "../cluster/laptop.rs"]
mod laptop;
#[allow(dead_code)]
#[path = "../cluster/node.rs"]
mod node;
#[path = "../ports/mod.rs"]
mod ports;
#[path = "../handlers/powerdns.rs"]
mod powerdns;
#[path = "../handlers/powerdns_suite.rs"]
mod powerdns_suite;
#[path = "../script_engine/mod.rs"]
mod script_engine;
#[allow(dead_code)]
#[path = "../handlers/server.rs"]
mod server;
#[allow(dead_code)]
#[path = "../cluster/site.rs"]
mod site;
#[allow(dead_code)]
#[path = "../support/mod.rs"]
mod support;
#[path = "../wait/mod.rs"]
mod wait;
#[allow(dead_code)]
#[path = "../cluster/warm_cache.rs"]
mod warm_cache;
#[allow(dead_code)]
#[path = "../cluster/website.rs"]
mod website;

/// The gossip profile of the nodes. They share the machine with browsers and servers, so they get the more tolerant one.
const PROFILE: &str = "lan";
