//! The handler `dns-digitalocean`: keeps A and AAAA records at DigitalOcean equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host adds the token.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::{Explained, Failed, encoded};
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone, pages};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster};
use serde::Deserialize;
use serde_json::json;

const API: &str = "https://api.digitalocean.com/v2";
/// The TTLs that DigitalOcean accepts, in seconds.
const TTLS: RangeInclusive<u32> = 30..=i32::MAX as u32;
/// The TTL of a zone, which a record without its own has.
const ZONE_TTL: u32 = 1800;

struct DigitalOcean(Api);

picored_handler::export!(DigitalOcean);

impl Handler for DigitalOcean {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.digitalocean.com/v2}/domains/{zone}/records", "Lists the records"),
            ("http", "POST {api=https://api.digitalocean.com/v2}/domains/{zone}/records", "Adds an address"),
            ("http", "PATCH {api=https://api.digitalocean.com/v2}/domains/{zone}/records", "Edits a record"),
            ("http", "DELETE {api=https://api.digitalocean.com/v2}/domains/{zone}/records", "Removes an address"),
            ("secret", "bearer", "A personal access token with the four `domain` scopes"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 30 or more; default 60"),
            ("config", "api", "Optional: another address of the API than https://api.digitalocean.com/v2"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            // Each address of each name takes a request.
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 60, TTLS)?;
            let path = format!("/domains/{}/records", encoded(zone.label()));
            zone.with_attempt(event.attempt).write_records(&mut Self(Api::configured(Self::NAME, API, &path, explain)?))
        })
    }
}

impl Records for DigitalOcean {
    const NAME: &'static str = "DigitalOcean";
    /// An assumed figure.
    const PROPAGATION_DELAY: u32 = 120;

    /// A small zone takes one request, and a larger one a further request for each name.
    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure> {
        if let (entries, None) = self.page(1, "")? {
            return Ok(entries);
        }

        let mut entries = Vec::new();
        for target in &zone.targets {
            let filter = format!("&name={}", encoded(target.label()));
            entries.extend(pages(1, |page| self.page(page, &filter))?);
        }
        Ok(entries)
    }

    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed> {
        let record =
            json!({ "type": Family::of(address).name(), "name": target.relative_or_at(), "data": address, "ttl": ttl });
        self.0.request("POST", "").json(&record)?.send().map(drop)
    }

    fn delete(&mut self, entry: &Entry) -> Result<(), Failed> {
        self.0.request("DELETE", &format!("/{}", entry.id)).retry_on(404).send().map(drop)
    }

    fn set_address(&mut self, entry: &Entry, address: IpAddr) -> Result<(), Failed> {
        let change = json!({ "type": entry.kind, "data": address });
        self.0.request("PATCH", &format!("/{}", entry.id)).json(&change)?.retry_on(404).send().map(drop)
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        let change = json!({ "type": entry.kind, "ttl": ttl });
        self.0.request("PATCH", &format!("/{}", entry.id)).json(&change)?.retry_on(404).send().map(drop)
    }
}

impl DigitalOcean {
    /// The records on one page, and the number of the next page.
    fn page(&self, page: u32, filter: &str) -> Result<(Vec<Entry>, Option<u32>), Failure> {
        let Page { domain_records, links } = self.0.get(&format!("?page={page}&per_page=200{filter}"))?;
        let entries = domain_records.into_iter().map(|Record { id, name, r#type, data, ttl }| Entry {
            id: id.to_string(),
            name,
            kind: r#type,
            value: data,
            ttl: ttl.unwrap_or(ZONE_TTL),
        });
        Ok((entries.collect(), links.and_then(|links| links.pages?.next).map(|_| page + 1)))
    }
}

#[derive(Deserialize)]
struct Page {
    domain_records: Vec<Record>,
    links: Option<Links>,
}

#[derive(Deserialize)]
struct Links {
    pages: Option<PageLinks>,
}

#[derive(Deserialize)]
struct PageLinks {
    next: Option<String>,
}

#[derive(Deserialize)]
struct Record {
    id: u64,
    name: String,
    r#type: String,
    data: String,
    ttl: Option<u32>,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { message } = serde_json::from_slice(answer).ok()?;
    Some(Explained { text: message, passing: false })
}
