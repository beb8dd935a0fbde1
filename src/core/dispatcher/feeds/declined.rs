//! Withdraws the waiting events that a handler's description declines.
//!
//! While a component waits for its approval, nothing says which events it wants, and its queue collects all of them. A script
//! that resets dead servers must not get an old `app-down` when it is approved.

use std::collections::BTreeSet;

use super::Pass;
use crate::config::EventsFrom;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::feed::{Feed, Owed};
use crate::types::event::{EventKind, Outcome};

/// Returns whether the feed has changed.
pub(super) fn withdraw(pass: &Pass<'_>, scheduler: &mut Scheduler, feed: &mut Feed) -> bool {
    let Pass { cx, handler, key, mode, .. } = *pass;
    let has_named_events = handler.derived.events_from == EventsFrom::Description;
    if !(has_named_events || mode.only_failures) || scheduler.ledger.is_running_feed(key) {
        return false;
    }

    let (mut withdrawn, mut in_planned_work) = (BTreeSet::new(), BTreeSet::new());
    for mut event in std::mem::take(&mut feed.owed) {
        // The end of planned work goes with its beginning, so that the remaining events still alternate.
        let ends_planned_work = in_planned_work.remove(&event.subject());
        let begins_planned_work = mode.only_failures && is_planned(&event) && !cx.known.is_overdue(&event.member);
        if begins_planned_work {
            in_planned_work.insert(event.subject());
        }
        if begins_planned_work || ends_planned_work {
            withdrawn.insert(event.id);
            continue;
        }

        if has_named_events && !event.is_silent && !handler.on.contains(&event.kind) {
            event.is_silent = true;
            withdrawn.insert(event.id.clone());
        }
        feed.owed.push(event);
    }
    if withdrawn.is_empty() {
        return false;
    }

    feed.apply_silent();
    scheduler.end_queued(cx.now.at, key, Outcome::Cancelled, |it| withdrawn.contains(&it.event.id));
    true
}

fn is_planned(event: &Owed) -> bool {
    let cause = event.attributes.iter().find(|(key, _)| key == "cause").map(|(_, cause)| cause.as_str());
    event.kind == EventKind::MemberLeft || matches!(cause, Some("maintenance" | "stop"))
}
