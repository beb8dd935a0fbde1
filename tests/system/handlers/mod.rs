//! The built-in handlers against imitations of their providers, and the parts of the host that depend on real time.

mod advice;
mod asks;
mod budget;
mod cloudflare;
mod dns_cloudflare;
mod dns_contract;
mod dns_hetzner;
mod dns_powerdns;
mod frozen;
mod instances;
mod local;
pub(crate) mod oauth;
mod output;
mod parallel;
mod preflight;
mod priority;
mod refused_writes;
mod removal;
mod short;
mod silent_provider;
mod stock;
mod webhook;
