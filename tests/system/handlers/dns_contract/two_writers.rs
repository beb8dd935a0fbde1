//! The contract for two servers that write one name at once, checked in every order of their requests.
//!
//! Two servers that have lost touch each remove the other's address. After every request, the name must still have one of
//! our addresses in each family that both publish, and all other records must be untouched. Afterwards, one run of either
//! server must give the name exactly its addresses. A failure prints the shortest order that leads to it.

use std::collections::{BTreeMap, BTreeSet};

use picored_core::types::event::RunEnd;

use super::writer::{Addresses, NAME, Next, Position, Writers};
use super::zone::{Record, Rules, Zone};
use super::{CLAIMED, FOREIGN, TTL, addresses, kind};

const WEB1: Addresses = &["192.0.2.1"];
const WEB2: Addresses = &["192.0.2.2"];
const BOTH: Addresses = &["192.0.2.1", "192.0.2.2"];
const WEB1_DUAL: Addresses = &["192.0.2.1", "2001:db8::1"];
const WEB2_DUAL: Addresses = &["192.0.2.2", "2001:db8::2"];

#[derive(Debug)]
struct Situation {
    /// The addresses of the name, in the order of their creation.
    before: Addresses,
    /// For each of the two servers, the healthy addresses in each of its consecutive runs.
    runs: [&'static [Addresses]; 2],
}

/// The foreign record has the smallest id, and must not be mistaken for the anchor.
const EACH_REMOVES_THE_OTHER: Situation =
    Situation { before: &[FOREIGN, "192.0.2.1", "192.0.2.2"], runs: [&[WEB1], &[WEB2]] };
const TAKEOVER: Situation = Situation { before: WEB1, runs: [&[WEB1, WEB1], &[WEB2]] };
const DUAL_STACK: Situation =
    Situation { before: &["192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"], runs: [&[WEB1_DUAL], &[WEB2_DUAL]] };
const ONE_HAS_NO_IPV6: Situation =
    Situation { before: &["192.0.2.2", "192.0.2.1", "2001:db8::1"], runs: [&[WEB1_DUAL], &[WEB2]] };
/// In some orders, the listing of web1 is older than three complete runs of web2.
const OLD_LISTING: Situation = Situation { before: BOTH, runs: [&[WEB1], &[WEB2, BOTH, WEB2]] };
const NEW_NAME: Situation = Situation { before: &[], runs: [&[WEB1], &[WEB2]] };

const SITUATIONS: [Situation; 6] =
    [EACH_REMOVES_THE_OTHER, TAKEOVER, DUAL_STACK, ONE_HAS_NO_IPV6, OLD_LISTING, NEW_NAME];

/// Checks the contract for any API.
pub(super) async fn check(writers: &mut Writers) {
    for situation in SITUATIONS {
        situation.check(writers, Rules::default()).await;
    }
}

/// Checks the rest of the contract for an API that has one record with an id for each address.
pub(super) async fn check_with_ids(writers: &mut Writers) {
    for situation in SITUATIONS {
        situation.check(writers, Rules { refuses_duplicates: true, ..Rules::default() }).await;
    }

    // web2 adds the address that web1 is about to give the anchor. web1 must not take that refusal for a missing permission.
    for before in [WEB2, &["192.0.2.2", "192.0.2.1"]] {
        let situation = Situation { before, runs: [&[WEB1], &[BOTH, WEB2, WEB2]] };
        situation.check(writers, Rules { refuses_duplicates: true, ..Rules::default() }).await;
    }

    // Here a new record becomes the anchor, while the old listing still shows the previous one.
    OLD_LISTING.check(writers, Rules { has_falling_ids: true, ..Rules::default() }).await;
}

/// Checks only the situations with few requests, for an API with ids.
pub(super) async fn check_short_situations(writers: &mut Writers) {
    for situation in [EACH_REMOVES_THE_OTHER, TAKEOVER, ONE_HAS_NO_IPV6, NEW_NAME] {
        for refuses_duplicates in [false, true] {
            situation.check(writers, Rules { refuses_duplicates, ..Rules::default() }).await;
        }
    }
}

/// The state after some requests. Orders that lead to the same state continue alike, so they are merged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    zone: Zone,
    servers: [Progress; 2],
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    ended_runs: usize,
    /// `None` between two runs.
    position: Option<Position>,
}

/// The orders that lead to one state.
struct Orders {
    count: u64,
    /// The requests of one of them, for the message of a failure.
    trace: String,
}

impl Situation {
    /// Searches breadth first: each round adds one request to all orders.
    async fn check(&self, writers: &mut Writers, rules: Rules) {
        let start = World { zone: zone_with(self.before, rules), servers: [Progress::default(); 2] };
        let mut worlds = BTreeMap::from([(start, Orders { count: 1, trace: format!("{self:?}, {rules:?}") })]);
        let mut complete_orders = 0;

        while !worlds.is_empty() {
            for (world, orders) in std::mem::take(&mut worlds) {
                let busy: Vec<_> = (0..2).filter(|it| world.servers[*it].ended_runs < self.runs[*it].len()).collect();
                if busy.is_empty() {
                    self.assert_converges(writers, &world.zone, &orders.trace).await;
                    complete_orders += orders.count;
                }

                for server in busy {
                    let (mut next, mut trace) = (world.clone(), orders.trace.clone());
                    self.send_request(writers, server, &mut next, &mut trace).await;
                    self.assert_safe(&world.zone.records, &next.zone.records, &trace);
                    self.assert_safe(world.zone.served(), next.zone.served(), &trace);
                    worlds.entry(next).or_insert(Orders { count: 0, trace }).count += orders.count;
                }
            }
        }

        println!("{complete_orders} orders of {self:?}, {rules:?}");
    }

    async fn send_request(&self, writers: &mut Writers, server: usize, world: &mut World, trace: &mut String) {
        let progress = &mut world.servers[server];
        let before = match progress.position {
            Some(position) => position,
            None => writers.start(self.runs[server][progress.ended_runs], &world.zone).await,
        };

        let after = writers.advance(before, &mut world.zone).await;
        progress.position = Some(after);
        if let Next::Request(request) = writers.next(before) {
            *trace += &format!("\nweb{}: {} -> {:?}", server + 1, request.text, addresses(&world.zone.records, NAME));
        }

        // After a permanent failure the daemon would not retry, although the next listing resolves the conflict.
        if let Next::End(end) = writers.next(after) {
            assert!(matches!(end, RunEnd::Done { .. } | RunEnd::Retry(_)), "a conflict ends as {end:?}: {trace}");
            *progress = Progress { ended_runs: progress.ended_runs + 1, position: None };
        }
    }

    /// Checks the effect of one request.
    fn assert_safe(&self, before: &[Record], after: &[Record], trace: &str) {
        assert_eq!(others(after), others(before), "other records have changed: {trace}");

        for family in ["A", "AAAA"] {
            let mut runs = self.runs.into_iter().flatten();
            let is_shared = runs.all(|healthy| healthy.iter().any(|address| kind(address) == family));
            if is_shared && has_own(before, family) {
                assert!(has_own(after, family), "the name has lost our last {family} record: {trace}");
            }
        }
    }

    async fn assert_converges(&self, writers: &mut Writers, zone: &Zone, trace: &str) {
        for runs in self.runs {
            let (healthy, mut zone) = (runs[0], zone.clone());
            let mut position = writers.start(healthy, &zone).await;
            while let Next::Request(_) = writers.next(position) {
                let before = zone.clone();
                position = writers.advance(position, &mut zone).await;
                self.assert_safe(&before.records, &zone.records, trace);
            }

            assert_eq!(own_addresses(zone.served()), healthy, "one more run does not converge: {trace}");
            assert!(matches!(writers.next(position), Next::End(RunEnd::Done { .. })), "one more run fails: {trace}");
        }
    }
}

/// A zone in which [`NAME`] has `addresses`. Records of another name and type hold our addresses too.
pub(super) fn zone_with(addresses: Addresses, rules: Rules) -> Zone {
    let mut zone = Zone::default();
    zone.rules = rules;
    zone.add("mail", "A", "192.0.2.1", TTL).unwrap();
    zone.add(NAME, "TXT", "192.0.2.2", TTL).unwrap();

    for address in addresses {
        zone.add(NAME, kind(address), address, TTL).unwrap();
    }
    zone
}

/// The cluster's addresses at [`NAME`], sorted.
pub(super) fn own_addresses(records: &[Record]) -> Vec<&str> {
    addresses(records, NAME).into_iter().filter(|address| CLAIMED.contains(address)).collect()
}

/// The records that no run may change. They have no ids, because replacing a set renews those.
pub(super) fn others(records: &[Record]) -> BTreeSet<(&str, &str, &str, u32)> {
    records.iter().filter(|it| !is_own(it)).map(|it| (&*it.name, &*it.kind, &*it.value, it.ttl)).collect()
}

fn is_own(record: &Record) -> bool {
    record.name == NAME && record.kind != "TXT" && CLAIMED.contains(&record.value.as_str())
}

fn has_own(records: &[Record], family: &str) -> bool {
    records.iter().any(|record| is_own(record) && record.kind == family)
}
