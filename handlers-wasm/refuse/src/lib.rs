//! The handler `refuse`: turns new visitors away from this server while its site fails and another server works.
//!
//! `rule` says when. The action takes a lease in the kernel, which this handler renews for as long as the rule holds. A
//! server without a majority runs no handlers, so only the lease's end can be relied on.
//!
//! A failed action is a warning, and never a failed run: the backoff of retries would outlast the lease.

mod rule;

use std::collections::BTreeSet;
use std::net::IpAddr;

use picored_handler::bindings::picored::handler::local::run;
use picored_handler::bindings::wasi::keyvalue::store;
use picored_handler::{Description, Event, Failure, Handler, Outcome, local};

/// The seconds between two renewals. The shortest lease is twice as long.
const RENEW_AFTER: u32 = 5;
/// The seconds until a failed `off` is tried again. The lease ends anyway, so this only clears the warning.
const RETRY_AFTER: u32 = 60;
/// The host's limit for a warning or a note, in bytes.
const MAX_LINE_LEN: usize = 200;

/// The key of the last order, and its values. It is `unknown` after an `off` that has failed.
const STATE: &str = "state";
const ON: &str = "on";
const OFF: &str = "off";
const UNKNOWN: &str = "unknown";

const ACCEPTING: &str = "accepting connections";
const WITHOUT_ALTERNATIVE: &str =
    "accepting connections although a site has failed: see `picored help refuse.when-a-server-refuses`";

struct Refuse;

picored_handler::export!(Refuse);

impl Handler for Refuse {
    fn describe() -> Description {
        picored_handler::describe!([
            ("event", "reconcile", "Decides again whenever a server's health changes, and to renew a refusal"),
            ("action", "{action}", "Begins, renews and ends a refusal"),
            ("cluster", "instances", "Whether the site fails here, and works elsewhere"),
            ("cluster", "endpoints", "This server's addresses, and those of the others"),
            ("keyvalue", "default", "Remembers whether it refuses"),
            ("config", "action", "Needed if the handler has several actions: the one to run"),
        ])
        .with_optional("config", &["action"])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let action = local::action("action")?;
        let site = rule::Site::read();

        let refused = site.refused_addresses();
        if refused.is_empty() {
            return Ok(accept(&action, &event, if site.has_failed_here() { WITHOUT_ALTERNATIVE } else { ACCEPTING }));
        }
        Ok(refuse(&action, &refused, &site.cluster_addresses()))
    }
}

fn refuse(action: &str, refused: &BTreeSet<IpAddr>, exempt: &BTreeSet<IpAddr>) -> Outcome {
    let is_new = load_state() != ON;
    let result = run(action, &[format!("on at {} except {}", joined(refused, ","), joined(exempt, ","))]);

    // An action that fails may still have taken the lease, as when only the reload of the web server has failed.
    if is_new {
        save_state(ON);
    }

    let mut outcome = match result {
        Ok(()) => {
            let text = format!("refusing new connections at {}", joined(refused, " and "));
            let note = line(&format!("{text}, so that visitors go to a working server"));
            Outcome { changed: is_new, text, attributes: vec![("status-note".to_string(), note)] }
        }
        Err(error) => warning(&error.reason),
    };
    outcome.attributes.push(next_run_in(RENEW_AFTER));
    outcome
}

fn accept(action: &str, event: &Event, text: &str) -> Outcome {
    // After a start, `off` shows whether the action works, and ends a refusal that a crash has left behind. The event
    // of a start is replaced if the server has no majority yet.
    let before = load_state();
    if before == OFF && !matches!(event.cause(), Some("start" | "majority")) {
        return Outcome::unchanged(text);
    }

    if let Err(error) = run(action, &[OFF.to_string()]) {
        save_state(UNKNOWN);
        let mut outcome = warning(&error.reason);
        outcome.attributes.push(next_run_in(RETRY_AFTER));
        return outcome;
    }

    save_state(OFF);
    if before == ON { Outcome::changed(text) } else { Outcome::unchanged(text) }
}

fn warning(reason: &str) -> Outcome {
    Outcome { changed: false, text: reason.to_string(), attributes: vec![("warning".to_string(), line(reason))] }
}

fn next_run_in(seconds: u32) -> (String, String) {
    ("next-run-in".to_string(), seconds.to_string())
}

fn line(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_LINE_LEN)].to_string()
}

fn joined(addresses: &BTreeSet<IpAddr>, separator: &str) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(separator)
}

/// Empty if nothing is stored or the store fails. Both cost only a needless `off`.
fn load_state() -> String {
    let stored = store::open("default").and_then(|bucket| bucket.get(STATE));
    String::from_utf8_lossy(&stored.ok().flatten().unwrap_or_default()).into_owned()
}

fn save_state(state: &str) {
    // A refusal that is forgotten still ends with its lease.
    let _ = store::open("default").and_then(|bucket| bucket.set(STATE, state.as_bytes()));
}
