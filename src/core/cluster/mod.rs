//! What this node knows about the cluster, and the view that it derives from that.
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
