//! The invariants of the features. `picored sim` reports those of DNS records in its own figures.

use std::fmt;

/// A rule that holds whatever goes wrong. "After healing" means: when [`crate::Simulation::judge_healed`] is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// A record that has had one of our addresses is never empty, not even between two requests.
    NeverEmpty,
    /// No failure takes the last IPv4 address out of a record.
    KeepsIpv4,
    /// After healing, all nodes run one version of each handler.
    OneVersion,
    /// No phase after staging is first reached on a node that is cut off from the majority.
    RolloutMajority,
    /// After healing, all nodes have one text for each value.
    OneValue,
    /// A server that returns runs no action with an outdated value.
    CurrentValue,
    /// After healing, every server has run its actions with the current values.
    ActionsDone,
    /// Retries of one failure slow down, whatever other events arrive.
    Backoff,
    /// After healing, every managed file lists the published servers.
    CurrentFiles,
    /// Each incident is opened once and resolved once, also across a change of leader.
    OneNotice,
    /// After healing, each event that a webhook has failed to send has reached its receiver, or is a dead letter.
    NoLostEvent,
    /// After healing, a receiver's last event about each server and application is true.
    LastEventIsTrue,
    /// Apart from repeated ids, a receiver's ups and downs alternate for each server and application.
    EventsAlternate,
    /// A receiver hears of each server that leaves DNS.
    RemovalIsReported,
    /// Once a change has spread, a handler that reads `instances` has got the true health of each server.
    HealthIsTrue,
    /// While changes come one at a time, a handler with `only-failures` hears of no server that has not failed.
    OnlyFailures,
    /// After healing, each node warns exactly if the provider refuses the token of a follower.
    VerifiedTokens,
    /// After healing, DNS has exactly the current addresses of the published servers, in both families.
    CurrentAddresses,
    /// In the primary mode, no run adds a server whose check has not passed lately.
    NoReplica,
    /// After healing, all nodes see each other, whatever step of a key rotation each has reached.
    OneCluster,
    /// After healing, no maintenance has outlasted its limit, however the clock was set.
    TimedMaintenance,
    /// After healing, each disk has its node's values and orders.
    CurrentDisk,
    /// No work starts in a turn while another turn is open. A share may go together after the job has succeeded once.
    TurnLimit,
    /// No work starts on the last healthy server of an application that other servers have too.
    TurnCover,
    /// No work starts on a healthy server that is in DNS, unless no other server has the application.
    TurnDrained,
    /// After healing, no node shows a turn that is open or waits.
    TurnsEnded,
    /// A site without outside changes comes to rest: no server runs its rolling action over and over.
    TurnsRest,
    /// A release that has failed on a server before the end of the next server's drain reaches no further healthy one.
    BadReleaseStops,
    /// No turn keeps a healthy, idle server out while the record has no healthy one.
    StandbyServes,
    /// `picored chosen` is true on no server whose check fails, and never on two servers within the promised gap. Only
    /// two servers that reach neither each other's daemon nor site may both be chosen.
    OneChosen,
    /// Over a fault of ten TTLs or more, at most 5% of all visits are lost that a fixed record would have served.
    NoWorseThanFixed,
    /// An uptime report covers no more time than its node has run, and loses no more than it covers. No node takes a failed
    /// uplink for a split.
    HonestUptime,
    /// Only a notifier sends a request for the cluster after its server has been without a majority for a lease.
    Fence,
    /// A node calls an application protected exactly if the record would follow each single failure.
    OkIsTrue,
    /// Of two healthy servers, the backup does not replace the primary while it can ask for it.
    PrimaryStays,
    /// An address that has left DNS and gone to a stranger is never published again.
    NoStranger,
    /// A port that stays closed on one server causes exactly one alert that names it, and no all-clear. An update needs a change
    /// of DNS, and a short closure causes no alert.
    ClosedPortIsReported,
    /// Neither of two servers tells a receiver that the other's application is down because it was offline itself.
    NoFalseDeath,
    /// After healing, each incident that either of two servers has opened is resolved, however long they were apart.
    AllClear,
    /// A server that alone fails every check leaves DNS within a fifth of the stay plus a minute.
    LoneFailureLeaves,
    /// A server refuses connections only while its site fails, and a cached answer has both it and a server that works.
    HarmlessRefusal,
    /// No alert says that a server is out of DNS while the provider's record has it.
    OutIsTrue,
    /// After healing, each node names every server that has not reloaded its files, and one of any two whose shared config or
    /// token differs. It names no other server.
    DriftIsTrue,
}

impl Invariant {
    /// All invariants.
    pub const ALL: [Self; 43] = [
        Self::NeverEmpty,
        Self::KeepsIpv4,
        Self::OneVersion,
        Self::RolloutMajority,
        Self::OneValue,
        Self::CurrentValue,
        Self::ActionsDone,
        Self::Backoff,
        Self::CurrentFiles,
        Self::OneNotice,
        Self::NoLostEvent,
        Self::LastEventIsTrue,
        Self::EventsAlternate,
        Self::RemovalIsReported,
        Self::HealthIsTrue,
        Self::OnlyFailures,
        Self::VerifiedTokens,
        Self::CurrentAddresses,
        Self::NoReplica,
        Self::OneCluster,
        Self::TimedMaintenance,
        Self::CurrentDisk,
        Self::TurnLimit,
        Self::TurnCover,
        Self::TurnDrained,
        Self::TurnsEnded,
        Self::TurnsRest,
        Self::BadReleaseStops,
        Self::StandbyServes,
        Self::OneChosen,
        Self::NoWorseThanFixed,
        Self::HonestUptime,
        Self::Fence,
        Self::OkIsTrue,
        Self::PrimaryStays,
        Self::NoStranger,
        Self::ClosedPortIsReported,
        Self::NoFalseDeath,
        Self::AllClear,
        Self::LoneFailureLeaves,
        Self::HarmlessRefusal,
        Self::OutIsTrue,
        Self::DriftIsTrue,
    ];

    pub(crate) fn broken(self, text: impl Into<String>) -> Violation {
        Violation { invariant: self, text: text.into() }
    }
}

/// One case in which an invariant did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// What happened.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.invariant, self.text)
    }
}
