//! The handler `dns-linode`: keeps A and AAAA records at Linode (Akamai Cloud) equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host adds the token.

use std::net::IpAddr;

use picored_handler::http::{Explained, Failed, Request, Response, json, send_all};
use picored_handler::name::canonical;
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const API: &str = "https://api.linode.com/v4";
const MAX_TTL: u32 = 2_419_200;
/// The TTLs that Linode stores, in seconds. It rounds any other up to the next of these.
const TTLS: [u32; 14] =
    [30, 120, 300, 3600, 7200, 14_400, 28_800, 57_600, 86_400, 172_800, 345_600, 604_800, 1_209_600, MAX_TTL];
/// The TTL of a record if neither it nor its zone has one.
const DEFAULT_TTL: u32 = 86_400;
/// A listing may use half of a run's requests.
const MAX_PAGES: u32 = 50;

struct Linode {
    api: Api,
    /// Why the name servers do not get the domain's changes.
    warning: Option<String>,
}

picored_handler::export!(Linode);

impl Handler for Linode {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.linode.com/v4}/domains/{zone_id}", "Reads the zone and its records"),
            ("http", "POST {api=https://api.linode.com/v4}/domains/{zone_id}/records", "Adds an address"),
            ("http", "PUT {api=https://api.linode.com/v4}/domains/{zone_id}/records", "Edits a record"),
            ("http", "DELETE {api=https://api.linode.com/v4}/domains/{zone_id}/records", "Removes an address"),
            ("secret", "bearer", "A personal access token with Read/Write for Domains alone"),
            ("config", "zone_id", "The number at the end of the address of the domain's page in Cloud Manager"),
            (
                "config",
                "ttl",
                "Optional: seconds that resolvers may keep the records: 30, 120, 300, 3600 ...; default 30",
            ),
            ("config", "api", "Optional: another address of the API than https://api.linode.com/v4"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &TTLS.map(|ttl| ttl..=ttl))
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            // Each address of each name takes a request.
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let round = |ttl| TTLS.into_iter().find(|step| *step >= ttl).unwrap_or(MAX_TTL);
            let zone = Zone::configured(app, 30, 30..=MAX_TTL)?.round_ttl(round);
            let id = config::required("zone_id")?;
            let not_a_number = |_| config::invalid("zone_id", format_args!("`{id}` is not a number such as 1234567"));
            let path = format!("/domains/{}", id.trim().parse::<u64>().map_err(not_a_number)?);
            let mut linode = Self { api: Api::configured(Self::NAME, API, &path, explain)?, warning: None };
            let outcome = zone.with_attempt(event.attempt).write_records(&mut linode)?;
            let Some(warning) = linode.warning else { return Ok(outcome) };
            Ok(Outcome { text: format!("{}; {warning}", outcome.text), ..outcome }.with_dns_warning(&warning))
        })
    }
}

impl Records for Linode {
    const NAME: &'static str = "Linode";
    /// The Linode plugins of certbot and lego wait as long.
    const PROPAGATION_DELAY: u32 = 120;

    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure> {
        // Records have relative names, so nothing else would show that the id belongs to another zone.
        let Domain { domain, ttl_sec: zone_ttl, status, errors } = self.get("")?;
        if canonical(&domain) != zone.name {
            return Err(config::invalid("zone_id", format_args!("is the id of `{domain}`, not of `{}`", zone.label())));
        }
        self.warning = status.filter(|status| status != "active").map(|status| {
            let errors = errors.as_str().filter(|errors| !errors.is_empty()).map(|errors| format!(" ({errors})"));
            format!(
                "Linode does not serve changes while the domain's status is `{status}`: make it active in Cloud Manager{}",
                errors.unwrap_or_default()
            )
        });
        let entries = self.records()?.into_iter().map(|Record { id, name, r#type, target, ttl_sec }| Entry {
            id: id.to_string(),
            name,
            kind: r#type,
            value: target,
            ttl: [ttl_sec, zone_ttl].into_iter().find(|ttl| *ttl > 0).unwrap_or(DEFAULT_TTL),
        });
        Ok(entries.collect())
    }

    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed> {
        let record =
            json!({ "type": Family::of(address).name(), "name": target.relative(), "target": address, "ttl_sec": ttl });
        let answer = send(self.api.request("POST", "/records").json(&record)?)?;
        if answer.is_silent() {
            return Ok(());
        }
        // Linode has been seen to drop the TTL of a new record, which resolvers would then keep for a day.
        let Created { id, ttl_sec } = json(&answer.body, Self::NAME)?;
        if ttl_sec != 0 {
            return Ok(());
        }
        // The address is there even if its TTL is refused, and must not be added again. The next run reports the TTL.
        self.put_ttl(&id.to_string(), ttl).or_else(|failed| if failed.is_refusal() { Ok(()) } else { Err(failed) })
    }

    fn delete(&mut self, entry: &Entry) -> Result<(), Failed> {
        send(self.api.request("DELETE", &format!("/records/{}", entry.id)).retry_on(404)).map(drop)
    }

    fn set_address(&mut self, entry: &Entry, address: IpAddr) -> Result<(), Failed> {
        let request = self.api.request("PUT", &format!("/records/{}", entry.id)).json(&json!({ "target": address }))?;
        send(request.retry_on(404)).map(drop)
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        self.put_ttl(&entry.id, ttl)
    }
}

impl Linode {
    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        json(&send(self.api.request("GET", path))?.body, Self::NAME)
    }

    /// All records of the zone. The first page says how many there are, so the others are read in parallel.
    fn records(&self) -> Result<Vec<Record>, Failure> {
        let path = |page| format!("/records?page={page}&page_size=500");
        let Page { data: mut records, pages } = self.get(&path(1))?;
        if pages > MAX_PAGES {
            let reason = format!("the zone has more than {MAX_PAGES} pages of records: use a smaller zone");
            return Err(Failure::Permanent(reason));
        }

        for answer in send_all((2..=pages).map(|page| self.api.request("GET", &path(page)).retry_on_html(400))) {
            records.extend(json::<Page>(&answer?.body, Self::NAME)?.data);
        }
        Ok(records)
    }

    fn put_ttl(&self, id: &str, ttl: u32) -> Result<(), Failed> {
        let request = self.api.request("PUT", &format!("/records/{id}")).json(&json!({ "ttl_sec": ttl }))?;
        send(request.retry_on(404)).map(drop)
    }
}

/// The API's own refusals are JSON. An HTML page with status 400 is a transient error of its load balancer.
fn send(request: Request) -> Result<Response, Failed> {
    request.retry_on_html(400).send()
}

#[derive(Deserialize)]
struct Domain {
    domain: String,
    ttl_sec: u32,
    status: Option<String>,
    /// A text if the status is `has_errors`. Any other shape must not stop a write.
    #[serde(default)]
    errors: Value,
}

#[derive(Deserialize)]
struct Page {
    data: Vec<Record>,
    pages: u32,
}

#[derive(Deserialize)]
struct Record {
    id: u64,
    name: String,
    r#type: String,
    target: String,
    ttl_sec: u32,
}

#[derive(Deserialize)]
struct Created {
    id: u64,
    ttl_sec: u32,
}

#[derive(Deserialize)]
struct Refusal {
    errors: Vec<Reason>,
}

#[derive(Deserialize)]
struct Reason {
    field: Option<String>,
    reason: String,
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { errors } = serde_json::from_slice(answer).ok()?;
    let words = errors.into_iter().map(|Reason { field, reason }| match field {
        Some(field) => format!("{field}: {reason}"),
        None => reason,
    });
    Some(Explained { text: words.collect::<Vec<_>>().join("; "), passing: false })
}
