//! A feed as it travels and is stored: what a handler has been told, and the events that it has yet to get.
//! `dispatcher::feeds` has the rules.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::envelope::MAX_FRAME;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::wire;
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;

/// The maximum size of a feed in a frame or on the disk, in bytes. That is about 100 events.
pub const MAX_FEED: usize = MAX_FRAME - 1024;
/// The maximum number of subjects in such a feed. A subject that is cut off may be told again.
const MAX_TOLD: usize = 1000;
/// A longer attribute is dropped, so that any event fits into a datagram.
const MAX_TEXT: usize = 300;
/// The maximum number of deaths in one message.
pub const MAX_DEATHS: usize = 6;

/// The time in which one node is the runner of a feed. A later one is higher, and no two are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    /// When it began, in milliseconds of the wall clock, or one more than the highest time known until then.
    pub time: u64,
    /// The runner.
    pub node: ShortDigest,
}

/// Identifies a version of a feed. A newer one has a higher stamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The term of its author.
    pub term: Term,
    /// Grows with each change, also across terms.
    pub step: u64,
}

/// What a receiver believes about a subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Belief {
    /// It has never heard of the subject.
    #[default]
    Untold,
    /// The subject is up.
    Up,
    /// The subject has failed or left.
    Down,
    /// It may have heard anything from another sender.
    Unknown,
}

/// What became of the latest event about a subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// Nothing more is owed.
    #[default]
    Settled,
    /// It ran out of tries.
    GivenUp,
    /// It ran out of tries, and a later retry has succeeded.
    MadeUp,
}

/// What a handler has been told about one subject: a member, or an application on a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    /// The subject.
    pub subject: ShortDigest,
    /// The result of the last event that has ended.
    pub belief: Belief,
    /// What became of the latest event.
    pub fate: Fate,
    /// A hash of the id that the latest down had.
    pub down_id: u16,
    /// The same for the latest up.
    pub up_id: u16,
    /// The number that was appended to the latest id, because that had been used before. 0 if there was none.
    pub again: u64,
}

/// An event without an outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owed {
    /// Its id.
    pub id: String,
    /// Its kind, which is never `reconcile`.
    pub kind: EventKind,
    /// Its application.
    pub app: Option<AppName>,
    /// Its member.
    pub member: NodeName,
    /// Its time.
    pub time: Wall,
    /// Its cause.
    pub attributes: Vec<(String, String)>,
    /// Whether the handler does not subscribe to its kind, so that it only changes the state.
    pub is_silent: bool,
    /// How many tries have failed, on any node.
    pub tries: u32,
    /// When the last of them ended.
    pub tried: Wall,
}

/// The state of one scope of a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    /// The handler and the scope.
    pub scope: ShortDigest,
    /// The handler's name, if other nodes keep copies.
    pub handler: Option<ShortDigest>,
    /// Its version.
    pub stamp: Stamp,
    /// The state after the events with an outcome, sorted by subject.
    pub delivered: Vec<Told>,
    /// The other events, oldest first.
    pub owed: Vec<Owed>,
    /// While an event is given up: when the present state was last offered, and the pause after that.
    pub retry: Option<(Wall, Duration)>,
    /// Whether events may have been sent before this feed began.
    pub is_mixed: bool,
    /// Whether its author has changed it as a majority of one, and no other node has a copy of that.
    pub is_alone: bool,
    /// Whether the deaths in `owed` have never been sent, and their runner may have been offline itself.
    #[serde(default)]
    pub is_doubted: bool,
}

/// A feed in a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedCopy {
    /// The stamp of the sender's feed.
    pub stamp: Stamp,
    /// How many of its events fit into a frame.
    pub length: u64,
    /// The feed with as many events as fit into this message. `None` if nothing fits, or the sender has no feed.
    pub feed: Option<Feed>,
}

/// A death that a node has seen, and that is not in its feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Death {
    /// The member.
    pub member: NodeName,
    /// Its generation then.
    pub generation: u64,
    /// When the node saw it.
    pub time: Wall,
}

/// What a node keeps on its disk for one scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFeed {
    /// Its copy of the feed.
    pub feed: Feed,
    /// The deaths that the feed lacks.
    pub deaths: Vec<Death>,
}

/// A message about a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedMessage {
    /// The handler and the scope.
    pub scope: ShortDigest,
    /// The highest term that the sender knows. The receiver refuses lower ones from now on.
    pub term: Term,
    /// The rest.
    pub body: Body,
}

/// The kinds of messages about a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Asks for the receiver's feed.
    Ask,
    /// The answer to that.
    State(FeedCopy, Vec<Death>),
    /// From the runner: the receiver stores this feed.
    Update(FeedCopy),
    /// The answer to that: the stamp of the sender's feed now.
    Ack(Stamp),
    /// To the runner, from a node that has a queue: the events that no feed has.
    Offer(Vec<Owed>),
}

impl Owed {
    /// `None` for an event about no member.
    pub(crate) fn new(event: &Event, tries: u32) -> Option<Self> {
        let Event { id, kind, app, member, time, mut attributes, .. } = event.clone();
        attributes
            .retain(|(key, value)| ["cause", "reason", "message"].contains(&key.as_str()) && value.len() <= MAX_TEXT);
        Some(Self { id, kind, app, member: member?, time, attributes, is_silent: false, tries, tried: time })
    }

    pub(crate) fn to_event(&self) -> Event {
        let Self { id, kind, app, member, time, attributes, .. } = self.clone();
        Event { attributes, ..Event::new(id, kind, app, Some(member), time) }
    }
}

impl Feed {
    /// A copy of at most `room` bytes. Any start of the queue will do, because a comparison makes up for the rest.
    pub(crate) fn cut(&self, room: usize) -> Option<Self> {
        let delivered = self.delivered.iter().take(MAX_TOLD).copied().collect();
        let mut cut = Self { delivered, owed: Vec::new(), ..*self };
        // Two lengths may grow.
        cut.owed = within(self.owed.iter().cloned(), room.checked_sub(wire::size(&cut) + 4)?);
        Some(cut)
    }

    /// The feed for a message with this much room.
    pub(crate) fn copy(&self, room: usize) -> FeedCopy {
        let whole = self.cut(MAX_FEED);
        let length = whole.as_ref().map_or(0, |it| it.owed.len() as u64);
        let feed = if room == MAX_FEED { whole } else { self.cut(room) };
        let feed = feed.filter(|it| it.owed.is_empty() == self.owed.is_empty());
        FeedCopy { stamp: self.stamp, length, feed }
    }
}

/// The first events that have at most `room` bytes together.
pub(crate) fn within(events: impl Iterator<Item = Owed>, mut room: usize) -> Vec<Owed> {
    events.take_while(|it| room.checked_sub(wire::size(it)).inspect(|rest| room = *rest).is_some()).collect()
}
