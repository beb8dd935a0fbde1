//! The handler `dns-hetzner`: keeps the A and AAAA records of one name in Hetzner's DNS equal to the healthy addresses.
//!
//! Every run reads the name's record sets and replaces those that differ, whatever the event was. `api` sends the
//! requests, `actions` waits for them, `rrsets` has the API's formats, and `picored_handler::record` computes the new
//! values. The host adds the token.

mod actions;
mod api;
mod rrsets;

use std::ops::RangeInclusive;

use picored_handler::http::Failed;
use picored_handler::rrset::Target;
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, record};

use crate::actions::Pending;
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
        cluster::publish("app", &event, |app| publish(app, event.attempt > 1))
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str, is_retry: bool) -> Result<Outcome, Failure> {
    let target = Target::configured(app, 60, TTLS)?;
    let api = Api::new(&target)?;
    let found = api.list()?;
    let mut pending = Pending::new(&api);
    // Hetzner applies each request separately, so part of a change may succeed before the rest is refused.
    let (mut done, mut refused) = (Vec::<Write>::new(), Vec::<(Write, Failed)>::new());
    let written = target.write("Hetzner", &rrsets::read(&target, &found)?, |plans| {
        for write in rrsets::all_writes(&target, &found, plans) {
            // Keep this run's earlier writes: a smaller change is computed from the state before them.
            if done.iter().any(|done| done.place() == write.place()) {
                continue;
            }
            if let Some((_, failed)) = refused.iter().find(|(refused, _)| *refused == write) {
                return Err(failed.clone());
            }
            if write.waits {
                pending.wait()?;
            }
            match api.write(&write) {
                Ok(action) => action.map_or(Ok(()), |action| pending.add(&action))?,
                Err(failed) => {
                    refused.push((write, failed.clone()));
                    return Err(failed);
                }
            }
            done.push(write);
        }
        Ok(())
    });
    if let Err(Failure::Retry(_) | Failure::RetryAfter(_)) = written {
        return written;
    }
    // A permanent failure also says what was written.
    pending.wait()?;
    let outcome = written?;
    if is_retry && let Some(zone) = found.iter().find_map(|set| set.zone) {
        pending.wait_for_zone(zone)?;
    }
    Ok(outcome.with_dns_ttl(rrsets::max_ttl(&target, &found, &done)))
}
