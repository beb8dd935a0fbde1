//! The events of a section without `on`, if its component's description names some.
//!
//! It gets those events. A script that resets a server at `app-down` must not be run for `app-up` too.

use super::{Access, Handler};
use crate::permissions::wants::{Need, Want};
use crate::types::event::EventKind;

/// Where a handler's `on` comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EventsFrom {
    /// The section has the key, or is that of a stock handler, which expects every event.
    #[default]
    Section,
    /// The section lacks it, so the handler gets all events.
    Default,
    /// The section lacks it, and the description names the events.
    Description,
}

impl Handler {
    /// Gives a [described](Self::described) section without `on` the events that its component `wants`.
    pub fn adopt_events(&mut self, wants: &[Want]) {
        if !self.derived.leaves_events_to_description() {
            return;
        }

        (self.on, self.derived.events_from) = match self.wanted_events(wants) {
            Some(events) => (events, EventsFrom::Description),
            None => (EventKind::ALL.to_vec(), EventsFrom::Default),
        };
    }

    /// The events as the config has them. Nodes compare these, and not those that a description adds.
    pub(super) fn configured_events(&self) -> &[EventKind] {
        if self.derived.events_from == EventsFrom::Description { &EventKind::ALL } else { &self.on }
    }

    /// `None` if the description names no event, or all of them.
    fn wanted_events(&self, wants: &[Want]) -> Option<Vec<EventKind>> {
        let wants: Vec<_> = wants.iter().filter(|it| it.kind == "event" && it.need(self) != Need::Unused).collect();
        let mut events = EventKind::ALL.to_vec();
        events.retain(|kind| wants.iter().any(|want| kind.fits(&want.value)));
        if events.is_empty() {
            return None;
        }

        // A delayed removal comes without an event, and would never reach the record. Nor would a new value reach a file.
        let follows_state =
            self.is_publisher() || self.has_access(Access::Machine) || self.has_access(Access::ClusterState);
        if follows_state && !events.contains(&EventKind::Reconcile) {
            events.push(EventKind::Reconcile);
        }
        (events.len() < EventKind::ALL.len()).then_some(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::types::event::EventKind::{AppDown, AppUp, MemberDown, Reconcile};

    fn section(lines: &str) -> Handler {
        let head = "node = { name = 'a', bind = '127.0.0.1:0' }\ncluster = { name = 'a' }\n[[handler]]\nname = 'a'";
        Config::parse(&format!("{head}\n{lines}")).unwrap().handlers.remove(0)
    }

    fn wants(events: &str) -> Vec<Want> {
        events.split_whitespace().map(|event| Want::new("event", event, "")).collect()
    }

    #[test]
    fn only_a_section_without_on_adopts_events_and_its_digest_stays() {
        for (lines, wanted, expected) in [
            ("provider = 'file:/a.js'", "member-down", &[MemberDown][..]),
            ("provider = 'file:/a.js'\npublishes = true", "app-*", &[AppUp, AppDown, Reconcile]),
            ("provider = 'file:/a.js'\non = ['app-up']", "member-down", &[AppUp]),
            ("provider = 'file:/a.js'", "", &EventKind::ALL),
            ("provider = 'file:/a.js'", "later-kind", &EventKind::ALL),
            ("source = 'file:/a.js'", "member-down", &[MemberDown]),
            ("source = 'file:/a.js'\nvalues = ['a']", "app-down", &[AppDown, Reconcile]),
            ("source = 'builtin:webhook'", "member-down", &EventKind::ALL),
        ] {
            let mut handler = section(lines);
            handler.adopt_events(&wants("reconcile"));
            handler.adopt_events(&wants(wanted));

            assert_eq!(handler.on, expected, "{lines}, {wanted}");
            assert_eq!(handler.digest(), section(lines).digest(), "{lines}, {wanted}");
        }
    }
}
