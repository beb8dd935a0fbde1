//! The handler `dns-cloudflare`: keeps the A and AAAA records of one name at Cloudflare equal to the healthy addresses.
//!
//! Every run lists the name's records and writes all differences in one atomic batch, whatever the event was. `api`
//! sends the requests, `records` builds the batch, and `picored_handler::record` computes the new values. The host adds
//! the token.

mod api;
mod records;

use std::ops::RangeInclusive;

use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config, name, record, write};

use crate::api::Api;
use crate::records::{Entry, Settings};

/// The TTLs that Cloudflare accepts on every plan, in seconds.
const TTLS: RangeInclusive<u32> = 60..=86_400;

struct Cloudflare;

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
            ("config", "zone", "The zone, such as example.org"),
            ("config", "record", "The full name in it, such as www.example.org"),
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
        picored_handler::describe!(record::ASKS.into_iter().chain(wants)).with_usual("ttl", &[1..=1, TTLS])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let (zone, record) = name::configured()?;
    let settings = Settings { ttl: config::ttl(60, TTLS)?, proxied: config::boolean("proxied")? };
    let wanted = cluster::wanted(app)?;

    let api = Api::new(&zone)?;
    let found = api.list(&record)?;
    let step = |extent| records::compare(&record, &found, &wanted, settings, extent);
    let mut ttl = records::max_ttl(&found, &wanted);
    let outcome = write::write("Cloudflare", step, |batch| {
        api.write(&record, batch)?;
        ttl = ttl.max(batch.max_ttl());
        Ok(())
    })?;
    Ok(outcome.with_dns_record(&record, wanted.foreign(found.iter().filter_map(Entry::address))).with_dns_ttl(ttl))
}
