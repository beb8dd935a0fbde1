//! What the checks of an application have found, computed from the answers that the simulation gave them.

use picored_core::config::App;
use picored_core::types::time::Instant;

/// The checks of one application by one machine: its own server, or an observer.
#[derive(Default)]
pub(super) struct Checks {
    is_down: bool,
    /// How many results in a row contradict `is_down`.
    streak: u32,
    /// Until when the last result stands that left the application down.
    pub(super) down_until: Option<Instant>,
    /// Until when the last good result stands.
    pub(super) good_until: Option<Instant>,
}

impl Checks {
    /// Records the result of a check that starts now.
    pub(super) fn record(&mut self, now: Instant, app: &App, is_good: bool) {
        self.streak = if is_good == self.is_down { self.streak + 1 } else { 0 };
        if self.streak >= if self.is_down { app.rise } else { app.fall } {
            (self.is_down, self.streak) = (!self.is_down, 0);
        }
        let next = Some(now + app.interval + app.timeout);
        if self.is_down {
            self.down_until = next;
        }
        if is_good {
            self.good_until = next;
        }
    }
}
