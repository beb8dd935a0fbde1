//! The handler `dns-ovh`: keeps A and AAAA records at OVHcloud equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host signs the requests.
//! Changes reach the name servers only after a refresh of the zone. Every run ends with one, because the API does not
//! show whether an interrupted run, perhaps on another server, has left changes behind.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::{Explained, Failed, encoded, json, send_all};
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config, log};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

const API: &str = "https://eu.api.ovh.com/1.0";
/// The TTLs that OVHcloud accepts, in seconds. 0 stands for the zone's.
const TTLS: RangeInclusive<u32> = 60..=i32::MAX as u32;
/// The TTL of a new zone. It stands in for the zone's real one, which the handler may not read.
const ZONE_TTL: u32 = 3600;
/// The records that a run reads. The rest of its 100 requests is for listings and writes.
const MAX_LISTED: usize = 80;
/// The records that may remain after a run. Up to [`MAX_LISTED`], there is room to add before dead ones are deleted.
const MAX_RECORDS: usize = 70;
/// With more ids than this, the listing of the apex probably has other names too.
const MAX_APEX_IDS: usize = 8;

struct Ovh {
    api: Api,
    has_listed: bool,
    /// How many records a listing would have now.
    count: usize,
    /// How many of them are not about to be deleted.
    staying: usize,
}

picored_handler::export!(Ovh);

impl Handler for Ovh {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://eu.api.ovh.com/1.0}/domain/zone/{zone}/record", "Reads the records"),
            ("http", "POST {api=https://eu.api.ovh.com/1.0}/domain/zone/{zone}/record", "Adds an address"),
            ("http", "PUT {api=https://eu.api.ovh.com/1.0}/domain/zone/{zone}/record", "Edits a record"),
            ("http", "DELETE {api=https://eu.api.ovh.com/1.0}/domain/zone/{zone}/record", "Removes an address"),
            ("http", "POST {api=https://eu.api.ovh.com/1.0}/domain/zone/{zone}/refresh", "Applies the changes"),
            ("secret", "ovh", "API keys with rights to the records of this zone alone"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 60 or more; default 60"),
            ("config", "api", "Optional: the API of the account's region; default https://eu.api.ovh.com/1.0"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            // Each address of each name takes a request to read it, and another to change it.
            .with_default_timeout(60)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 60, TTLS)?.round_ttl(|ttl| if ttl == 0 { ZONE_TTL } else { ttl });
            let path = format!("/domain/zone/{}", encoded(zone.label()));
            let mut ovh = Self {
                api: Api::configured(Self::NAME, API, &path, explain)?,
                has_listed: false,
                count: 0,
                staying: 0,
            };
            let written = zone.with_attempt(event.attempt).write_records(&mut ovh);
            // Also after a failure, because other names may have been written.
            let must_refresh = ovh.has_listed && !matches!(written, Err(Failure::RetryAfter(_)));
            if must_refresh && let Err(failed) = ovh.api.request("POST", "/refresh").send() {
                // This failure concerns all names, so it is the one to report.
                if let Err(Failure::Permanent(reason) | Failure::Retry(reason)) = &written {
                    log::warn(reason);
                }
                return Err(failed.into());
            }
            written
        })
    }
}

impl Records for Ovh {
    const NAME: &'static str = "OVHcloud";
    /// An assumed figure.
    const PROPAGATION_DELAY: u32 = 120;

    /// A listing has only ids, so each record takes a request. The filter is a pattern and may match other names too.
    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure> {
        let ids = self.ids(zone)?;
        if ids.len() > MAX_LISTED {
            let problem = format!("OVHcloud lists {} records for these names, the limit is {MAX_RECORDS}", ids.len());
            return Err(too_many(&problem));
        }
        let records = self.get_all(ids.iter().map(|id| format!("/{id}")), true)?;
        let entries = ids.iter().zip(records).map(|(id, Record { sub_domain, field_type, target, ttl })| Entry {
            id: id.to_string(),
            name: sub_domain.unwrap_or_default(),
            kind: field_type,
            value: target,
            ttl: ttl.filter(|ttl| *ttl > 0).unwrap_or(ZONE_TTL),
        });
        let entries: Vec<_> = entries.collect();
        // A later listing has only one name, but the limits are for all of them.
        if self.has_listed {
            return Ok(entries);
        }

        let staying = entries.iter().filter(|entry| !zone.targets.iter().any(|target| is_dead(target, entry)));
        (self.has_listed, self.count, self.staying) = (true, entries.len(), staying.count());
        Ok(entries)
    }

    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed> {
        if self.staying >= MAX_RECORDS || self.count >= MAX_LISTED {
            // Later runs must be able to read all records. This counts as a refusal, so that dead addresses are still removed.
            let failure = too_many(&format!("{address} would exceed the limit of {MAX_RECORDS} records"));
            return Err(Failed { kind: "status".into(), failure });
        }
        let record = json!({ "fieldType": Family::of(address).name(), "subDomain": target.relative(), "target": address, "ttl": ttl });
        self.api.request("POST", "/record").json(&record)?.send()?;
        (self.count, self.staying) = (self.count + 1, self.staying + 1);
        Ok(())
    }

    fn delete(&mut self, entry: &Entry) -> Result<(), Failed> {
        self.api.request("DELETE", &format!("/record/{}", entry.id)).retry_on(404).send()?;
        self.count = self.count.saturating_sub(1);
        Ok(())
    }

    fn set_address(&mut self, entry: &Entry, address: IpAddr) -> Result<(), Failed> {
        let record = json!({ "subDomain": entry.name, "target": address, "ttl": entry.ttl });
        self.api.request("PUT", &format!("/record/{}", entry.id)).json(&record)?.retry_on(404).send().map(drop)
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        let record = json!({ "subDomain": entry.name, "target": entry.value, "ttl": ttl });
        self.api.request("PUT", &format!("/record/{}", entry.id)).json(&record)?.retry_on(404).send().map(drop)
    }
}

impl Ovh {
    /// The ids of the records of all names.
    fn ids(&self, zone: &Zone) -> Result<BTreeSet<u64>, Failure> {
        // Each query, and whether the handler may have to change what it finds.
        let mut queries = Vec::new();
        for target in &zone.targets {
            // The apex has no CNAME but many other records.
            if target.relative().is_empty() {
                // Visitors also get a leftover AAAA record if the application has only IPv4, so it must be reported.
                for family in Family::ALL {
                    queries.push((format!("?fieldType={}&subDomain=", family.name()), target.wanted.concerns(family)));
                }
            } else {
                queries.push((format!("?subDomain={}", encoded(target.relative())), true));
            }
        }
        let listings = self.get_all::<Vec<u64>>(queries.iter().map(|(query, _)| query.clone()), false)?;

        let mut ids = BTreeSet::new();
        for ((query, is_needed), mut listed) in queries.iter().zip(listings) {
            // The empty filter of the apex may match the whole zone. The pattern `_%` matches all other names.
            if query.ends_with('=') && listed.len() > MAX_APEX_IDS {
                let others: BTreeSet<u64> = match self.api.get(&format!("/record{query}{}", encoded("_%"))) {
                    Err(Failure::Permanent(_)) => BTreeSet::new(),
                    others => others?,
                };
                listed.retain(|id| !others.contains(id));
            }
            // The records of a whole zone would exceed the limit, and so stop the updates for the sake of a report.
            if *is_needed || listed.len() <= MAX_APEX_IDS {
                ids.extend(listed);
            }
        }
        Ok(ids)
    }

    /// Reads paths below the zone's records in parallel. If they `were_listed`, a missing one was just deleted.
    fn get_all<T: DeserializeOwned>(
        &self,
        paths: impl Iterator<Item = String>,
        were_listed: bool,
    ) -> Result<Vec<T>, Failure> {
        let requests = paths.map(|path| self.api.request("GET", &format!("/record{path}")));
        let answers = send_all(requests.map(|request| if were_listed { request.retry_on(404) } else { request }));
        answers.into_iter().map(|answer| json(&answer?.body, Self::NAME)).collect()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// It may be null, but if it were missing, every record would pass for the apex.
    #[serde(deserialize_with = "Option::deserialize")]
    sub_domain: Option<String>,
    field_type: String,
    target: String,
    ttl: Option<u32>,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// Whether `entry` is an address of `target` that picored has published, and does not publish now.
fn is_dead(target: &Target, entry: &Entry) -> bool {
    let Ok(address) = entry.value.parse() else { return false };
    let (family, wanted) = (Family::of(address), &target.wanted);
    let is_own = entry.kind == family.name() && wanted.concerns(family) && wanted.foreign([address]).is_empty();
    target.is_named(&entry.name) && is_own && !wanted.published(family).contains(&address)
}

fn too_many(problem: &str) -> Failure {
    config::invalid("record", format_args!("{problem}: leave out \"@\", or use several handlers"))
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { message } = serde_json::from_slice(answer).ok()?;
    Some(Explained { text: message, passing: false })
}
