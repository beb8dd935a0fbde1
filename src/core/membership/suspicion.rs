//! All suspicions: the suspect, its accusers, and how long it may still refute.
//!
//! Lifeguard's rule (see [`super::local_health`]): a suspicion of this node alone waits long. Each further member whose
//! own probe of the suspect failed shortens the wait. A cluster that is too small for confirmations uses the shortest
//! wait from the start. Foca's own timer for a verdict is never used: [`Membership`](super::Membership) asks this
//! module what is due, and then tells foca. Each verdict keeps the suspicion that led to it, for people.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::protocol::broadcast::{Accusation, MAX_ACCUSERS, Probe};
use crate::protocol::identity::Identity;
use crate::protocol::restart::Silence;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// An unconfirmed suspicion waits this many times the shortest wait.
const UNCONFIRMED: f64 = 2.0;
/// A suspect that refutes slowly, or still sends datagrams, gets at most this many times the shortest wait.
pub(super) const LONGEST: f64 = 3.0;
/// The next time, a slow member gets this many times as long as it last took to refute.
const MARGIN: f64 = 1.5;
/// A slow member is remembered for this time.
const REMEMBER_SLOW: Duration = Duration::from_secs(600);
/// This many confirmations give the shortest wait.
const CONFIRMATIONS: usize = 2;

/// How long suspects have to refute, with this node's own health taken into account.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waits {
    /// The wait of a confirmed suspicion, as in [`wait`].
    pub(super) shortest: Duration,
    /// The longest wait, for a suspect that still sends datagrams.
    pub(super) longest: Duration,
}

/// A member whose own probe of the suspect failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accuser {
    /// Its name.
    pub name: NodeName,
    /// When this node heard of the failed probe.
    pub since: Instant,
    /// The failed probe.
    pub probe: Probe,
}

/// A suspicion against one incarnation of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The suspect.
    pub identity: Identity,
    /// The suspected incarnation. A higher one refutes the suspicion.
    pub incarnation: u16,
    /// When this node first knew of the suspicion.
    pub since: Instant,
    /// The start of the suspect's time to refute; later than `since` if this node stood still meanwhile.
    waits_since: Instant,
    /// When the suspect's last datagram came in, if any came since the suspicion.
    pub heard: Option<Instant>,
    /// The accusers that this node knows of, oldest first.
    pub accusers: Vec<Accuser>,
    question: Question,
    /// Whether the other members have already been probed quickly because of it.
    has_alarmed: bool,
    /// Whether the suspect answered by another way than gossip.
    answered_otherwise: bool,
}

/// The state of the question that is asked before the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    Due,
    /// The suspect was asked, and may answer until this time.
    Asked(Instant),
    /// No answer is expected any more.
    Over,
}

impl Suspicion {
    fn new(since: Instant, identity: &Identity, incarnation: u16) -> Self {
        Self {
            identity: identity.clone(),
            incarnation,
            since,
            waits_since: since,
            heard: None,
            accusers: Vec::new(),
            question: Question::Due,
            has_alarmed: false,
            answered_otherwise: false,
        }
    }

    /// What the next life of this node needs to go on with it.
    pub(super) fn silence(&self, now: Instant, awake_since: Instant) -> Silence {
        Silence {
            member: self.identity.clone(),
            incarnation: self.incarnation,
            lasted: now.since(self.waits_since.max(awake_since)),
            accusers: self.accusers.iter().map(|it| (it.name.clone(), it.probe.asked)).collect(),
        }
    }

    /// A suspicion from before a restart. The time in which this node did not listen does not count.
    pub(super) fn recalled(now: Instant, silence: &Silence) -> Self {
        let since = now.before(silence.lasted);
        let accusers =
            silence.accusers.iter().cloned().map(|(name, asked)| Accuser { name, since, probe: Probe { asked } });
        Self { accusers: accusers.collect(), ..Self::new(since, &silence.member, silence.incarnation) }
    }

    fn is_of(&self, identity: &Identity, incarnation: u16) -> bool {
        self.identity == *identity && self.incarnation == incarnation
    }
}

/// How long a suspect with this many accusers has to refute, in a cluster of `nodes`, the suspect included. `shortest`
/// is the wait of a confirmed suspicion.
pub(super) fn wait(shortest: Duration, nodes: usize, accusers: usize) -> Duration {
    // Neither the suspect nor this node itself can confirm the suspicion.
    if nodes < CONFIRMATIONS + 2 {
        return shortest;
    }
    let confirmations = accusers.saturating_sub(1).min(CONFIRMATIONS) as f64;
    let confirmed = libm::log(confirmations + 1.0) / libm::log(CONFIRMATIONS as f64 + 1.0);
    shortest.mul_f64(UNCONFIRMED - (UNCONFIRMED - 1.0) * confirmed)
}

/// All suspicions of this node.
#[derive(Debug, Default)]
pub(super) struct Suspicions {
    by_name: BTreeMap<NodeName, Suspicion>,
    /// The suspicions that this node had when it started over.
    forgotten: BTreeMap<NodeName, Suspicion>,
    /// Slow members: how long each took to refute, and when.
    slow: BTreeMap<NodeName, (Duration, Instant)>,
}

impl Suspicions {
    /// Notes that a member is suspected, if that is new.
    pub(super) fn hold(&mut self, now: Instant, identity: &Identity, incarnation: u16) -> &mut Suspicion {
        let new = || Suspicion::new(now, identity, incarnation);
        let held = self.by_name.entry(identity.name.clone()).or_insert_with(new);
        if !held.is_of(identity, incarnation) {
            *held = new();
        }
        held
    }

    /// Replaces a suspicion by the same one from before a restart, unless the suspect was heard since.
    pub(super) fn recall(&mut self, now: Instant, silence: &Silence) {
        let held = self.by_name.get_mut(&silence.member.name);
        if let Some(held) = held.filter(|it| it.is_of(&silence.member, silence.incarnation) && it.heard.is_none()) {
            *held = Suspicion::recalled(now, silence);
        }
    }

    /// Adds an accuser. Returns whether it is new.
    pub(super) fn accuse(&mut self, now: Instant, accusation: &Accusation) -> bool {
        let held = self.hold(now, &accusation.suspect, accusation.incarnation);
        let is_known = held.accusers.iter().any(|accuser| accuser.name == accusation.accuser);
        if is_known || held.accusers.len() >= MAX_ACCUSERS {
            return false;
        }
        held.accusers.push(Accuser { name: accusation.accuser.clone(), since: now, probe: accusation.probe });
        true
    }

    /// Notes a datagram from a member. Returns whether the member is suspected.
    pub(super) fn hear(&mut self, now: Instant, name: &NodeName) -> bool {
        let held = self.by_name.get_mut(name);
        held.map(|suspicion| suspicion.heard = Some(now)).is_some()
    }

    /// Whether a member that is suspected since `then` or earlier has been silent all the time. Each suspicion raises
    /// one alarm. A member that lately refuted a suspicion raises none: it is probably slow.
    pub(super) fn raise_alarm(&mut self, then: Instant) -> bool {
        let due = self.by_name.iter_mut().filter(|(_, it)| !it.has_alarmed && it.since <= then);
        due.fold(false, |is_silent, (name, it)| {
            it.has_alarmed = true;
            let refuted = self.slow.get(name).is_some_and(|(_, learnt)| it.since.since(*learnt) < REMEMBER_SLOW);
            is_silent || (it.heard.is_none() && !refuted)
        })
    }

    /// The start of the oldest suspicion that has raised no alarm yet.
    pub(super) fn next_alarm(&self) -> Option<Instant> {
        self.by_name.values().filter(|it| !it.has_alarmed).map(|it| it.since).min()
    }

    /// Drops all suspicions, but remembers the slow members.
    pub(super) fn forget(&mut self) {
        self.forgotten = std::mem::take(&mut self.by_name);
    }

    /// The accusers of a suspect, for people. If there are none since this node started over, those from before.
    pub(super) fn accusers<'a>(&'a self, held: &'a Suspicion) -> &'a [Accuser] {
        let forgotten = self.forgotten.get(&held.identity.name).filter(|it| it.is_of(&held.identity, held.incarnation));
        forgotten.filter(|_| held.accusers.is_empty()).map_or(&held.accusers, |it| &it.accusers)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn get(&self, name: &NodeName) -> Option<&Suspicion> {
        self.by_name.get(name)
    }

    pub(super) fn remove(&mut self, name: &NodeName) -> Option<Suspicion> {
        self.by_name.remove(name)
    }

    /// Drops the suspicions that do not pass, because the member has refuted or is gone. Returns them.
    pub(super) fn retain(&mut self, is_suspect: impl Fn(&Suspicion) -> bool) -> Vec<Suspicion> {
        self.by_name.extract_if(.., |_, suspicion| !is_suspect(suspicion)).map(|(_, suspicion)| suspicion).collect()
    }

    /// Notes that a suspicion was wrong, as the suspect has answered now. A slow member needs this time for every
    /// refutal.
    pub(super) fn was_wrong(&mut self, now: Instant, suspicion: &Suspicion) {
        if suspicion.answered_otherwise {
            return;
        }
        self.slow.retain(|_, (_, learnt)| now.since(*learnt) < REMEMBER_SLOW);
        // This refutal may have been on its way already, so an early one does not prove that the member is faster now.
        let took = now.since(suspicion.waits_since);
        let slow = self.slow.entry(suspicion.identity.name.clone()).or_insert((took, now));
        if took.mul_f64(MARGIN) >= slow.0 {
            *slow = (took, now);
        }
    }

    /// How long a member needs to refute a suspicion that began at `since`, if it refuted another one lately.
    pub(super) fn needs(&self, name: &NodeName, since: Instant, shortest: Duration) -> Duration {
        let slow = self.slow.get(name).filter(|(_, learnt)| since.since(*learnt) < REMEMBER_SLOW);
        slow.map_or(Duration::ZERO, |(took, _)| took.mul_f64(MARGIN)).min(shortest.mul_f64(LONGEST))
    }

    /// When the time to refute is over. A suspect that still sends datagrams, however late, may already have sent its
    /// refutal.
    fn over(&self, suspicion: &Suspicion, Waits { shortest, longest }: Waits, nodes: usize) -> Instant {
        let needs = suspicion.waits_since + self.needs(&suspicion.identity.name, suspicion.since, shortest);
        let quiet = suspicion.heard.map_or(Instant::default(), |heard| heard + shortest);
        let quiet = quiet.min(suspicion.waits_since + longest);
        let over = suspicion.waits_since + wait(shortest, nodes, suspicion.accusers.len());
        let asked = match suspicion.question {
            Question::Asked(until) => until,
            _ => Instant::default(),
        };
        over.max(quiet).max(needs).max(asked)
    }

    /// The first suspect that was not asked yet, and when its time is over if the suspicion is confirmed.
    pub(super) fn next_unasked(&self, shortest: Duration) -> Option<(Instant, &Suspicion)> {
        let unasked = self.by_name.values().filter(|it| it.question == Question::Due);
        unasked.map(|it| (it.waits_since + shortest, it)).min_by_key(|(at, _)| *at)
    }

    /// Notes that a suspect was asked, and may answer until `until`.
    pub(super) fn ask(&mut self, name: &NodeName, until: Instant) {
        if let Some(held) = self.by_name.get_mut(name) {
            held.question = Question::Asked(until);
        }
    }

    /// Lets a suspect that was asked answer until `until` at least.
    pub(super) fn keep_waiting(&mut self, name: &NodeName, until: Instant) {
        if let Some(Question::Asked(held)) = self.by_name.get_mut(name).map(|held| &mut held.question) {
            *held = until.max(*held);
        }
    }

    /// Notes that no answer will come.
    pub(super) fn stop_waiting(&mut self, name: &NodeName) {
        if let Some(held) = self.by_name.get_mut(name).filter(|held| matches!(held.question, Question::Asked(_))) {
            held.question = Question::Over;
        }
    }

    /// Notes that the suspect answered by another way than gossip.
    pub(super) fn answered_otherwise(&mut self, name: &NodeName) {
        if let Some(held) = self.by_name.get_mut(name) {
            held.answered_otherwise = true;
        }
    }

    /// Gives all suspects their whole time again: this node stood still, and may have missed their refutals.
    pub(super) fn restart_waits(&mut self, now: Instant) {
        for suspicion in self.by_name.values_mut() {
            (suspicion.waits_since, suspicion.question) = (now, Question::Due);
        }
    }

    /// The suspicion whose time is over first, and when that is or was.
    pub(super) fn next(&self, waits: Waits, nodes: usize) -> Option<(Instant, &Suspicion)> {
        self.by_name.values().map(|it| (self.over(it, waits, nodes), it)).min_by_key(|(at, _)| *at)
    }
}

/// The verdict that a member is down, and how it came about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The member that is down.
    pub identity: Identity,
    /// When this node learnt it.
    pub since: Instant,
    /// Whether this node itself gave up waiting. Otherwise another member did, and foca does not say which.
    pub is_own: bool,
    /// The suspicion that came before; `None` if this node only heard of the verdict.
    pub suspicion: Option<Suspicion>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmations_shorten_the_wait_from_four_nodes_on() {
        let shortest = Duration::from_secs(4);
        for nodes in [2, 3] {
            assert!((0..4).all(|accusers| wait(shortest, nodes, accusers) == shortest), "{nodes}");
        }
        for nodes in [4, 5, 100] {
            let waits: Vec<_> = (0..6).map(|accusers| wait(shortest, nodes, accusers).as_millis()).collect();
            assert_eq!(waits, [8_000, 8_000, 5_476, 4_000, 4_000, 4_000], "{nodes}");
        }
    }

    #[test]
    fn each_accuser_counts_once_until_the_suspect_refutes() {
        let name = |text: &str| NodeName::new(text).unwrap();
        let at = |s| Instant::from_origin(Duration::from_secs(s));
        let suspect = Identity { name: name("a"), generation: 1, address: "127.0.0.1:1".parse().unwrap() };
        let accusation = |accuser, incarnation| Accusation {
            suspect: suspect.clone(),
            incarnation,
            accuser: name(accuser),
            probe: Probe { asked: 3 },
        };
        let mut suspicions = Suspicions::default();
        assert!(suspicions.accuse(at(1), &accusation("b", 0)));
        assert!(!suspicions.accuse(at(2), &accusation("b", 0)));
        assert!(suspicions.accuse(at(3), &accusation("c", 0)));
        let shortest = Duration::from_secs(4);
        let waits = Waits { shortest, longest: Duration::from_secs(12) };
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(1) + wait(shortest, 5, 2));
        suspicions.restart_waits(at(9));
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(9) + wait(shortest, 5, 2));
        assert_eq!(suspicions.get(&name("a")).unwrap().since, at(1), "the suspicion is as old as before");
        assert!(suspicions.hear(at(15), &name("a")) && !suspicions.hear(at(15), &name("b")));
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(19), "a member that was just heard is not down yet");
        assert!(suspicions.hear(at(19), &name("a")));
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(21), "but that has a limit");
        suspicions.hold(at(20), &suspect, 1);
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(20) + wait(shortest, 5, 0));
        ["b", "c", "d"].iter().for_each(|by| assert!(suspicions.accuse(at(20), &accusation(by, 1))));
        assert_eq!(suspicions.next(waits, 5).unwrap().0, at(24));
        let refuted = suspicions.retain(|_| false).remove(0);
        suspicions.was_wrong(at(26), &refuted);
        suspicions.forget();
        suspicions.hold(at(30), &suspect, 2);
        assert_eq!(suspicions.next(waits, 2).unwrap().0, at(39), "a member that took six seconds gets nine");
        assert!(suspicions.accuse(at(31), &accusation("b", 2)));
        suspicions.forget();
        let held = suspicions.hold(at(32), &suspect, 2).clone();
        assert!(held.accusers.is_empty(), "earlier accusers do not shorten the wait");
        assert_eq!(suspicions.accusers(&held)[0].name, name("b"), "but are shown");
        let refuted = suspicions.hold(at(33), &suspect, 3).clone();
        assert!(suspicions.accusers(&refuted).is_empty());
    }
}
