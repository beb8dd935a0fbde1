//! The problems of a site. `status`, `status --check`, the page and the gauge `picored_problems` read one list of them.
//!
//! A new kind needs a level and a decision about the chat, and a row in `docs/problems.md`.

use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;
use crate::types::time::Wall;

/// A problem. It is listed while it lasts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemStatus {
    /// Its kind.
    pub kind: ProblemKind,
    /// The name of what it concerns, such as a server, an application, a handler or a file.
    pub subject: String,
    /// As a rule, the level of its kind. It is sent too, because the reader may not know the kind.
    pub level: Level,
    /// Since when this node reports it: RFC 3339, UTC. Empty if it is derived from the rest of the status.
    pub since: String,
    /// What is wrong.
    pub text: String,
    /// What to check or to change. Empty if the text says that.
    pub remedy: String,
}

impl ProblemStatus {
    /// The same problem with the time at which it began.
    #[must_use]
    pub fn since(self, time: Wall) -> Self {
        Self { since: time.rfc3339(), ..self }
    }
}

/// How serious a problem is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Worth knowing, but `status --check` stays OK.
    Note,
    /// It needs attention.
    #[default]
    Warning,
    /// Visitors are affected, or failover does not work.
    Critical,
}

impl Level {
    /// Its spelling in JSON and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

open_enum! {
    /// The kinds of problems.
    ProblemKind {
        /// This node sees no majority with a leader.
        NoMajority = "no-majority",
        /// The updates of DNS records fail.
        DnsUpdates = "dns-updates",
        /// The updates of a handler without DNS records fail.
        Updates = "updates",
        /// A fallback is in force.
        Fallback = "fallback",
        /// An application has no primary, or several.
        Primary = "primary",
        /// An application is healthy on no server.
        NoHealthyServer = "no-healthy-server",
        /// A failed server is in DNS.
        FailedInDns = "failed-in-dns",
        /// A server has failed, or is not yet in DNS or out of it as it should be.
        Server = "server",
        /// An application's servers share a failure.
        Shared = "shared",
        /// An address that was removed from DNS is still served well after the TTL.
        StillServed = "still-served",
        /// A published name has never resolved on this node, or the resolver does not answer.
        Unresolved = "unresolved",
        /// One more failure would cost the majority.
        LastMajority = "last-majority",
        /// For another reason, an application would not survive the next failure.
        Unprotected = "unprotected",
        /// The same by choice or during planned work, or it is not known.
        Protection = "protection",
        /// Members have not been seen since this node started, or have not returned from a stop.
        Unseen = "unseen",
        /// The witness does not answer.
        Witness = "witness",
        /// Two servers cannot reach each other, although the other one's site answers or it has undone a change.
        Split = "split",
        /// Two servers that are not published together may each publish itself in a split.
        SplitRisk = "split-risk",
        /// A seed does not answer.
        Seed = "seed",
        /// Members cannot reach this node over UDP.
        Udp = "udp",
        /// Members cannot reach this node over TCP.
        Tcp = "tcp",
        /// An interface or `auto` has no address or cannot follow a new one, or two servers publish the same one.
        Address = "address",
        /// A site does not answer at a published address, although it does at another one.
        UnreachableAddress = "unreachable-address",
        /// This node cannot tell whether a site answers at a published address.
        UntestedAddress = "untested-address",
        /// A check connects to a published name, or gets another site than that name has.
        WrongCheck = "wrong-check",
        /// The last drill of this node has failed.
        Drill = "drill",
        /// Two handlers write the same record.
        SharedRecord = "shared-record",
        /// Only nodes of another cluster speak to this one.
        Strangers = "strangers",
        /// Another live node has this node's name.
        NameConflict = "name-conflict",
        /// A list does not fit into its message.
        Overflow = "overflow",
        /// The state cannot be saved.
        Disk = "disk",
        /// The daemon would not start with the config on disk.
        Config = "config",
        /// A server lacks a change of the shared config or of a secret, or has not reloaded its edited config.
        Drift = "drift",
        /// A secret's file cannot be read.
        Secret = "secret",
        /// The cluster's key file does not hold the keys in use.
        Key = "key",
        /// The cluster key is being rotated.
        KeyRotation = "key-rotation",
        /// The certificate of an application expires soon.
        Certificate = "certificate",
        /// The certificate of a host that a handler calls expires soon.
        HandlerCertificate = "handler-certificate",
        /// The priorities, mode or fallback of an application cannot work as configured.
        Selection = "selection",
        /// An operator holds an application or a server.
        Hold = "hold",
        /// A turn has failed.
        Turn = "turn",
        /// A turn, or the wait for one, makes no progress.
        TurnStuck = "turn-stuck",
        /// The servers of an application have different releases, and no deploy is under way.
        Release = "release",
        /// A member runs a release of picored that is too old to run beside this one.
        OldServer = "old-server",
        /// A file or action fails, or has a warning.
        Local = "local",
        /// All nodes with handlers are down.
        NoHandler = "no-handler",
        /// Only one node has a handler.
        OneHandler = "one-handler",
        /// This node lacks a handler that others have.
        AbsentHandler = "absent-handler",
        /// A handler cannot run on this node.
        HandlerNotReady = "handler-not-ready",
        /// A handler has waited long for memory on this node.
        HandlerMemory = "handler-memory",
        /// A node's handler differs from that of most nodes.
        HandlerMismatch = "handler-mismatch",
        /// A handler has reported a warning, or cannot publish a server.
        HandlerWarning = "handler-warning",
        /// A handler with files or actions says what it is doing on this node.
        HandlerNote = "handler-note",
        /// A run has failed, and no later one has made up for it.
        FailedRun = "failed-run",
        /// A handler asks for rights that it is not granted.
        Grants = "grants",
        /// A handler's configured component waits for approval, does not load, or is not installed.
        Component = "component",
        /// A handler's new version fails, and there is none to go back to.
        Version = "version",
        /// A signed order does not apply on some nodes.
        Order = "order",
        /// Nodes cannot reach the provider of a publisher that they could take over.
        Takeover = "takeover",
        /// A publisher has no declared reads, or has not written with its token.
        Unverified = "unverified",
        /// A handler is a publisher only because of its reports to an earlier release.
        Role = "role",
        /// A handler has `dry_run = true`.
        DryRun = "dry-run",
    }
}

/// The kinds of incidents that notifiers report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Incident {
    /// A node has lost its majority.
    Majority,
    /// The other one of two servers no longer answers at a published address.
    Address,
    /// Updates fail, in DNS or elsewhere.
    Updates,
    /// A fallback is in force.
    Fallback,
    /// An application has no primary, or several.
    Primary,
    /// Servers share a failure.
    Shared,
    /// A server or one of its applications is down.
    Server,
    /// Removed addresses are still served.
    Served,
    /// Files or actions fail.
    Local,
    /// A turn has failed, or is stuck.
    Turn,
    /// Certificates expire soon.
    Certificate,
    /// Servers could not take a publisher over.
    Takeover,
    /// The site would not survive the next failure.
    Protection,
}

/// Whether the chat hears of a kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chat {
    /// It does, as part of this incident.
    Hears(Incident),
    /// It does if the problem lasts, as a [`Warning`](super::Warning).
    Warns,
    /// It does not, for this reason.
    Silent(&'static str),
}

// Each new kind must be decided on.
#[deny(clippy::wildcard_enum_match_arm)]
impl ProblemKind {
    /// A problem of this kind.
    pub fn about(self, subject: impl ToString, text: impl Into<String>, remedy: impl Into<String>) -> ProblemStatus {
        let (subject, text, remedy) = (subject.to_string(), text.into(), remedy.into());
        ProblemStatus { level: self.level(), kind: self, subject, since: String::new(), text, remedy }
    }

    /// How serious it is.
    pub const fn level(&self) -> Level {
        match self {
            Self::NoMajority
            | Self::DnsUpdates
            | Self::Updates
            | Self::Fallback
            | Self::Primary
            | Self::NoHealthyServer
            | Self::FailedInDns => Level::Critical,
            Self::Server
            | Self::Shared
            | Self::StillServed
            | Self::LastMajority
            | Self::Unprotected
            | Self::Unseen
            | Self::Witness
            | Self::Split
            | Self::Seed
            | Self::Udp
            | Self::Tcp
            | Self::Address
            | Self::UnreachableAddress
            | Self::WrongCheck
            | Self::Drill
            | Self::SharedRecord
            | Self::Strangers
            | Self::NameConflict
            | Self::Overflow
            | Self::Disk
            | Self::Config
            | Self::Drift
            | Self::Secret
            | Self::Key
            | Self::KeyRotation
            | Self::Certificate
            | Self::HandlerCertificate
            | Self::Selection
            | Self::Hold
            | Self::Turn
            | Self::TurnStuck
            | Self::Release
            | Self::OldServer
            | Self::Local
            | Self::NoHandler
            | Self::OneHandler
            | Self::AbsentHandler
            | Self::HandlerNotReady
            | Self::HandlerMemory
            | Self::HandlerMismatch
            | Self::HandlerWarning
            | Self::FailedRun
            | Self::Grants
            | Self::Component
            | Self::Version
            | Self::Order
            | Self::Takeover
            | Self::DryRun
            | Self::Other(_) => Level::Warning,
            Self::Unresolved
            | Self::UntestedAddress
            | Self::Unverified
            | Self::Protection
            | Self::SplitRisk
            | Self::HandlerNote
            | Self::Role => Level::Note,
        }
    }

    /// Whether the chat hears of it. Notifiers look for the incidents that are named here.
    pub const fn chat(&self) -> Chat {
        match self {
            Self::NoMajority => Chat::Hears(Incident::Majority),
            Self::StillServed => Chat::Hears(Incident::Served),
            Self::DnsUpdates | Self::Updates => Chat::Hears(Incident::Updates),
            Self::Fallback => Chat::Hears(Incident::Fallback),
            Self::Primary => Chat::Hears(Incident::Primary),
            Self::Shared => Chat::Hears(Incident::Shared),
            Self::NoHealthyServer | Self::FailedInDns | Self::Server | Self::Unseen | Self::Split => {
                Chat::Hears(Incident::Server)
            }
            Self::Local => Chat::Hears(Incident::Local),
            Self::Turn | Self::TurnStuck => Chat::Hears(Incident::Turn),
            Self::Certificate => Chat::Hears(Incident::Certificate),
            Self::Takeover => Chat::Hears(Incident::Takeover),
            Self::LastMajority | Self::Unprotected | Self::OneHandler => Chat::Hears(Incident::Protection),
            // It is a warning wherever that incident does not apply.
            Self::UnreachableAddress => Chat::Hears(Incident::Address),
            Self::Witness
            | Self::Seed
            | Self::Udp
            | Self::Tcp
            | Self::Address
            | Self::WrongCheck
            | Self::Drill
            | Self::SharedRecord
            | Self::Strangers
            | Self::NameConflict
            | Self::Overflow
            | Self::Disk
            | Self::Config
            | Self::Drift
            | Self::Secret
            | Self::Key
            | Self::KeyRotation
            | Self::HandlerCertificate
            | Self::Selection
            | Self::Hold
            | Self::Release
            | Self::OldServer
            | Self::HandlerNotReady
            | Self::HandlerMemory
            | Self::HandlerMismatch
            | Self::HandlerWarning
            | Self::FailedRun
            | Self::Grants
            | Self::Component
            | Self::Version
            | Self::Order => Chat::Warns,
            Self::Unverified | Self::Protection | Self::SplitRisk | Self::UntestedAddress | Self::Role => {
                Chat::Silent("nothing has failed")
            }
            Self::HandlerNote => Chat::Silent("a handler reports its trouble as a warning"),
            Self::NoHandler => Chat::Silent("no server is left to send it"),
            Self::Unresolved => Chat::Silent("the zone may be private"),
            Self::AbsentHandler | Self::DryRun => Chat::Silent("the config asks for it"),
            Self::Other(_) => Chat::Silent("this release does not know it"),
        }
    }
}
