//! The keys of a `[[handler]]` that gets incidents: `notify_after` and `notify_ignore`.

use std::time::Duration;

use super::super::Source;
use super::super::advice::{did_you_mean, nearest};
use super::super::error::{Findings, Reported};
use super::super::raw::{Table, Text};
use super::handler::list;
use super::value::duration;
use crate::permissions::policy::quoted;
use crate::types::status::Warning;

/// After ten minutes, the incident `unprotected` would report a dead server before its own incident does.
const MAX_WAIT: Duration = Duration::from_secs(9 * 60);

pub(super) fn after(table: &Table<'_>, source: Option<&Source>, findings: &mut Findings) -> Result<Duration, Reported> {
    refuse_without_incidents(table, "notify_after", source, findings)?;
    duration(table, "notify_after", Duration::ZERO, Duration::ZERO..=MAX_WAIT, findings)
}

pub(super) fn ignore(
    table: &Table<'_>,
    source: Option<&Source>,
    findings: &mut Findings,
) -> Result<Vec<&'static str>, Reported> {
    refuse_without_incidents(table, "notify_ignore", source, findings)?;
    list(table, "notify_ignore", usize::MAX, findings, ignored_kind)
}

fn ignored_kind(text: &Text<'_>, findings: &mut Findings) -> Result<&'static str, Reported> {
    let written = *text.get_ref();
    let kinds: Vec<_> = Warning::all().map(Warning::name).chain(["reminder"]).collect();
    if let Some(kind) = kinds.iter().find(|kind| **kind == written) {
        return Ok(kind);
    }

    let message = format!("`notify_ignore` has \"{}\", which is no warning that can be silenced", quoted(written));
    let help = if nearest(written, &kinds).is_empty() {
        // There are too many kinds to list.
        "use the kind that the warning's message names, such as `disk` or `hold`".to_owned()
    } else {
        did_you_mean(written, &kinds)
    };
    Err(findings.report(text.span(), message, help))
}

/// Whether a file or an artifact gets incidents is only known when it is loaded.
fn refuse_without_incidents(
    table: &Table<'_>,
    key: &str,
    source: Option<&Source>,
    findings: &mut Findings,
) -> Result<(), Reported> {
    match source {
        Some(Source::Builtin(name)) if name != "notify" && table.get(key).is_some() => {
            let message =
                format!("`{key}` is only for a handler that gets incidents, and {} gets events", quoted(name));
            Err(findings.report(table.place_of(key), message, "move it to the section of your chat or pager"))
        }
        _ => Ok(()),
    }
}
