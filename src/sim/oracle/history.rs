//! Which machines could reach each other, and when. It follows from the faults alone, never from what the nodes report.
//!
//! Time is divided into periods in which nothing changes. They are evaluated only when a removal is judged.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use picored_core::types::time::Instant;

use super::Cause;
use crate::measure::Truth;
use crate::network::{Cut, TOLERATED_OUTAGE};

/// A path that is open for less than this does not end an outage, as no probe may have used it.
const MIN_CONTACT: Duration = Duration::from_secs(1);

/// One machine during a period.
struct Host {
    /// Whether its program runs and is not paused.
    is_running: bool,
    /// Whether it is running, or away for no longer than a cluster has to tolerate.
    is_present: bool,
    is_paused: bool,
    /// Whether it gets datagrams.
    has_datagrams: bool,
    /// Until when it counts for the size of the cluster.
    counts_until: Instant,
    /// How long the three messages of a handshake take.
    handshake: Duration,
}

/// A time without a change of the machines or the network.
struct Period {
    start: Instant,
    hosts: Vec<Host>,
    cuts: Vec<Cut>,
    /// The groups of present machines that reach each other, directly or through others.
    groups: OnceCell<Vec<BTreeSet<usize>>>,
}

impl Period {
    fn is_running(&self, machine: usize) -> bool {
        self.hosts.get(machine).is_some_and(|host| host.is_running)
    }

    fn is_open(&self, from: usize, to: usize) -> bool {
        !self.cuts.iter().any(|cut| cut.blocks(from, to))
    }

    /// Whether `subject` answers a question of `observer`.
    fn answers(&self, subject: usize, observer: usize) -> bool {
        self.is_running(subject) && self.is_open(observer, subject) && self.is_open(subject, observer)
    }

    /// Whether it also answers gossip.
    fn answers_gossip(&self, subject: usize, observer: usize) -> bool {
        let has_datagrams = |machine: usize| self.hosts.get(machine).is_some_and(|host| host.has_datagrams);
        self.answers(subject, observer) && has_datagrams(subject) && has_datagrams(observer)
    }

    fn groups(&self) -> &[BTreeSet<usize>] {
        self.groups.get_or_init(|| {
            let mut rest: BTreeSet<_> =
                (0..self.hosts.len()).filter(|machine| self.hosts[*machine].is_present).collect();
            let mut groups = Vec::new();
            while let Some(&first) = rest.first() {
                // A path can be open in one direction only, so each direction may take its own.
                let hearers = reachable(first, &rest, |from, to| self.is_open(from, to));
                let group = reachable(first, &hearers, |to, from| self.is_open(from, to));
                rest.retain(|machine| !group.contains(machine));
                groups.push(group);
            }
            groups
        })
    }

    /// The size of the cluster at the time `at`, if `present` belong to it.
    fn size(&self, at: Instant, present: &BTreeSet<usize>) -> usize {
        let counts = |(machine, host): &(usize, &Host)| at < host.counts_until || present.contains(machine);
        self.hosts.iter().enumerate().filter(counts).count()
    }
}

/// The machines of `among` to which a chain of links leads from `first`, including `first`.
fn reachable(first: usize, among: &BTreeSet<usize>, is_link: impl Fn(usize, usize) -> bool) -> BTreeSet<usize> {
    let mut missing: Vec<_> = among.iter().copied().filter(|machine| *machine != first).collect();
    let (mut found, mut next) = (vec![first], 0);
    while let Some(&from) = found.get(next) {
        found.extend(missing.extract_if(.., |to| is_link(from, *to)));
        next += 1;
    }
    found.into_iter().collect()
}

pub(super) struct History {
    periods: Vec<Period>,
    /// Whether the config lets one of two servers act alone.
    trusts_survivor: bool,
}

impl History {
    pub(super) const fn new(trusts_survivor: bool) -> Self {
        Self { periods: Vec::new(), trusts_survivor }
    }

    /// Starts a new period.
    pub(super) fn record(&mut self, truth: &Truth<'_>) {
        let hosts = truth.machines.iter().enumerate().map(|(number, machine)| Host {
            is_running: machine.is_there(),
            is_present: machine.is_there(),
            is_paused: machine.held.is_some(),
            has_datagrams: !truth.network.no_datagrams.contains(&number),
            counts_until: machine.counts_until,
            handshake: truth.network.slow.get(&number).map_or(Duration::ZERO, |delay| *delay * 3),
        });
        let (hosts, cuts) = (hosts.collect(), truth.network.cuts().to_vec());
        self.periods.pop_if(|last| last.start == truth.now);
        self.periods.push(Period { start: truth.now, hosts, cuts, groups: OnceCell::new() });
    }

    /// Records that `machine` is back. A restart or a pause of a moment has not taken it out of its group.
    pub(super) fn record_return(&mut self, machine: usize, away_since: Instant, now: Instant) {
        let is_brief = now - away_since <= TOLERATED_OUTAGE;
        for period in self.periods.iter_mut().rev().take_while(|period| is_brief && period.start >= away_since) {
            if let Some(host) = period.hosts.get_mut(machine) {
                (host.is_present, period.groups) = (true, OnceCell::new());
            }
        }
    }

    /// The periods that started by `until`, the latest first, each with its end.
    fn back_from(&self, until: Instant) -> impl Iterator<Item = (&Period, Instant)> {
        let count = self.periods.partition_point(|period| period.start <= until);
        let ends = |end: &mut Instant, period: &Period| std::mem::replace(end, period.start);
        self.periods[..count].iter().rev().scan(until, move |end, period| Some((period, ends(end, period))))
    }

    /// Whether two machines could exchange datagrams during all of `time`.
    pub(super) fn had_contact(&self, first: usize, second: usize, time: RangeInclusive<Instant>) -> bool {
        let mut periods = self.back_from(*time.end()).take_while(|(_, end)| end >= time.start());
        periods.all(|(period, _)| period.answers_gossip(first, second) && period.is_running(second))
    }

    /// The rule by which these machines may decide for the cluster, if there is one.
    fn mandate(&self, period: &Period, at: Instant, machines: &BTreeSet<usize>) -> Option<Cause> {
        match period.size(at, machines) {
            size if machines.len() * 2 > size => Some(Cause::Unreachable),
            2 if machines.len() == 1 && self.trusts_survivor => Some(Cause::SoleSurvivor),
            _ => None,
        }
    }

    fn is_in_majority(&self, period: &Period, at: Instant, machine: usize) -> bool {
        period.groups().iter().any(|group| group.contains(&machine) && self.mandate(period, at, group).is_some())
    }

    /// Whether `machine` belonged to a majority at any time from `since` to `now`.
    pub(super) fn had_majority(&self, machine: usize, since: Instant, now: Instant) -> bool {
        let mut periods = self.back_from(now).take_while(|(_, end)| *end >= since);
        periods.any(|(period, end)| self.is_in_majority(period, end, machine))
    }

    /// The time since which `machine` has been in touch with a majority for `length` in total.
    pub(super) fn in_touch_since(&self, machine: usize, mut length: Duration, now: Instant) -> Instant {
        for (period, end) in self.back_from(now) {
            let is_heard = |group: &BTreeSet<usize>| {
                // Of two servers that may each act alone, only the other one can remove it.
                group.contains(&machine) && self.mandate(period, end, group) == Some(Cause::Unreachable)
            };
            if period.groups().iter().any(is_heard) {
                match length.checked_sub(end - period.start) {
                    Some(rest) => length = rest,
                    None => return end.before(length),
                }
            }
        }
        Instant::default()
    }

    /// Whether, at any time from `since` to `now`, a majority reached each other but not `subject`.
    pub(super) fn was_lost(&self, subject: usize, since: Instant, now: Instant) -> Option<Cause> {
        let mut periods = self.back_from(now).take_while(|(period, end)| *end >= since && subject < period.hosts.len());
        periods.find_map(|(period, end)| {
            let by_group = period.groups().iter().find_map(|group| {
                let misses = |observer: &usize| *observer != subject && self.is_outage(period, end, subject, *observer);
                self.mandate(period, end, &group.iter().copied().filter(misses).collect())
            });
            // One of two acts alone even if it was cut off itself, and to a paused node its pause looks like that.
            let was_cut_off = |other: usize| {
                other != subject
                    && period.hosts[other].is_paused
                    && self.mandate(period, end, &[other].into()) == Some(Cause::SoleSurvivor)
                    && self.is_outage(period, end, other, subject)
            };
            by_group.or_else(|| (0..period.hosts.len()).any(was_cut_off).then_some(Cause::SoleSurvivor))
        })
    }

    /// Whether, at the end of `last`, `subject` has not answered `observer` for longer than a cluster must tolerate.
    /// An outage starts when gossip stops. It counts only if TCP fails too, which the nodes try before a verdict.
    fn is_outage(&self, last: &Period, end: Instant, subject: usize, observer: usize) -> bool {
        if last.answers(subject, observer) {
            return false;
        }
        let handshake = last.hosts[subject].handshake + last.hosts[observer].handshake;
        let earlier = self.back_from(last.start).skip(1);
        let mut began = last.start;
        for (period, _) in earlier {
            if !period.answers_gossip(subject, observer) {
                began = period.start;
            } else if began - period.start > MIN_CONTACT + handshake {
                break;
            }
            if end - began > TOLERATED_OUTAGE {
                break;
            }
        }
        end - began + handshake > TOLERATED_OUTAGE
    }
}
