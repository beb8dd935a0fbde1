//! The handler `dns-desec`: keeps the A and AAAA records of one name at deSEC equal to the healthy addresses.
//!
//! Every run reads the name's record sets and writes all differences in one atomic request, whatever the event was.
//! `rrsets` has the API's formats, and `picored_handler::record` computes the new values. The host adds the token.

mod rrsets;

use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::Duration;

use picored_handler::http::{Failed, Request, Response, encoded, json};
use picored_handler::rrset::Target;
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config, record};

use crate::rrsets::Rrset;

const DEFAULT: &str = "https://desec.io/api/v1";
/// The delay between writes. deSEC allows two per second for each domain, including refused ones.
const PAUSE: Duration = Duration::from_millis(600);

/// The TTLs that deSEC accepts by default, in seconds.
const TTLS: RangeInclusive<u32> = 3600..=86_400;

struct Desec;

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
            ("secret", "token", "A token whose policies let it write the A and AAAA records of this name alone"),
            ("config", "zone", "The domain at deSEC, such as example.org"),
            ("config", "record", "The full name in it, such as www.example.org"),
            (
                "config",
                "ttl",
                "Optional: seconds that resolvers may keep the records, 3600 to 86400; default 3600. deSEC's support lowers the \
                 minimum for a domain on request",
            ),
            ("config", "api", "Optional: another address of the API than https://desec.io/api/v1"),
        ];
        picored_handler::describe!(record::ASKS.into_iter().chain(wants)).with_usual("ttl", &[TTLS])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        cluster::publish("app", &event, publish)
    }
}

/// Updates the records that differ from the published addresses of `app`.
fn publish(app: &str) -> Result<Outcome, Failure> {
    let target = Target::configured(app, 3600, TTLS)?;
    let api = config::optional("api")?.unwrap_or_else(|| DEFAULT.to_string());
    let zone = encoded(target.zone.trim_end_matches('.'));
    let url = format!("{}/domains/{zone}/rrsets/", api.trim_end_matches('/'));

    let query = format!("{url}?subname={}", encoded(rrsets::subname(&target)));
    let found: Vec<Rrset> = json(&send(Request::new("GET", &query))?.body, "deSEC")?;
    let mut pause = Duration::ZERO;
    target.write("deSEC", &rrsets::read(&target, &found)?, |plans| {
        sleep(pause);
        pause = PAUSE;
        send(Request::new("PATCH", &url).json(&rrsets::changes(&target, plans))?).map(drop)
    })
}

fn send(request: Request) -> Result<Response, Failed> {
    request.header("accept", "application/json").explained_by(rrsets::explain).send()
}
