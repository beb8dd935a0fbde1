//! When the survivor of two servers writes a record that the other one may be writing too.
//!
//! Neither can tell a dead server from a broken network, so neither is silent for good. But with priorities or `single`,
//! each switch may move visitors to another copy of the data. So the [`Rank`] decides:
//!
//! | the survivor | the other's site answers | it does not |
//! |---|---|---|
//! | first | writes | writes |
//! | equal | writes only a change that keeps the other | writes |
//! | second | the same | writes a change, and repeats it after a growing pause |
//!
//! A survivor whose own check fails, or that has lost IPv4, never takes the record back: it has nothing better to offer.
//!
//! A stopped server may be back behind a broken link, so it counts too. But its site also answers while only its daemon is
//! off. So a healthy survivor still writes each change, such as the removal that the stop has asked for.
//!
//! A run that must not write reads the record instead, so that the receipt stays true. That costs no additional request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::Guards;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::app_health::AppCondition;
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::config::Mode;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Receipt;
use crate::types::ablation::Safeguard;
use crate::types::delivery::ScopeKey;
use crate::types::dns_report::DnsReport;
use crate::types::event::RunEnd;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Snapshot;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::time::Instant;
use crate::types::uptime::length;

/// The longest time between two tries of the second server.
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// For this long after a change, a provider may still show the record from before it.
pub(super) const MAX_STALE_READ: Duration = Duration::from_secs(30);

/// This node's claim to a record, against that of the missing server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rank {
    /// It is healthy, and the primary or the server that was chosen before the split.
    First,
    /// It is healthy, and both servers are published together.
    Equal,
    Second,
}

/// What this node has done in one scope since the other server went missing.
#[derive(Debug, Default)]
struct Tries {
    /// The revision of the set that it wrote last.
    written: String,
    /// Whether the latest run began so soon after this node's start that it may not remove the other server. It is no try then.
    is_early: bool,
    /// How many writes in a row have changed the record.
    switches: u32,
    /// When the second server may repeat its write.
    next: Instant,
    /// Whether the other's site has answered since that write.
    has_answered: bool,
    /// Whether the last read found another set than the published one.
    differs: bool,
    /// Whether that read lacked this node, and a write would displace nobody.
    has_room: bool,
}

#[derive(Debug, Default)]
pub(super) struct Survivor {
    /// The applications for which this node was published when the other one went missing.
    chosen: BTreeSet<AppName>,
    tries: BTreeMap<ScopeKey, Tries>,
    /// Whether a read has found the other server in a record from which its stop had removed it.
    is_peer_back: bool,
}

/// The application of `key` and the missing server, once that is more than a suspect.
fn contest<'a>(known: &'a Known, key: &'a ScopeKey) -> Option<(&'a AppName, &'a NodeName)> {
    key.app.as_ref().zip(known.lost_peer().or(known.stopped_peer.as_ref()))
}

/// The priorities of this node and of `other`, unless both are published together. An unknown one counts as the best.
fn exclusive_priorities(cx: Context<'_>, app: &AppName, other: &NodeName) -> Option<(Mode, [u8; 2])> {
    let policy = cx.facts.governor.policy(app)?;
    let priorities = [&cx.known.settings.name, other].map(|it| policy.priorities.get(it).copied().unwrap_or(1));
    policy.is_exclusive(priorities).then_some((policy.mode, priorities))
}

fn fails_check(known: &Known, app: &AppName) -> bool {
    known.view.claims(app).get(&known.settings.name).is_some_and(|own| own.standing.fails_check())
}

impl Survivor {
    fn rank(&self, cx: Context<'_>, app: &AppName, other: &NodeName) -> Rank {
        let own = cx.known.view.claims(app).get(&cx.known.settings.name);
        match exclusive_priorities(cx, app, other) {
            _ if own.is_none_or(|claim| claim.standing != AppCondition::Up) => Rank::Second,
            None => Rank::Equal,
            Some((Mode::All, [own, other])) if own < other => Rank::First,
            Some((Mode::Single | Mode::Primary, _)) if self.chosen.contains(app) => Rank::First,
            Some(_) => Rank::Second,
        }
    }
}

/// Narrows the snapshot of a run that only reads to this node. The run then reports a change if the record lacks this
/// node, and the other server's addresses as foreign.
pub(crate) fn narrow_to_own(known: &Known, app: &AppName, snapshot: &mut Snapshot) {
    let own = known.view.claims(app).get(&known.settings.name).filter(|it| !it.endpoints.is_empty());
    if let (Some(set), Some(own)) = (snapshot.apps.get_mut(app), own) {
        set.endpoints = own.endpoints.to_vec();
        set.claimed = own.endpoints.iter().map(|it| it.address).collect();
        set.revision = rendezvous::revision(&set.endpoints);
    }
}

impl Guards {
    /// Starts over, because the other one of two servers has gone missing or is back.
    pub(crate) fn follow_absence(&mut self, cx: Context<'_>, out: &mut Outbox) {
        self.silence.follow_absence(cx, out);

        let chosen = cx.known.view.apps().filter(|app| cx.facts.governor.is_published(app, &cx.known.settings.name));
        let new = Survivor { chosen: chosen.cloned().collect(), ..Survivor::default() };
        let tries = std::mem::replace(&mut self.survivor, new).tries.into_iter();
        out.push(Effect::Reconcile(tries.filter(|(_, it)| it.differs).filter_map(|(key, _)| key.app).collect()));
    }

    /// Whether the stopped one of two servers has written itself back, so that it runs behind a broken link.
    pub(crate) const fn is_peer_back(&self) -> bool {
        self.survivor.is_peer_back
    }

    /// Whether the run that starts now in `key` must leave the record to the other server.
    pub(super) fn yields_record(&mut self, cx: Context<'_>, records: &mut RecordStore, key: &ScopeKey) -> bool {
        let Context { known, facts, now } = cx;
        let Some((app, other)) = contest(known, key) else { return false };
        let is_stopped = known.stopped_peer.is_some();
        if !self.survivor.tries.contains_key(key) {
            let receipt = known.receipts.get(&(ShortDigest::of_name(&key.handler), app.clone()));
            let written = receipt.map(|it| it.revision.clone()).unwrap_or_default();
            self.survivor.tries.insert(key.clone(), Tries { written, ..Tries::default() });
            if !is_stopped {
                // If the other server runs, it is about to write too.
                records.await_late_writes(known, now.at, key);
            }
        }
        let (rank, answers) = (self.survivor.rank(cx, app, other), known.answering.contains(app));
        let tries = self.survivor.tries.entry(key.clone()).or_default();
        let is_repeat = tries.written == rendezvous::revision(facts.governor.wanted(app).unwrap_or_default());
        if answers && !tries.has_answered && !is_stopped {
            // If it has just recovered, it is about to write itself back.
            records.await_late_writes(known, now.at, key);
        }
        tries.has_answered |= answers;
        tries.is_early = known.awaits_returns;
        let is_futile = fails_check(known, app)
            && facts.governor.is_published(app, &known.settings.name)
            && !facts.governor.is_published(app, other);
        self.silence.record_answer(now.at, !known.answering.is_empty());

        match rank {
            _ if !known.safeguards.has(Safeguard::SurvivorRetries) => is_repeat,
            _ if is_repeat && known.lacks_ipv4 => true,
            _ if is_futile && (is_repeat || tries.differs || answers) => true,
            Rank::First => false,
            _ if tries.has_room => false,
            _ if answers && is_stopped => is_repeat,
            _ if answers => is_repeat || !facts.governor.is_published(app, other),
            Rank::Equal => false,
            Rank::Second => is_repeat && !tries.has_answered && now.at < tries.next,
        }
    }

    /// Corrects the `draft` of such a run to what it has read. `None` if the record has neither server.
    pub(super) fn as_read(
        &mut self,
        cx: Context<'_>,
        key: &ScopeKey,
        draft: Receipt,
        (lacks_own, report): (bool, Option<DnsReport>),
        out: &mut Outbox,
    ) -> Option<Receipt> {
        let Context { known, facts, .. } = cx;
        let ((app, other), own) = (contest(known, key)?, &known.settings.name);
        let claims = known.view.claims(app);
        let mine = claims.get(own).filter(|it| !it.endpoints.is_empty())?;
        let fallback = facts.governor.policy(app).map_or(&[][..], |it| &it.fallback);
        let is_others = |address: &IpAddr| {
            known.addresses_of(other, app).any(|it| it == *address) && fallback.iter().all(|it| it.address != *address)
        };
        // A handler without DNS records, such as one for a floating address, has one server at a time.
        let has_other = report.map_or(lacks_own, |report| report.foreign.iter().any(is_others));
        let found = [(!lacks_own).then_some((own, Some(mine))), has_other.then(|| (other, claims.get(other)))];
        let found: BTreeMap<_, _> = found.into_iter().flatten().collect();
        let endpoints: Vec<_> = found.values().flatten().flat_map(|it| it.endpoints.iter().cloned()).collect();
        let (published, _) = Receipt::tell(found.keys().copied(), std::iter::empty(), std::iter::empty());
        let tries = self.survivor.tries.get_mut(key)?;
        tries.differs = published != draft.published;
        if known.stopped_peer.is_some() && has_other && !draft.has_published(other) {
            let verdict = known.membership.verdict(other);
            self.survivor.is_peer_back |= verdict.is_some_and(|it| cx.now.at.since(it.since) >= MAX_STALE_READ);
        }
        if tries.differs {
            self.silence.record_activity(cx.now.at, out);
        }
        tries.has_room = lacks_own
            && !known.lacks_ipv4
            && mine.standing == AppCondition::Up
            && facts.governor.is_published(app, own)
            && (!has_other || facts.governor.is_published(app, other));
        if tries.has_room {
            out.push(Effect::Reconcile(vec![app.clone()]));
        }
        (!found.is_empty()).then(|| Receipt { published, revision: rendezvous::revision(&endpoints), ..draft })
    }

    /// Records the end of a run that was allowed to write `draft`. Returns the application if the run has switched it back.
    pub(crate) fn record_try<'a>(
        &mut self,
        cx: Context<'a>,
        key: &'a ScopeKey,
        draft: &Receipt,
        end: &RunEnd,
        out: &mut Outbox,
    ) -> Option<&'a AppName> {
        let (Some((app, other)), Some(handler)) = (contest(cx.known, key), cx.known.handler(key)) else { return None };
        let (Some(tries), RunEnd::Done { changed, .. }) = (self.survivor.tries.get_mut(key), end) else { return None };
        if tries.is_early {
            *tries = Tries::default();
            return None;
        }
        let is_switch = *changed && tries.written == draft.revision;
        if is_switch {
            self.silence.record_activity(cx.now.at, out);
        } else if *changed && !draft.has_published(other) && cx.known.stopped_peer.is_none() {
            self.silence.record_removal(app, other, out);
        }
        let switches = if *changed { tries.switches.saturating_add(1) } else { 0 };
        // The try comes with the first regular reconcile after the pause.
        let (every, doublings) = (handler.reconcile_every, switches.min(16));
        let pause = every.saturating_mul((1 << doublings) - 1).min(MAX_PAUSE.saturating_sub(every.mul_f64(1.1)));
        *tries = Tries { written: draft.revision.clone(), switches, next: cx.now.at + pause, ..Tries::default() };
        (is_switch && exclusive_priorities(cx, app, other).is_some()).then_some(app)
    }

    /// The applications for which the missing server is known to be alive.
    pub(crate) fn split_problems(&self, known: &Known) -> Vec<ProblemStatus> {
        let Some(other) = known.lost_peer() else { return Vec::new() };
        let (own, now) = (&known.settings.name, known.seen.at);
        let problem = |app: &AppName| {
            let mut tries = self.survivor.tries.iter().filter(|(key, _)| key.app.as_ref() == Some(app));
            let (text, next) = if known.site_answers(app, other) {
                let text = if known.recognised.contains(app) {
                    format!("{app} still answers there, so only the link or its daemon is broken")
                } else {
                    format!("a site answers at its address, which may be {app} or a stranger's")
                };
                (text, "keeps asking and acts when the site stops answering".to_owned())
            } else {
                let (_, undone) = tries.find(|(_, it)| it.differs)?;
                let next = match fails_check(known, app) {
                    true => "leaves the record alone while its own check fails".to_owned(),
                    false => format!("waits {} or more before it tries again", length(undone.next.since(now))),
                };
                (format!("{other} has undone its change of {app}, so both were running"), next)
            };
            let remedy = format!(
                "Check that picored runs on {other}, and the network between them. Until then, {own} {next}. If {other} \
                 is gone for good, run `picored forget {other}`."
            );
            Some(ProblemKind::Split.about(app, format!("{own} cannot reach {other}, but {text}"), remedy))
        };
        known.view.apps().filter_map(problem).collect()
    }
}
