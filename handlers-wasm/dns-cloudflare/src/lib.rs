//! The handler `dns-cloudflare`: keeps the A and AAAA records of some names at Cloudflare equal to the healthy addresses.
//!
//! Every run lists the names' records and writes all differences in one atomic batch, whatever the event was. `api`
//! sends the requests, `records` builds the batch, and `picored_handler::record` computes the new values. The host adds
//! the token.

mod api;
mod records;

use std::ops::RangeInclusive;

use picored_handler::http::Failed;
use picored_handler::rrset::Target;
use picored_handler::write::{Extent, Step};
use picored_handler::zone::{Batches, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config, record};

use crate::api::Api;
use crate::records::{Batch, Entry, Settings};

/// The TTLs that Cloudflare accepts on every plan, in seconds.
const TTLS: RangeInclusive<u32> = 60..=86_400;

struct Cloudflare {
    api: Api,
    proxied: Option<bool>,
    /// The wildcards that this run has read, each with its records.
    wildcards: Vec<(String, Vec<Entry>)>,
}

/// The current state of a name.
struct Found {
    entries: Vec<Entry>,
    /// Whether its visitors go through the proxy, by its own records or by those of a wildcard.
    is_proxied: bool,
}

picored_handler::export!(Cloudflare);

impl Handler for Cloudflare {
    fn describe() -> Description {
        let wants = [
            (
                "http",
                "GET {api=https://api.cloudflare.com/client/v4}/zones/{zone_id}/dns_records",
                "Lists the records of the name",
            ),
            (
                "http",
                "POST {api=https://api.cloudflare.com/client/v4}/zones/{zone_id}/dns_records/batch",
                "Writes those that differ, all at once",
            ),
            ("secret", "bearer", "An API token that may edit the DNS of this zone alone"),
            (
                "config",
                "zone_id",
                "Optional: the zone's id, from its overview page; else it is looked up by name, which needs `GET` and \
                 `paths = [\"/client/v4/zones\"]`",
            ),
            (
                "config",
                "ttl",
                "Optional: seconds that resolvers may keep a record, 60 to 86400 (on the Enterprise plan from 30), or 1 for \
                 a time of Cloudflare's choice; default 60",
            ),
            ("config", "proxied", "Optional: true or false; without it records stay as they are"),
            ("config", "api", "Optional: another address of the API than https://api.cloudflare.com/client/v4"),
        ];
        // With 1, Cloudflare chooses the TTL.
        picored_handler::describe!(record::ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[1..=1, TTLS])
            .with_optional("config", &["app", "zone_id", "ttl", "proxied", "api"])
            .with_dns()
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let (zone, proxied) = (Zone::configured(app, 60, TTLS)?, config::boolean("proxied")?);
    zone.write_batches(&mut Cloudflare { api: Api::new(&zone.name)?, proxied, wildcards: Vec::new() })
}

impl Cloudflare {
    /// Whether the closest wildcard above `target` is proxied.
    fn has_proxied_wildcard(&mut self, target: &Target) -> Result<bool, Failure> {
        let mut name = target.record.trim_start_matches("*.");
        while name != target.zone
            && let Some((_, parent)) = name.split_once('.')
        {
            let entries = self.wildcard(format!("*.{parent}"))?;
            if !entries.is_empty() {
                return Ok(records::is_proxied(&entries, &[]));
            }
            name = parent;
        }
        Ok(false)
    }

    fn wildcard(&mut self, name: String) -> Result<Vec<Entry>, Failure> {
        if let Some((_, entries)) = self.wildcards.iter().find(|(known, _)| *known == name) {
            return Ok(entries.clone());
        }

        let entries = self.api.list(&name)?;
        self.wildcards.push((name, entries.clone()));
        Ok(entries)
    }
}

impl Batches for Cloudflare {
    const NAME: &'static str = "Cloudflare";
    /// Cloudflare documents five minutes, "usually much less".
    const PROPAGATION_DELAY: u32 = 300;
    type Found = Found;
    type Change = Batch;

    fn read(&mut self, target: &Target) -> Result<Found, Failure> {
        let entries = self.api.list(&target.record)?;
        let is_proxied = if entries.is_empty() && self.proxied.is_none() {
            self.has_proxied_wildcard(target)?
        } else {
            records::is_proxied(&entries, &[])
        };
        Ok(Found { entries, is_proxied })
    }

    fn compare(&self, target: &Target, found: &Found, extent: Extent) -> Result<Step<Batch>, Failure> {
        let settings = Settings { ttl: target.ttl, proxied: self.proxied.or(Some(found.is_proxied)) };
        records::compare(&target.record, &found.entries, &target.wanted, settings, extent)
    }

    fn write(&mut self, changes: &[(&Target, &Batch)]) -> Result<(), Failed> {
        let names: Vec<_> = changes.iter().map(|(target, _)| target.record.as_str()).collect();
        self.api.write(&names, &Batch::merge(changes.iter().map(|(_, batch)| *batch)))
    }

    fn report(&self, target: &Target, found: &Found, written: &[Batch], outcome: Outcome) -> Result<Outcome, Failure> {
        let foreign = target.wanted.foreign(found.entries.iter().filter_map(Entry::address));
        let outcome = outcome.with_dns_record(&target.record, foreign);

        let ttl = records::max_ttl(&found.entries, &target.wanted);
        if records::is_proxied(&found.entries, written) {
            // Resolvers have only the proxy's addresses, unless this run has turned the proxy on.
            let ttl = if found.is_proxied { 0 } else { ttl };
            return Ok(outcome.with_dns_ttl(ttl).with_dns_proxied(&target.record));
        }
        Ok(outcome.with_dns_ttl(written.iter().map(Batch::max_ttl).fold(ttl, u32::max)))
    }
}
