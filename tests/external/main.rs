//! Tests that need other programs: Chromium, PowerDNS, nginx, a registry, moto, `man` and more. A missing program is a
//! failure, so plain `cargo test` leaves this target out. `.ci/install` installs the programs, and `.ci/run` runs the
//! tests.
//!
//! Clusters here use the tolerant gossip profile `lan`, because they share the machine with browsers and servers.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod addresses;
mod alerts;
mod checks;
mod demo;
mod dns_powerdns;
mod generated;
mod init;
mod live;
mod maintenance;
mod notices;
mod oauth;
mod page;
mod plain;
mod publish;
mod publish_and_roll_out;
mod recipes;
mod registry;
mod release;
mod rfc2136;
mod route53;
mod several_names;
mod short;
mod signing;
mod standby;
mod trio;
