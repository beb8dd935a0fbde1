//! The handler `dns-porkbun`: keeps A and AAAA records at Porkbun equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host adds the secret key.
//! The keys travel in headers, because only then can the zone be read with GET, which a dry run sends.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::{Explained, Failed, Request, encoded, json, unlike};
use picored_handler::name::{below, canonical};
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};
use serde::Deserialize;
use serde_json::{Value, json};

const API: &str = "https://api.porkbun.com/api/json/v3";
/// The TTLs that Porkbun stores, in seconds. It raises a shorter one without an error.
const TTLS: RangeInclusive<u32> = 600..=i32::MAX as u32;
/// Error codes that mean the records changed after they were read.
const CHANGED_MEANWHILE: [&str; 2] = ["DUPLICATE_RECORD", "INVALID_RECORD_ID"];

struct Porkbun {
    api: Api,
    api_key: String,
    /// The zone as a path segment.
    zone: String,
}

picored_handler::export!(Porkbun);

impl Handler for Porkbun {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.porkbun.com/api/json/v3}/dns/retrieve/{zone}", "Lists the records"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/create/{zone}", "Adds an address"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/edit/{zone}", "Corrects a TTL"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/delete/{zone}", "Removes an address"),
            ("secret", "header:X-Secret-API-Key", "The secret key (sk1_...) of an API key for this domain alone"),
            ("config", "api_key", "The public part of the API key (pk1_...)"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 600 or more; default 600"),
            ("config", "api", "Optional: another address of the API than https://api.porkbun.com/api/json/v3"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants)).with_usual("ttl", &[TTLS])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 600, TTLS)?.round_ttl(|ttl| ttl.max(*TTLS.start()));
            let api_key = config::required("api_key")?.trim().to_string();
            if api_key.starts_with("sk1_") {
                return Err(config::invalid("api_key", "is the secret key: write the key that starts with pk1_"));
            }
            let api = Api::configured(Self::NAME, API, "/dns", explain)?;
            zone.write_records(&mut Self { api, api_key, zone: encoded(zone.label()) })
        })
    }
}

impl Records for Porkbun {
    const NAME: &'static str = "Porkbun";

    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure> {
        let answer = self.send(self.api.request("GET", &format!("/retrieve/{}", self.zone)))?;
        let entry = |Record { id, name, r#type, content, ttl }| {
            let name = below(&zone.name, &canonical(&name)).to_string();
            let ttl = u32::try_from(number(&ttl)?).unwrap_or(u32::MAX);
            Ok(Entry { id: number(&id)?.to_string(), name, kind: r#type, value: content, ttl })
        };
        let records = json::<Listing>(&answer, Self::NAME)?.records.into_iter();
        records.filter(|record| matches!(record.r#type.as_str(), "A" | "AAAA" | "ALIAS" | "CNAME")).map(entry).collect()
    }

    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed> {
        let record =
            json!({ "type": Family::of(address).name(), "name": target.relative(), "content": address, "ttl": ttl });
        self.post(&format!("/create/{}", self.zone), &record)
    }

    fn delete(&mut self, entry: &Entry) -> Result<(), Failed> {
        self.post(&format!("/delete/{}/{}", self.zone, entry.id), &json!({}))
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        let record = json!({ "type": entry.kind, "name": entry.name, "content": entry.value, "ttl": ttl });
        self.post(&format!("/edit/{}/{}", self.zone, entry.id), &record)
    }
}

impl Porkbun {
    fn post(&self, path: &str, body: &Value) -> Result<(), Failed> {
        self.send(self.api.request("POST", path).json(body)?).map(drop)
    }

    /// Returns the body of a success. A refusal may come with status 200, and a deletion must not follow a failed add.
    fn send(&self, request: Request) -> Result<Vec<u8>, Failed> {
        // A proxy in front of the API answers bursts with 503.
        let answer = request.header("x-api-key", &self.api_key).once_more_after(503).send()?;
        if answer.is_silent() || json::<Status>(&answer.body, Self::NAME)?.status == "SUCCESS" {
            return Ok(answer.body);
        }
        let Explained { text, passing } =
            explain(&answer.body).ok_or_else(|| unlike(Self::NAME, "it has no message"))?;
        let reason = format!("Porkbun refused the request: {text}");
        let failure = if passing { Failure::Retry(reason) } else { Failure::Permanent(reason) };
        Err(Failed { kind: "status".to_string(), failure })
    }
}

#[derive(Deserialize)]
struct Status {
    status: String,
}

#[derive(Deserialize)]
struct Listing {
    records: Vec<Record>,
}

#[derive(Deserialize)]
struct Record {
    id: Value,
    /// The full name.
    name: String,
    r#type: String,
    content: String,
    ttl: Value,
}

#[derive(Deserialize)]
struct Refusal {
    code: Option<String>,
    message: String,
}

/// Porkbun writes most numbers as strings.
fn number(value: &Value) -> Result<u64, Failure> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    number.ok_or_else(|| unlike(Porkbun::NAME, format_args!("{value} is not a number")))
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { code, message } = serde_json::from_slice(answer).ok()?;
    Some(Explained { text: message, passing: code.is_some_and(|code| CHANGED_MEANWHILE.contains(&code.as_str())) })
}
