//! Clusters of real `picored run` processes on loopback addresses. Nodes join, leave, die, hang, and get malicious
//! input.
//!
//! Each test has its own cluster, and waits for log lines of the nodes and answers of their admin sockets. Tests of one
//! function or one node are beside their code, in `src`.
#![cfg(target_os = "linux")]

mod authors;
mod cache;
mod certificates;
mod chat;
mod chosen;
mod compilation;
mod components;
mod connections;
mod drop_ins;
mod durable;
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
pub(crate) mod node;
mod oauth;
mod observe;
mod operator;
mod operator_key;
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
mod scripts;
mod secrets;
mod site;
mod stale_proxy;
mod status;
mod swaps;
mod sync;
mod three_nodes;
mod turns;
mod upgrade;
mod values;
mod warm_cache;
mod website;
mod why;
mod witness;
mod zone_writes;

/// The gossip profile of the nodes, unless a test needs another one. It shortens each wait for a death or an election.
const PROFILE: &str = "local";
