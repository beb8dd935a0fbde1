//! Tells the node which config and secrets this server runs with, and whether the config on disk differs. The node compares
//! that with the other servers.

use std::time::Duration;

use super::Driver;

/// How often the files are looked at. An unchanged file costs one system call.
const LOOK_EVERY: Duration = Duration::from_secs(15);

impl Driver {
    pub(super) fn report_config_if_due(&mut self) {
        if self.clock.now().at >= self.next_config_report {
            self.report_config();
        }
    }

    pub(super) fn report_config(&mut self) {
        let now = self.clock.now();
        self.next_config_report = now.at + LOOK_EVERY;

        let running = self.reload.comparison();
        let needs_reload = self.next_start.digest(self.reload.config()).is_some_and(|it| it != running.whole);
        let fingerprints = self.handlers.host().secret_fingerprints();
        self.node.report_config(now, running, &fingerprints, needs_reload);
    }
}
