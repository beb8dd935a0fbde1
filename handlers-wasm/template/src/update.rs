//! One run: brings the file up to date as far as possible, and reports what is not.

use std::collections::BTreeSet;
use std::sync::Arc;

use picored_handler::{Failure, Outcome};

use crate::context::Awaited;
use crate::history::History;
use crate::instances;
use crate::render::{self, Stop, Stopped};
use crate::serial::Serial;
use crate::snapshot::{MEMBERS, Snapshot};
use crate::write::{Cause, Omitted, Put, Unwritten, Writer, Written};

/// For this many seconds, an application that the file never had may be missing only because the cluster is starting.
const START_GRACE: u32 = 60;
/// The contract's limit for a warning.
const MAX_WARNING_BYTES: usize = 200;

/// What the handler stores between runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) serial: Serial,
    pub(crate) history: History,
}

/// Renders `source` into `file`. `now` is the Unix time.
pub(crate) fn update(
    (file, source): (&str, &str),
    cluster: &Snapshot,
    state: &mut State,
    now: u32,
    put: &mut Put<'_>,
) -> Result<Outcome, Failure> {
    let cluster = &with_instances(cluster, source, &state.history);
    let mut snapshot = cluster.clone();
    loop {
        let State { serial, history } = state;
        let stopped = match (Writer { source, snapshot: &snapshot, history, serial, now, put }).write() {
            Ok(written) => {
                *history = history_of(&snapshot, &written);
                return Ok(outcome(file, &snapshot, &written));
            }
            Err(Unwritten::Put(failure)) => return Err(failure),
            Err(Unwritten::Render(stopped)) => stopped,
        };
        match &stopped.stop {
            // The application may only look absent, as after a restart. So its lines stay, and the others change.
            Stop::Waiting(Awaited::App(app)) if history.written.iter().any(|it| it.list == *app && it.is_in_use()) => {
                snapshot.entries.extend(history.written.iter().filter(|entry| entry.list == *app).cloned());
                snapshot.retained.push(app.clone());
            }
            Stop::Waiting(Awaited::Instances(app))
                if history.written.iter().any(|it| it.list == instances::list(app)) =>
            {
                let list = instances::list(app);
                let written = history.written.iter().filter(|entry| entry.list == list);
                snapshot.entries.extend(written.map(|entry| instances::vanished(entry, &cluster.time)));
                snapshot.loaded.insert(list);
                snapshot.vanished.push(app.clone());
            }
            Stop::Waiting(awaited) => return Ok(wait(file, awaited, &stopped, cluster, history, now)),
            Stop::Undefined(_) => return Err(Failure::Retry(stopped.stop.to_string())),
            Stop::Mistake(_) => return Err(Failure::Permanent(stopped.stop.to_string())),
        }
    }
}

/// The cluster with the instances that the template reads. It may compute the names of their applications, so only a
/// trial rendering can find them. That rendering may stop early, so the lists of the last write are loaded too.
fn with_instances(cluster: &Snapshot, source: &str, history: &History) -> Snapshot {
    let mut snapshot = cluster.clone();
    if !instances::is_called(source) {
        return snapshot;
    }

    let mut lists = match render::render(source, &Arc::new(cluster.clone()), 0) {
        Ok(rendered) => rendered.lists,
        Err(stopped) => stopped.lists,
    };
    lists.extend(history.written.iter().map(|entry| entry.list.clone()));
    for list in &lists {
        snapshot.load_instances(list);
    }
    snapshot
}

fn history_of(snapshot: &Snapshot, Written { rendered, omitted, .. }: &Written) -> History {
    let read = snapshot.entries.iter().filter(|entry| rendered.lists.contains(&entry.list));
    let value = |key: &String| Some((key.clone(), snapshot.values.get(key)?.clone()?));
    History {
        written: read.filter(|entry| !omitted.contains_key(*entry)).cloned().collect(),
        rejected: omitted.iter().filter(|(_, (cause, _))| *cause == Cause::Check).map(|(it, _)| it.clone()).collect(),
        values: rendered.values.iter().filter_map(value).collect(),
        waiting_since: None,
    }
}

fn outcome(file: &str, snapshot: &Snapshot, Written { is_changed, omitted, .. }: &Written) -> Outcome {
    let mut text = if *is_changed { format!("wrote file `{file}`") } else { format!("file `{file}` is up to date") };
    for app in &snapshot.retained {
        text += &format!("; kept the last servers of `{app}`");
    }
    let reasons: BTreeSet<_> = omitted.iter().map(|(entry, (_, reason))| (&entry.server, reason)).collect();
    for (server, reason) in reasons {
        text += &format!("; omitted {server}: {reason}");
    }
    let retained = snapshot.retained.first().map(|app| {
        format!("application `{app}` has nothing to publish, so the file keeps its last servers: {APP_REMEDY}")
    });
    let vanished = snapshot.vanished.first().map(|app| {
        format!("this handler sees no server with application `{app}`, so its health is unknown: {APP_REMEDY}")
    });
    let attributes = omission_warning(omitted).or(retained).or(vanished).map(warning).into_iter().collect();
    Outcome { changed: *is_changed, text, attributes }
}

const APP_REMEDY: &str = "start it, or remove it from the template";

fn omission_warning(omitted: &Omitted) -> Option<String> {
    let (first, (cause, _)) = omitted.first_key_value()?;
    let others = match omitted.keys().map(|entry| &entry.server).collect::<BTreeSet<_>>().len() - 1 {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    let problem = match cause {
        Cause::Template => "the template fails on its tags. Correct them, or use `| default(...)`",
        Cause::Shape => "`lines` or `addresses` refuses its entry. Correct its address, port or tags, or those keys",
        Cause::Check => "`check` rejects its entry. Correct its address, port or tags",
    };
    Some(format!("the file omits {}{others}: {problem}", first.server))
}

/// Leaves the file as it is, with a warning if something in it is out of date.
fn wait(
    file: &str,
    awaited: &Awaited,
    stopped: &Stopped,
    cluster: &Snapshot,
    history: &mut History,
    now: u32,
) -> Outcome {
    let mut outcome = Outcome::unchanged(format!("kept file `{file}`: {awaited}"));
    let blocks_others = matches!(awaited, Awaited::App(_) | Awaited::Instances(_))
        && stopped
            .lists
            .iter()
            .any(|list| list == MEMBERS || cluster.apps.contains(list) || cluster.loaded.contains(list));
    history.waiting_since = blocks_others.then(|| history.waiting_since.unwrap_or(now));
    let is_overdue = history.waiting_since.is_some_and(|since| now.saturating_sub(since) >= START_GRACE);
    if is_overdue || history.is_out_of_date(cluster) {
        let remedy = match awaited {
            Awaited::App(_) | Awaited::Instances(_) => APP_REMEDY,
            Awaited::AnyApp => "start one, or write `apps | default([])`",
            Awaited::Value(_) => "set it, or use `| default(...)`",
        };
        let text = format!("the file is out of date, because {awaited}: {remedy}");
        outcome.attributes = vec![warning(text), ("stale".to_string(), "true".to_string())];
    }
    outcome
}

fn warning(mut text: String) -> (String, String) {
    text.truncate(text.floor_char_boundary(MAX_WARNING_BYTES));
    ("warning".to_string(), text)
}
