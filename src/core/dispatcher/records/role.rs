//! What reports say about the role of their handler. `cluster::known::handlers` has the rule.

use super::{RecordStore, unusable};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::config::{Handler, Writes};
use crate::dispatcher::scope::handler_of;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::RunReport;
use crate::types::dns_report::MAX_WARNING;
use crate::types::event::RunEnd;
use crate::types::name::HandlerName;
use crate::types::text::truncate;

/// Learns from a report that its handler is a publisher on its node: only then does it name records or members.
pub(super) fn learn_role(known: &Known, report: &RunReport, out: &mut Outbox) {
    if report.dns.names.is_empty() && report.dns.foreign.is_empty() && report.unusable.is_empty() {
        return;
    }
    let scope = (report.handler, report.app.clone());
    if handler_of(known, &scope).is_none() && !known.is_published_by(&scope) {
        out.push(Effect::Reported(report.handler));
    }
}

/// The result of a dry run as the rest of a sentence about its handler. The host words that of a successful one, and
/// starts it with the writes.
pub(crate) fn dry_run_text(outcome: &str, text: &str) -> String {
    if outcome == "done" { truncate(text, MAX_WARNING) } else { format!("fails: {text}") }
}

impl RecordStore {
    /// Records whether a run has reported like a publisher, so that an operator can decide whether it is one.
    pub(crate) fn record_ignored_report(&mut self, handler: &Handler, end: &RunEnd) {
        let reports = end.attribute("dns-record").is_some_and(|it| !it.is_empty()) || unusable::named(end).count() > 0;
        if reports && handler.writes() != Writes::No {
            self.ignored.insert(handler.name.clone());
        }
    }

    pub(crate) fn has_ignored_report(&self, handler: &HandlerName) -> bool {
        self.ignored.contains(handler)
    }

    pub(crate) fn forget_ignored_report(&mut self, handler: &HandlerName) {
        self.ignored.remove(handler);
    }

    /// What the last dry runs of a handler would have written, on any node. Each sentence begins with a full stop.
    pub(crate) fn dry_results(&self, handler: &HandlerName) -> String {
        let reports = self.reports.iter().filter(|((tag, _), _)| *tag == ShortDigest::of_name(handler));
        let results = reports.filter_map(|((_, app), runs)| {
            Some(format!(". For {app} it {}", runs.success.as_ref()?.dns.warning.as_ref()?))
        });
        results.collect()
    }
}
