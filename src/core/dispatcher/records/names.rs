//! The state of each name of a DNS handler whose runs fail, for example because the provider refuses one name.
//!
//! A failed run lists the names that it has written at the end of its reason. `reports` calls this module after such a
//! run, and when its report arrives.

use super::{RecordStore, configured, may_report_dns};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::scope::handler_of;
use crate::permissions::policy::domain::normalized;
use crate::protocol::name_state::NameState;
use crate::protocol::receipt::{Receipt, Scope};
use crate::protocol::reports::{RunReport, StateOfNames};
use crate::types::dns_report::{DnsReport, split_up_to_date};
use crate::types::event::RunEnd;

/// What a failed run reports about its names.
pub(super) struct FailedNames {
    pub(super) reason: String,
    /// The names, as in a [`DnsReport`].
    pub(super) names: Vec<(String, u8)>,
    pub(super) states: Vec<StateOfNames>,
}

fn contains(names: &[String], name: &str) -> bool {
    names.iter().any(|it| normalized(it) == normalized(name))
}

/// The reason of a failed run without its list of up-to-date names, and those names.
fn parse(end: &RunEnd) -> (&str, Vec<String>) {
    let (RunEnd::Retry(text) | RunEnd::RetryAfter(_, text) | RunEnd::Permanent(text)) = end else {
        return (end.text(), Vec::new());
    };
    let (reason, suffix) = split_up_to_date(text);
    // The last name of a very long list is cut off.
    let names =
        suffix.split_once(": ").into_iter().flat_map(|(_, list)| list.split(", ")).filter(|it| !it.ends_with('…'));
    (reason, names.map(normalized).collect())
}

/// The names that fit into a report.
fn within_limits(names: &[String]) -> Vec<(String, u8)> {
    DnsReport { names: names.iter().map(|name| (name.clone(), 0)).collect(), ..DnsReport::default() }.validated().names
}

impl RecordStore {
    /// The names and their states after a run of `handler` has failed. `draft` has the set that it was to publish.
    pub(super) fn failed_names(
        &self,
        known: &Known,
        (handler, scope): (&Handler, &Scope),
        draft: Option<&Receipt>,
        end: &RunEnd,
    ) -> FailedNames {
        let earlier = self.record_names(known, scope);
        let (mut reason, mut written) =
            if may_report_dns(known, handler) { parse(end) } else { (end.text(), Vec::new()) };
        let Some(draft) = draft else {
            return FailedNames { reason: end.text().into(), names: within_limits(&earlier), states: Vec::new() };
        };
        // Only the config has a name that was refused ever since it was added.
        let configured: Vec<_> =
            configured::records(&handler.config, &scope.1).iter().map(|it| normalized(it)).collect();
        let is_configured = !written.is_empty() && written.iter().all(|name| configured.contains(name));
        let mut names = if is_configured { configured } else { earlier.clone() };
        if names.iter().all(|name| contains(&written, name)) {
            // The name that has failed is not among them, so they must not all look right.
            (reason, names, written) = (end.text(), earlier, Vec::new());
        }
        for name in &written {
            if !contains(&names, name) {
                names.push(name.clone());
            }
        }
        if within_limits(&names).len() < names.len() {
            names.sort_by_key(|name| contains(&written, name));
        }
        let names = within_limits(&names);
        let states = names.iter().map(|(name, _)| match contains(&written, name) {
            true => NameState::written(draft),
            false => self.name_state(known, scope, name).after_failure(&draft.published),
        });
        FailedNames { reason: reason.into(), states: StateOfNames::group(states), names }
    }

    /// The state of each of `names` after the failed run of `report`. Empty for a handler without receipts.
    pub(super) fn merged_states(&self, known: &Known, report: &RunReport, names: &[(String, u8)]) -> Vec<NameState> {
        let scope = (report.handler, report.app.clone());
        if report.failure.is_none() || !handler_of(known, &scope).is_none_or(|it| known.mode(it).has_receipts()) {
            return Vec::new();
        }
        names.iter().map(|(name, _)| self.name_state(known, &scope, name).merge(report.state_of(name))).collect()
    }

    /// What this node knows about one name: from the last failure, or else from the receipt.
    fn name_state(&self, known: &Known, scope: &Scope, name: &str) -> NameState {
        let runs = self.reports.get(scope).filter(|runs| runs.epoch > 0);
        if let Some(failure) = runs.and_then(|runs| runs.failure(known, scope)) {
            let mut all = failure.names.iter().zip(&failure.states);
            let found = all.find(|((it, _), _)| normalized(it) == normalized(name));
            return found.map_or(NameState::UNWRITTEN, |(_, state)| state.clone());
        }
        let confirmed = self.confirmed_names(known, scope);
        let receipt = known.receipts.get(scope).filter(|_| confirmed.is_empty() || contains(&confirmed, name));
        NameState { is_complete: runs.is_some(), ..receipt.map_or(NameState::UNWRITTEN, NameState::written) }
    }
}
