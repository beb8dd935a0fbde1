//! Compares what nodes report with the truth at that moment. Each event costs the same in a cluster of a thousand, as
//! nothing is gone through twice.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use picored_core::protocol::node_state::AppState;
use picored_core::types::event::{Event, EventKind};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::time::Instant;

use crate::machine::Machine;
use crate::network::{GRACE, Network, UNNOTICED};
use crate::oracle::{Invariant, Oracle};
use crate::provider::Sets;
use crate::report::Report;
use crate::trace::What;
use crate::visitors::Served;

/// A member that has been away for this long is known to be down wherever there is a majority.
const KNOWN_DEAD: Duration = Duration::from_secs(60);

/// A change that all nodes must hear of.
struct News {
    since: Instant,
    /// The nodes that have not heard yet.
    waiting: BTreeSet<usize>,
}

struct Change {
    news: News,
    kind: EventKind,
}

/// The healing after a cut.
struct Healing {
    since: Instant,
    /// Pairs of live nodes where the first takes the second for dead.
    apart: HashSet<(usize, usize)>,
    /// When the last pair was reunited.
    healed: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Measures {
    false_downs_of: BTreeMap<(usize, usize), u64>,
    renewals: u64,
    crashes: BTreeMap<usize, News>,
    detections: Vec<Duration>,
    detected_by_all: Vec<Duration>,
    /// Pairs of nodes where the last report of the first says that the second is down.
    holds_down: HashSet<(usize, usize)>,
    healing: Option<Healing>,
    heals: Vec<Duration>,
    unhealed: u64,
    changes: BTreeMap<(usize, AppName), Change>,
    app_changes: Vec<Duration>,
    unknown_app_changes: u64,
    /// The members in each application's DNS record at the provider.
    records: Sets,
    /// Members that were removed by a write that its own run does not know of. The next run may put them back.
    gone_unknown: Sets,
    /// Since when a member that is down has been in the DNS record of an application.
    dead: BTreeMap<(AppName, usize), Instant>,
    dead_published: Duration,
    empty_records: u64,
    dead_restored: u64,
    double_outcomes: u64,
    runs: u64,
    writes: u64,
}

/// The truth at one moment.
pub(crate) struct Truth<'a> {
    pub(crate) now: Instant,
    pub(crate) machines: &'a [Machine],
    pub(crate) network: &'a Network,
}

impl Truth<'_> {
    fn is_up(&self, machine: usize) -> bool {
        self.machines[machine].is_up()
    }

    /// Whether a request of `visitor` gets to the published addresses of `server`.
    pub(crate) fn has_site_path(&self, visitor: usize, server: usize) -> bool {
        visitor == server
            || !self.network.are_sites_closed && [visitor, server].iter().all(|it| !self.machines[*it].is_offline)
    }

    /// Whether `observer` has no reason to call `subject` down.
    fn is_false(&self, observer: usize, subject: usize) -> bool {
        // A node that restarts greets, is answered, and is then a member again.
        let until_heard = self.network.slow.get(&subject).map_or(Duration::ZERO, |late| *late * 3);
        // A node that starts behind a cut has not been heard yet.
        let machine = &self.machines[subject];
        let is_cut = !self.network.reaches(subject, observer) || !self.network.reaches(observer, subject);
        let is_unheard = is_cut && machine.life > 1 && self.now.since(machine.since) <= UNNOTICED;
        self.is_up(subject)
            && !is_unheard
            && !machine.was_away(self.now, until_heard)
            && !self.network.excuses(self.now, observer, subject)
    }
}

impl Measures {
    /// Takes a node's report that something happened to `subject`. Returns the mistake, if it is one.
    pub(crate) fn on_event(
        &mut self,
        truth: &Truth<'_>,
        observer: usize,
        subject: usize,
        event: &Event,
    ) -> Option<What> {
        let now = truth.now;
        let pair = (observer, subject);
        match event.kind {
            EventKind::MemberDown => {
                self.holds_down.insert(pair);
                if let Some(crash) = self.crashes.get_mut(&subject)
                    && crash.waiting.remove(&observer)
                {
                    self.detections.push(now - crash.since);
                    if crash.waiting.is_empty() {
                        self.detected_by_all.push(now - crash.since);
                    }
                }
                if let Some(healing) = &mut self.healing
                    && now.since(healing.since) <= GRACE
                    && truth.is_up(subject)
                {
                    healing.apart.insert(pair);
                    healing.healed = None;
                }
                if truth.is_false(observer, subject) {
                    *self.false_downs_of.entry(pair).or_default() += 1;
                    return Some(What::Wrong(format!("{} is up", truth.machines[subject].name)));
                }
            }
            EventKind::MemberUp | EventKind::MemberLeft => {
                self.holds_down.remove(&pair);
                self.together(now, pair);
            }
            EventKind::AppUp | EventKind::AppDown => {
                if let Some(app) = &event.app
                    && let Some(change) = self.changes.get_mut(&(subject, app.clone()))
                    && change.kind == event.kind
                    && change.news.waiting.remove(&observer)
                    && change.news.waiting.is_empty()
                {
                    self.app_changes.push(now - change.news.since);
                }
            }
            EventKind::Reconcile => {}
        }
        None
    }

    fn together(&mut self, now: Instant, pair: (usize, usize)) {
        if let Some(healing) = &mut self.healing
            && healing.apart.remove(&pair)
            && healing.apart.is_empty()
        {
            healing.healed = Some(now);
        }
    }

    pub(crate) fn false_downs(&self) -> u64 {
        self.false_downs_of.values().sum()
    }

    pub(crate) fn on_renewal(&mut self) {
        self.renewals += 1;
    }

    /// Takes an owner's new verdict on its application.
    pub(crate) fn on_verdict(&mut self, truth: &Truth<'_>, owner: usize, app: &AppName, state: AppState) {
        let kind = match state {
            AppState::Up => EventKind::AppUp,
            AppState::Down => EventKind::AppDown,
            AppState::Unknown | AppState::Maintenance => return,
        };
        let waiting = (0..truth.machines.len()).filter(|other| *other != owner && truth.is_up(*other)).collect();
        let change = Change { news: News { since: truth.now, waiting }, kind };
        if let Some(before) = self.changes.insert((owner, app.clone()), change) {
            self.unknown_app_changes += u64::from(!before.news.waiting.is_empty());
        }
    }

    /// Records that a machine crashed, or that its program stands still. After a crash all others must notice.
    pub(crate) fn on_gone(&mut self, truth: &Truth<'_>, machine: usize, crashed: bool) {
        self.forget(truth.now, machine);
        if crashed && !truth.machines[machine].leaves {
            let sees = |other: &usize| {
                *other != machine && truth.is_up(*other) && !self.holds_down.contains(&(*other, machine))
            };
            let waiting: BTreeSet<_> = (0..truth.machines.len()).filter(sees).collect();
            self.crashes.insert(machine, News { since: truth.now, waiting });
        }
    }

    /// Records that a program starts. Nothing is expected any more about its earlier life, nor from it.
    pub(crate) fn on_start(&mut self, now: Instant, machine: usize) {
        self.crashes.remove(&machine);
        self.holds_down.retain(|(observer, _)| *observer != machine);
        self.forget(now, machine);
    }

    /// Expects nothing more from this machine, nor reports about it.
    fn forget(&mut self, now: Instant, machine: usize) {
        for crash in self.crashes.values_mut() {
            crash.waiting.remove(&machine);
        }
        for change in self.changes.values_mut() {
            change.news.waiting.remove(&machine);
        }
        self.changes.retain(|(owner, _), _| *owner != machine);
        if let Some(healing) = &mut self.healing {
            healing.apart.retain(|(a, b)| *a != machine && *b != machine);
            if healing.apart.is_empty() && healing.healed.is_none() {
                healing.healed = Some(now);
            }
        }
    }

    /// Records the end of a cut. From now on all live nodes must see each other as up again.
    pub(crate) fn on_mended(&mut self, truth: &Truth<'_>) {
        self.end_healing();
        let live = |pair: &&(usize, usize)| truth.is_up(pair.0) && truth.is_up(pair.1);
        let apart: HashSet<_> = self.holds_down.iter().filter(live).copied().collect();
        let healed = apart.is_empty().then_some(truth.now);
        self.healing = Some(Healing { since: truth.now, apart, healed });
    }

    fn end_healing(&mut self) {
        match self.healing.take() {
            Some(Healing { since, healed: Some(healed), .. }) => self.heals.push(healed - since),
            Some(_) => self.unhealed += 1,
            None => {}
        }
    }

    pub(crate) fn on_run(&mut self) {
        self.runs += 1;
    }

    /// Takes a change of the provider's DNS records to these sets. `is_whole` tells whether everything requested was
    /// done, and `is_late` whether the run was given up before. Returns the mistake, if it is one.
    pub(crate) fn on_written(&mut self, truth: &Truth<'_>, sets: Sets, is_whole: bool, is_late: bool) -> Option<What> {
        let mut mistake = None;
        for (app, members) in sets {
            let before = self.records.get(&app).cloned().unwrap_or_default();
            let is_settled = is_whole && !is_late;
            let gone_unknown = self.gone_unknown.entry(app.clone()).or_default();
            if self.records.get(&app) == Some(&members) {
                if is_settled {
                    gone_unknown.clear();
                }
                continue;
            }
            self.writes += 1;
            if members.is_empty() {
                self.empty_records += 1;
                mistake = Some(What::Broken(Invariant::NeverEmpty.broken(format!("the record of {app} is empty"))));
            }
            let is_dead = |it: &&Machine| !it.is_there() && truth.now.since(it.since) > KNOWN_DEAD;
            let is_known = |name: &NodeName| !before.contains(name) && !gone_unknown.contains(name);
            let is_new = |it: &&Machine| members.contains(&it.name) && is_known(&it.name);
            if !is_late
                && !before.is_empty()
                && let Some(machine) = truth.machines.iter().filter(is_dead).find(is_new)
            {
                self.dead_restored += 1;
                mistake = Some(What::Wrong(format!("{app} on {}, which is down, is published again", machine.name)));
            }
            if is_settled {
                gone_unknown.clear();
            } else {
                gone_unknown.extend(before.difference(&members).cloned());
            }
            self.records.insert(app.clone(), members);
        }
        self.record_dead(truth);
        mistake
    }

    /// Records which dead members are in the DNS records. Called when a machine comes or goes, or a DNS record changes.
    pub(crate) fn record_dead(&mut self, truth: &Truth<'_>) {
        let now = truth.now;
        let mut before = std::mem::take(&mut self.dead);
        for (app, members) in &self.records {
            let gone = truth.machines.iter().enumerate().filter(|(_, it)| !it.is_up() && members.contains(&it.name));
            for (machine, _) in gone {
                let key = (app.clone(), machine);
                let since = before.remove(&key).unwrap_or(now);
                self.dead.insert(key, since);
            }
        }
        let ended = before.into_values().map(|since| now - since).max();
        self.dead_published = self.dead_published.max(ended.unwrap_or_default());
    }

    /// Records that a delivery has ended twice.
    pub(crate) fn on_double_outcome(&mut self) {
        self.double_outcomes += 1;
    }

    /// The members in the DNS record of each application.
    pub(crate) const fn records(&self) -> &Sets {
        &self.records
    }

    /// Whether every crash is known to all that must hear of it.
    pub(crate) fn all_detected(&self) -> bool {
        self.crashes.values().all(|crash| crash.waiting.is_empty())
    }

    /// Whether the last cut has healed.
    pub(crate) fn is_healed(&self) -> bool {
        self.healing.as_ref().is_none_or(|healing| healing.healed.is_some())
    }

    /// Whether all nodes have heard of every change of an application.
    pub(crate) fn all_told(&self) -> bool {
        self.changes.values().all(|change| change.news.waiting.is_empty())
    }

    pub(crate) fn report(&self, seed: u64, truth: &Truth<'_>, oracle: &Oracle, served: Option<Served>) -> Report {
        let sorted = |figures: &[Duration]| {
            let mut sorted = figures.to_vec();
            sorted.sort_unstable();
            sorted
        };
        let mut heals = self.heals.clone();
        let last = self.healing.as_ref().map(|healing| healing.healed.map(|healed| healed - healing.since));
        heals.extend(last.flatten());
        let outstanding = self.crashes.values().map(|crash| crash.waiting.len() as u64).sum::<u64>();
        let undelivered = self.changes.values().filter(|change| !change.news.waiting.is_empty()).count() as u64;
        let (settled_records, stranded_records) = oracle.record_counts(truth, &self.records);
        Report {
            served,
            seed,
            nodes: truth.machines.len(),
            node_time: truth.machines.iter().map(|machine| machine.up_in_all(truth.now)).sum(),
            false_downs_of: self.false_downs_of.clone(),
            renewals: self.renewals,
            detections: sorted(&self.detections),
            detected_by_all: sorted(&self.detected_by_all),
            undetected: outstanding,
            heals: sorted(&heals),
            unhealed: self.unhealed + u64::from(last == Some(None)),
            app_changes: sorted(&self.app_changes),
            unknown_app_changes: self.unknown_app_changes + undelivered,
            removals: oracle.removals.clone(),
            illegal_sets: oracle.illegal_sets,
            empty_records: self.empty_records,
            settled_records,
            stranded_records,
            dead_restored: self.dead_restored,
            double_outcomes: self.double_outcomes,
            runs: self.runs,
            writes: self.writes,
            dead_published: self.dead.values().map(|since| truth.now - *since).fold(self.dead_published, Duration::max),
            packets: truth.network.packets(),
        }
    }
}
