//! The handler `dns-gandi`: keeps A and AAAA records at Gandi's LiveDNS equal to the healthy addresses.
//!
//! Each request replaces one record set: the API's larger writes would also replace the sets of other types.
//! `picored_handler::zone` decides what to write, and the host adds the token.

use std::ops::RangeInclusive;

use picored_handler::http::{Explained, Failed, encoded, json};
use picored_handler::record::{ASKS, Change, Plan};
use picored_handler::rrset::Target;
use picored_handler::zone::{Api, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster};
use serde::Deserialize;
use serde_json::json;

const NAME: &str = "Gandi";
const API: &str = "https://api.gandi.net/v5/livedns";
/// The TTLs that Gandi accepts, in seconds.
const TTLS: RangeInclusive<u32> = 300..=2_592_000;
/// The seconds that the name servers are assumed to need to serve a change.
const PROPAGATION_DELAY: u32 = 300;
/// The TTL of a set without its own.
const DEFAULT_TTL: u32 = 10_800;

struct Gandi;

picored_handler::export!(Gandi);

impl Handler for Gandi {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.gandi.net/v5/livedns}/domains/{zone}/records", "Lists the records"),
            ("http", "PUT {api=https://api.gandi.net/v5/livedns}/domains/{zone}/records", "Replaces those that differ"),
            (
                "http",
                "DELETE {api=https://api.gandi.net/v5/livedns}/domains/{zone}/records",
                "Deletes a record type that has no healthy address",
            ),
            ("secret", "bearer", "A personal access token that may manage the technical configuration of this domain"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 300 to 2592000; default 300"),
            ("config", "api", "Optional: another address of the API than https://api.gandi.net/v5/livedns"),
        ];
        picored_handler::describe!(ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            // Each record type of each name takes a request.
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| {
            let zone = Zone::configured(app, 300, TTLS)?;
            let api = Api::configured(NAME, API, &format!("/domains/{}/records", encoded(zone.label())), explain)?;
            let sets = list(&api, &zone)?;
            let read = |target: &Target| {
                let own = sets.iter().filter(|set| target.is_named(&set.rrset_name));
                if own.clone().any(|set| set.rrset_type == "ALIAS") {
                    let problem = format!("`{}` is an ALIAS, so it cannot have addresses", target.label());
                    return Err(Failure::Permanent(format!(
                        "{problem}: publish its target instead, or replace it at {NAME} in one step"
                    )));
                }
                let own = own.map(|set| {
                    let values = set.rrset_values.iter().map(String::as_str);
                    (set.rrset_type.as_str(), set.rrset_ttl.unwrap_or(DEFAULT_TTL), values)
                });
                target.find(NAME, own)
            };
            let outcome = zone.write_each_set(NAME, read, |target, plan| write(&api, target, plan))?;
            Ok(outcome.with_propagation_delay(PROPAGATION_DELAY))
        })
    }
}

/// A small zone takes one request, and a larger one a further request for each name.
fn list(api: &Api, zone: &Zone) -> Result<Vec<Rrset>, Failure> {
    let answer = api.request("GET", "?page=1&per_page=500").send()?;
    let mut links = answer.headers.iter().filter(|(name, _)| name == "link");
    let has_next = links.any(|(_, links)| links.replace('"', "").contains("rel=next"));
    if !has_next {
        return json(&answer.body, NAME);
    }

    let mut sets = Vec::new();
    for target in &zone.targets {
        match api.get::<Vec<Rrset>>(&format!("/{}", encoded(target.relative_or_at()))) {
            Ok(found) => sets.extend(found),
            // The zone was just listed, so only the name is missing.
            Err(failure @ Failure::Permanent(_)) if failure.status() == Some(404) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(sets)
}

fn write(api: &Api, target: &Target, plan: &Plan) -> Result<(), Failed> {
    let path = format!("/{}/{}", encoded(target.relative_or_at()), plan.family.name());
    let request = match plan.change {
        Change::Delete => api.request("DELETE", &path).retry_on(404),
        _ => api.request("PUT", &path).json(&json!({ "rrset_values": plan.values, "rrset_ttl": plan.ttl }))?,
    };
    request.send().map(drop)
}

#[derive(Deserialize)]
struct Rrset {
    rrset_name: String,
    rrset_type: String,
    rrset_ttl: Option<u32>,
    rrset_values: Vec<String>,
}

/// An error has a message, or a list of invalid fields.
#[derive(Deserialize)]
struct Refusal {
    message: Option<String>,
    #[serde(default)]
    errors: Vec<Invalid>,
}

#[derive(Deserialize)]
struct Invalid {
    name: String,
    description: String,
}

fn explain(answer: &[u8]) -> Option<Explained> {
    let Refusal { message, errors } = serde_json::from_slice(answer).ok()?;
    let fields = errors.into_iter().map(|Invalid { name, description }| format!("{name}: {description}"));
    let text = message.into_iter().chain(fields).collect::<Vec<_>>().join("; ");
    (!text.is_empty()).then_some(Explained { text, passing: false })
}
