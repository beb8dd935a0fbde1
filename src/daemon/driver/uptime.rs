//! Connects the recorder of outages to its file, and answers requests for reports.
//!
//! One task does the writes and the reads in order, so a report has each segment exactly once, and the driver never waits for
//! the disk.

use std::path::PathBuf;

use picored_core::node::Node;
use picored_core::types::name::NodeName;
use picored_core::types::time::Now;
use picored_core::uptime::{Recorder, report};
use tokio::sync::{mpsc, oneshot};

use crate::storage::uptime::UptimeFile;
use crate::sys::memory;
use crate::telemetry::status::{UptimeRequest, UptimeRequests};

/// With more waiting tasks the disk hangs, and further segments become unknown time.
const MAX_TASKS: usize = 64;
/// Reports leave this many places in the queue to segments.
const RESERVED: usize = 16;

type Task = Box<dyn FnOnce(&mut UptimeFile) + Send>;

/// This node's history of outages.
pub struct UptimeHistory {
    name: NodeName,
    recorder: Recorder,
    tasks: mpsc::Sender<Task>,
    pub(super) requests: UptimeRequests,
}

impl UptimeHistory {
    /// Starts the task that owns the file in `state_dir`.
    pub fn start(name: NodeName, state_dir: PathBuf, requests: UptimeRequests) -> Self {
        let (tasks, mut queue) = mpsc::channel::<Task>(MAX_TASKS);
        tokio::spawn(async move {
            let mut file = UptimeFile::new(state_dir.clone());
            while let Some(task) = queue.recv().await {
                let done = tokio::task::spawn_blocking(move || {
                    task(&mut file);
                    file
                });
                file = done.await.unwrap_or_else(|_| UptimeFile::new(state_dir.clone()));
                memory::release();
            }
        });
        Self { name, recorder: Recorder::default(), tasks, requests }
    }

    pub(super) fn observe(&mut self, node: &Node, now: Now) {
        if let Some(segment) = self.recorder.observe(node, now) {
            self.queue(move |file| file.append(&segment));
        }
    }

    pub(super) fn answer(&mut self, node: &Node, now: Now, UptimeRequest { query, reply }: UptimeRequest) {
        self.observe(node, now);
        if self.tasks.capacity() <= RESERVED {
            return drop(reply.send(Err("too many reports wait for the disk: try again later".into())));
        }
        let (name, pending) = (self.name.clone(), self.recorder.pending());
        self.queue(move |file| {
            if !reply.is_closed() {
                let segments = file.read().map(|stored| stored.into_iter().chain(pending).collect());
                let report = segments.map(|segments| report(name.as_str(), segments, &query, now.wall));
                drop(reply.send(report.map(|it| serde_json::to_vec(&it).expect("plain data has a JSON form"))));
            }
        });
    }

    /// Writes the last segment, and waits for that.
    pub(super) async fn finish(&mut self) {
        let (pending, (done, written)) = (std::mem::take(&mut self.recorder).pending(), oneshot::channel::<()>());
        self.queue(move |file| {
            pending.iter().for_each(|segment| file.append(segment));
            drop(done);
        });
        let _ = written.await;
    }

    fn queue(&self, task: impl FnOnce(&mut UptimeFile) + Send + 'static) {
        let _ = self.tasks.try_send(Box::new(task));
    }
}
