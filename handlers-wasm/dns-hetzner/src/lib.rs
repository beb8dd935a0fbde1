//! The handler `dns-hetzner`: keeps the A and AAAA records of one name in Hetzner's DNS equal to the healthy addresses.
//!
//! Every run reads the name's record sets and replaces those that differ, whatever the event was. `api` sends the
//! requests, `rrsets` has the API's formats, and `picored_handler::record` computes the new values. The host adds the
//! token.

mod api;
mod rrsets;

use std::ops::RangeInclusive;

use picored_handler::http::Failed;
use picored_handler::rrset::Target;
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, record};

use crate::api::Api;
use crate::rrsets::Write;

/// The TTLs that Hetzner accepts, in seconds.
const TTLS: RangeInclusive<u32> = 60..=i32::MAX as u32;

struct Hetzner;

picored_handler::export!(Hetzner);

impl Handler for Hetzner {
    fn describe() -> Description {
        let wants = [
            ("http", "GET {api=https://api.hetzner.cloud/v1}/zones/{zone}/rrsets", "Reads the records of the name"),
            ("http", "POST {api=https://api.hetzner.cloud/v1}/zones/{zone}/rrsets", "Writes those that differ"),
            ("http", "GET {api=https://api.hetzner.cloud/v1}/zones/actions", "Polls until a write has been applied"),
            ("secret", "bearer", "An API token of the project that has the zone, with Read & Write"),
            ("config", "zone", "The zone, such as example.org"),
            ("config", "record", "The full name in it, such as www.example.org"),
            ("config", "ttl", "Optional: seconds that resolvers may keep the records, 60 to 2147483647; default 60"),
            ("config", "api", "Optional: another address of the API than https://api.hetzner.cloud/v1"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(wants)).with_usual("ttl", &[TTLS])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let target = Target::configured(app, 60, TTLS)?;
    let api = Api::new(&target)?;
    let found = api.list()?;
    // Hetzner applies each request separately, so part of a change may succeed before the rest is refused.
    let (mut done, mut refused) = (Vec::<Write>::new(), Vec::<(Write, Failed)>::new());
    target.write("Hetzner", &rrsets::read(&target, &found)?, |plans| {
        for write in rrsets::all_writes(&target, &found, plans) {
            // Keep this run's earlier writes: a smaller change is computed from the state before them.
            if done.iter().any(|done| done.place() == write.place()) {
                continue;
            }
            if let Some((_, failed)) = refused.iter().find(|(refused, _)| *refused == write) {
                return Err(failed.clone());
            }
            if let Err(failed) = api.write(&write) {
                refused.push((write, failed.clone()));
                return Err(failed);
            }
            done.push(write);
        }
        Ok(())
    })
}
