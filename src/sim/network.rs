//! The virtual network: what happens to each datagram, drawn from the simulation's seed.
//!
//! The fate of a datagram is decided when it is sent. It is lost, cut off, or arrives at a later time, once or twice. A
//! cut has a direction, and a partition is one cut for each side. Cuts that have ended are remembered for a while,
//! since a verdict that they caused may come later.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use picored_core::types::time::Instant;
use rand::RngExt;
use rand::rngs::StdRng;

/// A cut, an outage or a pause of up to this length excuses no verdict: a cluster has to tolerate it.
pub(crate) const TOLERATED_OUTAGE: Duration = Duration::from_secs(3);
/// After a longer one has ended, its effects are excused for this time. By then everything must have healed.
pub(crate) const GRACE: Duration = Duration::from_secs(60);

/// How long a silent member may go unnoticed: the shortest suspicion, and half a second for the network.
pub(crate) const UNNOTICED: Duration = Duration::from_secs(4);

/// What the network does to every datagram.
#[derive(Clone, Debug, PartialEq)]
pub struct Conditions {
    /// The share that is lost, from 0 to 1.
    pub loss: f64,
    /// The shortest time that a datagram takes.
    pub delay: Duration,
    /// The longest extra time, evenly distributed.
    pub jitter: Duration,
    /// The share that arrives twice, from 0 to 1.
    pub duplicate: f64,
    /// The share that is held back, so that later ones overtake it, from 0 to 1.
    pub reorder: f64,
    /// The longest time that these are held back.
    pub held_back: Duration,
}

impl Default for Conditions {
    /// One site: nothing is lost, and each datagram takes 0.1 to 3 ms.
    fn default() -> Self {
        Self {
            loss: 0.0,
            delay: Duration::from_micros(100),
            jitter: Duration::from_micros(2900),
            duplicate: 0.0,
            reorder: 0.0,
            held_back: Duration::from_millis(50),
        }
    }
}

/// Datagrams by fate. Each offered one is dropped, delivered, unclaimed or in transit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Packets {
    /// How many were sent. One that arrives twice counts twice.
    pub offered: u64,
    /// How many were lost, cut off, or did not fit into the buffer of a machine that stood still.
    pub dropped: u64,
    /// How many a node received.
    pub delivered: u64,
    /// How many arrived where no program runs.
    pub unclaimed: u64,
    /// The bytes of all datagrams sent, without UDP and IP headers.
    pub bytes: u64,
}

/// A datagram as its sender has sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender's address.
    pub from: SocketAddr,
    /// The receiver's address.
    pub to: SocketAddr,
    /// The payload.
    pub data: Vec<u8>,
}

/// What the nodes have asked of the network so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// How many datagrams they sent.
    pub datagrams: u64,
    /// How many connections they dialed.
    pub dials: u64,
    /// How many frames they sent on these.
    pub frames: u64,
    /// How many names they looked up.
    pub lookups: u64,
}

/// What becomes of a TCP connection to a running node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tcp {
    /// It is made.
    #[default]
    Open,
    /// The port is closed.
    Refused,
    /// A firewall drops it without an answer.
    Dropped,
    /// The node that dials never learns what became of it.
    Ignored,
}

/// The protocol of a packet.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Datagram,
    Stream,
}

/// Identifies one cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CutId(u64);

#[derive(Clone)]
pub(crate) struct Cut {
    pub(crate) id: CutId,
    from: Vec<bool>,
    to: Vec<bool>,
    began: Instant,
    ended: Option<Instant>,
}

impl Cut {
    pub(crate) fn blocks(&self, from: usize, to: usize) -> bool {
        let has = |side: &[bool], machine: usize| side.get(machine).copied().unwrap_or(false);
        has(&self.from, from) && has(&self.to, to)
    }

    fn is_excuse(&self, now: Instant) -> bool {
        let until = self.ended.unwrap_or(now);
        until.since(self.began) > TOLERATED_OUTAGE && now.since(until) <= GRACE
    }
}

fn side(machines: impl IntoIterator<Item = usize>) -> Vec<bool> {
    let mut side = Vec::new();
    for machine in machines {
        if side.len() <= machine {
            side.resize(machine + 1, false);
        }
        side[machine] = true;
    }
    side
}

/// The network between the machines.
#[derive(Default)]
pub struct Network {
    /// What the network does to every datagram from now on.
    pub conditions: Conditions,
    /// Machines whose datagrams take longer, and by how much each way.
    pub slow: BTreeMap<usize, Duration>,
    /// Machines that can be reached over TCP only.
    pub no_datagrams: BTreeSet<usize>,
    /// What becomes of TCP connections.
    pub tcp: Tcp,
    /// The same for connections to single machines.
    pub tcp_to: BTreeMap<usize, Tcp>,
    /// What the nodes have sent.
    pub traffic: Traffic,
    /// If set, each datagram that is sent is added here.
    pub captured: Option<Vec<Datagram>>,
    pub(crate) packets: Packets,
    /// Whether no machine reaches the site of another one.
    pub(crate) are_sites_closed: bool,
    cuts: Vec<Cut>,
    ended: Vec<Cut>,
    next_cut: u64,
}

impl Network {
    /// The datagrams so far, by fate.
    pub fn packets(&self) -> Packets {
        self.packets
    }

    /// When a packet of `len` bytes that is sent now arrives: never, once or twice.
    pub(crate) fn carry(
        &mut self,
        now: Instant,
        rng: &mut StdRng,
        (from, to): (usize, Option<usize>),
        kind: Kind,
        len: usize,
    ) -> [Option<Instant>; 2] {
        // The number of draws is always the same, so that a small change in one place has no effect elsewhere.
        let (loss, twice, held): (f64, f64, f64) = (rng.random(), rng.random(), rng.random());
        let conditions = &self.conditions;
        let times = if twice < conditions.duplicate { 2 } else { 1 };
        self.packets.offered += times;
        self.packets.bytes += len as u64 * times;
        let is_cut = to.is_some_and(|to| !self.reaches(from, to));
        let is_barred = matches!(kind, Kind::Datagram)
            && [Some(from), to].into_iter().flatten().any(|end| self.no_datagrams.contains(&end));
        if is_cut || is_barred || loss < conditions.loss {
            self.packets.dropped += times;
            return [None, None];
        }
        let late = [Some(from), to].into_iter().flatten().filter_map(|machine| self.slow.get(&machine)).sum();
        let held = if held < conditions.reorder { conditions.held_back.mul_f64(rng.random()) } else { Duration::ZERO };
        let mut arrival = || now + conditions.delay + conditions.jitter.mul_f64(rng.random()) + held + late;
        let first = arrival();
        [Some(first), (times == 2).then(arrival)]
    }

    /// Whether datagrams get from one machine to another.
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || !self.cuts.iter().any(|cut| cut.blocks(from, to))
    }

    /// What becomes of a connection to this machine.
    pub(crate) fn tcp_at(&self, machine: usize) -> Tcp {
        self.tcp_to.get(&machine).copied().unwrap_or(self.tcp)
    }

    /// The cuts that have not been mended.
    pub(crate) fn cuts(&self) -> &[Cut] {
        &self.cuts
    }

    /// Lets nothing through from one side to the other, until it is mended.
    pub(crate) fn cut(
        &mut self,
        now: Instant,
        from: impl IntoIterator<Item = usize>,
        to: impl IntoIterator<Item = usize>,
    ) -> CutId {
        let id = CutId(self.next_cut);
        self.next_cut += 1;
        self.cuts.push(Cut { id, from: side(from), to: side(to), began: now, ended: None });
        id
    }

    pub(crate) fn mend(&mut self, now: Instant, ids: &[CutId]) {
        self.ended.retain(|cut| cut.is_excuse(now));
        let mended = self.cuts.extract_if(.., |cut| ids.contains(&cut.id));
        self.ended.extend(mended.map(|cut| Cut { ended: Some(now), ..cut }));
    }

    /// Whether a cut between two machines, in either direction, excuses that one takes the other for dead.
    pub(crate) fn excuses(&self, now: Instant, a: usize, b: usize) -> bool {
        let mut cuts = self.cuts.iter().chain(&self.ended);
        cuts.any(|cut| (cut.blocks(a, b) || cut.blocks(b, a)) && cut.is_excuse(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    fn at(ms: u64) -> Instant {
        Instant::from_origin(Duration::from_millis(ms))
    }

    fn send(network: &mut Network, rng: &mut StdRng, count: u64) -> Vec<Instant> {
        (0..count).flat_map(|_| network.carry(at(0), rng, (0, Some(1)), Kind::Datagram, 100)).flatten().collect()
    }

    #[test]
    fn loss_and_duplicates_occur_at_the_configured_rates() {
        let mut rng = StdRng::seed_from_u64(1);
        let conditions = Conditions { loss: 0.2, duplicate: 0.1, ..Conditions::default() };
        let mut network = Network { conditions, ..Network::default() };
        let arrived = send(&mut network, &mut rng, 10_000);
        let packets = network.packets();
        assert!((10_900..11_100).contains(&packets.offered), "{packets:?}");
        assert!((2100..2300).contains(&packets.dropped), "{packets:?}");
        assert_eq!(packets.offered, packets.dropped + arrived.len() as u64);
        assert!(arrived.iter().all(|at| (100..=3000).contains(&at.since_origin().as_micros())));
    }

    #[test]
    fn some_datagrams_are_overtaken_and_slow_machines_delay_both_ways() {
        let mut rng = StdRng::seed_from_u64(1);
        let conditions = Conditions { reorder: 0.1, ..Conditions::default() };
        let mut network = Network { conditions, ..Network::default() };
        let late = send(&mut network, &mut rng, 1000).iter().filter(|arrival| **arrival > at(3)).count();
        assert!((70..130).contains(&late), "{late}");
        network.slow.insert(1, Duration::from_secs(3));
        for ends in [(0, Some(1)), (1, Some(0))] {
            let [arrival, _] = network.carry(at(0), &mut rng, ends, Kind::Datagram, 100);
            assert!(arrival.unwrap() >= at(3000));
        }
    }

    #[test]
    fn a_cut_has_a_direction_and_excuses_verdicts_for_a_while() {
        let mut network = Network::default();
        let cut = network.cut(at(0), [0, 1], [2]);
        assert!(!network.reaches(0, 2) && network.reaches(2, 0) && network.reaches(0, 1));
        assert!(!network.excuses(at(2500), 2, 0), "a cluster has to tolerate that");
        assert!(network.excuses(at(3500), 2, 0) && !network.excuses(at(3500), 0, 1));
        network.mend(at(4000), &[cut]);
        assert!(network.reaches(0, 2) && network.excuses(at(60_000), 0, 2) && !network.excuses(at(64_001), 0, 2));
    }
}
