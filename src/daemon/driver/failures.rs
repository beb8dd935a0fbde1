//! Saves the last failed run of each handler, and reads it back for `picored handler run --last-failure`.
//!
//! No run or delivery waits for this. If the disk hangs, further recordings are dropped.

use std::io;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::types::name::HandlerName;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;

use crate::admin::{ApiError, RecordedFailure, Reply};
use crate::handler::Recording;
use crate::storage::state_dir::Recordings;

/// Recordings that wait for the disk.
const MAX_PENDING: usize = 16;

#[derive(Clone)]
pub(super) struct Failures {
    /// The lock is fair, so a read sees every failure that was reported before it.
    recordings: Arc<Mutex<Recordings>>,
    pending: Arc<Semaphore>,
}

impl Failures {
    pub(super) fn new(recordings: Recordings) -> Self {
        Self { recordings: Arc::new(Mutex::new(recordings)), pending: Arc::new(Semaphore::new(MAX_PENDING)) }
    }

    pub(super) fn save(&self, handler: HandlerName, recording: Recording) {
        let Ok(permit) = self.pending.clone().try_acquire_owned() else { return };
        let this = self.clone();
        tokio::spawn(async move {
            let name = handler.clone();
            if let Err(error) = this.on_disk(move |recordings| recordings.write(&name, &recording.to_case())).await {
                tracing::info!(target: "picored::store", %handler, %error, "the failed run was not recorded");
            }
            drop(permit);
        });
    }

    /// Deletes the recordings of the handlers that are not among these.
    pub(super) fn retain(&self, handlers: Vec<HandlerName>) {
        let this = self.clone();
        tokio::spawn(async move {
            if let Err(error) = this.on_disk(move |recordings| recordings.retain(&handlers)).await {
                tracing::warn!(target: "picored::store", %error, "the recording of a removed handler was not deleted");
            }
        });
    }

    pub(super) fn export(&self, handler: HandlerName, reply: Reply<RecordedFailure>) {
        let this = self.clone();
        tokio::spawn(async move {
            let name = handler.clone();
            let _ = reply.send(match this.on_disk(move |recordings| recordings.read(&name)).await {
                Ok(Some(case)) => Ok(RecordedFailure { handler: handler.to_string(), case }),
                Ok(None) => Err(ApiError::new(
                    StatusCode::NOT_FOUND,
                    format!(
                        "this server has no recording of a failed run of {handler}: ask the server that ran it, which \
                         `picored status` names. Nothing is recorded while its disk is nearly full"
                    ),
                )),
                Err(error) => {
                    let reason = format!("cannot read the recording of {handler}: {error}");
                    Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, reason))
                }
            });
        });
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Recordings) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let recordings = self.recordings.clone().lock_owned().await;
        spawn_blocking(move || work(&recordings)).await.map_err(io::Error::other)?
    }
}
