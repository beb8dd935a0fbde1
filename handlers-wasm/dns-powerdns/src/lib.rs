//! The handler `dns-powerdns`: keeps the A and AAAA records of one name in PowerDNS equal to the healthy addresses.
//!
//! Every run reads the records and writes all differences in one request, whatever the event was. `zone` has the API's
//! formats, and `picored_handler::record` computes the new values.

mod zone;

use std::ops::RangeInclusive;

use picored_handler::http::{Failed, Request, encoded};
use picored_handler::write::{self, Extent};
use picored_handler::{Delay, Description, Event, Failure, Handler, Outcome, cluster, config, log, record};

use crate::zone::{Found, Patch, Target};

/// The maximum number of search results. No name has that many records.
const MAX_HITS: usize = 1000;

/// The usual TTLs in seconds. PowerDNS accepts any.
const TTLS: RangeInclusive<u32> = 1..=86_400;

struct Powerdns;

picored_handler::export!(Powerdns);

impl Handler for Powerdns {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api}/api/v1/servers/{server=localhost}/zones/{zone}", "Reads the records"),
            ("http", "PATCH {api}/api/v1/servers/{server=localhost}/zones/{zone}", "Replaces those that differ"),
            (
                "http",
                "PUT {api}/api/v1/servers/{server=localhost}/zones/{zone}/notify",
                "Optional: notifies secondaries at once; without it they see a change within a minute",
            ),
            (
                "http",
                "GET {api}/api/v1/servers/{server=localhost}/search-data",
                "Optional: finds the records in a zone of more than 1 MiB on PowerDNS before 4.6",
            ),
            ("secret", "header", "PowerDNS's API key, as X-API-Key"),
            ("config", "api", "PowerDNS's address, such as http://127.0.0.1:8081"),
            ("config", "zone", "The zone, such as example.org."),
            ("config", "record", "The full name in it, such as www.example.org."),
            ("config", "ttl", "Optional: seconds that resolvers may keep the record, 1 to 86400; default 60"),
            ("config", "server", "Optional: PowerDNS's name for its server; default localhost"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(wants)).with_usual("ttl", &[TTLS])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let target = Target::new(&config::domain("zone")?, &config::domain("record")?)?;
    let ttl = config::ttl(60, TTLS)?;
    let server = server()?;
    let url = format!("{server}/zones/{}", encoded(target.zone()));
    let wanted = cluster::wanted(app)?;

    let query = format!("{url}?rrset_name={}", encoded(target.record()));
    let found = match request("GET", &query).send() {
        Ok(answer) => {
            let found = target.read(&answer.body)?;
            match target.compare(&found, &wanted, ttl, Extent::Whole).change {
                Some(_) => whole(&target, &url)?.unwrap_or(found),
                None => found,
            }
        }
        Err(failed) if failed.kind == "too-large" => searched(&target, &server)?,
        Err(failed) => return Err(failed.into()),
    };

    let (mut is_serial_new, mut max_ttl) = (false, found.max_ttl(&wanted));
    let step = |extent| Ok(target.compare(&found, &wanted, ttl, extent));
    let mut outcome = write::write("PowerDNS", step, |patch: &Patch<'_>| {
        let answer = request("PATCH", &url).json(patch)?.send()?;
        is_serial_new = answer.header("x-pdns-new-serial").is_some();
        max_ttl = max_ttl.max(patch.max_ttl());
        Ok(())
    })?;
    outcome = outcome.with_dns_record(target.record(), wanted.foreign(found.addresses())).with_dns_ttl(max_ttl);
    // Old servers do not list the setting, so only a write shows that the serial stays.
    let is_serial_fixed = found.soa_edit_api.as_ref().map_or(found.is_primary && outcome.changed, String::is_empty);
    if is_serial_fixed && !is_serial_new {
        outcome = warn_of_serial(&target, outcome);
    }
    if outcome.changed && found.is_primary {
        outcome.text += &notify_secondaries(&url);
    }
    Ok(outcome.with_dns_missing(found.withheld(&wanted)?))
}

/// Reads the zone without a filter. PowerDNS before 5.0 omits disabled records from a filtered answer, and a write
/// without them would delete them. Returns `None` if the zone is too large, so that a dead address is still removed.
fn whole(target: &Target, url: &str) -> Result<Option<Found>, Failure> {
    match request("GET", url).send() {
        Ok(response) => target.read(&response.body).map(Some),
        Err(failed) if failed.kind == "too-large" => {
            log::warn(
                "the zone is too large to look for disabled records of this name: any such records will be deleted",
            );
            Ok(None)
        }
        Err(failed) => Err(failed.into()),
    }
}

/// Finds the records by a search. Before 4.6 PowerDNS has no filter for a name and sends the whole zone, which may be more
/// than a handler can read.
fn searched(target: &Target, server: &str) -> Result<Found, Failure> {
    // In a search, `*` would match every name in the zone. `?` matches one character.
    let name = target.record().trim_end_matches('.').replace('*', "?");
    let url = format!("{server}/search-data?q={}&max={MAX_HITS}&object_type=record", encoded(&name));
    let found = request("GET", &url).send().map_err(Failure::from);
    found.and_then(|answer| target.read_hits(&answer.body, MAX_HITS)).map_err(|failure| {
        let why = |reason| {
            format!(
                "PowerDNS before 4.6 sends the whole zone, and this one is too large to be read: upgrade PowerDNS to 4.6 or \
                 later, or let this handler search for its record. The search failed: {reason}"
            )
        };
        match failure {
            Failure::Permanent(reason) => Failure::Permanent(why(reason)),
            Failure::Retry(reason) => Failure::Retry(why(reason)),
            Failure::RetryAfter(delay) => Failure::RetryAfter(Delay { reason: why(delay.reason), ..delay }),
        }
    })
}

/// Adds the warning that changes do not raise the zone's serial.
fn warn_of_serial(target: &Target, mut outcome: Outcome) -> Outcome {
    let zone = target.zone().trim_end_matches('.');
    let warning = format!(
        "the zone's serial does not move, so that secondaries keep the old record: run `pdnsutil set-meta {zone} \
         SOA-EDIT-API DEFAULT` on the PowerDNS server"
    );
    if outcome.changed {
        log::warn(&warning);
        outcome.text += &format!("; {warning}");
    }
    outcome.with_dns_warning(&warning)
}

/// Notifies the zone's secondaries of a change. Returns a note for the operator, to append to the outcome.
fn notify_secondaries(url: &str) -> String {
    match request("PUT", &format!("{url}/notify")).send() {
        Ok(_) => "; secondaries notified".to_string(),
        Err(failed) if failed.kind == "denied" => {
            "; secondaries see it within a minute: to notify them at once, add \"PUT\" to the methods of the \
             handler's grant"
                .to_string()
        }
        Err(Failed { failure: Failure::Permanent(reason) | Failure::Retry(reason), .. }) => {
            format!("; secondaries were not notified: {reason}")
        }
        Err(_) => "; secondaries were not notified: PowerDNS is busy".to_string(),
    }
}

/// The server's URL in the API.
fn server() -> Result<String, Failure> {
    let api = config::required("api")?;
    if !api.starts_with("http://") && !api.starts_with("https://") {
        return Err(config::invalid("api", format_args!("`{api}` does not begin with http:// or https://")));
    }
    let server = config::optional("server")?.unwrap_or_else(|| "localhost".to_string());
    Ok(format!("{}/api/v1/servers/{}", api.trim_end_matches('/'), encoded(&server)))
}

/// The host adds the API key.
fn request(method: &str, url: &str) -> Request {
    Request::new(method, url).header("accept", "application/json")
}
