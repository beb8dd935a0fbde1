//! Withdraws the deaths that a runner has concluded while it was offline itself.
//!
//! Such an event has reached nobody, because no try could connect. If its member then answers without having restarted, it was
//! only out of reach. The doubt travels with the feed, because the next runner may be that very member.
//!
//! If a server could not connect to your receiver, it may have been offline itself. So its next try only connects and
//! ends as `fenced`, and an unreachable server gets one more probe. If that server answers without having restarted,
//! its death is never sent. Without a witness, a first try that is already connecting when the uplink returns can still
//! send it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Pass;
use crate::cluster::known::Known;
use crate::dispatcher::ledger::MAX_ATTEMPTS;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::feed::{Feed, Owed};
use crate::protocol::node_state::RENEWALS;
use crate::types::ablation::Safeguard;
use crate::types::delivery::Delivery;
use crate::types::event::{EventKind, Outcome};
use crate::types::time::Wall;

/// The clocks of two nodes may differ by this much.
const CLOCK_MARGIN: Duration = Duration::from_secs(10);

/// The generation in the id of an event about a death. `None` for all other events.
fn dead_generation(event: &Owed) -> Option<u64> {
    let rest = event.id.strip_prefix(&format!("{}/{}/", EventKind::MemberDown, event.member))?;
    rest.split('/').next()?.parse().ok()
}

fn is_false_death(known: &Known, event: &Owed) -> bool {
    let Some(generation) = dead_generation(event) else { return false };
    let Some(member) = known.view.members().get(&event.member).filter(|member| member.presence.is_running()) else {
        let answers = event.app.as_ref().is_some_and(|app| known.site_answers(app, &event.member));
        return answers && event.kind == EventKind::AppDown;
    };

    // The id has no real generation if the runner had never seen the member. A generation begins as the time of the boot.
    member.generation.saturating_sub(generation) <= RENEWALS || Wall(member.generation).after(CLOCK_MARGIN) < event.time
}

/// Records a try of `event`. It `may_be_offline` if it has sent nothing, and nothing else shows that this node was online.
pub(super) fn record_try(feed: &mut Feed, delivery: &Delivery, event: &Owed, may_be_offline: bool) {
    if dead_generation(event).is_some() {
        let is_first_try = delivery.attempt == 1 || delivery.attempt > MAX_ATTEMPTS;
        feed.is_doubted = may_be_offline && (feed.is_doubted || is_first_try);
    } else {
        feed.is_doubted |= may_be_offline;
    }
}

/// Removes the false deaths, and the later events about their subjects. Returns whether the feed has changed.
pub(super) fn withdraw(pass: &Pass<'_>, scheduler: &mut Scheduler, feed: &mut Feed) -> bool {
    let Pass { cx, key, .. } = *pass;
    if !feed.is_doubted || scheduler.ledger.is_running_feed(key) || !cx.known.safeguards.has(Safeguard::SecondProbe) {
        return false;
    }

    let mut subjects = BTreeSet::new();
    for event in std::mem::take(&mut feed.owed) {
        if is_false_death(cx.known, &event) {
            subjects.insert(event.subject());
        }

        if subjects.contains(&event.subject()) {
            scheduler.end_queued(cx.now.at, key, Outcome::Superseded, |it| it.event.id == event.id);
        } else {
            feed.owed.push(event);
        }
    }
    feed.apply_silent();

    feed.is_doubted = !feed.owed.is_empty();
    !subjects.is_empty() || !feed.is_doubted
}
