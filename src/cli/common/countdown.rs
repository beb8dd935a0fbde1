//! The line that counts down on a terminal while a server drains. A pipe or a log gets nothing.

use std::time::{Duration, Instant};

use picored_core::config::Spoken;

use crate::terminal::Screen;

const TICK: Duration = Duration::from_millis(250);

/// The wait until resolvers have forgotten a server. Its line is erased when it is dropped.
pub(in crate::cli) struct Countdown {
    end: Instant,
    server: String,
    screen: Screen,
}

impl Countdown {
    pub(in crate::cli) fn new(wait: Duration, server: &str) -> Self {
        Self { end: Instant::now() + wait, server: server.to_owned(), screen: Screen::stderr() }
    }

    /// Shows the time that is left.
    pub(in crate::cli) fn show(&self) {
        let left = Duration::from_secs(self.end.saturating_duration_since(Instant::now()).as_secs() + 1);
        // The drain goes on if the terminal is gone.
        let _ = self.screen.progress(&format!("{} left until {} has drained", Spoken(left), self.server));
    }

    /// How long ago the wait should have ended.
    pub(in crate::cli) fn overrun(&self) -> Duration {
        self.end.elapsed()
    }

    /// Keeps the line up to date for `time`.
    pub(in crate::cli) async fn sleep(self, time: Duration) {
        let end = Instant::now() + time;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            self.show();
            tokio::time::sleep(left.min(TICK)).await;
        }
    }
}

impl Drop for Countdown {
    fn drop(&mut self) {
        let _ = self.screen.replace_progress("");
    }
}
