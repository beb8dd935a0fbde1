//! The async runtime of the daemon and of the other verbs.

/// At most this many threads wait for slow name lookups and for commands that start from a slow disk. A handler or a check
/// takes two at most, so the daemon's own work always finds one. Threads exist only while they are needed.
const BLOCKING_THREADS: usize = 16 + 2 * (picored_core::config::MAX_HANDLERS + picored_core::config::MAX_APPS);

/// One thread is enough: the work here is nearly all waiting, and every further thread costs memory.
pub(in crate::cli) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // The buffer for I/O events is never freed, so it is small.
    Ok(builder.enable_all().max_io_events_per_tick(64).max_blocking_threads(BLOCKING_THREADS).build()?)
}
