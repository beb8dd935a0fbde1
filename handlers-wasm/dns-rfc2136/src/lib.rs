//! The handler `dns-rfc2136`: keeps the A and AAAA records of some names equal to the healthy addresses, by dynamic
//! update.
//!
//! Every run reads the names and writes all differences in one atomic update, which fails if a record has changed since
//! it was read. The host builds and signs the messages.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::Failed;
use picored_handler::record::Plan;
use picored_handler::rrset::{Found, Target};
use picored_handler::zone::{RecordSets, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config, record};

use crate::bindings::picored::dns::update::{self, Change, Entry, Error};

#[allow(missing_docs, unsafe_code, unreachable_pub, rust_2018_idioms, clippy::all)]
mod bindings {
    wit_bindgen::generate!({ path: ["../../wit", "../../wit/dns"], world: "picored:dns/imports" });
}

/// The TTLs that RFC 2181 allows, in seconds, except 0, which some resolvers mishandle.
const TTLS: RangeInclusive<u32> = 1..=i32::MAX.cast_unsigned();

struct Primary(update::Zone);

picored_handler::export!(Primary);

impl Handler for Primary {
    fn describe() -> Description {
        let wants = [
            ("dns", "{server} {zone} {record}", "Reads and replaces the A and AAAA records of these names"),
            ("secret", "tsig", "A TSIG key that the server lets update the A and AAAA records of these names alone"),
            ("config", "server", "The zone's primary server, such as ns1.example.org or 192.0.2.53:5353"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records; default 60"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl"])
            .with_dns()
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let zone = Zone::configured(app, 60, TTLS)?;
    zone.write_sets(&mut Primary(update::Zone { server: config::required("server")?, name: zone.name.clone() }))
}

impl RecordSets for Primary {
    const NAME: &'static str = "the DNS server";

    fn read(&mut self, target: &Target) -> Result<Found, Failure> {
        let entries = update::query(&self.0, &target.record).map_err(failed)?;
        let set = |kind| {
            let entries: Vec<&Entry> = entries.iter().filter(|entry| entry.kind == kind).collect();
            let ttl = entries.iter().map(|entry| entry.ttl).max()?;
            Some((kind, ttl, entries.into_iter().map(|entry| entry.value.as_str())))
        };
        target.find(Self::NAME, ["CNAME", "A", "AAAA"].into_iter().filter_map(set))
    }

    fn write(&mut self, changes: &[(&Target, &Plan)]) -> Result<(), Failed> {
        let texts = |addresses: &BTreeSet<IpAddr>| addresses.iter().map(IpAddr::to_string).collect();
        let change = |(target, plan): &(&Target, &Plan)| Change {
            name: target.record.clone(),
            kind: plan.family.name().to_string(),
            expected: texts(&plan.current().values),
            values: texts(&plan.values),
            ttl: plan.ttl,
        };
        update::update(&self.0, &changes.iter().map(change).collect::<Vec<_>>()).map_err(failed)
    }
}

fn failed(Error { kind, reason }: Error) -> Failed {
    match kind.as_str() {
        // Like a 403: the server's policy may still allow a part of the change.
        "refused" => Failed { kind: "status".to_string(), failure: Failure::Permanent(reason) },
        "key" | "zone" | "denied" | "invalid" | "too-large" => Failed { kind, failure: Failure::Permanent(reason) },
        // After a conflict too: the other writer may know more about the cluster, so start over with a new snapshot.
        _ => Failed { kind, failure: Failure::Retry(reason) },
    }
}
