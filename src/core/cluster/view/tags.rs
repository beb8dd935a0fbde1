//! How many of the other active members have each handler tag.
//!
//! Nearly always all have the same one. The choice of a runner then needs no pass over the members.

use std::collections::BTreeMap;

use super::Member;
use crate::protocol::node_state::{HandlerTag, ShortDigest};

#[derive(Debug, Default)]
pub(super) struct Tags(BTreeMap<HandlerTag, usize>);

fn tags_of(member: &Member) -> impl Iterator<Item = &HandlerTag> {
    member.handlers.iter().flatten().filter_map(|tag| member.handler(tag.name))
}

impl Tags {
    pub(super) fn add(&mut self, member: &Member) {
        for tag in tags_of(member) {
            *self.0.entry(*tag).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, member: &Member) {
        for tag in tags_of(member) {
            self.0.entry(*tag).and_modify(|count| *count -= 1);
        }
        self.0.retain(|_, count| *count > 0);
    }

    /// The different tags of the handler with this name.
    pub(super) fn of(&self, handler: ShortDigest) -> impl Iterator<Item = &HandlerTag> + Clone {
        self.0.keys().filter(move |tag| tag.name == handler)
    }
}
