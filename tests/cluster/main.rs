//! Clusters of real `picored run` processes on loopback addresses. Nodes join, leave, die, hang, and get malicious
//! input.
//!
//! Each test has its own cluster, and waits for log lines of the nodes and answers of their admin sockets. Tests of one
//! function or one node are beside their code, in `src`.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod cache;
mod certificates;
mod compilation;
mod components;
mod connections;
mod drop_ins;
mod durable;
#[path = "../executable/mod.rs"]
mod executable;
mod failure;
mod fence;
mod files;
mod handler_command;
mod handlers;
mod health;
mod hostile;
mod join;
mod keys;
mod laptop;
mod lock;
mod node;
mod observe;
mod operator;
mod operator_key;
#[path = "../ports/mod.rs"]
mod ports;
mod reach;
mod record;
mod recording;
mod refusal;
mod registry;
mod released;
mod releases;
mod reload;
mod restart;
mod rollouts;
#[path = "../script_engine/mod.rs"]
mod script_engine;
mod scripts;
mod secrets;
#[path = "../shelf/mod.rs"]
mod shelf;
mod site;
mod status;
#[allow(dead_code, reason = "only its host is used here")]
#[path = "../handlers/support.rs"]
mod support;
mod swaps;
mod sync;
#[allow(dead_code, reason = "the tests of `init` use the rest")]
#[path = "../cli/terminal.rs"]
mod terminal;
mod three_nodes;
mod upgrade;
mod values;
#[path = "../wait/mod.rs"]
mod wait;
mod warm_cache;
mod website;
mod why;
mod witness;
mod zone_writes;
