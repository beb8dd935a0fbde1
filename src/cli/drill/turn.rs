//! The turn of a drill. A task repeats its request, because the daemon ends the turn of a silent caller.

use std::path::{Path, PathBuf};

use picored_core::node::TurnRequest;
use picored_core::types::status::{TurnProgress, TurnStep};
use tokio::sync::watch;

use super::POLL_INTERVAL;
use super::report::Abort;
use crate::admin;
use crate::admin::client::{self, ClientError};
use crate::sys::random;

pub(super) struct Turn {
    /// The step that ends the turn, once it is known.
    last_step: watch::Sender<Option<TurnStep>>,
    /// The daemon's last answer. It stays `Granted` while the drill works.
    progress: watch::Receiver<TurnProgress>,
}

/// Fails unless this user may command the daemon. Cancelling a turn that nobody has requested changes nothing.
pub(super) async fn check_permission(socket: &Path) -> Result<(), ClientError> {
    send(socket, u64::from_ne_bytes(random::bytes()), TurnStep::Cancel).await.map(drop)
}

async fn send(socket: &Path, caller: u64, step: TurnStep) -> Result<TurnProgress, ClientError> {
    // Servers with the same job may have their turns together, so each drill is a job of its own.
    let request = TurnRequest { caller, job: format!("drill {caller}"), is_reboot: false, step };
    client::send(socket, &admin::Turn(request)).await
}

impl Turn {
    pub(super) fn request(socket: PathBuf) -> Self {
        let (last_step, orders) = watch::channel(None);
        let (answers, progress) = watch::channel(TurnProgress::Pending("asks for its turn".into()));
        tokio::spawn(repeat(socket, orders, answers));
        Self { last_step, progress }
    }

    pub(super) fn is_granted(&self) -> bool {
        *self.progress.borrow() == TurnProgress::Granted
    }

    /// What the server does or waits for, to follow its name in a sentence.
    pub(super) fn activity(&self) -> String {
        match &*self.progress.borrow() {
            TurnProgress::Pending(text) => text.clone(),
            _ => "has its turn".into(),
        }
    }

    /// Tells the daemon how the work has ended, and waits until it has heard that.
    pub(super) async fn end(&self, step: TurnStep) {
        let mut progress = self.progress.clone();
        let is_cancelled = step == TurnStep::Cancel;
        self.last_step.send_replace(Some(step));

        // The error means that the turn is over, which is the only answer to a cancellation.
        let _ = progress.wait_for(|it| !is_cancelled && *it != TurnProgress::Granted).await;
    }

    /// Waits for the end of the turn. The error says why it has failed.
    pub(super) async fn ended(&self) -> Result<(), String> {
        let mut progress = self.progress.clone();
        while progress.changed().await.is_ok() {}

        match &*self.progress.borrow() {
            TurnProgress::Failed(reason) => Err(reason.clone()),
            _ => Ok(()),
        }
    }

    /// Returns if the turn ends under the drill.
    pub(super) async fn lost(&self) -> Abort {
        let reason = self.ended().await.err().unwrap_or_default();
        Abort::failed(format!("the drill has lost its turn: {reason}"), "See `picored status`.")
    }
}

/// Sends one request at a time, so that none can overtake the last step. Returns when the turn is over.
async fn repeat(socket: PathBuf, last_step: watch::Receiver<Option<TurnStep>>, progress: watch::Sender<TurnProgress>) {
    let caller = u64::from_ne_bytes(random::bytes());
    loop {
        let usual = if *progress.borrow() == TurnProgress::Granted { TurnStep::Running } else { TurnStep::Request };
        let step = last_step.borrow().clone().unwrap_or(usual);

        match send(&socket, caller, step.clone()).await {
            Ok(end @ (TurnProgress::Done | TurnProgress::Failed(_))) => {
                progress.send_replace(end);
                return;
            }
            Ok(answer) if step != TurnStep::Running => drop(progress.send_replace(answer)),
            // The daemon may be restarting. Each step of the drill has its own deadline.
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
