//! A clock that keeps running while the machine is suspended. The leader's lease and run deadlines depend on it.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// How long the machine has been up, including the time in which it was suspended.
pub(crate) fn uptime() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// The kernel's id of this boot of the machine. Empty if it cannot be read.
///
/// The systemd unit of earlier releases hides `/proc/sys`, and passes the id in `PICORED_BOOT_ID`, without dashes.
pub(crate) fn boot_id() -> String {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    id.or_else(|| std::env::var("PICORED_BOOT_ID").ok()).unwrap_or_default().trim().replace('-', "")
}
