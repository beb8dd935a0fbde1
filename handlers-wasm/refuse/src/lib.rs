//! The handler `refuse`: turns new visitors away from this server while its site fails and another server works.
//!
//! `rule` says when. The action takes a lease in the kernel, which this handler renews for as long as the rule holds. A
//! server without a majority runs no handlers, so only the lease's end can be relied on.
//!
//! A failed action is a warning, and never a failed run: the backoff of retries would outlast the lease.

mod rule;
mod site;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use picored_handler::bindings::picored::handler::local::run;
use picored_handler::bindings::wasi::keyvalue::store;
use picored_handler::{Description, Event, Failure, Handler, Outcome, local};

use self::rule::{App, Decision, Maintenance};

/// The seconds between two renewals. The shortest lease is twice as long.
const RENEW_AFTER: u32 = 5;
/// The seconds between two looks at a failure that is not refused. `status` shows a note for 30, and cached answers expire.
const REVIEW_AFTER: u32 = 20;
/// The seconds until a failed `off` is tried again. The lease ends anyway, so this only clears the warning.
const RETRY_AFTER: u32 = 60;
/// The host's limit for a warning or a note, in bytes.
const MAX_LINE_LEN: usize = 200;

/// The key of the last order, and its values. It is `unknown` after an `off` that has failed.
const STATE: &str = "state";
const ON: &str = "on";
const OFF: &str = "off";
const UNKNOWN: &str = "unknown";
/// The key of the [`Maintenance`]. Its value is `waits_until`, or `off`.
const MAINTENANCE: &str = "maintenance";

const NEXT_RUN_IN: &str = "next-run-in";
const ACCEPTING: &str = "accepting connections";
const WITHOUT_RELOAD: &str = " without reload";
/// Why the order with those words matches no shape.
const OLD_DROP_IN: &str = "the action has no shape for a refusal in maintenance: see `picored help refuse.toml`";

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

        let apps = site::own_apps();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let maintenance = follow_maintenance(&apps, now);

        Ok(match rule::decide(&apps, maintenance, now) {
            Decision::Idle => accept(&action, &event, ACCEPTING),
            Decision::Accept(app, obstacle) => accept_because(&action, &event, &format!("{app} {obstacle}")),
            Decision::Refuse(addresses) => refuse(&action, &event, &addresses, maintenance.is_none()),
        })
    }
}

fn follow_maintenance(apps: &[App], now: u64) -> Option<Maintenance> {
    let before = load(MAINTENANCE).parse().ok().map(|waits_until| Maintenance { waits_until });
    let maintenance = Maintenance::follow(before, apps, load(STATE) == ON, now);
    if maintenance != before {
        save(MAINTENANCE, &maintenance.map_or(OFF.to_string(), |it| it.waits_until.to_string()));
    }
    maintenance
}

fn refuse(action: &str, event: &Event, refused: &BTreeSet<IpAddr>, may_reload: bool) -> Outcome {
    let order = format!("on at {} except {}", joined(refused, ","), joined(&site::cluster_addresses(), ","));
    let give = |may_reload| run(action, &[if may_reload { order.clone() } else { order.clone() + WITHOUT_RELOAD }]);

    let result = give(may_reload);
    if !may_reload && result.as_ref().is_err_and(|error| error.kind == "shape") {
        return accept_because(action, event, OLD_DROP_IN);
    }

    // An action that fails may still have taken the lease.
    let is_new = load(STATE) != ON;
    if is_new {
        save(STATE, ON);
    }

    let text = format!("refusing new connections at {}", joined(refused, " and "));
    let note = match &result {
        Ok(()) => Ok(format!("{text}, so that visitors go to a working server")),
        // Only the reload is missing, often on purpose. That is worth a line in `status`, but not a second alert at each failure.
        Err(error) if may_reload && give(false).is_ok() => Ok(error.reason.clone()),
        Err(error) => Err(&error.reason),
    };
    let mut outcome = match note {
        Ok(note) => {
            let attributes = vec![attribute("status-note", &line(&note)), attribute("refuses", "yes")];
            Outcome { changed: is_new, text, attributes }
        }
        Err(reason) => warning(reason),
    };
    outcome.attributes.push(next_run_in(RENEW_AFTER));
    outcome
}

fn accept_because(action: &str, event: &Event, reason: &str) -> Outcome {
    let text = line(&format!("{ACCEPTING} although a check fails, because {reason}"));
    let mut outcome = accept(action, event, &text);

    outcome.attributes.retain(|(key, _)| key != NEXT_RUN_IN);
    outcome.attributes.extend([attribute("status-note", &text), attribute("refuses", "no"), next_run_in(REVIEW_AFTER)]);
    outcome
}

fn accept(action: &str, event: &Event, text: &str) -> Outcome {
    // After a start, `off` shows whether the action works, and ends a refusal that a crash has left behind. The event
    // of a start is replaced if the server has no majority yet.
    let before = load(STATE);
    if before == OFF && !matches!(event.cause(), Some("start" | "majority")) {
        return Outcome::unchanged(text);
    }

    if let Err(error) = run(action, &[OFF.to_string()]) {
        save(STATE, UNKNOWN);
        let mut outcome = warning(&error.reason);
        outcome.attributes.push(next_run_in(RETRY_AFTER));
        return outcome;
    }

    save(STATE, OFF);
    if before == ON { Outcome::changed(text) } else { Outcome::unchanged(text) }
}

fn warning(reason: &str) -> Outcome {
    Outcome { changed: false, text: reason.to_string(), attributes: vec![attribute("warning", &line(reason))] }
}

fn next_run_in(seconds: u32) -> (String, String) {
    attribute(NEXT_RUN_IN, &seconds.to_string())
}

fn attribute(key: &str, value: &str) -> (String, String) {
    (key.to_string(), value.to_string())
}

fn line(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_LINE_LEN)].to_string()
}

fn joined(addresses: &BTreeSet<IpAddr>, separator: &str) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(separator)
}

/// Empty if nothing is stored or the store fails. Both cost only a needless `off` or reload.
fn load(key: &str) -> String {
    let stored = store::open("default").and_then(|bucket| bucket.get(key));
    String::from_utf8_lossy(&stored.ok().flatten().unwrap_or_default()).into_owned()
}

fn save(key: &str, value: &str) {
    // A refusal that is forgotten still ends with its lease.
    let _ = store::open("default").and_then(|bucket| bucket.set(key, value.as_bytes()));
}
