//! The bounded queue that carries commands from the admin socket to the driver, and the storage for their uploads.

use std::path::PathBuf;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use tokio::sync::mpsc;

use super::{AnyCall, ApiError};

/// How many commands may wait for the driver.
const MAX_QUEUED: usize = 4;

/// The sending end of the queue. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Commands {
    sender: mpsc::Sender<AnyCall>,
    pub(super) upload_dir: PathBuf,
    pub(super) max_upload_bytes: u64,
}

impl Commands {
    /// Creates the queue. A command's upload is stored in `upload_dir` until the command has finished.
    pub fn channel(upload_dir: PathBuf, max_upload_bytes: u64) -> (Self, mpsc::Receiver<AnyCall>) {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        (Self { sender, upload_dir, max_upload_bytes }, receiver)
    }

    /// Queues a command, waiting while the queue is full.
    pub(super) async fn submit(&self, call: AnyCall) -> Result<(), ApiError> {
        self.sender.send(call).await.map_err(|_| ApiError::stopping())
    }

    /// Reads and discards a refused upload, because a client that is still sending would not read the refusal.
    pub(super) async fn drain(&self, body: Incoming) {
        let mut body = Limited::new(body, usize::try_from(self.max_upload_bytes).unwrap_or(usize::MAX));
        while let Some(Ok(_)) = body.frame().await {}
    }
}
