//! Reads the node's status. It is built for each request and kept nowhere, because hundreds of small texts, rebuilt with
//! each event and hardly ever read, would fragment the heap.
//!
//! The admin socket and the metrics send requests, and the driver responds.

use picored_core::types::status::Status;
use picored_core::types::uptime::Query;
use tokio::sync::{mpsc, oneshot};

/// How many requests can be queued for the driver. Further callers wait for a free slot.
const WAITING: usize = 4;

/// Asks for the status and for uptime reports. Cheap to clone.
#[derive(Clone, Debug)]
pub struct StatusReader {
    status: mpsc::Sender<oneshot::Sender<Status>>,
    uptime: Option<mpsc::Sender<Box<UptimeRequest>>>,
}

/// A request for an uptime report.
#[derive(Debug)]
pub struct UptimeRequest {
    /// What to report.
    pub query: Query,
    /// Takes the report as JSON, or the reason why there is none.
    pub reply: oneshot::Sender<Result<Vec<u8>, String>>,
}

/// The requests for uptime reports, for the driver.
pub type UptimeRequests = mpsc::Receiver<Box<UptimeRequest>>;

/// The requests, for the driver.
pub type StatusReaders = mpsc::Receiver<oneshot::Sender<Status>>;

impl StatusReader {
    /// A reader, and the end where its requests arrive.
    pub fn channel() -> (Self, StatusReaders) {
        let (ask, asked) = mpsc::channel(WAITING);
        (Self { status: ask, uptime: None }, asked)
    }

    /// Lets this reader ask for uptime reports too, and returns the end where those requests arrive.
    pub fn connect_uptime(&mut self) -> UptimeRequests {
        let (ask, asked) = mpsc::channel(WAITING);
        self.uptime = Some(ask);
        asked
    }

    /// An uptime report as JSON.
    ///
    /// # Errors
    /// If the history cannot be read, or the node has ended.
    pub async fn uptime(&self, query: Query) -> Result<Vec<u8>, String> {
        let (reply, answer) = oneshot::channel();
        let asked = async {
            self.uptime.as_ref()?.send(Box::new(UptimeRequest { query, reply })).await.ok()?;
            answer.await.ok()
        };
        asked.await.unwrap_or_else(|| Err("the daemon is being stopped".into()))
    }

    /// The status at this moment; none if the node has ended.
    pub async fn read(&self) -> Option<Status> {
        let (reply, answer) = oneshot::channel();
        self.status.send(reply).await.ok()?;
        answer.await.ok()
    }
}
