//! The handler `on-change`: runs an action when a value or an application's set of servers changes.
//!
//! It compares the snapshot with a record of what it has done. So it catches up after the
//! server was off, and repeats nothing after a restart unless it is asked to replay. The host commits the record only
//! if the run succeeds. So a run in which the action fails for only some servers succeeds, with a warning.

mod arguments;
mod progress;

use std::collections::BTreeSet;

use picored_handler::bindings::wasi::config::store as raw_config;
use picored_handler::bindings::wasi::keyvalue::store;
use picored_handler::cluster::{self, Endpoint};
use picored_handler::{Description, Event, Failure, Handler, Outcome, config, local, values};

use crate::arguments::{Arguments, OF_APP, OF_SERVER, OF_VALUE};
use crate::progress::Progress;

/// The host's limit for the actions of one run.
const MAX_CALLS: usize = 100;
/// The key of the record of what was done.
const DONE: &str = "done";
/// The key of the lines of that record which are still to be added again, as after an unfinished replay.
const TO_REPLAY: &str = "to-replay";
/// The key of the last pause before a retry. It is empty while no call fails.
const RETRY_PAUSE: &str = "retry-pause";
/// In seconds. The host allows no shorter pause.
const MIN_RETRY_PAUSE: u32 = 5;
const MAX_RETRY_PAUSE: u32 = 60;

struct OnChange;

picored_handler::export!(OnChange);

impl Handler for OnChange {
    fn describe() -> Description {
        picored_handler::describe!([
            ("event", "reconcile", "Looks for a change at start, and when the cluster changes"),
            ("action", "{action}", "Runs after a change"),
            ("value", "{value}", "Optional: the value to watch"),
            ("cluster", "endpoints", "The servers of the application to watch"),
            ("keyvalue", "default", "Remembers the last change that it has handled"),
            ("config", "app", "Optional: the application to watch, instead of a value"),
            ("config", "value", "Needed if the handler has several values: the one to watch"),
            ("config", "action", "Needed if the handler has several actions: the one to run"),
            ("config", "arguments", "Optional: the action's arguments, such as `{value}` or `{change} {member}`"),
            ("config", "replay", "Optional: `true` repeats the action in every run, as at each start and `reconcile`"),
        ])
        .with_optional("value", &["{value}"])
        .with_optional("config", &["app", "value", "action", "arguments", "replay"])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        // The config key holds for every event, because any newer one may have replaced the `reconcile` of the start.
        let is_replay = config::boolean("replay")? == Some(true) || event.attribute("replay") == Some("true");
        let action = local::action("action")?;
        // An empty text means no arguments here, but `config::optional` takes it for a missing key.
        let arguments = raw_config::get("arguments").ok().flatten();
        match (config::optional("app")?, config::optional("value")?) {
            (Some(_), Some(_)) => Err(config::invalid("app", "a handler watches either `app` or `value`: remove one")),
            (Some(app), None) => {
                let arguments = Arguments::parse(&arguments.unwrap_or_default(), &[OF_APP, OF_SERVER].concat())?;
                watch_app(&action, &app, &arguments, is_replay)
            }
            (None, key) => {
                let arguments = Arguments::parse(arguments.as_deref().unwrap_or("{value}"), OF_VALUE)?;
                watch_value(&action, &granted_value(key)?, &arguments, is_replay)
            }
        }
    }
}

/// The `configured` key, or else the only one that the handler is granted.
fn granted_value(configured: Option<String>) -> Result<String, Failure> {
    let mut granted = values::keys();
    match configured {
        Some(key) if granted.contains(&key) => Ok(key),
        Some(key) => Err(config::invalid("value", format_args!("`{key}` is not in this handler's `values`"))),
        None if granted.len() == 1 => Ok(granted.remove(0)),
        None if granted.is_empty() => Err(Failure::Permanent(
            "nothing to watch: add values = [\"KEY\"] to the handler's section, or `app` to its config".to_string(),
        )),
        None => Err(config::invalid("value", "is needed, since this handler has several values")),
    }
}

fn watch_value(action: &str, key: &str, arguments: &Arguments, is_replay: bool) -> Result<Outcome, Failure> {
    let Some(value) = values::get(key) else {
        return Ok(Outcome::unchanged(format!("value `{key}` is not set")));
    };
    let arguments = arguments.fill(&[("key", key), ("value", &value.text)]);
    run_once(action, &arguments, &format!("value {key} {}", value.revision), is_replay)
}

fn watch_app(action: &str, app: &str, arguments: &Arguments, is_replay: bool) -> Result<Outcome, Failure> {
    let Ok(set) = cluster::endpoints(app) else {
        return Ok(Outcome::unchanged(format!("application `{app}` has nothing to publish")));
    };
    let arguments = arguments.fill(&[("app", app)]);
    if arguments.has_any(OF_SERVER) {
        return run_for_each_server(action, app, &arguments, &set.endpoints, is_replay);
    }
    let servers: BTreeSet<&String> = set.endpoints.iter().map(|endpoint| &endpoint.member).collect();
    let arguments = arguments.fill(&[("count", &servers.len().to_string())]);
    run_once(action, &arguments, &format!("app {app} {}", set.revision), is_replay)
}

/// Runs the action unless it has already succeeded for `version`, and this is no replay.
fn run_once(action: &str, arguments: &Arguments, version: &str, is_replay: bool) -> Result<Outcome, Failure> {
    let call = format!("{action} {arguments}");
    let call = call.trim_end();
    let record = format!("{version}: {call}");
    if !is_replay && load(DONE)? == record {
        return Ok(Outcome::unchanged(format!("already ran `{call}`")));
    }
    local::run(action, &arguments.words())?;
    save(DONE, &record)?;
    Ok(Outcome::changed(format!("ran `{call}`")))
}

/// Runs the action for each server that was removed, then for each that was added. A replay adds the others again.
///
/// The record has a heading with the config, then a line for each server: its name, and its arguments with `{change}`
/// left open. Endpoints with equal arguments thus count as one. After a change of the config, all servers are new.
fn run_for_each_server(
    action: &str,
    app: &str,
    arguments: &Arguments,
    endpoints: &[Endpoint],
    is_replay: bool,
) -> Result<Outcome, Failure> {
    let wanted: BTreeSet<String> = endpoints.iter().map(|it| record_line(arguments, &it.member, it)).collect();
    let heading = format!("app {app}: {action} {arguments}\n");
    let (record, owed) = (load(DONE)?, load(TO_REPLAY)?);
    let before: BTreeSet<String> = record.strip_prefix(&heading).unwrap_or("").lines().map(str::to_string).collect();
    let removed = before.difference(&wanted).map(|line| ("removed", line));
    let heirs = Vec::from_iter(before.difference(&wanted).flat_map(|line| heirs(arguments, line, endpoints)));
    let unchanged = wanted.intersection(&before);
    let (unreached, others): (Vec<_>, Vec<_>) =
        unchanged.partition(|line| heirs.contains(line) || owed.lines().any(|it| it == *line));
    let repeated = unreached.into_iter().chain(others.into_iter().filter(|_| is_replay));
    let added = wanted.difference(&before).chain(repeated).map(|line| ("added", line));
    let changes: Vec<_> = removed.chain(added).collect();
    if changes.is_empty() {
        save_if_changed(RETRY_PAUSE, "")?;
        return Ok(Outcome::unchanged(format!("the servers of `{app}` have not changed")));
    }

    let mut progress = Progress::new(before.clone());
    let (now, later) = changes.split_at(changes.len().min(MAX_CALLS));
    for &(change, line) in now {
        progress.run(action, change, line)?;
    }

    // The action works for no server, so the command or the shapes are what is wrong. But a failed run saves nothing, so
    // it would forget a removal that has succeeded, and never add that server when it returns.
    let has_progressed = progress.record != before;
    if let Some(problem) = progress.problems().next()
        && progress.record.is_disjoint(&wanted)
        && !has_progressed
    {
        return Err(problem.error.clone().into());
    }

    // The record already has a server that is added again, so it cannot show that this call is still due.
    let unfinished = progress.postponed.iter().chain(later);
    let to_replay = unfinished.filter(|(change, line)| *change == "added" && before.contains(*line));
    save_if_changed(TO_REPLAY, &to_replay.fold(String::new(), |text, (_, line)| text + line + "\n"))?;
    save(DONE, &progress.record.iter().fold(heading, |record, line| record + line + "\n"))?;

    let mut outcome = progress.outcome(action, later.len());
    if progress.has_failures() {
        outcome.attributes.push(("next-run-in".to_string(), next_retry_pause(has_progressed)?));
    } else {
        save_if_changed(RETRY_PAUSE, "")?;
    }
    Ok(outcome)
}

/// Saves and returns the seconds until the failed calls are retried. They double while the record stays the same.
fn next_retry_pause(has_progressed: bool) -> Result<String, Failure> {
    let last: u32 = if has_progressed { 0 } else { load(RETRY_PAUSE)?.parse().unwrap_or(0) };
    let pause = last.saturating_mul(2).clamp(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE).to_string();
    save_if_changed(RETRY_PAUSE, &pause)?;
    Ok(pause)
}

/// The line of the record for `endpoint`, if `member` has it.
fn record_line(arguments: &Arguments, member: &str, endpoint: &Endpoint) -> String {
    let (port, socket) = (endpoint.port.to_string(), endpoint.socket());
    let fields = [("member", member), ("ip", &endpoint.address), ("port", &port), ("endpoint", &socket)];
    format!("{member} {}", arguments.fill(&fields))
}

/// The lines of the servers that now have the address in the line `removed`. They are added again after its removal,
/// because a script may know its servers only by their addresses.
fn heirs(arguments: &Arguments, removed: &str, endpoints: &[Endpoint]) -> Vec<String> {
    if !arguments.has_any(&["ip", "endpoint"]) {
        return Vec::new();
    }

    let (member, _) = removed.split_once(' ').unwrap_or_default();
    let same = endpoints.iter().filter(|it| record_line(arguments, member, it) == removed);
    same.map(|it| record_line(arguments, &it.member, it)).collect()
}

/// What the last successful run has stored under `key`; empty if there was none.
fn load(key: &str) -> Result<String, Failure> {
    let stored = store::open("default").and_then(|bucket| bucket.get(key)).map_err(storage_failure)?;
    Ok(String::from_utf8_lossy(&stored.unwrap_or_default()).into_owned())
}

fn save(key: &str, text: &str) -> Result<(), Failure> {
    store::open("default").and_then(|bucket| bucket.set(key, text.as_bytes())).map_err(storage_failure)
}

fn save_if_changed(key: &str, text: &str) -> Result<(), Failure> {
    if load(key)? == text { Ok(()) } else { save(key, text) }
}

fn storage_failure(error: store::Error) -> Failure {
    Failure::Retry(format!("cannot access the record of earlier runs: {error:?}"))
}
