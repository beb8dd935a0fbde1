//! Abilities that not every machine has. A test asks here before the part that needs one.
//!
//! A skipped part is reported even if the test passes. With `PICORED_NO_SKIPS`, which `.ci/run` sets, the test fails.

use std::io::Write;
use std::net::{Ipv6Addr, UdpSocket};

use picored_core::types::event::{RunEnd, StopReason};

/// Whether the parts that need root can run.
pub fn is_root() -> bool {
    report("root", rustix::process::geteuid().is_root())
}

/// Whether the parts that need the address `::1` can run.
pub fn has_ipv6() -> bool {
    report("IPv6", UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok())
}

/// Whether the machine kept running while a handler's deadline passed. Otherwise the run rightly ends as fenced, and a test
/// cannot see its timeout.
pub fn had_no_stall(end: &RunEnd) -> bool {
    let has_stalled = matches!(end, RunEnd::Stopped(StopReason::Fenced, reason) if reason.ends_with("stood still"));
    report("a machine that does not stall", !has_stalled)
}

fn report(need: &str, is_met: bool) -> bool {
    if !is_met {
        let test = std::thread::current().name().unwrap_or_default().to_owned();
        assert!(std::env::var_os("PICORED_NO_SKIPS").is_none(), "{test} needs {need}, and PICORED_NO_SKIPS is set");
        // The test harness captures only the printing macros.
        std::io::stderr().write_all(format!("{test}: skipped the part that needs {need}\n").as_bytes()).unwrap();
    }
    is_met
}
