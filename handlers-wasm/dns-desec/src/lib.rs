//! The handler `dns-desec`: keeps the A and AAAA records of some names at deSEC equal to the healthy addresses.
//!
//! Every run reads the names' record sets and writes all differences in one atomic request, whatever the event was.
//! An account has few requests a day, so several names share one listing of the zone.
//! `rrsets` has the API's formats, and `picored_handler::record` computes the new values. The host adds the token.

mod rrsets;

use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::Duration;

use picored_handler::http::{Failed, encoded, json};
use picored_handler::record::Plan;
use picored_handler::rrset::{Found, Target};
use picored_handler::zone::{Api, RecordSets, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, record};

use crate::rrsets::Rrset;

const DEFAULT: &str = "https://desec.io/api/v1";
/// The delay between writes. deSEC allows two per second for each domain, including refused ones.
const PAUSE: Duration = Duration::from_millis(600);

/// The TTLs that deSEC accepts by default, in seconds.
const TTLS: RangeInclusive<u32> = 3600..=86_400;

struct Desec {
    api: Api,
    /// All sets of the zone, unless each name is read by itself.
    listing: Option<Vec<Rrset>>,
    is_retry: bool,
    /// The delay before the next write.
    pause: Duration,
}

picored_handler::export!(Desec);

impl Handler for Desec {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://desec.io/api/v1}/domains/{zone}/rrsets", "Reads the records of the name"),
            (
                "http",
                "PATCH {api=https://desec.io/api/v1}/domains/{zone}/rrsets",
                "Writes those that differ, all at once",
            ),
            ("secret", "token", "A token whose policies let it write the A and AAAA records of these names alone"),
            (
                "config",
                "ttl",
                "Optional: seconds that resolvers may keep the records, 3600 to 86400; default 3600. deSEC's support lowers the \
                 minimum for a domain on request",
            ),
            ("config", "api", "Optional: another address of the API than https://desec.io/api/v1"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, |app| publish(app, event.attempt > 1))
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str, is_retry: bool) -> Result<Outcome, Failure> {
    let zone = Zone::configured(app, 3600, TTLS)?;
    let path = format!("/domains/{}/rrsets/", encoded(zone.label()));
    let api = Api::configured(Desec::NAME, DEFAULT, &path, rrsets::explain)?;
    let listing = if zone.targets.len() > 1 { list(&api)? } else { None };
    zone.write_sets(&mut Desec { api, listing, is_retry, pause: Duration::ZERO })
}

/// All sets of the zone. `None` if they do not fit into one answer, because its pages may outnumber the names.
fn list(api: &Api) -> Result<Option<Vec<Rrset>>, Failure> {
    match api.request("GET", "").send() {
        Ok(answer) => json(&answer.body, Desec::NAME).map(Some),
        // This is how deSEC demands pagination, above 500 sets.
        Err(failed) if failed.is_refusal() && failed.status() == Some(400) => Ok(None),
        Err(failed) if failed.kind == "too-large" => Ok(None),
        Err(failed) => Err(failed.into()),
    }
}

impl RecordSets for Desec {
    const NAME: &'static str = "deSEC";
    /// An assumed figure.
    const PROPAGATION_DELAY: u32 = 120;

    fn read(&mut self, target: &Target) -> Result<Found, Failure> {
        if let Some(listing) = &self.listing {
            return rrsets::read(target, listing);
        }
        let found: Vec<Rrset> = self.api.get(&format!("?subname={}", encoded(target.relative())))?;
        rrsets::read(target, &found)
    }

    fn write(&mut self, changes: &[(&Target, &Plan)]) -> Result<(), Failed> {
        sleep(std::mem::replace(&mut self.pause, PAUSE));
        let mut sent = self.api.request("PATCH", "").json(&rrsets::changes(changes))?.send().map(drop);
        // `Retry-After` says when one request is free again, and each retry would spend that one on its read.
        if self.is_retry
            && let Err(Failed { failure: Failure::RetryAfter(delay), .. }) = &mut sent
        {
            delay.milliseconds = delay.milliseconds.saturating_mul(2);
        }
        sent
    }
}
