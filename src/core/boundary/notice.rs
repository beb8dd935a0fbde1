//! What a node reports for people. The shell turns it into log lines, events and metrics.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::agreement::Difference;
use crate::cluster::app_health::AppCondition;
use crate::cluster::dynamic_addresses::AddressChange;
use crate::governor::Gate;
use crate::lifecycle::Takeover;
use crate::protocol::envelope::OpenError;
use crate::protocol::node_state::AppState;
use crate::types::delivery::Delivery;
use crate::types::digest::Digest;
use crate::types::event::{Event, Outcome, RunEnd};
use crate::types::name::{AppName, HandlerName, NodeName, ValueKey};
use crate::types::status::{
    Evidence, HeldStatus, LeaderStatus, NameClaimStatus, Phase, ProblemStatus, RenewedStatus, TurnPhase,
};
use crate::types::tag::Text;

/// Something that a person may want to know.
#[derive(Clone, Debug)]
pub enum Notice {
    /// A seed has answered and its view was taken over.
    Joined {
        /// How many members are active, this one included.
        members: usize,
    },
    /// Something happened in the cluster.
    Event(Event),
    /// Why a member is down. The `member-down` event of that member comes next.
    Verdict {
        /// The member.
        member: NodeName,
        /// Which nodes suspected it, and for how long.
        evidence: Box<Evidence>,
    },
    /// A member was suspected for longer than a probe takes, and refuted it.
    Refuted {
        /// The member.
        member: NodeName,
        /// Which nodes suspected it, and for how long.
        evidence: Box<Evidence>,
    },
    /// An interface or `auto` in this node's config has another address.
    Address(Box<AddressChange>),
    /// This node's own verdict on one of its applications changed.
    Health {
        /// The application.
        app: AppName,
        /// The verdict.
        state: AppState,
        /// The reason of the last failed check, if the application is down.
        reason: String,
    },
    /// A delivery has ended, or one try of it.
    Ended {
        /// The delivery.
        delivery: Box<Delivery>,
        /// How it counts.
        outcome: Outcome,
        /// The run's result, or `None` if it did not run.
        end: Option<RunEnd>,
        /// How long the run took.
        took: Duration,
    },
    /// This node is about to stop, and no DNS record names it any more; or it stopped waiting for that.
    Drained {
        /// Whether it is out of the DNS records.
        is_out: bool,
        /// How long it stays for clients with old answers.
        wait: Duration,
    },
    /// This node was about to leave, but stays, because its visitors have no other server.
    LeaveCancelled {
        /// The application that is healthy only here.
        app: AppName,
    },
    /// This node's turn has entered another phase.
    Turn {
        /// The phase; `None` if the node no longer has a turn or waits for one.
        phase: Option<TurnPhase>,
        /// Why the turn has failed.
        failure: Option<String>,
    },
    /// Another version of a handler runs from now on.
    Takeover {
        /// The handler.
        handler: HandlerName,
        /// Why it takes over.
        takeover: Takeover,
        /// The version.
        version: Digest,
        /// The version until now.
        before: Option<Digest>,
    },
    /// A new version of a handler failed, and the one before runs again.
    RolledBack {
        /// The handler.
        handler: HandlerName,
        /// The version that runs again.
        version: Digest,
        /// The version that failed.
        failed: Digest,
        /// How its last run ended.
        reason: String,
    },
    /// A signed order has arrived, or has reached another phase.
    Rollout {
        /// The handler.
        handler: HandlerName,
        /// The order's sequence number.
        sequence: u64,
        /// The phase.
        phase: Phase,
        /// Why it was refused or rolled back.
        reason: String,
    },
    /// A component waits for an operator's approval.
    UpgradeHeld {
        /// The handler.
        handler: HandlerName,
        /// The component, and why it waits.
        held: Box<HeldStatus>,
    },
    /// A new version of a handler cannot be used.
    UpgradeRefused {
        /// The handler.
        handler: HandlerName,
        /// The reason.
        reason: String,
    },
    /// A node's handler differs from the majority's, so that node does not run it; or this is over.
    Mismatch {
        /// The handler.
        handler: HandlerName,
        /// The node that differs.
        node: NodeName,
        /// The difference. `None` when it is over, because the nodes agree or the node is gone.
        differs: Option<Difference>,
    },
    /// A gate delays a change of a published set: a member stays published although it does not look up, or the other
    /// way round.
    Held {
        /// The application.
        app: AppName,
        /// The member.
        member: NodeName,
        /// The gate.
        reason: Gate,
        /// How the application stands on the member.
        standing: AppCondition,
    },
    /// A gate delays this member's change no longer.
    Released {
        /// The application.
        app: AppName,
        /// The member.
        member: NodeName,
        /// The gate until now.
        reason: Gate,
        /// Whether the member is published from now on.
        is_published: bool,
    },
    /// The fallback of an application has come into force, or has ended.
    Fallback {
        /// The application.
        app: AppName,
        /// Whether it is in force from now on.
        is_active: bool,
    },
    /// A cluster-wide value has changed on this node.
    Value {
        /// Its key.
        key: ValueKey,
        /// Its new text, or `None` if it was unset.
        text: Option<Text>,
        /// The node on which that was done, if it is still known.
        node: Option<NodeName>,
    },
    /// Another node leads than before, or none does any more.
    Leader(Option<Box<LeaderStatus>>),
    /// A member answers over TCP only; or this is over.
    Degraded {
        /// The member.
        member: NodeName,
        /// Whether its datagrams arrive again.
        recovered: bool,
    },
    /// The witness started or stopped answering.
    Witness {
        /// The new state.
        state: AppState,
        /// The reason of the last failure, if it does not answer.
        reason: String,
    },
    /// This node observes an application of another member, and began or ceased to reach it.
    Observed {
        /// The application.
        app: AppName,
        /// The member.
        member: NodeName,
        /// The new state.
        state: AppState,
        /// The reason of the last failure, if it is not reached.
        reason: String,
    },
    /// There is a problem that an operator can fix; or it is over.
    Problem {
        /// The problem.
        problem: Box<ProblemStatus>,
        /// Whether it is over.
        is_over: bool,
    },
    /// Datagrams or frames were refused.
    Refused {
        /// The reason.
        refusal: OpenError,
        /// The address of the last sender.
        from: SocketAddr,
        /// How many were refused in all for this reason.
        count: u64,
    },
    /// Most other members were lost at once, as if this node itself were cut off.
    CutOff {
        /// How many were lost.
        lost: usize,
        /// How many are left, including this node.
        left: usize,
    },
    /// Enough of the lost members are back.
    Reunited {
        /// How many members are active, including this node.
        members: usize,
    },
    /// The cluster took this node for dead, so it has a new identity.
    Rejoined {
        /// The new generation.
        generation: u64,
    },
    /// Peers refused this node because they knew a later boot of it, or had seen its datagrams before. It has started a
    /// new boot.
    Renewed {
        /// The new generation.
        generation: u64,
        /// When, and which peer said so.
        status: Box<RenewedStatus>,
    },
    /// Another live node claims this node's name, and is refused.
    NameClaimed(Box<NameClaimStatus>),
    /// Another live node has this node's name, so this node is refused.
    NameTaken {
        /// The address of the other node.
        holder: SocketAddr,
        /// This node's address as its peers see it.
        own: SocketAddr,
        /// Whether this node was a member already.
        joined: bool,
        /// Whether this process ends because the other node keeps the name.
        ends: bool,
    },
}
