//! The signals that the daemon handles.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM, SIGINT, SIGUSR1 and SIGHUP. While this value exists, none of them ends the process by itself.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    user_defined: Signal,
    hangup: Signal,
}

/// The meaning of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    /// Leave the cluster and exit.
    Stop,
    /// Exit immediately but remain a member, as for a restart.
    End,
    /// Reload the config.
    Reload,
}

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            user_defined: signal(SignalKind::user_defined1())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal. Simultaneous signals of one kind may be coalesced.
    pub(crate) async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.terminate.recv() => Asked::Stop,
            _ = self.interrupt.recv() => Asked::Stop,
            _ = self.user_defined.recv() => Asked::End,
            _ = self.hangup.recv() => Asked::Reload,
        }
    }
}
