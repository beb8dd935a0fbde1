//! The handler host against real components, most of them hostile: one fixture guest for each behaviour.

mod asks;
mod budget;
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
mod plain;
mod priority;
mod proxied;
mod rpc;
mod script;
mod script_hostile;
mod secrets;
mod short;
mod state;
mod stock;
mod webhook;
mod weight;
