//! Hides planned work from a handler with the attribute `only-failures`.
//!
//! During the work its subjects have nothing to tell, so the feed keeps its earlier belief. An application that is still
//! broken afterwards then differs from that belief, and the ordinary comparison makes its `app-down`. So does a server
//! that stays away for longer than a reboot may take, because nobody may know that it has not come back.

use super::Pass;
use super::site::Finding;
use crate::dispatcher::instances::{instance, is_planned_absence};
use crate::types::event::EventKind;
use crate::types::time::Wall;

/// Whether the subject is down without having failed.
pub(super) fn is_hidden(pass: &Pass<'_>, finding: &Finding<'_>) -> bool {
    if pass.cx.known.is_overdue(finding.member) {
        return false;
    }

    match finding.kind {
        Some(EventKind::MemberLeft) => true,
        Some(EventKind::MemberDown) => is_planned_absence(pass.cx.known, finding.member),
        Some(EventKind::AppDown) => failed_at(pass, finding).is_none(),
        _ => false,
    }
}

/// When the failure of an application began. The view's event is older if it is about the start of a maintenance.
pub(super) fn failed_at(pass: &Pass<'_>, finding: &Finding<'_>) -> Option<Wall> {
    let instance = instance(pass.cx, finding.app?, finding.member)?;
    instance.health.is_failure().then_some(instance.since)
}
