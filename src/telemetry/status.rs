//! Reads the node's status. It is built for each request and kept nowhere, because hundreds of small texts, rebuilt with
//! each event and hardly ever read, would fragment the heap.
//!
//! The admin socket and the metrics send requests, and the driver responds.

use picored_core::types::status::Status;
use tokio::sync::{mpsc, oneshot};

/// How many requests can be queued for the driver. Further callers wait for a free slot.
const WAITING: usize = 4;

/// Asks for the status. Cheap to clone.
#[derive(Clone, Debug)]
pub struct StatusReader(mpsc::Sender<oneshot::Sender<Status>>);

/// The requests, for the driver.
pub type StatusReaders = mpsc::Receiver<oneshot::Sender<Status>>;

impl StatusReader {
    /// A reader, and the end where its requests arrive.
    pub fn channel() -> (Self, StatusReaders) {
        let (ask, asked) = mpsc::channel(WAITING);
        (Self(ask), asked)
    }

    /// The status at this moment; none if the node has ended.
    pub async fn read(&self) -> Option<Status> {
        let (reply, answer) = oneshot::channel();
        self.0.send(reply).await.ok()?;
        answer.await.ok()
    }
}
