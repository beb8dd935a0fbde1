//! What the daemon reports about itself: log, metrics, events, check history and status.

pub mod check_history;
pub mod events;
pub mod log;
pub mod metrics;
pub(crate) mod notices;
pub mod status;
