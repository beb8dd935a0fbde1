//! Cloudflare's API: zone lookup, pagination, the response envelope and errors.
//!
//! It decides nothing about records. Missing fields are errors, because a write depends on the answer.

use std::collections::BTreeMap;

use picored_handler::http::{Explained, Failed, Request, Response, encoded, json, unlike};
use picored_handler::name::canonical;
use picored_handler::{Failure, config};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::records::{Batch, Entry};

const DEFAULT: &str = "https://api.cloudflare.com/client/v4";
/// Records per page: Cloudflare's default, and far below a run's response limit.
const PER_PAGE: usize = 100;
/// No name has that many pages of records.
const MAX_PAGES: usize = 20;

/// Error codes that mean the records changed after they were read: a record is gone, or a duplicate exists.
const CHANGED_MEANWHILE: [i64; 5] = [81_044, 81_053, 81_054, 81_057, 81_058];

/// The records of one zone.
pub(crate) struct Api {
    records: String,
}

/// The envelope of every response.
#[derive(Deserialize)]
struct Envelope<T> {
    success: bool,
    errors: Option<Vec<Complaint>>,
    result: Option<T>,
    result_info: Option<Pages>,
}

#[derive(Deserialize)]
struct Complaint {
    code: i64,
    message: String,
    #[serde(default)]
    error_chain: Vec<Complaint>,
}

#[derive(Clone, Copy, Deserialize)]
struct Pages {
    total_count: usize,
}

#[derive(Deserialize)]
struct Zone {
    id: String,
    name: String,
}

/// The records after a batch.
#[derive(Deserialize)]
struct Written {
    #[serde(default)]
    patches: Option<Vec<Entry>>,
    #[serde(default)]
    posts: Option<Vec<Entry>>,
}

impl Api {
    /// Takes the zone's id from the config, or looks it up.
    pub(crate) fn new(zone: &str) -> Result<Self, Failure> {
        let api = config::optional("api")?.unwrap_or_else(|| DEFAULT.to_string());
        let api = api.trim_end_matches('/');
        let id = match config::optional("zone_id")? {
            Some(id) => checked(id)?,
            None => {
                // Cloudflare names zones in Unicode, but records in Punycode.
                let unicode = canonical(config::optional("unicode:zone")?.as_deref().unwrap_or(zone));
                let url = format!("{api}/zones?name={}", encoded(unicode.trim_end_matches('.')));
                let found: Vec<Zone> = call(Request::new("GET", &url))?.0;
                only([&unicode, zone], found)?
            }
        };
        Ok(Self { records: format!("{api}/zones/{}/dns_records", encoded(&id)) })
    }

    /// All records of that name, of any type.
    pub(crate) fn list(&self, record: &str) -> Result<Vec<Entry>, Failure> {
        let name = encoded(record.trim_end_matches('.'));
        let mut found = BTreeMap::new();
        for page in 1..=MAX_PAGES {
            let url = format!("{}?name.exact={name}&page={page}&per_page={PER_PAGE}", self.records);
            let (entries, pages) = call::<Vec<Entry>>(Request::new("GET", &url))?;
            let total = pages.ok_or_else(|| unlike("Cloudflare", "missing field `result_info`"))?.total_count;
            let is_over = entries.is_empty();
            found.extend(entries.into_iter().map(|entry| (entry.id.clone(), entry)));
            if found.len() >= total {
                return Ok(found.into_values().filter(|entry| canonical(&entry.name) == record).collect());
            }
            if is_over {
                let count = found.len();
                return Err(Failure::Retry(format!("Cloudflare listed {count} records of {total}: they are changing")));
            }
        }
        Err(Failure::Permanent(format!("`{record}` has more than {} records", MAX_PAGES * PER_PAGE)))
    }

    /// Applies a batch, and verifies that the response has the records that were sent.
    pub(crate) fn write(&self, names: &[&str], batch: &Batch) -> Result<(), Failed> {
        let answer = send(Request::new("POST", &format!("{}/batch", self.records)).json(batch)?)?;
        if answer.is_silent() {
            return Ok(());
        }
        let (written, _) = read::<Written>(&answer.body)?;
        let written: Vec<_> = written.patches.into_iter().chain(written.posts).flatten().collect();
        if let Some(astray) = written.iter().find(|entry| !names.contains(&canonical(&entry.name).as_str())) {
            let problem = format!("is not the id of this record's zone: Cloudflare wrote `{}` into it", astray.name);
            return Err(config::invalid("zone_id", problem).into());
        }
        let mut sent = batch.addresses();
        match sent.find(|address| !written.iter().any(|entry| entry.content.parse() == Ok(*address))) {
            Some(lost) => {
                Err(Failure::Retry(format!("{lost} is missing from Cloudflare's answer to the batch")).into())
            }
            None => Ok(()),
        }
    }
}

/// Validates a zone id, because an invalid one could change the request's path.
fn checked(id: String) -> Result<String, Failure> {
    if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(id);
    }
    Err(config::invalid("zone_id", format_args!("`{id}` is not 32 hexadecimal digits: leave it out to use `zone`")))
}

/// The id of the only zone with one of these spellings of a name.
fn only(spellings @ [zone, _]: [&str; 2], found: Vec<Zone>) -> Result<String, Failure> {
    let mut found = found.into_iter().filter(|found| spellings.contains(&canonical(&found.name).as_str()));
    match (found.next(), found.next()) {
        (Some(zone), None) => checked(zone.id),
        (None, _) => Err(config::invalid("zone", format_args!("the API token sees no zone `{zone}`"))),
        (Some(_), Some(_)) => {
            Err(config::invalid("zone", format_args!("the API token sees several zones `{zone}`: set `zone_id`")))
        }
    }
}

fn call<T: DeserializeOwned>(request: Request) -> Result<(T, Option<Pages>), Failure> {
    read(&send(request)?.body)
}

fn send(request: Request) -> Result<Response, Failed> {
    let request = request.header("accept", "application/json").explained_by(explain);
    // Cloudflare sporadically refuses valid requests.
    request.throttled_if(Response::is_timed_refusal).once_more_after(403).send()
}

/// Unwraps the result from a response's envelope.
fn read<T: DeserializeOwned>(answer: &[u8]) -> Result<(T, Option<Pages>), Failure> {
    let envelope: Envelope<T> = json(answer, "Cloudflare")?;
    if !envelope.success {
        let complaints = in_words(&envelope.errors.unwrap_or_default());
        return Err(Failure::Retry(format!("Cloudflare reported a failure: {complaints}")));
    }
    let result = envelope.result.ok_or_else(|| unlike("Cloudflare", "missing field `result`"))?;
    Ok((result, envelope.result_info))
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let envelope: Envelope<IgnoredAny> = serde_json::from_slice(answer).ok()?;
    let complaints = envelope.errors.filter(|complaints| !complaints.is_empty())?;
    let passing = complaints.iter().all(|complaint| CHANGED_MEANWHILE.contains(&complaint.code));
    Some(Explained { text: in_words(&complaints), passing })
}

fn in_words(complaints: &[Complaint]) -> String {
    let words = complaints.iter().map(|Complaint { code, message, error_chain }| match error_chain.as_slice() {
        [] => format!("{message} (code {code})"),
        chain => format!("{message} (code {code}): {}", in_words(chain)),
    });
    words.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests;
