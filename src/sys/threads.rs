//! Bounds the blocking threads that one user of them can hold. Used for name lookups and for redacting large bodies.

use std::io;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Runs `work` on a blocking thread while it holds one of `permits`. A resolver call cannot be cancelled, so an
/// abandoned one keeps its permit until it returns. A name whose servers hang therefore cannot use up the threads that
/// the daemon and other handlers need.
pub(crate) async fn blocking<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.map_err(io::Error::other)?
}
