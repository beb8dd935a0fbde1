//! The handler host against real components, most of them hostile: one fixture guest for each behaviour.

#![allow(clippy::unwrap_used)] // Helpers of tests are tests, which clippy.toml cannot know.

mod asks;
mod cases;
mod cloudflare;
#[path = "../debian_powerdns/mod.rs"]
mod debian_powerdns;
mod dns_cloudflare;
mod dns_contract;
mod dns_hetzner;
mod dns_powerdns;
#[path = "../executable/mod.rs"]
mod executable;
mod fit;
mod frozen;
mod hostile;
mod http;
mod load;
mod local;
mod parallel;
#[allow(dead_code, reason = "only tests/external starts Debian's server")]
mod powerdns;
#[allow(dead_code, reason = "only tests/external has the component in Python")]
mod powerdns_suite;
mod priority;
mod proxied;
#[path = "../proxy/mod.rs"]
mod proxy;
mod script;
#[path = "../script_engine/mod.rs"]
mod script_engine;
mod script_hostile;
mod secrets;
mod server;
mod short;
mod state;
mod stock;
mod support;
#[path = "../wait/mod.rs"]
mod wait;
mod webhook;
mod weight;
