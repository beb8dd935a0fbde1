//! Reports this machine's addresses to the node while the config names an interface or `auto`. Part of the driver.

use std::io;
use std::time::Duration;

use picored_core::node::Input;
use tokio::sync::mpsc;

use super::{Driver, Report};
use crate::net::interfaces::{self, Changes};

/// Changes come in bursts, and are reported at most this often.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl Driver {
    /// Starts or stops watching, as the current config needs it.
    pub(super) fn watch_interfaces(&mut self) {
        if self.reload.config().address_sources().next().is_none() {
            self.interface_watch.take().inspect(|task| task.abort());
        } else if self.interface_watch.is_none() {
            self.interface_watch = Some(tokio::spawn(watch(self.reports.0.clone())).abort_handle());
        }
    }
}

async fn watch(reports: mpsc::Sender<Report>) {
    let mut logged = None;
    while let Err(error) = report_changes(&reports).await {
        if logged.replace(error.kind()) != Some(error.kind()) {
            let text = interfaces::unreadable(&error);
            tracing::error!(target: "picored::node", text, "changes of this server's addresses are not noticed");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns `Ok` when the driver has ended.
async fn report_changes(reports: &mpsc::Sender<Report>) -> io::Result<()> {
    // Subscribe before the first read, so that no change is missed.
    let changes = Changes::subscribe()?;
    let mut reported = None;
    loop {
        let addresses = tokio::task::spawn_blocking(interfaces::read).await??;
        // Each router advertisement renews lifetimes, and changes nothing else.
        if reported.as_ref() != Some(&addresses) {
            reported = Some(addresses.clone());
            if reports.send(Report::Node(Input::Interfaces(addresses))).await.is_err() {
                return Ok(());
            }
        }
        tokio::time::sleep(MIN_INTERVAL).await;
        changes.next().await?;
    }
}
