//! Runs work on blocking threads. Name lookups and the redaction of large bodies can hold only a few of them.

use std::io;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Runs `work`, which reads files, on a blocking thread.
pub(crate) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|fault| fault.to_string())
}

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
