//! The handler `on-change`: runs an action when a value or an application's set of servers changes.
//!
//! It compares the snapshot with a record of what it has done. So it catches up after the
//! server was off, and repeats nothing after a restart unless it is asked to replay. The host commits the record only
//! if the run succeeds.

mod arguments;

use std::collections::BTreeSet;

use picored_handler::bindings::wasi::config::store as raw_config;
use picored_handler::bindings::wasi::keyvalue::store;
use picored_handler::cluster::{self, Endpoint};
use picored_handler::{Description, Event, Failure, Handler, Outcome, config, local, log, values};

use crate::arguments::{Arguments, OF_APP, OF_SERVER, OF_VALUE};

/// The host's limit for the actions of one run.
const MAX_CALLS: usize = 100;
/// The key of the record of what was done.
const DONE: &str = "done";
/// The key of the lines of that record which a replay has not reached yet.
const TO_REPLAY: &str = "to-replay";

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
        return Ok(Outcome::unchanged(format!("the servers of `{app}` have not changed")));
    }

    let (mut after, mut summary, mut refused) = (before.clone(), Vec::new(), Vec::new());
    for &(change, line) in changes.iter().take(MAX_CALLS) {
        let (member, arguments) = line.split_once(' ').unwrap_or((line, ""));
        match local::run(action, &Arguments::from(arguments).fill(&[("change", change)]).words()) {
            Ok(()) => summary.push(format!("{change} {member}")),
            // The shapes never again match a server that the cluster has forgotten, so a failure would block the rest.
            Err(error) if error.kind == "shape" && cluster::members().iter().all(|known| known.name != member) => {
                log::warn(&error.reason);
                summary.push(format!("skipped the forgotten server {member}"));
            }
            // The record does not change for it, so the next run tries it again.
            Err(error) if error.kind == "shape" => {
                summary.push(format!("skipped {member} ({})", error.reason));
                refused.push((change, member, error));
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        _ = if change == "added" { after.insert(line.clone()) } else { after.remove(line) };
    }
    let is_changed = refused.len() < summary.len();
    let attributes = match refused.first() {
        // No server fits the shapes, so they are what is wrong.
        Some((.., error)) if after.is_disjoint(&wanted) => return Err(error.clone().into()),
        Some((_, member, _)) => refusal_attributes(member, refused.iter().any(|(change, ..)| *change == "removed")),
        None => Vec::new(),
    };
    let later = changes.get(MAX_CALLS..).unwrap_or_default();
    if !later.is_empty() {
        summary.insert(0, format!("{} more changes follow in the next run", later.len()));
    }
    let to_replay = later.iter().filter(|(change, line)| *change == "added" && before.contains(*line));
    let to_replay = to_replay.fold(String::new(), |text, (_, line)| text + line + "\n");
    if to_replay != owed {
        save(TO_REPLAY, &to_replay)?;
    }
    save(DONE, &after.iter().fold(heading, |record, line| record + line + "\n"))?;
    Ok(Outcome { changed: is_changed, text: format!("ran `{action}`: {}", summary.join(", ")), attributes })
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

/// The outcome's attributes if the action's shapes refuse `member`. After a refused removal, the service still has it.
fn refusal_attributes(member: &str, is_stale: bool) -> Vec<(String, String)> {
    let problem =
        "its `arguments` or `addresses` refuses that server. Correct the server's address or port, or those keys";
    let warning = ("warning".to_string(), format!("the action skips {member}: {problem}"));
    [warning].into_iter().chain(is_stale.then(|| ("stale".to_string(), "true".to_string()))).collect()
}

/// What the last successful run has stored under `key`; empty if there was none.
fn load(key: &str) -> Result<String, Failure> {
    let stored = store::open("default").and_then(|bucket| bucket.get(key)).map_err(storage_failure)?;
    Ok(String::from_utf8_lossy(&stored.unwrap_or_default()).into_owned())
}

fn save(key: &str, text: &str) -> Result<(), Failure> {
    store::open("default").and_then(|bucket| bucket.set(key, text.as_bytes())).map_err(storage_failure)
}

fn storage_failure(error: store::Error) -> Failure {
    Failure::Retry(format!("cannot access the record of earlier runs: {error:?}"))
}
