//! What this node knows about the cluster, and the view that it derives from that.

pub mod claim;
pub(crate) mod known;
pub mod stale;
pub mod view;
