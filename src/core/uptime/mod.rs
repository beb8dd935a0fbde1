//! The history of outages, and the uptime that follows from it.
//!
//! A [`Recorder`] samples a node and cuts what it sees into [`Segment`]s, which the shell appends to a file. Time that no
//! segment covers is unknown, so a lost write never turns an outage into uptime. The recorder only borrows the node, and
//! therefore influences no decision, timer or random draw.

mod absence;
mod compact;
mod dns_watch;
mod recorder;
mod report;
mod segment;
mod silence;
mod split;
#[cfg(test)]
mod tests;
mod traffic;

pub use self::compact::{BASE_BUDGET, RETENTION, compact};
pub use self::dns_watch::{DnsChange, DnsWatch};
pub use self::recorder::Recorder;
pub use self::report::report;
pub use self::segment::{Period, Segment, Watch, decode};
