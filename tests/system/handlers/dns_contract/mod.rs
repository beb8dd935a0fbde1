//! The contract of all stock DNS handlers, checked against stateful imitations of their providers.
//!
//! After every request no name is empty, no healthy address is lost, and foreign addresses and other records are
//! untouched. A run that is cut off after any request is completed by the next one, and a further run changes nothing.
//! A refused name or TTL holds up nothing else. Where each address is a record, duplicates are deleted,
//! and a large zone takes few requests.
//! Each name's `dns-ttl` includes the provider's lag. Two servers that write at once never leave a name empty. For that, a
//! healthy address may be missing for a moment where the API refuses duplicates (`anchor`).

mod anchor;
mod errors;
mod examples;
mod http;
mod records;
mod rfc2136;
mod sets;
mod two_writers;
mod writer;
pub(crate) mod zone;

use std::collections::BTreeSet;
use std::sync::Arc;

use picored::handler::Loaded;
use picored_core::types::event::RunEnd;
use picored_testkit::support::{cluster, run_in};

use self::writer::Writers;
use self::zone::{Provider, Record, Refused, Zone, full};

/// The config that the contract expects of the handler.
pub(crate) const CONFIG: [(&str, &str); 3] = [("zone", "example.org"), ("record", "@ www *"), ("ttl", "3600")];
const NAMES: [&str; 3] = ["", "www", "*"];
const TTL: u32 = 3600;
const OLD_TTL: u32 = 7200;
/// The number of other records in a large zone.
const LARGE_ZONE: usize = 5000;

const CLAIMED: [&str; 5] = ["192.0.2.1", "192.0.2.2", "192.0.2.3", "2001:db8::1", "2001:db8::2"];
const FOREIGN: &str = "198.51.100.9";

/// How many requests may change the zone when one address leaves all names.
#[derive(Clone, Copy)]
pub(crate) enum Writes {
    OneForAll,
    OneForEachName,
}

/// The addresses of each name before a run, and the healthy ones.
#[derive(Clone, Copy, Debug)]
struct Change {
    before: &'static [&'static str],
    healthy: &'static [&'static str],
}

const ONE_FAILS: Change = Change { before: &["192.0.2.1", "192.0.2.2", FOREIGN], healthy: &["192.0.2.1"] };
const ALL_REPLACED: Change = Change { before: &["192.0.2.2", "2001:db8::2"], healthy: &["192.0.2.1", "2001:db8::1"] };
const ONLY_IPV6_LEFT: Change = Change { before: &["192.0.2.2"], healthy: &["2001:db8::1"] };
const DUPLICATED: Change =
    Change { before: &["192.0.2.1", "192.0.2.1", "192.0.2.2", FOREIGN], healthy: &["192.0.2.1"] };
const FIRST_RUN: Change = Change { before: &[], healthy: &["192.0.2.1", "192.0.2.3"] };

/// The seconds that the provider of the handler `name` may need to serve a change, as in `docs/providers.md`.
fn lag(name: &str) -> u32 {
    match name {
        "dns-powerdns" | "dns-rfc2136" => 0,
        "dns-route53" => 60,
        "dns-desec" | "dns-digitalocean" | "dns-hetzner" | "dns-linode" | "dns-ovh" | "dns-vultr" => 120,
        "examples/dns-google/handler.js" | "fixtures/plain-dns" => 120,
        "dns-cloudflare" | "dns-gandi" | "dns-porkbun" => 300,
        _ => panic!("add the lag of {name}"),
    }
}

/// Checks the whole contract. The handler `name` has [`CONFIG`], and talks to an imitation of `provider`.
async fn check(name: &str, loaded: &Arc<Loaded>, provider: &Provider, writes: Writes, writers: &mut Writers) {
    let contract = Contract { loaded, provider };
    for change in [ONE_FAILS, ALL_REPLACED, ONLY_IPV6_LEFT, FIRST_RUN] {
        contract.survives_every_interruption(change).await;
    }
    contract.reports_ttl_plus_lag(lag(name)).await;
    contract.needs_few_writes(writes).await;
    contract.refused_name_holds_up_no_other().await;
    contract.refused_ttl_keeps_no_dead_address().await;
    contract.large_set_keeps_no_dead_address().await;
    if name.starts_with("dns-") {
        contract.reports_address_of_unused_family().await;
    }
    contract.crowded_names_fail_over().await;
    two_writers::check(writers).await;
}

/// Checks the rest of the contract for an API that has one record with an id for each address.
async fn check_duplicates(loaded: &Arc<Loaded>, provider: &Provider) {
    let (contract, mut start) = (Contract { loaded, provider }, DUPLICATED.zone(TTL));
    contract.survives_every_interruption(DUPLICATED).await;

    let ids = |zone: &Zone| -> Vec<u64> {
        zone.records.iter().filter(|it| it.name == "www" && it.value == "192.0.2.1").map(|it| it.id).collect()
    };
    assert_eq!(ids(&start), [9, 10], "as texts, these have the other order");
    // Overlapping runs must keep the same record, in whichever order it is listed.
    for _ in 0..2 {
        let (end, history) = contract.run(DUPLICATED, &start, None).await;
        assert_eq!(ids(history.last().unwrap()), [9], "{end:?}");
        start.records.reverse();
    }
}

/// Checks a failover in a large zone.
async fn check_large_zone(loaded: &Arc<Loaded>, provider: &Provider) {
    let mut start = ONE_FAILS.zone(TTL);
    for number in 0..LARGE_ZONE {
        start.add(&format!("customer-{number}"), "A", FOREIGN, TTL).unwrap();
    }
    start.records.reverse();

    // Fewer requests than the zone has pages at DigitalOcean.
    *provider.state() = zone::State { zone: start, last_request: Some(25), ..zone::State::default() };
    let end = run_in(loaded, cluster(ONE_FAILS.healthy, &CLAIMED)).await;

    assert!(matches!(end, RunEnd::Done { changed: true, .. }), "{end:?}");
    ONE_FAILS.assert_complete(&provider.state().zone, &NAMES, TTL);
}

struct Contract<'a> {
    loaded: &'a Arc<Loaded>,
    provider: &'a Provider,
}

impl Contract<'_> {
    async fn survives_every_interruption(&self, change: Change) {
        let start = change.zone(OLD_TTL);
        let (end, history) = self.run(change, &start, None).await;
        let RunEnd::Done { changed: true, attributes, .. } = &end else { panic!("{change:?}: {end:?}") };
        let reported = attributes.iter().filter(|(key, _)| key == "dns-record").map(|(_, name)| name.clone());
        assert_eq!(reported.collect::<Vec<_>>(), NAMES.map(full));
        let complete = history.last().unwrap();
        change.assert_complete(complete, &NAMES, TTL);

        let (end, again) = self.run(change, complete, None).await;
        assert!(matches!(end, RunEnd::Done { changed: false, .. }), "{change:?}: {end:?}");
        assert_eq!(again.last().unwrap().records, complete.records, "{change:?}: a second run has written");

        // The first read and all writes. A run that is cut off after another read leaves one of the same zones.
        for last in (1..=history.len()).filter(|last| *last == 1 || differ(&history[last - 2], &history[last - 1])) {
            let (end, cut) = self.run(change, &start, Some(last)).await;
            assert!(matches!(end, RunEnd::Retry(_)), "{change:?}, cut off after request {last}: {end:?}");
            let (end, resumed) = self.run(change, cut.last().unwrap(), None).await;
            assert!(matches!(end, RunEnd::Done { .. }), "{change:?}, resumed after request {last}: {end:?}");
            change.assert_complete(resumed.last().unwrap(), &NAMES, TTL);
        }
    }

    /// The first run lowers the TTL, and the second one changes nothing.
    async fn reports_ttl_plus_lag(&self, lag: u32) {
        let mut zone = ALL_REPLACED.zone(OLD_TTL);
        for ttl in [OLD_TTL, TTL] {
            let (end, mut history) = self.run(ALL_REPLACED, &zone, None).await;
            let RunEnd::Done { attributes, .. } = &end else { panic!("{end:?}") };
            let reported = attributes.iter().filter(|(key, _)| key == "dns-ttl").map(|(_, seconds)| seconds.clone());
            assert_eq!(reported.collect::<Vec<_>>(), NAMES.map(|_| (ttl + lag).to_string()));
            zone = history.pop().unwrap();
        }
    }

    async fn reports_address_of_unused_family(&self) {
        let mut start = ONE_FAILS.zone(TTL);
        let old = start.add("www", "AAAA", "2001:db8::9", OLD_TTL).unwrap();
        *self.provider.state() = zone::State { zone: start, ..zone::State::default() };

        let end = run_in(self.loaded, cluster(ONE_FAILS.healthy, &CLAIMED[..3])).await;

        let RunEnd::Done { attributes, .. } = &end else { panic!("{end:?}") };
        assert!(attributes.contains(&("dns-foreign".into(), old.value.clone())), "{attributes:?}");
        assert!(self.provider.state().zone.records.contains(&old));
    }

    async fn needs_few_writes(&self, writes: Writes) {
        let (_, history) = self.run(ONE_FAILS, &ONE_FAILS.zone(TTL), None).await;
        let expected = match writes {
            Writes::OneForAll => 1,
            Writes::OneForEachName => NAMES.len(),
        };
        assert_eq!(history.windows(2).filter(|pair| pair[0].records != pair[1].records).count(), expected);
    }

    async fn refused_name_holds_up_no_other(&self) {
        let mut start = ONE_FAILS.zone(TTL);
        start.locked = Some(NAMES[0]);
        let (end, history) = self.run(ONE_FAILS, &start, None).await;
        let RunEnd::Permanent(reason) = &end else { panic!("{end:?}") };
        assert!(reason.starts_with("example.org: "), "{reason}");
        assert!(reason.ends_with("; up to date: www.example.org, *.example.org"), "{reason}");
        ONE_FAILS.assert_complete(history.last().unwrap(), &NAMES[1..], TTL);
    }

    async fn refused_ttl_keeps_no_dead_address(&self) {
        let mut start = ALL_REPLACED.zone(OLD_TTL);
        start.refused_ttl = Some(TTL);
        let (end, history) = self.run(ALL_REPLACED, &start, None).await;
        assert!(
            matches!(&end, RunEnd::Done { changed: true, text, .. } if text.contains("refuses the ttl")),
            "{end:?}"
        );
        ALL_REPLACED.assert_complete(history.last().unwrap(), &NAMES, OLD_TTL);
    }

    /// A handler may refuse to publish this many, but must be able to read what it has written.
    async fn large_set_keeps_no_dead_address(&self) {
        let addresses: Vec<_> = (1..=24).map(|number| format!("192.0.2.{number}")).collect();
        let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
        let has_first = || self.provider.state().zone.served().iter().any(|it| it.value == addresses[0]);
        *self.provider.state() = zone::State::default();
        let end = run_in(self.loaded, cluster(&addresses, &addresses)).await;
        assert!(has_first(), "{end:?}");
        let end = run_in(self.loaded, cluster(&addresses[1..], &addresses)).await;
        assert!(!has_first(), "{end:?}");
    }

    /// With 70 records, which is the lowest limit of any handler.
    async fn crowded_names_fail_over(&self) {
        let mut start = Zone::default();
        for name in NAMES {
            start.add(name, "A", "192.0.2.2", TTL).unwrap();
        }
        for number in NAMES.len()..70 {
            start.add("www", "A", &format!("198.51.100.{number}"), TTL).unwrap();
        }
        *self.provider.state() = zone::State { zone: start, ..zone::State::default() };
        let end = run_in(self.loaded, cluster(&["192.0.2.1"], &CLAIMED)).await;
        let has_dead = self.provider.state().zone.served().iter().any(|it| it.value == "192.0.2.2");
        assert!(matches!(end, RunEnd::Done { changed: true, .. }) && !has_dead, "{end:?}");
    }

    /// Runs the handler on `start`, and checks the zone after each request. Returns those zones.
    async fn run(&self, change: Change, start: &Zone, last_request: Option<usize>) -> (RunEnd, Vec<Zone>) {
        *self.provider.state() = zone::State { zone: start.clone(), last_request, ..zone::State::default() };
        let end = run_in(self.loaded, cluster(change.healthy, &CLAIMED)).await;
        let zone::State { history, refusals, .. } = std::mem::take(&mut *self.provider.state());
        assert!(refusals.iter().all(|it| *it == Refused::Invalid), "a conflict without a second writer: {refusals:?}");
        assert!(!history.is_empty(), "{end:?}");
        for (before, after) in std::iter::once(start).chain(&history).zip(&history) {
            change.assert_safe(&before.records, &after.records);
            change.assert_safe(before.served(), after.served());
        }
        (end, history)
    }
}

impl Change {
    /// The zone before the change. Records of other names and types hold the same addresses.
    fn zone(self, ttl: u32) -> Zone {
        let mut zone = Zone::default();
        zone.add("mail", "A", "192.0.2.2", OLD_TTL).unwrap();
        zone.add("a.www", "A", "192.0.2.2", OLD_TTL).unwrap();
        for name in NAMES {
            zone.add(name, "TXT", "192.0.2.2", OLD_TTL).unwrap();
            for address in self.before {
                zone.add(name, kind(address), address, ttl).unwrap();
            }
        }
        zone
    }

    /// Checks the effect of one request.
    fn assert_safe(self, before: &[Record], after: &[Record]) {
        let others = |records: &[Record]| {
            let is_other = |record: &&Record| !NAMES.contains(&record.name.as_str()) || record.kind == "TXT";
            records.iter().filter(is_other).cloned().collect::<BTreeSet<_>>()
        };
        assert_eq!(others(after), others(before), "{self:?}: other records have changed");
        for name in NAMES {
            let (before, after) = (addresses(before, name), addresses(after, name));
            let place = format!("{self:?}: `{}` went from {before:?} to {after:?}", full(name));
            assert!(before.is_empty() || !after.is_empty(), "{place}");
            for family in self.healthy.iter().map(|address| kind(address)) {
                let has = |addresses: &[&str]| addresses.iter().any(|address| kind(address) == family);
                assert!(!has(&before) || has(&after), "{place}");
            }
            let mut staying = before.iter().filter(|address| **address == FOREIGN || self.healthy.contains(address));
            assert!(staying.all(|address| after.contains(address)), "{place}");
            assert!(after.iter().all(|address| before.contains(address) || self.healthy.contains(address)), "{place}");
        }
    }

    /// Checks that the name servers answer with the healthy and the foreign addresses, each once.
    fn assert_complete(self, zone: &Zone, names: &[&str], ttl: u32) {
        let mut expected: Vec<_> =
            self.before.iter().filter(|it| **it == FOREIGN).chain(self.healthy).copied().collect();
        expected.sort_unstable();
        for name in names {
            assert_eq!(addresses(zone.served(), name), expected, "{self:?}: `{}`", full(name));
            let mut own = zone.served().iter().filter(|it| it.name == *name && self.healthy.contains(&&*it.value));
            assert!(own.all(|record| record.ttl == ttl), "{self:?}: {zone:?}");
        }
    }
}

fn differ(a: &Zone, b: &Zone) -> bool {
    a.records != b.records || a.served() != b.served()
}

/// The sorted addresses of a name.
fn addresses<'a>(records: &'a [Record], name: &str) -> Vec<&'a str> {
    let own = records.iter().filter(|record| record.name == name && record.kind != "TXT");
    let mut addresses: Vec<_> = own.map(|record| record.value.as_str()).collect();
    addresses.sort_unstable();
    addresses
}

fn kind(address: &str) -> &'static str {
    if address.contains(':') { "AAAA" } else { "A" }
}
