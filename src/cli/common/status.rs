//! The parts of `picored status` that `picored handler list` shows too.

use picored_core::types::status::{LastRun, Level, ProblemStatus};
use picored_core::types::time::Wall;

use super::client::Daemon;
use crate::admin::{Deliveries, NodeStatus, client};
use crate::diagnostics::explain;
use crate::diagnostics::explain::when::moment;
use crate::terminal::{Style, Text, View};

pub(in crate::cli) fn ask(daemon: &Daemon) -> anyhow::Result<(NodeStatus, Deliveries)> {
    daemon.ask(async |socket| tokio::try_join!(client::status(&socket), client::deliveries(&socket)))
}

pub(in crate::cli) fn add_problems<'a>(
    view: &mut View,
    heading: &str,
    problems: impl Iterator<Item = &'a ProblemStatus>,
) {
    for (index, ProblemStatus { level, text, remedy, .. }) in problems.enumerate() {
        if index == 0 {
            view.heading(heading);
        }
        view.item(if *level == Level::Note { Style::Plain } else { Style::Yellow }.of("- "), text);
        if !remedy.is_empty() {
            view.item("  ", remedy);
        }
    }
}

pub(in crate::cli) fn last_run(last: &LastRun, is_verbose: bool, now: Wall) -> Text {
    let LastRun { event, scope, outcome, text, time, attempt, run_ms, warning: _ } = last;
    let (event, length) =
        if is_verbose { (format!(" ({event})"), format!(" in {run_ms:.1} ms")) } else { Default::default() };
    let attempt = if *attempt > 1 { format!(", try {attempt}") } else { String::new() };
    let run = Text::from(format!("last run at {} for {scope}{event}: ", moment(time, now)));
    run + explain::outcome(outcome) + format!("{length}{attempt}: {text}")
}
