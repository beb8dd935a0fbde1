//! The messages between nodes, inside the envelope. [`crate::protocol::wire`] has their bytes.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::protocol::feed::FeedMessage;
use crate::protocol::identity::{Identity, Place};
use crate::protocol::job::{JobChoice, JobRelay};
use crate::protocol::node_state::{ShortDigest, Version};
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::{HandlerInfo, Notified, RunReport};
use crate::protocol::rollout::{Chunk, Item};
use crate::protocol::turn::{OpenTurn, TurnResponse};
use crate::protocol::values::Page;
use crate::protocol::vote::{LeaderUpdate, Stamp, VoteRequest, VoteResponse};
use crate::protocol::wire::Report;
use crate::types::maintenance::Note;
use crate::types::name::{AppName, NodeName, ValueKey};
use crate::types::value_status::ValueResult;

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A packet of foca's.
    Gossip(Vec<u8>),
    /// To a seed that is known only by its address: asks who it is, and says who the sender is.
    Hello {
        /// A number that the answer repeats.
        nonce: u64,
        /// The sender.
        identity: Identity,
    },
    /// The answer to a hello.
    Welcome {
        /// The number of the hello.
        nonce: u64,
        /// The node that answers.
        identity: Identity,
    },
    /// To an unknown sender: it must answer, to prove that it is not a recording.
    Challenge {
        /// A number that the answer repeats.
        nonce: u64,
    },
    /// The answer to a challenge.
    Response {
        /// The number of the challenge.
        nonce: u64,
    },
    /// The versions of all that the sender knows.
    Digest(Digest),
    /// The entries that were missing in the receiver's digest.
    Entries(Vec<Entry>),
    /// To a member that the sender suspects: it must answer.
    Suspected {
        /// The suspected member.
        identity: Identity,
        /// The incarnation that is suspected.
        incarnation: u16,
    },
    /// Hashes of all that the sender knows, for consecutive ranges of names.
    Summary(Vec<Part>),
    /// The ranges of names in which the receiver's summary differs from what the sender knows. Both ends are included,
    /// and `None` is the end of all names.
    Differing(Vec<(Option<NodeName>, Option<NodeName>)>),
    /// To a node that is looking for its cluster, or was cut off from it: the last published sets.
    Receipts {
        /// Receipts of some scopes.
        told: Vec<Receipt>,
        /// More facts, in the first message only.
        rest: Option<Rest>,
    },
    /// To a node that is looking for its cluster: the addresses that members have ever claimed for an application.
    Claims(Vec<(AppName, IpAddr)>),
    /// To a member whose datagrams the sender gets, but which does not answer over TCP.
    Unreached {
        /// The address that the member advertises.
        address: SocketAddr,
    },
    /// To a live node whose datagrams the sender refuses, because it knows a later boot of that name or has seen the
    /// same counters before.
    Outdated {
        /// The latest boot or generation that the sender knows. A new boot must be higher.
        latest: u64,
        /// A random number from the sender, to be added to the new boot. Copies of one machine draw the same random
        /// numbers, and must not choose the same boot.
        scatter: u16,
    },
    /// To both of two live nodes with the same name.
    NameContested {
        /// For the refused node, the number of its hello. For the node that keeps the name, `None`.
        nonce: Option<u64>,
        /// The address of the node that keeps the name.
        holder: SocketAddr,
        /// The address of the refused node.
        claimant: SocketAddr,
    },
    /// To a node that has the sender's name and is a member too: a split cluster accepted both.
    Namesake {
        /// For how many milliseconds the sender has seen a majority. The node with the longer time keeps the name.
        majority_for: u64,
        /// The address that the sender advertises.
        address: SocketAddr,
    },
    /// To a voter: the sender wants to lead, or leads.
    VoteRequest(VoteRequest),
    /// A voter's answer.
    VoteResponse(VoteResponse),
    /// To the leader: does it still lead, and what has it decided?
    Follow {
        /// The newest decisions that the sender knows.
        known: Stamp,
        /// The time on the sender's clock, which the answer repeats.
        sent: Duration,
    },
    /// The answer to that, and to members without a vote at each decision.
    LeaderUpdate(LeaderUpdate),
    /// To all members after a run of a DNS handler.
    RunReport(Box<RunReport>),
    /// To a member that has handlers with these names, which the sender lacks.
    DescribeHandlers(Vec<ShortDigest>),
    /// The answer to that.
    Handlers(Vec<HandlerInfo>),
    /// A node's list of reported incidents: the answer to [`Self::ExchangeNotified`], or one that asks for no answer.
    Notified(Notified),
    /// To a member that has other cluster-wide values: asks for a page of them.
    ValuesRequest {
        /// A number that the page repeats.
        request: u64,
        /// The last key of the previous page.
        after: Option<ValueKey>,
    },
    /// The answer to that.
    ValuesPage(Page),
    /// Asks a member what its handlers made of a value.
    ResultRequest(ValueKey),
    /// The answer to that.
    ResultResponse {
        /// The value's key.
        key: ValueKey,
        /// The revision that the sender has; empty if it has none.
        revision: String,
        /// The sender's result for that revision.
        result: ValueResult,
    },
    /// Asks a member for a part of a report about rollouts, of a signed order or of a component.
    ChunkRequest {
        /// The item.
        item: Item,
        /// Where the part starts.
        offset: u64,
    },
    /// The answer to that. Over TCP several follow each other.
    Chunk(Chunk),
    /// Asks a member from which address this message came.
    AddressRequest {
        /// A number that the answer repeats.
        nonce: u64,
    },
    /// The answer to that.
    AddressResponse {
        /// The number of the question.
        nonce: u64,
        /// The question's source.
        address: IpAddr,
    },
    /// An operator's order for the receiver's applications.
    MaintenanceRequest {
        /// A random number, which copies of the order share.
        id: u64,
        /// The order.
        order: MaintenanceOrder,
    },
    /// The order was applied.
    MaintenanceResponse {
        /// The order's number.
        id: u64,
        /// A node state of the sender that has its effect.
        applied_in: Version,
    },
    /// From the leader: asks for a fresh check of one of the receiver's applications.
    CheckRequest(CheckRequest),
    /// The answer to that.
    CheckResponse {
        /// The request's number.
        id: u64,
        /// The result; `None` only acknowledges the request.
        has_passed: Option<bool>,
    },
    /// Asks whether the receiver's managed files may still list a member.
    FilesRequest {
        /// Identifies the question.
        id: u64,
        /// The member.
        member: NodeName,
    },
    /// The answer.
    FilesResponse {
        /// That of the question.
        id: u64,
        /// The member's applications that they may list.
        listed: BTreeSet<ShortDigest>,
    },
    /// Asks a voter to record the sender's claim of a turn.
    TurnRequest {
        /// Identifies the round of requests.
        round: u64,
        /// The claim.
        turn: OpenTurn,
    },
    /// The answer.
    TurnResponse(TurnResponse),
    /// The open turns of members whose node states the sender lacks.
    AbsentTurns(Vec<(NodeName, OpenTurn)>),
    /// Asks the leader which node runs the jobs of an application, and for a lease if that is the sender.
    JobRequest {
        /// A random number, which copies of the request share.
        id: u64,
        /// The application.
        app: AppName,
    },
    /// The answer.
    JobResponse {
        /// The request's number.
        id: u64,
        /// The leader's choice.
        choice: JobChoice,
    },
    /// The list of a notifier's runner, which asks for the receiver's.
    ExchangeNotified(Notified),
    /// A [`Self::JobRequest`] or its answer, for a node whose link to the leader is broken.
    JobRelay(JobRelay),
    /// A provider has accepted a write.
    WrittenWith {
        /// The handler's name.
        handler: ShortDigest,
        /// The fingerprint of its token.
        token: u32,
    },
    /// Between the runner of a feed and the members.
    Feed(Box<FeedMessage>),
}

/// A request for a check that starts after the request has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckRequest {
    /// A number that copies of the request share.
    pub id: u64,
    /// The application.
    pub app: AppName,
    /// Whether the application gets about one check interval to recover first.
    pub is_delayed: bool,
}

/// Starts or ends the maintenance of one node's applications.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaintenanceOrder {
    /// The application; `None` for all.
    pub app: Option<AppName>,
    /// Whether maintenance starts.
    pub on: bool,
    /// The time after which it ends by itself.
    pub limit: Option<Duration>,
    /// Why it starts.
    pub note: Option<Note>,
}

/// What such a node needs besides receipts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rest {
    /// The number of scopes whose last published set the sender knows.
    pub known: u16,
    /// The members that the sender has not seen since it started, if it sees no majority.
    pub unseen: Vec<Place>,
}

/// The versions of all that the sender knows about the nodes in a range of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The first name of the range; `None` for no limit.
    pub from: Option<NodeName>,
    /// The last name of the range; `None` for no limit.
    pub to: Option<NodeName>,
    /// Whether the receiver must answer with its own digest of the range.
    pub reply: bool,
    /// Whether the sender has found its cluster, and has not been cut off since it was last up to date.
    pub joined: bool,
    /// The nodes, sorted by name.
    pub lines: Vec<DigestLine>,
}

/// What the sender knows about one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestLine {
    /// The node.
    pub node: NodeName,
    /// Its standing in foca.
    pub standing: Option<Standing>,
    /// The version of its node state.
    pub node_state: Option<Version>,
}

/// All that the sender knows about the names after those of the previous part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The last name of the part; `None` for no limit.
    pub to: Option<NodeName>,
    /// The start of the SHA-256 of its lines.
    pub hash: u64,
}

/// What foca knows about a member. The fields are in the order in which they override each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Standing {
    /// The generation. A higher one overrides a lower one.
    pub generation: u64,
    /// Whether it is down, which is final within a generation.
    pub down: bool,
    /// The incarnation: the member's own counter of refutals.
    pub incarnation: u16,
    /// Whether it is suspected, which overrides alive in the same incarnation.
    pub suspect: bool,
}

/// All that the sender knows about one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its identity and standing.
    pub member: Option<(Identity, Standing)>,
    /// What it says of itself.
    pub node_state: Option<Report>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standings_are_ordered_as_swim_overrides() {
        let standing = |generation, down, incarnation, suspect| Standing { generation, down, incarnation, suspect };
        // SWIM (Das et al. 2002), section 4.2: within an incarnation, suspect overrides alive. A higher incarnation
        // overrides both, and down overrides every incarnation. A higher generation overrides even that.
        let order = [
            standing(1, false, 0, false),
            standing(1, false, 0, true),
            standing(1, false, 1, false),
            standing(1, false, 1, true),
            standing(1, true, 0, false),
            standing(2, false, 0, false),
        ];
        assert!(order.is_sorted() && order.windows(2).all(|w| w[0] != w[1]));
    }
}
