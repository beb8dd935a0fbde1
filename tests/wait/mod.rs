//! How tests wait: for an event, or by repeated checks if there is no event. Each wait has a limit far above the normal
//! time, and a failure names what it waited for.
//!
//! Test programs include this file as a module. Measurements do not use it.
#![allow(dead_code, reason = "each program that includes it uses its own part")]

use std::future::Future;
use std::time::{Duration, Instant};

/// The limit of every wait. Most things take a moment, and the death of a node some seconds. But a daemon compiles an
/// upgrade at the lowest priority, which takes more than a minute while other tests keep slow cores busy.
pub(crate) const CEILING: Duration = Duration::from_secs(180);
/// The pause between two checks. A check may need a connection or a file, and results change within moments.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Waits for `what`. If it does not happen, the test fails and prints what is `known`.
pub(crate) async fn until<T>(what: &str, known: impl Fn() -> String, happens: impl Future<Output = T>) -> T {
    match tokio::time::timeout(CEILING, happens).await {
        Ok(value) => value,
        Err(_) => panic!("not within {CEILING:?}: {what}{}", known()),
    }
}

/// Checks until there is a value. It has no limit, so use it within [`until`].
pub(crate) async fn found<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(found) = look().await {
            return found;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Checks until `done` returns true, on a thread without a runtime.
pub(crate) fn until_done(ceiling: Duration, what: &str, mut done: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !done() {
        assert!(begin.elapsed() < ceiling, "not within {ceiling:?}: {what}");
        std::thread::sleep(LOOK_EVERY);
    }
}
