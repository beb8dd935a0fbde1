//! A clock that keeps running while the machine is suspended. The leader's lease and run deadlines depend on it.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// How long the machine has been up, including the time in which it was suspended.
pub(crate) fn uptime() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// The id of this boot of the machine, without dashes. Empty if it cannot be read.
///
/// The systemd unit passes it in `PICORED_BOOT_ID`, which wins. In a container, the unit's sandbox has a new `/proc` with the
/// host's id. That outlasts the container's reboot, so `maintenance run --reboot` would never end.
pub(crate) fn boot_id() -> String {
    let passed = std::env::var("PICORED_BOOT_ID").ok().filter(|id| !id.is_empty());
    let id = passed.or_else(|| std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok());
    id.unwrap_or_default().trim().replace('-', "")
}
