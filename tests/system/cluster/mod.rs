//! Clusters of real `picored run` processes on loopback addresses. Nodes join, leave, die, hang, and get malicious
//! input.
//!
//! Each test has its own cluster, and waits for log lines of the nodes and answers of their admin sockets. Tests of one
//! function or one node are beside their code, in `src`.

mod authors;
mod cache;
mod certificates;
mod chosen;
mod compilation;
mod connections;
mod descriptions;
mod dns_scripts;
mod drill;
mod drop_ins;
mod durable;
mod failure;
mod fence;
mod files;
mod frozen;
mod handlers;
mod health;
mod hostile;
mod join;
mod keys;
mod lock;
mod oauth;
mod observe;
mod operator;
mod operator_key;
mod problems;
mod programs;
mod reach;
mod record;
mod recording;
mod refusal;
mod registry;
mod released;
mod releases;
mod reload;
mod replacement;
mod restart;
mod roles;
mod rollouts;
mod scripts;
mod secrets;
mod stale_proxy;
mod status;
mod swaps;
mod sync;
mod three_nodes;
mod turns;
mod upgrade;
mod values;
mod why;
mod witness;
mod zone_writes;
