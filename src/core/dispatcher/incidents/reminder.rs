//! The weekly reminder of the incidents that are still open. It is an incident of its own, because repeating one would page again.
//!
//! It is due if the list of incidents was last changed in an earlier week. Sending it changes the list, so it needs no state.

use super::assess::{Assessment, Notice};
use super::condition::{Cause, Condition, Health};
use super::subject::Subject;
use super::wording::{self, MAX_NAMES};
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};
use crate::types::status::Warning;
use crate::types::text::{list, shorten};

const HOUR_MS: u64 = 3_600_000;
/// Weeks begin on Monday at 09:00 UTC. Unix time began on a Thursday.
const FIRST_WEEK_MS: u64 = (4 * 24 + 9) * HOUR_MS;
/// The maximum length of the list in bytes, which leaves room for the advice.
const MAX_LIST: usize = 1000;

const fn week(wall_ms: u64) -> u64 {
    wall_ms.saturating_sub(FIRST_WEEK_MS) / (7 * 24 * HOUR_MS)
}

impl Assessment<'_> {
    /// The reminder for a list of this `epoch`, if it is due.
    pub(super) fn reminder(&self, epoch: u64) -> Option<Notice> {
        if self.open.is_empty() || week(epoch) >= week(self.cx.now.wall.0) || !self.wants("reminder") {
            return None;
        }

        let mut subjects = Vec::from_iter(&self.subjects);
        subjects.sort_by_key(|&it| (matches!(it, Subject::Warning(_)), it.server()));
        let mut items = Vec::new();
        for item in subjects.into_iter().filter_map(|it| self.item(it)) {
            if !items.contains(&item) {
                items.push(item);
            }
        }
        if items.is_empty() {
            return None;
        }

        let text = format!(
            "Weekly reminder of what is still open: {}. Run `picored status` for details. {}",
            shorten(&items.join("; "), MAX_LIST),
            self.silencing_advice("reminder")
        );
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: "reminder".into(),
            // No all-clear follows.
            state: "resolved",
            attributes: vec![wording::risk(), wording::message(&text)],
            changes: Vec::new(),
        })
    }

    /// What is wrong with `subject`, as part of a sentence.
    pub(super) fn item(&self, subject: &Subject) -> Option<String> {
        Some(match subject {
            Subject::Updates((_, app)) => format!("updates fail for {app}"),
            Subject::Fallback(app) => format!("the fallback of {app} is in force"),
            Subject::Primary(app) => format!("{app} has no primary, or several"),
            Subject::NoHealthyServer(app) => format!("{app} is healthy on no server"),
            Subject::Shared(app) => format!("the servers of {app} share a failure"),
            Subject::Takeover(handler) => format!("a server could not take over the handler {handler}"),
            Subject::Served => "a removed address is still served".into(),
            Subject::Protection => "the site is not protected against the next failure".into(),
            Subject::Server(server, app) => self.server_item(server, app.as_ref()),
            Subject::Certificate(server, _) => format!("a certificate on {server} needs renewal"),
            Subject::Intermittent(server) => format!("the checks on {server} fail now and then"),
            Subject::Port(server) => format!("a port of the site on {server} is closed"),
            Subject::Local(server) => format!("a file or action on {server} needs attention"),
            Subject::Turn(server) => format!("the turn of {server} has failed or is stuck"),
            Subject::Warning(warning) => return self.warning_item(*warning),
        })
    }

    fn server_item(&self, server: &NodeName, app: Option<&AppName>) -> String {
        let member = self.cx.known.view.members().get(server);
        let place = app.map_or_else(|| server.to_string(), |app| format!("{app} on {server}"));
        match Condition::of(self.cx, (&[], self.dead), (server, member), app).health {
            Health::Down(Cause::Maintenance) => format!("{place} is in maintenance"),
            Health::Down(Cause::Check(_) | Cause::Observers(_)) => format!("{place} is down"),
            Health::Down(Cause::Unreachable | Cause::Link(_)) => format!("{server} is unreachable"),
            Health::Down(Cause::Stop) => format!("{server} is stopped"),
            Health::Up | Health::Standby | Health::Unknown => format!("{place} is not back in service yet"),
        }
    }

    fn warning_item(&self, warning: Warning) -> Option<String> {
        let servers: Vec<_> = self.warnings.servers(warning).map(|(server, _)| server).collect();
        let is_current = !servers.is_empty() && self.wants(warning.name());
        is_current.then(|| format!("on {}, {}", list(&servers, MAX_NAMES), warning.sentence()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::time::Wall;

    #[test]
    fn week_begins_on_monday_morning() {
        let monday = Wall(1_767_603_600_000);
        assert!(monday.rfc3339().starts_with("2026-01-05T09:00:00"));
        assert_eq!(week(monday.0), week(monday.0 - 1) + 1);
    }
}
