//! Makes the kernel's OOM killer choose a compiler or a check rather than the daemon. Called by the code that starts
//! those processes.

use std::convert::Infallible;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The maximum score adjustment. The kernel kills the process with the highest score.
const FIRST: &str = "1000";
/// How often a process's memory use is sampled. Compilation takes seconds.
const LOOK: Duration = Duration::from_millis(100);

/// Makes a child, and all processes it starts from now on, the OOM killer's first choice. This needs no privileges. If
/// the system refuses anyway, the kernel chooses by size.
pub(crate) fn offer(pid: u32) {
    let _ = fs::write(format!("/proc/{pid}/oom_score_adj"), FIRST);
}

/// Keeps `peak` updated with a process's peak memory use in bytes. Never returns.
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
