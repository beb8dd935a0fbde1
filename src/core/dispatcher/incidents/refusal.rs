//! What a notice says about a failed server, on a site that has the drop-in of `docs/refuse.md`.
//!
//! With a wrong check, that server turns the visitors of a working site away. The operator's own tests still pass, because
//! the servers exempt each other. Only the server itself knows whether it refuses, or even has the drop-in. So a sender that
//! has it says that the server may.

use super::condition::{Cause, Condition, Health, Obstacle};
use crate::cluster::known::Known;

/// The name of the drop-in's handler.
const HANDLER: &str = "refuse";

/// A sentence to be appended to another. It is empty unless one of these conditions can cause a refusal.
pub(super) fn sentence(known: &Known, conditions: &[&Condition<'_>]) -> String {
    if !known.settings.handlers.iter().any(|handler| handler.name.as_str() == HANDLER) {
        return String::new();
    }

    let removed = conditions.iter().find(|condition| is_removed_for_its_check(condition));
    let Some(Condition { server, app: Some(app), .. }) = removed else { return String::new() };
    format!(" {server} may refuse connections meanwhile. If the site works there, `picored hold {app}` ends that.")
}

/// A refusal follows the cluster's decision, so it also begins while the provider fails.
fn is_removed_for_its_check(condition: &Condition<'_>) -> bool {
    let is_kept = matches!(condition.obstacle, Some(Obstacle::Gate(_) | Obstacle::Unwritten));
    matches!(condition.health, Health::Down(Cause::Check(_))) && !condition.records.is_empty() && !is_kept
}
