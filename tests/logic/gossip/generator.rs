//! Random values for the fields of messages, and random mistakes in their bytes.
//!
//! Names are mostly those that the two nodes know, so that a message gets past the first look at it.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::protocol::config_digests::{ConfigDigests, SectionDigests};
use picored_core::protocol::drill::{BlindCheck, DrillNews};
use picored_core::protocol::envelope::{ClusterKey, MAX_DATAGRAM};
use picored_core::protocol::feed::{Body, Death, Feed, FeedCopy, FeedMessage, Owed, Stamp, Term, Told};
use picored_core::protocol::identity::Identity;
use picored_core::protocol::message::Standing;
use picored_core::protocol::name_state::NameState;
use picored_core::protocol::node_state::{AppReport, AppState, HandlerTag, NodeState, Release, ShortDigest};
use picored_core::protocol::receipt::{Members, Receipt};
use picored_core::protocol::reports::{Notified, Reported, RunFailure, RunReport, StateOfNames};
use picored_core::protocol::turn::{OpenTurn, Turn, WorkReport};
use picored_core::protocol::vote::{Agreed, Ballot, LATEST, Out, State, Voters};
use picored_core::protocol::wire::{Later, Report};
use picored_core::types::dns_report::DnsReport;
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::status::{TurnPhase, TurnWork};
use picored_core::types::time::Wall;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::pair::{Pair, address, name};

pub(crate) struct Generator {
    pub(crate) rng: StdRng,
    /// Foca's packets that the nodes have sent.
    pub(crate) gossip: Vec<Vec<u8>>,
}

impl Generator {
    pub(crate) fn new(seed: u64, pair: &Pair) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), gossip: pair.gossip.clone() }
    }

    /// A number of any magnitude, or one at an edge.
    pub(crate) fn number(&mut self) -> u64 {
        let any = self.rng.random::<u64>() >> self.rng.random_range(0..64);
        *[0, 1, 1_700_000_100_000, u64::MAX, any, any].choose(&mut self.rng).unwrap()
    }

    pub(crate) fn duration(&mut self) -> Duration {
        Duration::from_millis(self.number())
    }

    pub(crate) fn digest(&mut self) -> ShortDigest {
        let text = ["dns", "dns", "www", "a", "b"].choose(&mut self.rng).unwrap();
        ShortDigest::of_name(&HandlerName::new(text).unwrap())
    }

    pub(crate) fn name(&mut self) -> NodeName {
        let names = ["a", "b", "evil", "nobody", "x.y-z_9"];
        name(names.choose(&mut self.rng).unwrap())
    }

    pub(crate) fn standing(&mut self) -> Standing {
        let (down, suspect) = (self.rng.random(), self.rng.random());
        Standing { generation: self.rng.random_range(0..4), down, incarnation: self.rng.random(), suspect }
    }

    pub(crate) fn identity(&mut self) -> Identity {
        let generation = *[0, 1, 2, u64::MAX].choose(&mut self.rng).unwrap();
        Identity { name: self.name(), generation, address: address(self.rng.random_range(1..9)) }
    }

    pub(crate) fn report(&mut self) -> Report {
        let app = AppReport {
            name: AppName::new("www").unwrap(),
            state: AppState::Up,
            changed: 1,
            port: 80,
            publish: vec![[192, 0, 2, 9].into(); self.rng.random_range(0..8)],
            observers: self.rng.random_range(0..3),
            maintenance: None,
            certificate: Default::default(),
            inherited_priority: None,
            symptom: Default::default(),
            is_untested: false,
            tags: BTreeMap::new(),
            selection: self.rng.random_bool(0.5).then(|| {
                Box::new(picored_core::config::Selection {
                    priority: self.rng.random(),
                    inherited_priority: None,
                    min_up: self.rng.random_range(0..3),
                    mode: picored_core::config::Mode::NAMES[self.rng.random_range(0..2)].1,
                    fallback: vec![[192, 0, 2, 99].into(); self.rng.random_range(0..3)],
                    fallback_after: Duration::from_millis(self.rng.random::<u64>() >> self.rng.random_range(0..64)),
                })
            }),
            later: Later::default(),
        };
        let short = ShortDigest::new(&self.rng.random());
        let handlers = vec![HandlerTag { name: short, config: short, component: Some(short) }];
        let (boot, sequence) = (self.rng.random_range(0..3), self.rng.random());
        let turn = Turn {
            work: TurnWork::Action,
            job: short,
            phase: TurnPhase::Working,
            ticket: self.rng.random(),
            has_failed: self.rng.random(),
        };
        let work = WorkReport {
            deployed: Some([("release".parse().unwrap(), "v2".into())].into()),
            watched: Some(short),
            is_worse: self.rng.random(),
            standby: self.rng.random(),
            cleared: Some((boot, self.rng.random())),
            release_length: 10,
            ..WorkReport::default()
        };
        let blind_check = Some(BlindCheck { check: short, time: picored_core::types::time::Wall(boot) });
        let node_state = NodeState {
            node: self.name(),
            boot,
            sequence,
            leaving: None,
            apps: vec![app],
            ready: true,
            handlers,
            failing: vec![],
            holding: vec![short],
            sees_down: vec![short],
            observes: vec![short],
            release: Release::OWN,
            tags: [("zone".parse().unwrap(), "fra".parse().unwrap())].into(),
            values: Some(picored_core::protocol::values::Summary { digest: sequence, counter: boot }),
            keys: Some(picored_core::protocol::keys::Keyring::from(ClusterKey::new([7; 32])).fingerprints()),
            rollouts: Some(sequence),
            is_stopping: false,
            has_files: false,
            turn: self.rng.random::<bool>().then_some(turn),
            work: self.rng.random::<bool>().then(|| Box::new(work)),
            local_health: Default::default(),
            survivor_rule: Default::default(),
            is_transient: false,
            warnings: Default::default(),
            drills: vec![DrillNews { app: short, has_failure: true, blind_check }],
            splits: 1,
            keeps_vote: false,
            departure: None,
            reasons: Default::default(),
            visits: Default::default(),
            config: Some(Box::new(ConfigDigests {
                sections: [(short, SectionDigests { shared: Some(short), declared: None })].into(),
                secrets: [(short, short)].into(),
                ..ConfigDigests::default()
            })),
            later: Later::new(&vec![1; self.rng.random_range(0..3)]),
        };
        Report::from(&node_state).within(if self.rng.random() { 0 } else { MAX_DATAGRAM })
    }

    pub(crate) fn receipt(&mut self) -> Receipt {
        let members = vec![ShortDigest::new(&self.rng.random()); self.rng.random_range(0..4)];
        Receipt {
            handler: ShortDigest::of_name(&HandlerName::new("dns").unwrap()),
            app: AppName::new("www").unwrap(),
            node: self.name(),
            epoch: *[0, 1_700_000_000_000, 1_700_000_100_000, u64::MAX].choose(&mut self.rng).unwrap(),
            revision: "0123456789abcdef".into(),
            published: if self.rng.random() { Members::These(members) } else { Members::AllBut(members) },
            failures: vec![],
        }
    }

    pub(crate) fn feed_message(&mut self) -> FeedMessage {
        let [time, step, generation] = [(); 3].map(|()| self.rng.random::<u64>() >> self.rng.random_range(0..64));
        let (hook, member) = (HandlerName::new("dns").unwrap(), self.name());
        let (scope, term) = (ShortDigest::of_scope(&hook, "www"), Term { time, node: ShortDigest::default() });
        let (kind, is_silent, tries) =
            (*EventKind::ALL.choose(&mut self.rng).unwrap(), self.rng.random(), self.rng.random());
        let (id, attributes, time) = ("member-down/a/1".into(), Vec::new(), Wall(time));
        let owed =
            vec![
                Owed { id, kind, app: None, member: member.clone(), time, attributes, is_silent, tries, tried: time };
                2
            ];
        let (stamp, delivered) = (Stamp { term, step }, vec![Told::default(); self.rng.random_range(0..3)]);
        let feed = Feed {
            is_doubted: true,
            scope,
            handler: Some(ShortDigest::of_name(&hook)),
            stamp,
            delivered,
            owed: owed.clone(),
            ..Feed::default()
        };
        let copy = FeedCopy { stamp, length: generation, feed: Some(feed) };
        let state = Body::State(copy.clone(), vec![Death { member, generation, time }]);
        let bodies = [Body::Ask, state, Body::Update(copy), Body::Ack(stamp), Body::Offer(owed)];
        FeedMessage { scope, term, body: bodies.choose(&mut self.rng).unwrap().clone() }
    }

    pub(crate) fn ballot(&mut self) -> Ballot {
        Ballot { time: self.number().min(LATEST), node: self.name(), boot: 1 }
    }

    pub(crate) fn decisions(&mut self) -> State {
        State {
            ballot: Some(self.ballot()),
            step: self.number(),
            voters: Voters::These([self.name(), self.name()].into()),
            before: self.rng.random::<bool>().then_some(Voters::Any(self.number())),
            out: vec![Out {
                app: self.digest(),
                member: self.digest(),
                since: self.number(),
                weight: self.rng.random(),
            }],
            agreed: vec![Agreed { member: self.digest(), voters: vec![self.digest()] }],
        }
    }

    pub(crate) fn run_report(&mut self) -> RunReport {
        let dns = DnsReport {
            foreign: vec![[192, 0, 2, 9].into()],
            names: vec![("www.example.org".into(), self.rng.random())],
            ttl: Some(self.duration()),
            ..DnsReport::default()
        };
        let (is_delay, is_unreached, is_permanent, is_complete) = self.rng.random();
        let failure = RunFailure { age: self.duration(), is_delay, reason: "no".into(), is_unreached, is_permanent };
        let state =
            NameState { published: Some(self.receipt().published), epoch: self.number(), attempted: None, is_complete };

        RunReport {
            handler: self.digest(),
            app: AppName::new("www").unwrap(),
            epoch: self.number(),
            dns,
            failure: self.rng.random::<bool>().then_some(failure),
            unusable: vec![self.digest()],
            states: vec![StateOfNames { names: self.rng.random(), state }],
            component: Some(self.digest()),
            late_for: Some(self.duration()),
            cached_for: Some(self.duration()),
        }
    }

    pub(crate) fn notified(&mut self) -> Notified {
        let (is_planned, is_server_wide, is_in_dns, is_tombstone) = self.rng.random();
        let reported = Reported { is_planned, is_server_wide, is_in_dns, is_tombstone };
        Notified { handler: self.digest(), epoch: self.number(), open: vec![(self.digest(), reported)] }
    }

    pub(crate) fn open_turn(&mut self) -> OpenTurn {
        let (has_failed, is_reported) = self.rng.random();
        OpenTurn { version: (1, self.number()), work: TurnWork::Reboot, job: self.digest(), has_failed, is_reported }
    }

    /// Adds a few random mistakes.
    pub(crate) fn mutate(&mut self, data: &mut Vec<u8>, at_most: usize) {
        for _ in 0..self.rng.random_range(0..4) {
            let at = self.rng.random_range(0..=data.len());
            let end = self.rng.random_range(at..=data.len());
            match self.rng.random_range(0..7) {
                0 if at < data.len() => data[at] ^= 1 << self.rng.random_range(0..8),
                1 if at < data.len() => data[at] = *[0, 1, 0x7f, 0x80, 0xff].choose(&mut self.rng).unwrap(),
                2 => drop(data.drain(at..end)),
                3 => data.truncate(at),
                // The largest possible length or number.
                4 => drop(data.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01])),
                5 => {
                    let part = data[at..end].to_vec();
                    drop(data.splice(at..at, part));
                }
                _ => {
                    let other = self.gossip.choose(&mut self.rng).cloned().unwrap_or_default();
                    drop(data.splice(at..end, other));
                }
            }
        }
        data.truncate(at_most);
    }
}
