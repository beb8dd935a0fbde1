//! Applies the timeout, the events and the grants that are derived from the description of a handler's running version.
//!
//! They are written into the handler's section, so the owners treat them like configured values. They survive a reload
//! that does not change the section.

use super::Node;
use crate::config::Handler;
use crate::types::name::HandlerName;

impl Node {
    /// Completes a handler's section with the result of [`Handler::described`] for the version that runs next. This does not
    /// affect whether nodes agree on the handler.
    pub fn apply_description(&mut self, described: &Handler) {
        self.originals.apply(&mut self.known.settings.handlers, described);
        self.dispatcher.incidents.apply_description(described);
    }

    /// Whether a handler has the role of a publisher, even if `dry_run` suspends that.
    pub fn is_publisher(&self, name: &HandlerName) -> bool {
        self.known.settings.handlers.iter().any(|it| it.name == *name && self.known.mode(it).has_role)
    }
}

/// The configured form of each section that a description has modified. A reload compares against these.
#[derive(Debug, Default)]
pub(super) struct Originals(Vec<Handler>);

impl Originals {
    fn apply(&mut self, handlers: &mut [Handler], described: &Handler) {
        let Some(own) = handlers.iter_mut().find(|own| own.name == described.name) else { return };
        let mut new = own.clone();
        new.derived.is_failover = described.derived.is_failover;
        (new.derived.only_failures, new.derived.wants_instances) =
            (described.derived.only_failures, described.derived.wants_instances);
        copy_events(&mut new, described);
        if own.derived.has_default_timeout {
            new.timeout = described.timeout;
        }
        if own.derived.deferred.is_some() {
            (new.http, new.dns) = (described.http.clone(), described.dns.clone());
        }
        let old = std::mem::replace(own, new);
        if old != *own && self.0.iter().all(|original| original.name != old.name) {
            self.0.push(old);
        }
    }

    /// Returns the handlers to use after a reload: the `current` section if its config is unchanged, else the `new` one.
    pub(super) fn carry_over(&mut self, current: &[Handler], mut new: Vec<Handler>) -> Vec<Handler> {
        self.0.retain(|original| new.contains(original));
        for handler in &mut new {
            let Some(own) = current.iter().find(|own| own.name == handler.name) else { continue };
            if self.0.contains(handler) {
                handler.clone_from(own);
                continue;
            }

            // Until the next description, the running version must not get the events that it has declined.
            let configured = handler.clone();
            handler.derived.only_failures |= own.derived.only_failures;
            handler.derived.wants_instances |= own.derived.wants_instances;
            copy_events(handler, own);
            if *handler != configured {
                self.0.push(configured);
            }
        }
        new
    }
}

fn copy_events(section: &mut Handler, described: &Handler) {
    if section.derived.leaves_events_to_description() && described.derived.leaves_events_to_description() {
        (section.on, section.derived.events_from) = (described.on.clone(), described.derived.events_from);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::{Config, Defaults};
    use crate::permissions::wants::Want;

    fn handlers(more: &str) -> Vec<Handler> {
        let head = "node = { name = \"a\", bind = \"127.0.0.1:0\" }\ncluster = { name = \"a\" }\n";
        Config::parse(&format!("{head}[[handler]]\nprovider = \"file:/dns.wasm\"\n{more}")).unwrap().handlers
    }

    #[test]
    fn declined_events_stay_declined_across_a_reload() {
        let (mut current, mut originals) = (handlers(""), Originals::default());
        let mut described = current[0].described(&[], Defaults { only_failures: true, ..Defaults::default() }).unwrap();
        described.adopt_events(&[Want::new("event", "member-down", "")]);
        originals.apply(&mut current, &described);

        for (lines, events) in [("", 1), ("apps = ['www']", 1), ("apps = ['www']", 1), ("on = ['app-*']", 2)] {
            current = originals.carry_over(&current, handlers(lines));
            assert_eq!((current[0].on.len(), current[0].derived.only_failures), (events, true), "{lines}");
        }
    }

    #[test]
    fn description_lasts_until_the_section_changes() {
        let (mut current, mut originals) = (handlers(""), Originals::default());
        for (host, seconds) in [("a", 30), ("b", 60)] {
            let wants = [Want::new("http", &format!("PUT https://{host}.example/"), "")];
            let defaults =
                Defaults { timeout: Some(Duration::from_secs(seconds)), is_failover: true, ..Defaults::default() };
            let described = handlers("")[0].described(&wants, defaults).unwrap();
            originals.apply(&mut current, &described);
            assert_eq!((current[0].timeout.as_secs(), current[0].http.len()), (seconds, 1));
            assert_eq!(originals.carry_over(&current, handlers("")), [described]);
        }
        let changed = handlers("apps = [\"www\"]");
        assert_eq!(originals.carry_over(&current, changed.clone()), changed);
        assert_eq!(originals.carry_over(&changed, handlers("")), handlers(""));
    }
}
