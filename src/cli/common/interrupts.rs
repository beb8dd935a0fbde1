//! The signals that interrupt a verb, which must then clean up.

use anyhow::bail;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

use super::runtime::runtime;

/// SIGINT, SIGTERM and SIGHUP. While this value exists, none of them ends the process by itself.
pub(in crate::cli) struct Interrupts([unix::Signal; 3]);

impl Interrupts {
    pub(in crate::cli) fn new() -> std::io::Result<Self> {
        let [interrupt, terminate, hangup] = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        Ok(Self([unix::signal(interrupt)?, unix::signal(terminate)?, unix::signal(hangup)?]))
    }

    pub(in crate::cli) async fn next(&mut self) -> Signal {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
            _ = hangup.recv() => Signal::HUP,
        }
    }
}

/// Runs `work` until it ends or a signal stops it, so that temporary folders are removed in both cases.
pub(in crate::cli) fn unless_interrupted<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    runtime()?.block_on(async {
        let (mut end, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
        tokio::select! {
            done = work => done,
            _ = tokio::signal::ctrl_c() => bail!("interrupted"),
            _ = end.recv() => bail!("interrupted"),
            _ = hangup.recv() => bail!("interrupted"),
        }
    })
}
