//! Compares what nodes report with the truth at that moment. Each event costs the same in a cluster of a thousand, as
//! nothing is gone through twice.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use picored_core::node::Invocation;
use picored_core::protocol::node_state::AppState;
use picored_core::types::event::{Event, EventKind};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::time::Instant;

use crate::machine::Machine;
use crate::network::{GRACE, Network, UNNOTICED};
use crate::provider::{Asked, Sets};
use crate::report::Report;
use crate::trace::What;

/// A verdict on an application reaches all connected nodes within this time, which is some rounds of gossip.
const GOSSIP_DELAY: Duration = Duration::from_secs(1);

/// A healthy application is known to be up this long after the start of its node, at the latest.
const FIRST_CHECK: Duration = Duration::from_secs(5);

/// An observer has had two good checks this long after its last failed one.
const SEEN_AGAIN: Duration = Duration::from_secs(10);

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
    node_states: Sets,
    /// Members that a late write has put back, after its run was given up and others had written.
    put_back: Sets,
    /// Members that were removed by a write that its own run does not know of. The next run may put them back.
    gone_unknown: Sets,
    /// When a run that was not given up last wrote.
    written: BTreeMap<AppName, Instant>,
    /// Since when a member that is down has been in the DNS record of an application.
    dead: BTreeMap<(AppName, usize), Instant>,
    dead_published: Duration,
    empty_records: u64,
    dead_restored: u64,
    double_outcomes: u64,
    wrong_removals: u64,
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

    /// Whether more than half of the machines had a reason to call `subject` down. Then a runner carries out their
    /// decision, even if it has heard `subject` all the time, or is `subject`.
    fn was_lost_to_most(&self, subject: usize) -> bool {
        let lost_to = (0..self.machines.len()).filter(|observer| !self.is_false(*observer, subject));
        lost_to.count() * 2 > self.machines.len()
    }

    /// Whether `machine` and more than half of the cluster reach each other, directly or through others. Each direction
    /// may take its own way, as a way can be open in one direction only. A way that was lost a moment ago still counts,
    /// as no node can know better.
    fn has_majority(&self, machine: usize) -> bool {
        let told = self.spread(machine, |a, b| self.network.reached(self.now, a, b));
        let heard = self.spread(machine, |a, b| self.network.reached(self.now, b, a));
        let met: BTreeSet<_> = told.intersection(&heard).copied().collect();
        let is_met = |machine: &Machine| machine.met_by.as_ref().is_none_or(|by| !by.is_disjoint(&met));
        met.len() * 2 > self.machines.iter().filter(|machine| !machine.leaves && is_met(machine)).count()
    }

    /// All running machines that can be reached step by step from `machine`, including itself.
    fn spread(&self, machine: usize, meets: impl Fn(usize, usize) -> bool) -> BTreeSet<usize> {
        let runs = |other: &usize| *other != machine && self.machines[*other].ran(self.now);
        let mut missing: Vec<usize> = (0..self.machines.len()).filter(runs).collect();
        let mut found = vec![machine];
        let mut next = 0;
        while let Some(&at) = found.get(next) {
            let (met, rest) = missing.into_iter().partition(|other| meets(at, *other));
            missing = rest;
            found.extend::<Vec<_>>(met);
            next += 1;
        }
        found.into_iter().collect()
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

    /// Takes the start of a handler's run. Returns the mistake, if it is one.
    pub(crate) fn on_run(&mut self, truth: &Truth<'_>, runner: usize, run: &Invocation) -> Option<What> {
        self.runs += 1;
        let mut wrong = Vec::new();
        let has_majority = truth.has_majority(runner);
        let asked = Asked::new(run);
        for app in asked.wanted.keys() {
            let record = self.node_states.get(app);
            let is_removed = |machine: &Machine| {
                let is_put_back = self.put_back.get(app).is_some_and(|set| set.contains(&machine.name));
                let is_there = record.is_some_and(|record| record.contains(&machine.name));
                is_there && asked.removes(app, &machine.name) && !is_put_back
            };
            // Dead or alive: the others may see a node that the minority does not see.
            let gone = truth.machines.iter().filter(|it| is_removed(it) && !it.leaves);
            wrong.extend(gone.filter(|_| !has_majority).map(|it| format!("{app} on {}, by a minority", it.name)));
            let missing = truth.machines.iter().enumerate().filter(|(subject, machine)| {
                // If nobody could carry out a node's leave, it is removed when it is back, until its first successful
                // check.
                let is_new = machine.met_by.is_some() && truth.now.since(machine.since) < FIRST_CHECK;
                let is_there = machine.is_reached() && !machine.calls_app_down && !is_new;
                let verdict = self.changes.get(&(*subject, app.clone()));
                let is_news = verdict.is_some_and(|it| truth.now.since(it.news.since) < GOSSIP_DELAY);
                let was_failing = machine.seen_failing.is_some_and(|seen| truth.now.since(seen) < SEEN_AGAIN);
                is_there && !is_news && !was_failing && truth.now >= machine.excused_until && is_removed(machine)
            });
            let missing =
                missing.filter(|(subject, _)| truth.is_false(runner, *subject) && !truth.was_lost_to_most(*subject));
            wrong.extend(missing.map(|(_, machine)| format!("{app} on {}", machine.name)));
        }
        self.wrong_removals += u64::from(!wrong.is_empty());
        (!wrong.is_empty()).then(|| What::Wrong(format!("removes what is up: {}", wrong.join(", "))))
    }

    /// Takes a change of the provider's DNS records to these sets. `is_whole` tells whether everything requested was
    /// done. If the run was given up before, `late` is when it started. Returns the mistake, if it is one.
    pub(crate) fn on_written(
        &mut self,
        truth: &Truth<'_>,
        sets: Sets,
        is_whole: bool,
        late: Option<Instant>,
    ) -> Option<What> {
        let mut mistake = None;
        for (app, members) in sets {
            let before = self.node_states.get(&app).cloned().unwrap_or_default();
            let is_outdated = late.is_some_and(|began| self.written.get(&app).is_some_and(|written| *written > began));
            let put_back = self.put_back.entry(app.clone()).or_default();
            // A run that ended halfway may have left them there.
            put_back.retain(|member| members.contains(member) && (is_outdated || !is_whole));
            put_back.extend(members.difference(&before).filter(|_| is_outdated).cloned());
            if late.is_none() {
                self.written.insert(app.clone(), truth.now);
            }
            let is_settled = is_whole && late.is_none();
            let gone_unknown = self.gone_unknown.entry(app.clone()).or_default();
            if self.node_states.get(&app) == Some(&members) {
                if is_settled {
                    gone_unknown.clear();
                }
                continue;
            }
            self.writes += 1;
            if members.is_empty() {
                self.empty_records += 1;
                mistake = Some(What::Wrong(format!("the record of {app} is empty")));
            }
            let is_dead = |it: &&Machine| !it.is_there() && truth.now.since(it.since) > KNOWN_DEAD;
            let is_known = |name: &NodeName| !before.contains(name) && !gone_unknown.contains(name);
            let is_new = |it: &&Machine| members.contains(&it.name) && is_known(&it.name);
            if late.is_none()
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
            self.node_states.insert(app.clone(), members);
        }
        self.record_dead(truth);
        mistake
    }

    /// Records which dead members are in the DNS records. Called when a machine comes or goes, or a DNS record changes.
    pub(crate) fn record_dead(&mut self, truth: &Truth<'_>) {
        let now = truth.now;
        let mut before = std::mem::take(&mut self.dead);
        for (app, members) in &self.node_states {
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

    /// The members in the DNS record of an application.
    pub(crate) fn record(&self, app: &AppName) -> Option<&BTreeSet<NodeName>> {
        self.node_states.get(app)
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

    pub(crate) fn report(&self, seed: u64, truth: &Truth<'_>) -> Report {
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
        Report {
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
            wrong_removals: self.wrong_removals,
            empty_records: self.empty_records,
            dead_restored: self.dead_restored,
            double_outcomes: self.double_outcomes,
            runs: self.runs,
            writes: self.writes,
            dead_published: self.dead.values().map(|since| truth.now - *since).fold(self.dead_published, Duration::max),
            packets: truth.network.packets(),
        }
    }
}
