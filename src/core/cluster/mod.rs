//! What this node knows about the cluster, and the view that it derives from that.
//!
//! `known` holds all of it, including this node's `settings`. The `view` has each member with its `presence`, and `app_health`
//! and `service` say how an application does there. `mode`, `agreement` and `rendezvous` are the rules by which all nodes
//! agree on where a handler runs.
//!
//! The shell reports network interfaces only while the config names one or `auto` (`dynamic_addresses`). A new
//! advertised address starts a new generation of the same boot.

pub mod agreement;
pub mod app_health;
pub mod dynamic_addresses;
pub(crate) mod known;
pub(crate) mod mode;
pub mod presence;
pub mod rendezvous;
pub(crate) mod service;
pub(crate) mod settings;
pub mod view;
