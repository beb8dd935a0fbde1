//! Support code for the tests and benchmarks of picored. A program that uses this crate starts in a fixed [`environment`].
//!
//! | need | modules |
//! |---|---|
//! | the machine | [`needs`], [`paths`], [`ports`], [`executable`], [`namespaces`], [`network`] |
//! | processes and waits | [`process`], [`wait`] |
//! | the command line | [`cli`], [`fake_daemon`] |
//! | real daemons | [`site`], [`node`], [`laptop`], [`handler_command`], [`warm_cache`] |
//! | a new server | [`http`], [`tcp`] |
//! | ready-made servers | [`website`], [`chat`], [`server`], [`proxy`], [`shelf`], [`powerdns`], [`debian_powerdns`] |
//! | handlers without a daemon | [`support`], [`components`], [`script_engine`], [`cases`], [`powerdns_suite`] |
//! | a real DNS provider | [`live`] |
//! | measurements | [`cluster`], [`usage`] |
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]
#![allow(clippy::new_without_default, reason = "these constructors create sockets, directories and processes")]

pub mod cases;
pub mod chat;
pub mod cli;
pub mod cluster;
pub mod components;
pub mod debian_powerdns;
pub mod environment;
pub mod executable;
pub mod fake_daemon;
pub mod handler_command;
pub mod http;
pub mod laptop;
pub mod live;
pub mod namespaces;
pub mod needs;
pub mod network;
pub mod node;
pub mod paths;
pub mod ports;
pub mod powerdns;
pub mod powerdns_suite;
pub mod process;
pub mod proxy;
pub mod script_engine;
pub mod server;
pub mod shelf;
pub mod site;
pub mod support;
pub mod tcp;
pub mod tls;
pub mod usage;
pub mod wait;
pub mod warm_cache;
pub mod website;
