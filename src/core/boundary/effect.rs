//! The owners' side effects. No owner calls another one: it puts an [`Effect`] into its [`Outbox`], and the node
//! carries that out when the owner has returned.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::known::handlers::Component;
use crate::config::{Drain, Handler, Spoken};
use crate::governor::Blame;
use crate::lifecycle::{Probation, Verdict};
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Receipt, Scope};
use crate::protocol::route::Route;
use crate::protocol::turn::DoneCalls;
use crate::protocol::vote::Out;
use crate::types::name::{AppName, HandlerName, NodeName, ValueKey};
use crate::types::role::Cached;
use crate::types::status::TurnStatus;
use crate::types::tag::Text;
use crate::types::time::{Instant, Wall};
use crate::types::value_status::ValueResult;

/// Members that are given up, each with the voters that it does not answer.
pub(crate) type GivenUp = BTreeMap<ShortDigest, BTreeSet<ShortDigest>>;

/// This node's verdict on a version on probation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Judgement {
    pub(crate) verdict: Verdict,
    /// When the probation began.
    pub(crate) since: Instant,
    pub(crate) has_way_back: bool,
    /// Whether a run has succeeded, and none has failed here since.
    pub(crate) works: bool,
}

/// Where this node is published, for a drain or a stop.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Whether a handler is known to publish one of its applications.
    pub(crate) is_handled: bool,
    /// The handlers that have not confirmed its removal.
    pub(crate) awaited: Vec<HandlerName>,
    /// Whether a name or a receipt had it when that was last confirmed.
    pub(crate) is_listed: bool,
    /// Whether it is listed, a failed run may have added it, or a proxy has not confirmed its removal.
    pub(crate) is_possible: bool,
    /// Whether every record has it, unless the zone's operator has disabled its addresses.
    pub(crate) is_complete: bool,
    /// The applications for which it is listed, apart from names that the provider refuses.
    pub(crate) writable: BTreeSet<AppName>,
    /// For how long resolvers may use an earlier answer for its applications, if that is known.
    pub(crate) ttl: Option<Duration>,
    /// The same by the TTL that the records have now.
    pub(crate) current_ttl: Option<Duration>,
    /// From when no late write can publish it again. `None` while it may be published.
    pub(crate) final_at: Option<Instant>,
    /// Until when resolvers may have its addresses. `None` while it may be published.
    pub(crate) cached_until: Option<Instant>,
}

impl Listing {
    /// For how long visitors may still come after a removal.
    pub(crate) fn cache_time(&self, rules: Drain) -> Duration {
        if self.is_handled { rules.wait_for(self.ttl) } else { Duration::ZERO }
    }

    /// Explains [`Self::cache_time`] to an operator.
    pub(crate) fn cache_cause(&self, rules: Drain) -> String {
        match (rules.wait, self.ttl) {
            (Some(wait), _) => format!("`drain_wait` is {}", Spoken(wait)),
            (None, None) => "no handler has reported a TTL".into(),
            _ if self.ttl > self.current_ttl => {
                "resolvers may still have the record with an earlier, longer TTL".into()
            }
            (None, Some(ttl)) => format!("the TTL plus the provider's lag is {}", Spoken(ttl)),
        }
    }
}

/// The state of this node's handlers with rolling actions.
#[derive(Debug)]
pub(crate) struct Rolling {
    /// Identifies the values that they read now.
    pub(crate) job: ShortDigest,
    /// Whether one of them waits for a turn, or is using it.
    pub(crate) is_wanted: bool,
    /// Whether one of them runs with the turn.
    pub(crate) is_running: bool,
    /// Whether none runs, and each has run with the current values.
    pub(crate) is_settled: bool,
    /// Whether each has run, and has no delivery left.
    pub(crate) is_idle: bool,
    /// Whether those that want a turn have seen the cluster as it is now.
    pub(crate) is_current: bool,
    /// The keys that they deploy on this node, each with the value of their last successful run.
    pub(crate) deployed: BTreeMap<ValueKey, Option<Text>>,
    /// Why the latest run of one has failed.
    pub(crate) failure: Option<String>,
}

/// The state of turns, as the dispatcher needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TurnNews {
    /// The job for which rolling actions may run now.
    pub(crate) job: Option<ShortDigest>,
    pub(crate) done: Option<DoneCalls>,
    /// Whether rolling handlers go on seeing the cluster as it was before this node's turn.
    pub(crate) is_view_frozen: bool,
    /// How far the rolling actions are, while they wait for a turn or have one.
    pub(crate) result: Option<ValueResult>,
    /// The members that hold a turn, or are stuck waiting for one.
    pub(crate) holders: BTreeMap<NodeName, TurnStatus>,
}

/// The state of rollouts, as the dispatcher needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RolloutNews {
    /// The handlers whose version the nodes are changing.
    pub(crate) switching: BTreeSet<HandlerName>,
    /// The handlers that must not run yet, because an order may replace or remove what this node has started with.
    pub(crate) paused: BTreeSet<HandlerName>,
    pub(crate) failed: Vec<FailedRollout>,
    /// The handlers that run the new version of an order, each with its probation unless it is confirmed.
    pub(crate) probations: BTreeMap<HandlerName, Option<Probation>>,
}

/// An order that was rolled back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedRollout {
    pub(crate) handler: HandlerName,
    pub(crate) sequence: u64,
    pub(crate) time: Wall,
    pub(crate) reason: String,
}

/// An entry in the node's table of timers.
#[derive(Debug)]
pub(crate) enum Tick {
    /// Polls for changes that cause no input, about once a second.
    Look,
    Exchange,
    SpreadLeave,
    /// A notifier may have something to send.
    Notices,
    /// The time for a connection that this node opened is over.
    HangUp(u64),
}

/// Something that an owner wants done, or has found out.
#[derive(Debug)]
pub(crate) enum Effect {
    /// For the shell.
    Output(Output),
    Wake(Instant, Tick),

    Send(Route, Message),
    /// Sends a message to a member, over TCP if it gets no datagrams.
    Tell(NodeName, Message),
    /// Asks a question over TCP.
    Fetch(SocketAddr, Message),
    /// Asks a member for a sign of life.
    Challenge(NodeName),
    /// Probes the silent members once more, because this node may have been offline itself.
    ProbeAgain,
    /// The removal of the other one of two servers for its silence counts towards `flap`, or no longer does.
    WeighSilence {
        app: AppName,
        member: NodeName,
        blame: Blame,
    },
    /// Ends a conversation.
    Close(Route),
    /// Gossips the receipt of a run.
    Receipt(Receipt),
    /// Writes this node's state again, and gossips it if it has changed.
    Announce,
    /// Gossips it in any case, with at least this sequence number.
    Outrank(u64),

    /// A member's message for another owner than `peers`.
    Received(Route, NodeName, Message),
    Heard(NodeName),
    /// A member has come up or restarted.
    Met(Identity),
    /// A receipt says that a run has succeeded.
    Written(Scope),
    /// This node has found its cluster.
    Joined,
    /// This node is back with others, which may have run the handlers in the meantime.
    Reunited,

    /// This node has been elected.
    Elected {
        is_first: bool,
    },
    /// This voter may never have heard of the members that the leader waits to take out.
    Undecided(Route),
    /// Another node leads, or none.
    NewLeader,
    /// The published sets may change, although no member has.
    Govern,
    /// The leader has found these members in the records of an application that has no published set.
    AdoptRecord(AppName, BTreeSet<NodeName>),
    /// The leader wants these members out of DNS. It may have a new doubt about another one.
    Decide {
        out: Vec<Out>,
        given_up: GivenUp,
        is_unconfirmed: bool,
    },
    Reconcile(Vec<AppName>),

    /// Another node's handler has reported records or unusable members, and was not known as a publisher.
    Reported(ShortDigest),
    /// The dry runs of a handler keep failing on this node, or that is over.
    Refused(HandlerName, bool),
    /// A handler has written with the token that has this fingerprint.
    WrittenWith(HandlerName, u32),
    /// Resolvers may keep the records of a handler for this long, whatever TTL it finds after a restart.
    Cached(HandlerName, Cached),
    /// A version of a handler has taken over.
    TookOver {
        handler: HandlerName,
        component: Component,
        described: Option<Arc<Handler>>,
        reconciles: bool,
    },
    Judged(HandlerName, Judgement),
    Rollouts(RolloutNews),
    Turns(Box<TurnNews>),
    /// A turn waits for the next check of these applications.
    CheckSoon(Vec<AppName>),
    /// A handler has begun a run that may use this node's turn.
    ActionStarted,

    /// This node leaves now.
    Leave,
    /// Announces this node's departure to a member.
    Goodbye(SocketAddr),
    KnowsOfLeave(NodeName),
}

/// The effects of one call of an owner, in order.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Vec<Effect>);

impl Outbox {
    pub(crate) fn push(&mut self, effect: Effect) {
        self.0.push(effect);
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.push(Effect::Output(output));
    }

    pub(crate) fn outputs(&mut self, outputs: impl IntoIterator<Item = Output>) {
        self.0.extend(outputs.into_iter().map(Effect::Output));
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.output(Output::Notice(notice));
    }

    pub(crate) fn send(&mut self, to: impl Into<Route>, message: Message) {
        self.push(Effect::Send(to.into(), message));
    }

    /// Sends a message to all active members.
    pub(crate) fn broadcast(&mut self, known: &Known, message: &Message) {
        self.0.extend(known.membership.active().map(|member| Effect::Tell(member.name.clone(), message.clone())));
    }

    pub(crate) fn wake(&mut self, at: Instant, tick: Tick) {
        self.push(Effect::Wake(at, tick));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.0)
    }
}

/// A handler that sends visitors to an application.
#[derive(Debug, Default)]
pub(crate) struct AppPublisher {
    /// `None` if no node has described it yet.
    pub(crate) name: Option<HandlerName>,
    /// The digest of its name. `None` if each node runs it for itself, so that no other one must take over.
    pub(crate) tag: Option<ShortDigest>,
    pub(crate) is_dns: bool,
    /// Whether visitors connect to the published addresses themselves, and not through a proxy.
    pub(crate) is_direct: bool,
    pub(crate) is_failing: bool,
    /// Whether its `on` leaves out a run that a failover needs.
    pub(crate) misses_runs: bool,
    /// Whether a run has succeeded, as far as its runs say so.
    pub(crate) is_confirmed: bool,
    /// Whether the provider has refused its last change, and none was needed since.
    pub(crate) is_unproven: bool,
    /// The members that it cannot publish.
    pub(crate) unusable: Vec<NodeName>,
}

/// What notifiers need to know about the protection of the applications.
#[derive(Debug)]
pub(crate) struct ProtectionNews {
    /// Those that are worth a notice, unless another one has explained it.
    pub(crate) unprotected: Vec<Unprotected>,
    /// Those that are neither protected, nor unprotected by choice.
    pub(crate) unsettled: Vec<AppName>,
    pub(crate) by_choice: Vec<AppName>,
}

/// An application that would not survive the next failure.
#[derive(Debug)]
pub(crate) struct Unprotected {
    pub(crate) app: AppName,
    pub(crate) text: String,
    pub(crate) remedy: String,
    /// The failed servers that may be the reason.
    pub(crate) failed_servers: Vec<NodeName>,
    /// The publisher that no other server could run, if that is the reason.
    pub(crate) handler: Option<HandlerName>,
}

/// What a drill of an application, its test visits, its handlers or the lookups of its names have found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// This node's check tests another site or server.
    Check,
    /// This node's check gets only a redirect to this other site.
    Redirect(String),
    /// This name has an address that picored does not control.
    Foreign(String, IpAddr),
    /// This name gets addresses from a record of this type, which picored does not control.
    ForeignRecord(String, String),
    /// This name resolves to an address that picored has not written.
    Stray(String, IpAddr),
    /// This name resolves to no address.
    Unresolved(String),
    /// The last removal from this name had no effect on what is served.
    StillServed(String),
    /// The site has not answered at an address of this member.
    Address(NodeName),
    /// A drill of this node has failed.
    Drill,
    /// A drill of another node has found this node's check blind.
    BlindCheck,
    /// A drill has found a fault that this member still has.
    DrillFinding(NodeName),
    /// A drill has seen this difference between the servers, or between their names.
    Difference(String),
}

/// What one of two servers finds at the other's published addresses, the least important first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AddressState {
    Answering,
    /// Some have never answered, or are closed on purpose.
    Unwatched,
    Unknown,
    /// One has answered, and no longer does.
    Lost {
        text: String,
        remedy: String,
    },
}

/// That state for each application that is watched.
pub(crate) type AddressNews = Vec<(AppName, AddressState)>;
