//! The handler `dns-porkbun`: keeps A and AAAA records at Porkbun equal to the healthy addresses.
//!
//! Each address is a record with an id. `picored_handler::zone` decides what to write, and the host adds the secret key.
//! The keys travel in headers, because only then can the zone be read with GET, which a dry run sends.

mod pace;

use std::net::IpAddr;
use std::ops::RangeInclusive;

use picored_handler::http::{Explain, Explained, Failed, Request, encoded, json, unlike};
use picored_handler::name::{below, canonical};
use picored_handler::record::{ASKS, Family};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, Entry, Records, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::pace::Pace;

const API: &str = "https://api.porkbun.com/api/json/v3";
/// The TTLs that every account has, in seconds. Porkbun raises a shorter one to the account's minimum without an error.
const TTLS: RangeInclusive<u32> = 600..=i32::MAX as u32;
const DUPLICATE: &str = "DUPLICATE_RECORD";
/// Error codes that mean the records changed after they were read.
const CHANGED_MEANWHILE: [&str; 2] = [DUPLICATE, "INVALID_RECORD_ID"];
/// The types of `next_action` that advise sending the same request again.
const RETRY_ACTIONS: [&str; 2] = ["retry", "wait_and_retry"];

struct Porkbun {
    api: Api,
    api_key: String,
    /// The zone as a path segment.
    zone: String,
    pace: Pace,
    /// The distinct `warnings` of this run's answers.
    warnings: Vec<String>,
}

picored_handler::export!(Porkbun);

impl Handler for Porkbun {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.porkbun.com/api/json/v3}/dns/retrieve/{zone}", "Lists the records"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/create/{zone}", "Adds an address"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/edit/{zone}", "Edits a record"),
            ("http", "POST {api=https://api.porkbun.com/api/json/v3}/dns/delete/{zone}", "Removes an address"),
            ("secret", "header:X-Secret-API-Key", "The secret key (sk1_...) of an API key for this domain alone"),
            ("config", "api_key", "The public part of the API key (pk1_...)"),
            (
                "config",
                "ttl",
                "Optional: seconds that resolvers may keep the records, from the account's minimum; default 600",
            ),
            ("config", "request_interval_ms", "Optional: milliseconds between two requests, up to 5000; default 1000"),
            ("config", "api", "Optional: another address of the API than https://api.porkbun.com/api/json/v3"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "request_interval_ms", "api"])
            .with_dns()
            // Each address of each name takes a request.
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 600, TTLS)?;
            let api_key = config::required("api_key")?.trim().to_string();
            if api_key.starts_with("sk1_") {
                return Err(config::invalid("api_key", "is the secret key: write the key that starts with pk1_"));
            }
            let api = Api::configured(Self::NAME, API, "/dns", explain)?;
            let pace = Pace::configured(event.attempt)?;
            let mut porkbun = Self { api, api_key, zone: encoded(zone.label()), pace, warnings: Vec::new() };
            let outcome = zone.with_attempt(event.attempt).write_records(&mut porkbun)?;
            if porkbun.warnings.is_empty() {
                return Ok(outcome);
            }
            let warning = format!("Porkbun warns: {}", porkbun.warnings.join("; "));
            Ok(Outcome { text: format!("{}; {warning}", outcome.text), ..outcome }.with_dns_warning(&warning))
        })
    }
}

impl Records for Porkbun {
    const NAME: &'static str = "Porkbun";
    /// An assumed figure.
    const PROPAGATION_DELAY: u32 = 300;
    const MAX_RAISED_TTL: u32 = *TTLS.start();

    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure> {
        let answer = match self.send(self.api.request("GET", &format!("/retrieve/{}", self.zone)), explain) {
            Err(failed) if failed.kind == "too-large" => {
                let problem = "has more records than a handler can read in one answer: use a smaller zone";
                return Err(config::invalid("zone", problem));
            }
            answer => answer?,
        };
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

    fn set_address(&mut self, entry: &Entry, address: IpAddr) -> Result<(), Failed> {
        let record = json!({ "type": entry.kind, "name": entry.name, "content": address, "ttl": entry.ttl });
        let request = self.api.request("POST", &format!("/edit/{}/{}", self.zone, entry.id)).json(&record)?;
        // The record that had this address may just have been deleted, so the run must not end here.
        self.pace.allow_one_more();
        self.send(request, explain_edit).map(drop)
    }

    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed> {
        let record = json!({ "type": entry.kind, "name": entry.name, "content": entry.value, "ttl": ttl });
        self.post(&format!("/edit/{}/{}", self.zone, entry.id), &record)
    }
}

impl Porkbun {
    fn post(&mut self, path: &str, body: &Value) -> Result<(), Failed> {
        self.send(self.api.request("POST", path).json(body)?, explain).map(drop)
    }

    /// Returns the body of a success. A refusal may come with status 200, and a deletion must not follow a failed add.
    fn send(&mut self, request: Request, explain: Explain) -> Result<Vec<u8>, Failed> {
        let answer = self.pace.send(request.header("x-api-key", &self.api_key).explained_by(explain))?;
        if answer.is_silent() {
            return Ok(answer.body);
        }
        let Status { status, warnings } = json(&answer.body, Self::NAME)?;
        if status == "SUCCESS" {
            collect_warnings(warnings, &mut self.warnings);
            return Ok(answer.body);
        }
        let Explained { text, passing } =
            explain(&answer.body).ok_or_else(|| unlike(Self::NAME, "it has no message"))?;
        let reason = format!("Porkbun refused the request: {text}");
        let failure = if passing { Failure::Retry(reason) } else { Failure::Permanent(reason) };
        Err(Failed::from_status(answer.status, failure))
    }
}

#[derive(Deserialize)]
struct Status {
    status: String,
    #[serde(default)]
    warnings: Value,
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
    #[serde(default)]
    next_action: Value,
}

/// Adds the new texts in `warnings` to `texts`. Porkbun does not declare the field's shape, so any is accepted.
fn collect_warnings(warnings: Value, texts: &mut Vec<String>) {
    match warnings {
        Value::String(text) if !text.is_empty() && !texts.contains(&text) => texts.push(text),
        Value::Array(list) => list.into_iter().for_each(|warning| collect_warnings(warning, texts)),
        Value::Object(mut fields) => match fields.remove("message") {
            Some(message) => collect_warnings(message, texts),
            None => fields.into_iter().for_each(|(_, value)| collect_warnings(value, texts)),
        },
        _ => {}
    }
}

/// Porkbun writes most numbers as strings.
fn number(value: &Value) -> Result<u64, Failure> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    number.ok_or_else(|| unlike(Porkbun::NAME, format_args!("{value} is not a number")))
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { code, message, next_action } = serde_json::from_slice(answer).ok()?;
    let action = next_action["type"].as_str().or(next_action.as_str());
    let passing = code.is_some_and(|code| CHANGED_MEANWHILE.contains(&code.as_str()))
        || action.is_some_and(|action| RETRY_ACTIONS.contains(&action))
        || next_action["retryable"] == true;
    Some(Explained { text: message, passing })
}

/// An edit may ask for a duplicate on purpose, so a retry would be refused too.
fn explain_edit(answer: &[u8]) -> Option<Explained> {
    let Refusal { code, message, .. } = serde_json::from_slice(answer).ok()?;
    if code.as_deref() == Some(DUPLICATE) {
        return Some(Explained { text: format!("{message} ({DUPLICATE})"), passing: false });
    }
    explain(answer)
}
