//! The handler `dns-powerdns`: keeps the A and AAAA records of some names in PowerDNS equal to the healthy addresses.
//!
//! Every run reads the records and writes all differences in one request, whatever the event was. `zone` has the API's
//! formats, and `picored_handler::record` computes the new values.

mod zone;

use std::ops::RangeInclusive;

use picored_handler::http::{Failed, Request, Response, encoded};
use picored_handler::rrset;
use picored_handler::write::{Extent, Step};
use picored_handler::zone::{Batches, WANTS, Zone};
use picored_handler::{Delay, Description, Event, Failure, Handler, Outcome, cluster, config, log, record};

use crate::zone::{Found, Patch, Target};

/// The maximum number of search results. No name has that many records.
const MAX_HITS: usize = 1000;

/// The usual TTLs in seconds. PowerDNS accepts any.
const TTLS: RangeInclusive<u32> = 1..=86_400;

struct Powerdns {
    /// The URLs of the server and of the zone.
    server: String,
    url: String,
    has_several_names: bool,
    /// The whole zone once it was requested; `None` inside if it is too large.
    whole: Option<Option<Vec<u8>>>,
    /// Whether a request for one name has got a zone that is too large.
    must_search: bool,
    /// The zone's settings, as in [`Found`].
    is_primary: bool,
    soa_edit_api: Option<String>,
    /// After a write: whether it has raised the zone's serial.
    is_serial_new: Option<bool>,
}

picored_handler::export!(Powerdns);

impl Handler for Powerdns {
    fn describe() -> Description {
        const NOTIFY: &str = "PUT {api}/api/v1/servers/{server=localhost}/zones/{zone}/notify";
        const SEARCH: &str = "GET {api}/api/v1/servers/{server=localhost}/search-data";
        let wants = [
            ("http", "GET {api}/api/v1/servers/{server=localhost}/zones/{zone}", "Reads the records"),
            ("http", "PATCH {api}/api/v1/servers/{server=localhost}/zones/{zone}", "Replaces those that differ"),
            ("http", NOTIFY, "Optional: notifies secondaries at once; without it they see a change within a minute"),
            ("http", SEARCH, "Optional: finds the records in a zone of more than 1 MiB on PowerDNS before 4.6"),
            ("secret", "header:X-API-Key", "PowerDNS's API key"),
            ("config", "api", "PowerDNS's address, such as http://127.0.0.1:8081"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the record, 1 to 86400; default 60"),
            ("config", "server", "Optional: PowerDNS's name for its server; default localhost"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "server"])
            .with_optional("http", &[NOTIFY, SEARCH])
            .with_dns()
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let (zone, server) = (Zone::configured(app, 60, TTLS)?, server()?);
    let url = format!("{server}/zones/{}", encoded(&zone.name));
    let has_several_names = zone.targets.len() > 1;
    let mut api = Powerdns {
        server,
        url,
        has_several_names,
        whole: None,
        must_search: false,
        is_primary: false,
        soa_edit_api: None,
        is_serial_new: None,
    };
    let written = zone.write_batches(&mut api);

    // If one name has failed, the secondaries must still get the others.
    let must_notify = api.is_primary && api.is_serial_new.is_some();
    let notified = if must_notify { notify_secondaries(&api.url) } else { String::new() };
    let mut outcome = written?;
    // Old servers do not list the setting, so only a write shows that the serial stays.
    let is_serial_fixed = api.soa_edit_api.map_or(must_notify, |setting| setting.is_empty());
    if is_serial_fixed && api.is_serial_new != Some(true) {
        outcome = warn_of_serial(zone.label(), outcome);
    }
    outcome.text += &notified;
    Ok(outcome)
}

impl Batches for Powerdns {
    const NAME: &'static str = "PowerDNS";
    type Found = (Target, Found);
    type Change = Patch;

    fn read(&mut self, name: &rrset::Target) -> Result<Self::Found, Failure> {
        let target = Target::new(&name.zone, &name.record)?;
        let found = self.find(name, &target)?;
        self.is_primary |= found.is_primary;
        self.soa_edit_api = self.soa_edit_api.take().or_else(|| found.soa_edit_api.clone());
        Ok((target, found))
    }

    fn compare(
        &self,
        name: &rrset::Target,
        (target, found): &Self::Found,
        extent: Extent,
    ) -> Result<Step<Patch>, Failure> {
        Ok(target.compare(found, &name.wanted, name.ttl, extent))
    }

    fn write(&mut self, changes: &[(&rrset::Target, &Patch)]) -> Result<(), Failed> {
        let patch = Patch::merge(changes.iter().map(|(_, patch)| *patch));
        let answer = request("PATCH", &self.url).json(&patch)?.send()?;
        self.is_serial_new = Some(answer.header("x-pdns-new-serial").is_some());
        Ok(())
    }

    fn report(
        &self,
        name: &rrset::Target,
        (_, found): &Self::Found,
        written: &[Patch],
        outcome: Outcome,
    ) -> Result<Outcome, Failure> {
        let ttl = written.iter().map(Patch::max_ttl).fold(found.max_ttl(&name.wanted), u32::max);
        let mut outcome =
            outcome.with_dns_record(&name.record, name.wanted.foreign(found.addresses())).with_dns_ttl(ttl);
        if let Some(kind) = &found.foreign_type {
            outcome = outcome.with_dns_foreign_record(&name.record, kind);
        }
        Ok(outcome.with_dns_missing(found.withheld(&name.wanted)?))
    }
}

impl Powerdns {
    /// Reads the records of one name. PowerDNS before 5.0 omits disabled records from a filtered answer, and a write
    /// without them would delete them. So a write is based on the whole zone, unless that is too large.
    fn find(&mut self, name: &rrset::Target, target: &Target) -> Result<Found, Failure> {
        if self.has_several_names
            && let Some(zone) = self.whole()?
        {
            return target.read(zone);
        }
        if self.must_search {
            return searched(target, &self.server);
        }
        let query = format!("{}?rrset_name={}", self.url, encoded(target.record()));
        let found = match request("GET", &query).send() {
            Ok(answer) => target.read(&answer.body)?,
            Err(failed) if failed.kind == "too-large" => {
                self.must_search = true;
                return searched(target, &self.server);
            }
            Err(failed) => return Err(failed.into()),
        };
        if target.compare(&found, &name.wanted, name.ttl, Extent::Whole).change.is_none() {
            return Ok(found);
        }
        let Some(zone) = self.whole()? else {
            log::warn(
                "the zone is too large to look for disabled records of this name: any such records will be deleted",
            );
            return Ok(found);
        };
        target.read(zone)
    }

    /// The zone without a filter, or `None` if it is too large.
    fn whole(&mut self) -> Result<Option<&[u8]>, Failure> {
        if self.whole.is_none() {
            self.whole = Some(match request("GET", &self.url).send() {
                Ok(response) => Some(response.body),
                Err(failed) if failed.kind == "too-large" => None,
                Err(failed) => return Err(failed.into()),
            });
        }
        Ok(self.whole.as_ref().and_then(Option::as_deref))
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
fn warn_of_serial(zone: &str, mut outcome: Outcome) -> Outcome {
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
    Request::new(method, url).header("accept", "application/json").throttled_if(Response::is_timed_refusal)
}
