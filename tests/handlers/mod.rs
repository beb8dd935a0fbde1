//! The handler host against real components, most of them hostile: one fixture guest for each behaviour.

mod asks;
mod cases;
mod cloudflare;
mod dns_cloudflare;
mod dns_contract;
mod dns_hetzner;
mod dns_powerdns;
mod fit;
mod frozen;
mod hostile;
mod http;
mod load;
mod local;
pub(crate) mod oauth;
mod parallel;
#[allow(dead_code, reason = "only tests/external starts Debian's server")]
mod powerdns;
#[allow(dead_code, reason = "only tests/external has the component in Python")]
mod powerdns_suite;
mod priority;
mod proxied;
mod script;
mod script_hostile;
mod secrets;
mod server;
mod short;
mod state;
mod stock;
mod webhook;
mod weight;
