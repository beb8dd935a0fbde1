//! The handler `dns-vultr`: keeps A and AAAA records at Vultr equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host adds the API key.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::{Explained, Failed, encoded};
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone, pages};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster};
use serde::Deserialize;
use serde_json::json;

const API: &str = "https://api.vultr.com/v2";
/// The usual TTLs in seconds. Vultr documents no range.
const TTLS: RangeInclusive<u32> = 60..=i32::MAX as u32;

struct Vultr(Api);

picored_handler::export!(Vultr);

impl Handler for Vultr {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.vultr.com/v2}/domains/{zone}/records", "Lists the records"),
            ("http", "POST {api=https://api.vultr.com/v2}/domains/{zone}/records", "Adds an address"),
            ("http", "PATCH {api=https://api.vultr.com/v2}/domains/{zone}/records", "Edits a record"),
            ("http", "DELETE {api=https://api.vultr.com/v2}/domains/{zone}/records", "Removes an address"),
            ("secret", "bearer", "The API key of a user that may only manage DNS"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 60 or more; default 60"),
            ("config", "api", "Optional: another address of the API than https://api.vultr.com/v2"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            // The API has no filter, and the pages of a zone can only be read one after another.
            .with_default_timeout(60)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 60, TTLS)?;
            let path = format!("/domains/{}/records", encoded(zone.label()));
            zone.with_attempt(event.attempt).write_records(&mut Self(Api::configured(Self::NAME, API, &path, explain)?))
        })
    }
}

impl Records for Vultr {
    const NAME: &'static str = "Vultr";
    /// An assumed figure.
    const PROPAGATION_DELAY: u32 = 120;

    fn list(&mut self, _: &Zone) -> Result<Vec<Entry>, Failure> {
        pages(String::new(), |cursor| {
            let Page { records, meta } = self.0.get(&format!("?per_page=500{cursor}"))?;
            let entry = |Record { id, name, r#type, data, ttl }| Entry { id, name, kind: r#type, value: data, ttl };
            let next = Some(meta.links.next).filter(|next| !next.is_empty());
            Ok((records.into_iter().map(entry).collect(), next.map(|next| format!("&cursor={}", encoded(&next)))))
        })
    }

    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed> {
        let record =
            json!({ "type": Family::of(address).name(), "name": target.relative(), "data": address, "ttl": ttl });
        self.0.request("POST", "").json(&record)?.send().map(drop)
    }

    fn delete(&mut self, entry: &Entry) -> Result<(), Failed> {
        self.0.request("DELETE", &format!("/{}", encoded(&entry.id))).retry_on(404).send().map(drop)
    }

    fn set_address(&mut self, entry: &Entry, address: IpAddr) -> Result<(), Failed> {
        let change = json!({ "name": entry.name, "data": address });
        let request = self.0.request("PATCH", &format!("/{}", encoded(&entry.id))).json(&change)?;
        request.explained_by(explain_edit).retry_on(404).send().map(drop)
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        // Vultr's own client always repeats the name, and an empty one is the apex.
        let change = json!({ "name": entry.name, "ttl": ttl });
        self.0.request("PATCH", &format!("/{}", encoded(&entry.id))).json(&change)?.retry_on(404).send().map(drop)
    }
}

#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
    meta: Meta,
}

#[derive(Deserialize)]
struct Meta {
    links: Links,
}

#[derive(Deserialize)]
struct Links {
    /// The cursor of the next page; empty on the last.
    next: String,
}

#[derive(Deserialize)]
struct Record {
    id: String,
    name: String,
    r#type: String,
    data: String,
    ttl: u32,
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { error } = serde_json::from_slice(answer).ok()?;
    // Another run has added the same address since the listing.
    Some(Explained { passing: error.contains("Duplicate"), text: error })
}

/// An edit may ask for a duplicate on purpose, so a retry would be refused too.
fn explain_edit(answer: &[u8]) -> Option<Explained> {
    Some(Explained { passing: false, ..explain(answer)? })
}
