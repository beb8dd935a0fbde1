//! How tests wait: for an event, or by repeated checks if there is no event. Each wait has a limit far above the normal
//! time, and a failure names what it waited for.
//!
//! A wait also fails as soon as a [`process`] of its test has failed.

use std::future::Future;
use std::time::{Duration, Instant};

use crate::process;

/// The limit of every wait. Most things take a moment, and the death of a node some seconds. But a daemon compiles an
/// upgrade at the lowest priority, which takes more than a minute while other tests keep slow cores busy.
pub const CEILING: Duration = Duration::from_secs(180);
/// The pause between two checks. A check may need a connection or a file, and results change within moments.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The pause between two checks for failed processes.
const WATCH_EVERY: Duration = Duration::from_millis(100);

/// Waits for `what`. If it does not happen, the test fails and prints what is `known`.
pub async fn until<T>(what: &str, known: impl Fn() -> String, happens: impl Future<Output = T>) -> T {
    until_ignoring(None, what, known, happens).await
}

/// Like [`until`], but the process `ignored` may fail meanwhile.
pub(crate) async fn until_ignoring<T>(
    ignored: Option<u32>,
    what: &str,
    known: impl Fn() -> String,
    happens: impl Future<Output = T>,
) -> T {
    let failure = async {
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            if let Some(failure) = process::failure(ignored) {
                return failure;
            }
        }
    };
    tokio::select! {
        biased;
        value = happens => value,
        failure = failure => panic!("{failure} before this: {what}{}", known()),
        () = tokio::time::sleep(CEILING) => panic!("not within {CEILING:?}: {what}{}", known()),
    }
}

/// Checks until there is a value. It has no limit, so use it within [`until`].
pub async fn found<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(found) = look().await {
            return found;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Checks until `done` returns true, on a thread without a runtime.
pub fn until_done(ceiling: Duration, what: &str, mut done: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !done() {
        if let Some(failure) = process::failure(None) {
            panic!("{failure} before this: {what}");
        }
        assert!(begin.elapsed() < ceiling, "not within {ceiling:?}: {what}");
        std::thread::sleep(LOOK_EVERY);
    }
}
