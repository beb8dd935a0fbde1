//! What happens when memory runs out: the kernel ends a compiler or a check, never the daemon. Called by those that
//! start such processes.

use std::convert::Infallible;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The kernel picks the process with the highest score; this is the highest there is.
const FIRST: &str = "1000";
/// How often a process is looked at. Compiling takes seconds.
const LOOK: Duration = Duration::from_millis(100);

/// Makes a child of this process the first that the kernel ends when memory runs out, with all that it starts from now
/// on. Every process may offer itself and its children; where the system refuses, the kernel chooses by size.
pub(crate) fn offer(pid: u32) {
    let _ = fs::write(format!("/proc/{pid}/oom_score_adj"), FIRST);
}

/// Keeps in `peak` the most memory that a process has held so far, in bytes. It never ends by itself.
pub(crate) async fn watch(pid: u32, peak: &AtomicU64) -> Infallible {
    loop {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        peak.fetch_max(parse_peak(&status).unwrap_or_default(), Ordering::Relaxed);
        tokio::time::sleep(LOOK).await;
    }
}

fn parse_peak(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peak_is_read_from_the_status_of_a_process() {
        assert_eq!(parse_peak("VmPeak:\t 9 kB\nVmHWM:\t    2048 kB\nVmRSS:\t 7 kB\n"), Some(2 << 20));
        assert_eq!(parse_peak("State:\tZ (zombie)\n"), None);
    }
}
