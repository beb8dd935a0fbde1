//! The events that follow from a change of one member in the view, and their ids. Called by `View::update`.
//!
//! An id is derived from what the member has reported, so every node gives the same change the same id.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fact, Member, MemberApp};
use crate::cluster::presence::Presence;
use crate::protocol::node_state::NodeState;
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;

pub(crate) fn member_event_id(kind: EventKind, member: &NodeName, generation: u64) -> String {
    format!("{kind}/{member}/{generation}")
}

/// The id of the latest change that a node has reported about `app`.
pub(crate) fn app_event_id(kind: EventKind, app: &AppName, node_state: &NodeState) -> String {
    let changed = node_state.app(app).map_or(node_state.sequence, |app| app.changed);
    format!("{kind}/{app}/{}/{}/{changed}", node_state.node, node_state.boot)
}

pub(super) fn member_event(wall: Wall, own: &NodeName, before: Option<&Member>, fact: &Fact<'_>) -> Option<Event> {
    let was_running = before.is_some_and(|member| member.presence.is_running());
    if fact.name == own || was_running == fact.presence.is_running() {
        return None;
    }

    let kind = match fact.presence {
        Presence::Running(_) => EventKind::MemberUp,
        Presence::Dead | Presence::Lost => EventKind::MemberDown,
        Presence::Stopped { .. } | Presence::Gone(_) => EventKind::MemberLeft,
    };
    let id = member_event_id(kind, fact.name, fact.generation);
    Some(Event::new(id, kind, None, Some(fact.name.clone()), wall))
}

pub(super) fn app_events(
    wall: Wall,
    before: Option<&Member>,
    after: &BTreeMap<AppName, MemberApp>,
    fact: &Fact<'_>,
    cause: Option<&Event>,
) -> Vec<Event> {
    let was_up = |name| before.and_then(|member| member.apps.get(name)).is_some_and(|app| app.up);
    let is_up = |name| after.get(name).is_some_and(|app| app.up);
    let before_names = before.into_iter().flat_map(|member| member.apps.keys());
    let names: BTreeSet<&AppName> = before_names.chain(after.keys()).collect();
    let changed = names.into_iter().filter(|name| was_up(*name) != is_up(*name));
    let observed = |apps: Option<&BTreeMap<AppName, MemberApp>>, name| apps?.get(name)?.observed;
    changed
        .map(|name| {
            let kind = if is_up(name) { EventKind::AppUp } else { EventKind::AppDown };
            let id = match (cause, fact.node_state) {
                // The application came or went with its member, so the id is the same on every node, as with the
                // member's event.
                (Some(cause), _) => format!("{}/{name}", cause.id),
                (None, Some(node_state)) => {
                    let id = app_event_id(kind, name, node_state);
                    // The owner has reported nothing new. Nodes that heard the same observers use the same id.
                    let word = observed(Some(after), name).or(observed(before.map(|it| &it.apps), name));
                    match word {
                        Some((boot, sequence)) => format!("{id}/observed/{boot}/{sequence}"),
                        None => id,
                    }
                }
                (None, None) => format!("{kind}/{name}/{}/{}", fact.name, fact.generation),
            };
            Event::new(id, kind, Some(name.clone()), Some(fact.name.clone()), wall)
        })
        .collect()
}
