//! A node that was offline itself probes a silent member again before it writes or reports that member's death.
//!
//! If a run could not connect to the provider, the member may have been unreachable for the same reason. A retry is nearly
//! always in progress then, and would write the death the moment the network returns. So the retries only read. When one of
//! them connects, the member gets one more probe, and the next run waits for its result.
//!
//! A try that is already connecting is not turned into a read. Two servers with a witness probe again when the witness
//! answers, so they do not have this gap.

use std::collections::BTreeMap;

use super::Guards;
use super::receivers::may_report_death;
use crate::cluster::presence::Presence;
use crate::dispatcher::candidates::include;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::ablation::Safeguard;
use crate::types::delivery::ScopeKey;
use crate::types::name::NodeName;
use crate::types::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// When the silent members were last probed again.
    began: Option<Instant>,
    /// For each scope, the epoch of the failure after which a read has connected.
    pub(super) after: BTreeMap<ScopeKey, u64>,
}

/// The members that are down, or have not been seen since this node's start.
pub(super) fn silent_members(cx: Context<'_>) -> impl Iterator<Item = &NodeName> {
    let dead = cx.known.view.members().iter().filter(|(_, member)| member.presence == Presence::Dead);
    let unseen = cx.facts.unseen.iter().map(|(name, _)| name);
    dead.map(|(name, _)| name).chain(unseen)
}

/// The scope of `key`, if its next run would remove a member for being silent.
fn writing_death(cx: Context<'_>, key: &ScopeKey) -> Option<Scope> {
    let Context { known, facts, .. } = cx;
    let app = key.app.as_ref().filter(|_| known.safeguards.has(Safeguard::SecondProbe))?;
    let scope = (ShortDigest::of_name(&key.handler), app.clone());
    // The other one of two servers may have restored itself since the last receipt.
    let may_be_in_dns = |member: &NodeName| {
        known.absent.is_some() || known.receipts.get(&scope).is_some_and(|it| it.has_published(member))
    };
    silent_members(cx).any(|member| !facts.governor.is_published(app, member) && may_be_in_dns(member)).then_some(scope)
}

/// Lets a stand-in wait for the report of the failed run, which may arrive after the node state that hands `key` over.
pub(crate) fn await_report(cx: Context<'_>, scheduler: &mut Scheduler, key: &ScopeKey) {
    let has_failed = cx.known.view.running().any(|(_, member)| include(&member.failing, key));
    if has_failed && writing_death(cx, key).is_some() {
        scheduler.ledger.pause(key, cx.now.at + cx.known.membership.probe_timeout());
    }
}

impl Guards {
    /// Whether the next run in `key` would write a death, while the provider was last found unreachable.
    pub(super) fn may_be_offline(&self, cx: Context<'_>, records: &RecordStore, key: &ScopeKey) -> bool {
        let Some(scope) = writing_death(cx, key) else { return false };
        self.probes.after.get(key) != Some(&records.epoch(&scope))
            && records.failure(cx.known, &scope).is_some_and(|failure| failure.is_unreached)
    }

    /// Records that a read has connected after the failure with this epoch.
    pub(crate) fn record_online(&mut self, key: &ScopeKey, epoch: u64) {
        self.probes.after.insert(key.clone(), epoch);
    }

    pub(crate) const fn on_probe(&mut self, now: Instant) {
        self.probes.began = Some(now);
    }

    /// Whether a probe is open, so that no silent member is certainly gone. One that answers gets the time to rejoin.
    pub(crate) fn is_probing(&self, cx: Context<'_>) -> bool {
        let Context { known, facts, .. } = cx;
        let now = known.seen.at;
        self.probes.began.is_some_and(|began| {
            let may_rejoin =
                now < began + known.failover_time() * 2 && facts.answer_deadlines.values().any(|at| *at > now);
            now < began + known.answer_time() || may_rejoin
        })
    }

    /// The scopes that would write or report a death while its probe is open.
    pub(crate) fn awaiting_probe(&self, cx: Context<'_>, scheduler: &Scheduler) -> Vec<ScopeKey> {
        if !self.is_probing(cx) {
            return Vec::new();
        }

        let publishers = scheduler.runners.own().filter(|key| cx.known.scope_mode(key).is_some_and(|it| it.publishes));
        let writing = publishers.filter(|key| writing_death(cx, key).is_some());
        let reporting = scheduler.ledger.first_waiting().filter(|it| may_report_death(cx, it)).map(|it| &it.key);
        writing.chain(reporting).cloned().collect()
    }
}
