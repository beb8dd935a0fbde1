//! A node that was offline itself probes a silent member again before it writes that member's death.
//!
//! If a run could not connect to the provider, the member may have been unreachable for the same reason. A retry is nearly
//! always in progress then, and would write the death the moment the network returns. So the retries only read. When one of
//! them connects, the member gets one more probe, and the next run waits for its result.

use std::collections::BTreeMap;
use std::time::Duration;

use super::stand_in::include;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::ScopeKey;
use crate::membership::ablation::Safeguard;
use crate::node::effect::Effect;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::event::{DeliveryId, Outcome, RunEnd};
use crate::types::name::NodeName;
use crate::types::snapshot::MemberState;
use crate::types::time::{Instant, Now};

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// When the silent members were last probed again.
    began: Option<Instant>,
    /// For each scope, the epoch of the failure after which a read has connected.
    pub(super) after: BTreeMap<ScopeKey, u64>,
}

/// The scope of `key`, if its next run would remove a member for being silent.
fn writing_death(known: &Known, facts: &Facts<'_>, key: &ScopeKey) -> Option<Scope> {
    let app = key.app.as_ref().filter(|_| known.safeguards.has(Safeguard::SecondProbe))?;
    let scope = (ShortDigest::of_name(&key.handler), app.clone());
    // The other one of two servers may have restored itself since the last receipt.
    let may_be_in_dns = |member: &NodeName| {
        known.absent.is_some() || known.receipts.get(&scope).is_some_and(|it| it.has_published(member))
    };
    let down = known.view.members().iter().filter(|(_, it)| it.state == MemberState::Down).map(|(name, _)| name);
    let mut silent = down.chain(facts.unseen.iter().map(|(name, _)| name));
    silent.any(|member| !facts.governor.is_published(app, member) && may_be_in_dns(member)).then_some(scope)
}

impl Dispatcher {
    /// Whether the next run in `key` would write a death, while the provider was last found unreachable.
    pub(super) fn may_be_offline(&self, known: &Known, facts: &Facts<'_>, key: &ScopeKey) -> bool {
        let Some(scope) = writing_death(known, facts, key) else { return false };
        let runs = self.reports.get(&scope).filter(|runs| self.probes.after.get(key) != Some(&runs.epoch));
        runs.and_then(|runs| runs.failure(known, &scope)).is_some_and(|failure| failure.is_unreached)
    }

    /// Lets a stand-in wait for the report of the failed run, which may arrive after the node state that hands `key` over.
    pub(super) fn await_report(&mut self, known: &Known, facts: &Facts<'_>, now: Instant, key: &ScopeKey) {
        let has_failed = known.view.members().values().any(|it| it.state.is_active() && include(&it.failing, key));
        if has_failed && writing_death(known, facts, key).is_some() {
            self.ledger.pause(key, now + known.membership.probe_timeout());
        }
    }

    /// Ends a run that has shown that this node is online, and queues its event again behind the probe.
    pub(super) fn end_offline(&mut self, known: &Known, now: Now, id: &DeliveryId, took: Duration) {
        let text =
            "the provider answers again; the unreachable servers get one more probe before the update".to_owned();
        let end = RunEnd::Done { changed: false, text, attributes: Vec::new() };
        let backoff = super::dispatch::backoff_of(known, &id.handler);
        let Some((delivery, _)) = self.ledger.finish(now.at, id, (&end, backoff), &mut self.rng) else { return };
        let (key, event) = (delivery.key.clone(), delivery.event.clone());
        let report = self.drafts.remove(id).and_then(|draft| self.reports.get(&draft.scope()));
        self.probes.after.insert(key.clone(), report.map_or(0, |runs| runs.epoch));
        self.end(delivery, Outcome::Superseded, Some(end), took);
        if known.handler(&key).is_some() && self.ledger.waiting(&key).is_none() {
            self.enqueue(known, now, key, event);
        }
        self.out.push(Effect::ProbeAgain);
    }

    pub(crate) const fn on_probe(&mut self, now: Instant) {
        self.probes.began = Some(now);
    }

    /// The scopes that would write a death while its probe is open. A member that answers gets the time to rejoin.
    pub(super) fn awaiting_probe(&self, known: &Known, facts: &Facts<'_>) -> Vec<ScopeKey> {
        let now = known.seen.at;
        let is_open = self.probes.began.is_some_and(|began| {
            let may_rejoin =
                now < began + known.failover_time() * 2 && facts.answer_deadlines.values().any(|at| *at > now);
            now < began + known.answer_time() || may_rejoin
        });
        let own = self.scopes.own().filter(|key| is_open && known.scope_mode(key).is_some_and(|mode| mode.publishes));
        own.filter(|key| writing_death(known, facts, key).is_some()).cloned().collect()
    }
}
