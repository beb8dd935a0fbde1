//! Says after a reload which handlers do not run their new component, and how to approve it.
//!
//! The daemon answers a reload before it has loaded an edited file. Until then its status may show an earlier edit, whose
//! approval would start the wrong version. So the status is compared with the one from before the reload.

use std::time::{Duration, Instant};

use picored_core::config::diff::{Kind, Plan, Subject};
use picored_core::types::status::HandlerStatus;

use crate::admin::client;
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::terminal::View;

const POLL: Duration = Duration::from_millis(100);
/// Enough for a script. A large component can take minutes to compile.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// The daemon's handlers, or none if it does not answer. Only the reload itself decides the exit code.
pub(in crate::cli) fn handlers(daemon: &Daemon) -> Vec<HandlerStatus> {
    daemon.ask(async |socket| client::handlers(&socket).await).unwrap_or_default()
}

/// Describes the waiting components after `plan` was applied. `before` is from before the reload.
pub(in crate::cli) fn view(daemon: &Daemon, plan: &Plan, mut before: Vec<HandlerStatus>) -> View {
    before.retain(|old| plan.changes.iter().any(|it| it.change == Kind::Held && it.name.as_ref() == Some(&old.name)));

    let started = Instant::now();
    let mut after = handlers(daemon);
    while after.iter().any(|handler| is_loading(handler, &before)) && started.elapsed() < MAX_WAIT {
        std::thread::sleep(POLL);
        after = handlers(daemon);
    }

    let mut view = View::default();
    for handler @ HandlerStatus { name, .. } in &after {
        let runs = match &handler.version {
            Some(version) => format!("{name}: the old version still runs ({})", output::short(version)),
            None => format!("{name} does not run yet"),
        };

        if is_loading(handler, &before) {
            view.paragraph(format!(
                "{runs}. Once the new one is compiled, `picored handler list` shows how to approve it"
            ));
        } else if let Some(reason) = refusal(handler, &before) {
            view.paragraph(format!("{runs}, and the new one is refused: {reason}"));
        } else if let Some(status) = &handler.held {
            view.paragraph(runs);
            view.append(super::held("", name, status));
        } else if handler.role.publishes && has_new_source(plan, name) {
            view.paragraph(format!("{name} has a new source. Run `picored drill` to test a real failover with it"));
        }
    }
    view
}

fn has_new_source(plan: &Plan, handler: &str) -> bool {
    let mut changes = plan.changes.iter().filter(|it| it.what == Subject::Handler);
    changes.any(|it| it.name.as_deref() == Some(handler) && it.keys.iter().any(|key| key == "source"))
}

/// Whether the handler is among the `edited` ones, and its status does not show the edit yet.
fn is_loading(handler: &HandlerStatus, edited: &[HandlerStatus]) -> bool {
    edited.iter().any(|old| old.name == handler.name && old.held == handler.held) && refusal(handler, edited).is_none()
}

/// Why the edited file of this handler cannot run.
fn refusal<'h>(handler: &'h HandlerStatus, edited: &[HandlerStatus]) -> Option<&'h str> {
    let old = edited.iter().find(|old| old.name == handler.name)?;
    let upgrade = handler.upgrade.as_ref()?;
    (upgrade.outcome == "refused" && old.upgrade != handler.upgrade).then_some(upgrade.reason.as_str())
}
