//! What nodes tell each other to elect a leader, and what the leader has decided. [`crate::election::lease`] has the rules.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::node_state::ShortDigest;
use crate::types::name::NodeName;

/// One attempt to lead. A later one is higher, and no two are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// When it started, in milliseconds of the wall clock, or one more than the highest time known until then. At most
    /// [`LATEST`].
    pub time: u64,
    /// The node that wants to lead.
    pub node: NodeName,
    /// Its boot.
    pub boot: u64,
}

/// No ballot has a later time. It is so far away that there is always a higher ballot.
pub const LATEST: u64 = 1 << 53;

/// The nodes that elect the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Voters {
    /// More than half of this many nodes, whichever they are. It is so until a leader names the voters.
    Any(u64),
    /// These nodes.
    These(BTreeSet<NodeName>),
}

/// More voters than these would cause more traffic than they are worth.
pub const MAX_VOTERS: usize = 31;

/// A state has at most this many entries, to fit into a message. More removals are packed (`overflow`).
pub const MAX_OUT: usize = 700;

/// A state says for at most this many members who agreed that they are dead.
pub const MAX_AGREED: usize = 16;

/// The voters that a dead member did not answer when it was taken out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Agreed {
    /// The member.
    pub member: ShortDigest,
    /// The voters.
    pub voters: Vec<ShortDigest>,
}

/// A member that is out of the DNS records of an application although it has the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Out {
    /// The application.
    pub app: ShortDigest,
    /// The member.
    pub member: ShortDigest,
    /// When it was taken out, in seconds of the leader's wall clock.
    pub since: u64,
    /// How much its failures weighed then, in sixteenths. 0 if it was never in.
    pub weight: u8,
}

/// What the leader has decided. All voters keep a copy, and the next leader continues from the newest one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The leader's ballot. `None` if there has never been a leader.
    pub ballot: Option<Ballot>,
    /// How many decisions the leader has made under this ballot.
    pub step: u64,
    /// The voters.
    pub voters: Voters,
    /// The voters until now, while a change of voters is not complete. Then both groups must agree.
    pub before: Option<Voters>,
    /// The members that are out of DNS.
    pub out: Vec<Out>,
    /// Who agreed that a member is dead. For people.
    pub agreed: Vec<Agreed>,
}

/// Identifies a state. A newer state has a higher stamp.
pub type Stamp = (Option<Ballot>, u64);

impl Default for State {
    fn default() -> Self {
        Self { ballot: None, step: 0, voters: Voters::Any(0), before: None, out: Vec::new(), agreed: Vec::new() }
    }
}

impl State {
    /// Its stamp.
    pub fn stamp(&self) -> Stamp {
        (self.ballot.clone(), self.step)
    }
}

/// What a node asks the voters for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// A promise to accept no lower ballot. The asker knows the state with this stamp.
    Promise(Stamp),
    /// A lease for the leader, from each voter that has this step of its state. A voter that lacks it gets the state.
    Lease(u64, Option<State>),
}

/// From a node that wants to lead, or leads, to each voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VoteRequest {
    /// Its ballot.
    pub ballot: Ballot,
    /// The time on the asker's clock, which the answer repeats.
    pub sent: Duration,
    /// How long the voter must grant nothing to others.
    pub lease: Duration,
    /// Whether the asker leads at this moment.
    pub leads: bool,
    /// Always zero. It stays because the fields that follow are known only by their position.
    pub owed_for: Duration,
    /// What it asks for.
    pub phase: Phase,
}

/// A voter's answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VoteResponse {
    /// The ballot of the question.
    pub ballot: Ballot,
    /// The time of the question.
    pub sent: Duration,
    /// Whether the wish is granted.
    pub granted: bool,
    /// The step of the leader's state that the voter has. 0 for a promise.
    pub step: u64,
    /// The ballot that the voter has promised, if that is another one.
    pub promised: Option<Ballot>,
    /// The stamp of the voter's state, if that is newer than the asker's.
    pub newer: Option<Stamp>,
    /// That state, unless it is too large for the message.
    pub state: Option<State>,
    /// The members that do not answer the voter.
    pub silent: Vec<ShortDigest>,
}

/// What the leader says to members that ask it, or that have no vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderUpdate {
    /// The time of the question. 0 if there was none.
    pub sent: Duration,
    /// How long the sender will still lead, if no voter answers it any more. 0 if it does not lead.
    pub leads_for: Duration,
    /// Always zero. It stays because the fields that follow are known only by their position.
    pub owed_for: Duration,
    /// The stamp of its decisions.
    pub stamp: Stamp,
    /// Whether a majority has them.
    pub is_accepted: bool,
    /// The decisions, if the receiver does not know them yet and they are not too large for the message.
    pub state: Option<State>,
}
