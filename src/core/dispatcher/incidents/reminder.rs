//! The weekly reminder of the incidents that are still open. It is an incident of its own, because repeating one would page again.
//!
//! It is due if the list of incidents was last changed in an earlier week. Sending it changes the list, so it needs no state.

use std::collections::BTreeSet;

use super::assess::{self, Assessment, Notice};
use super::condition::{Cause, Health};
use super::wording::{self, MAX_NAMES};
use super::{served, warnings};
use crate::cluster::view::Member;
use crate::protocol::node_state::ShortDigest;
use crate::types::event::EventKind;
use crate::types::name::NodeName;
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

impl<'a> Assessment<'a> {
    /// The reminder for a list of this `epoch`, if it is due.
    pub(super) fn reminder(
        &self,
        epoch: u64,
        servers: impl Iterator<Item = (&'a NodeName, Option<&'a Member>)>,
    ) -> Option<Notice> {
        if self.open.is_empty() || week(epoch) >= week(self.cx.now.wall.0) || !self.wants("reminder") {
            return None;
        }

        let mut items = self.site_items();
        for (server, member) in servers {
            items.extend(self.server_items(server, member));
        }
        items.extend(Warning::all().filter_map(|warning| self.warning_item(warning)));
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

    fn site_items(&self) -> Vec<String> {
        let known = self.cx.known;
        let mut items = Vec::new();
        let scopes: BTreeSet<_> = self.records.iter().chain(self.without_records).map(|it| &it.scope).collect();
        for (handler, app) in scopes {
            items.push((ShortDigest::of_records(*handler, app), format!("updates fail for {app}")));
        }
        for app in known.view.apps() {
            items.push((ShortDigest::of_choice(app), format!("the fallback of {app} is in force")));
            items.push((ShortDigest::of_primary(app), format!("{app} has no primary, or several")));
            items.push((ShortDigest::of_shared_failure(app), format!("the servers of {app} share a failure")));
        }
        for name in known.settings.handlers.iter().map(|handler| &handler.name) {
            items.push((ShortDigest::of_refusal(name), format!("a server could not take over the handler {name}")));
        }
        items.push((served::subject(&self.handler.name), "a removed address is still served".into()));
        items.push((ShortDigest::of_protection(), "the site is not protected against the next failure".into()));
        self.only_open(items)
    }

    fn server_items(&self, server: &'a NodeName, member: Option<&'a Member>) -> Vec<String> {
        let mut items = Vec::new();
        for condition in self.conditions(server, member) {
            let place = condition.app.map_or_else(|| server.to_string(), |app| format!("{app} on {server}"));
            let text = match condition.health {
                Health::Down(Cause::Maintenance) => format!("{place} is in maintenance"),
                Health::Down(Cause::Check(_) | Cause::Observers(_)) => format!("{place} is down"),
                Health::Down(Cause::Unreachable | Cause::Link(_)) => format!("{server} is unreachable"),
                Health::Down(Cause::Stop) => format!("{server} is stopped"),
                Health::Up | Health::Standby | Health::Unknown => format!("{place} is not back in service yet"),
            };
            items.push((assess::subject(server, condition.app), text));
        }
        for app in member.into_iter().flat_map(|member| member.apps.keys()) {
            items.push((ShortDigest::of_certificate(app, server), format!("a certificate on {server} needs renewal")));
        }
        items.push((ShortDigest::of_intermittent(server), format!("the checks on {server} fail now and then")));
        items.push((ShortDigest::of_closed_ports(server), format!("a port of the site on {server} is closed")));
        items.push((ShortDigest::of_fault(server), format!("a file or action on {server} needs attention")));
        items.push((ShortDigest::of_turn(server), format!("the turn of {server} has failed or is stuck")));
        self.only_open(items)
    }

    fn warning_item(&self, warning: Warning) -> Option<String> {
        let servers: Vec<_> = self.warnings.servers(warning).map(|(server, _)| server).collect();
        let is_open = !servers.is_empty()
            && self.wants(warning.name())
            && self.open.contains_key(&warnings::subject(&self.handler.name, warning));
        is_open.then(|| format!("on {}, {}", list(&servers, MAX_NAMES), warning.sentence()))
    }

    /// The texts of the subjects that are open, each once.
    fn only_open(&self, items: Vec<(ShortDigest, String)>) -> Vec<String> {
        let mut texts = Vec::new();
        for (subject, text) in items {
            if self.open.contains_key(&subject) && !texts.contains(&text) {
                texts.push(text);
            }
        }
        texts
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
