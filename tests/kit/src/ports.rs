//! Ports for servers that tests name before they start them.

use std::fs;
use std::sync::atomic::{AtomicU16, Ordering};

/// The kernel gives higher ports to sockets that ask for any, so one of them could get a chosen port before its server.
/// Demos, which run at the same time, use the ports just below these.
const FIRST: u16 = 19_000;
const COUNT: u16 = 13_000;

/// A port that is free for UDP and TCP at every address. The process gets it once.
pub fn free_port() -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    // Test programs that run side by side begin at different ports.
    let begin = std::process::id().wrapping_mul(101) % u32::from(COUNT);
    // No trial bind: a child that another thread forks would inherit the socket, and hold the port until its exec.
    let table = |name| fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default();
    let sockets = ["tcp", "tcp6", "udp", "udp6"].map(table).concat();
    let free = |port: &u16| !sockets.contains(&format!(":{port:04X} "));
    (0..COUNT)
        .map(|_| u32::from(TAKEN.fetch_add(1, Ordering::Relaxed)))
        .map(|taken| FIRST + u16::try_from((begin + taken) % u32::from(COUNT)).unwrap())
        .find(free)
        .unwrap()
}
