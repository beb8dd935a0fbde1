//! The handler `dns-route53`: keeps the A and AAAA records of some names at Amazon Route 53 equal to the healthy
//! addresses.
//!
//! Every run reads the names' record sets and writes all differences in one atomic batch. The batch deletes each set as
//! it was read and creates the new one, so a concurrent change causes a retry and is not overwritten. `api` sends the
//! requests, `rrsets` has the XML formats, and `picored_handler::record` computes the new values. The host signs the
//! requests.

mod api;
mod rrsets;

use std::ops::RangeInclusive;

use picored_handler::http::Failed;
use picored_handler::record::Plan;
use picored_handler::rrset::{Found, Target};
use picored_handler::zone::{RecordSets, WANTS, Zone};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, record};

use crate::api::Api;
use crate::rrsets::Rrset;

/// The TTLs that Route 53 accepts, in seconds.
const TTLS: RangeInclusive<u32> = 0..=i32::MAX as u32;

struct Route53 {
    api: Api,
    /// The sets of all names, as they were read.
    sets: Vec<Rrset>,
}

picored_handler::export!(Route53);

impl Handler for Route53 {
    fn describe() -> Description {
        let wants = [
            (
                "http",
                "GET {api=https://route53.amazonaws.com}/2013-04-01/hostedzone/{zone_id}/rrset",
                "Reads the records of the name",
            ),
            (
                "http",
                "POST {api=https://route53.amazonaws.com}/2013-04-01/hostedzone/{zone_id}/rrset",
                "Writes those that differ, all at once",
            ),
            (
                "secret",
                "sigv4:us-east-1:route53",
                "The access key of a user that may list this zone's records and change those of these names",
            ),
            ("config", "zone_id", "The hosted zone's id, such as Z1D633PJN98FT9 or /hostedzone/Z1D633PJN98FT9"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 0 to 2147483647; default 60"),
            ("config", "api", "Optional: another address of the API than https://route53.amazonaws.com"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(WANTS).chain(wants))
            .with_usual("ttl", &[TTLS])
            .with_optional("config", &["app", "ttl", "api"])
            .with_dns()
            .with_default_timeout(30)
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let zone = Zone::configured(app, 60, TTLS)?;
    let mut provider = Route53 { api: Api::new()?, sets: Vec::new() };
    let mut outcome = zone.write_sets(&mut provider)?;

    for target in &zone.targets {
        if let Some(kind) = rrsets::foreign_type(target, &provider.sets) {
            outcome = outcome.with_dns_foreign_record(&target.record, kind);
        }
    }
    Ok(outcome)
}

impl RecordSets for Route53 {
    const NAME: &'static str = "Route 53";
    /// Amazon documents that a change generally reaches all name servers within a minute.
    const PROPAGATION_DELAY: u32 = 60;

    fn read(&mut self, target: &Target) -> Result<Found, Failure> {
        let sets = self.api.list(target)?;
        let found = rrsets::read(target, &sets)?;
        self.sets.extend(sets);
        Ok(found)
    }

    fn write(&mut self, changes: &[(&Target, &Plan)]) -> Result<(), Failed> {
        self.api.write(&rrsets::batch(&self.sets, changes))
    }
}
