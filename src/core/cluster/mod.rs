//! What this node knows about the cluster, and the view that it derives from that.

pub mod app_health;
pub mod dirty;
pub mod dynamic_addresses;
pub(crate) mod known;
pub mod view;
