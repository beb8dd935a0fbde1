//! What a handler's life cycle and the shell say to each other. The shell compiles, loads and stores.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::Handler;
use crate::permissions::lock::{Consent, Locked, Pin};
use crate::types::digest::Digest;

/// The shell's number for an operator's command.
pub type Ticket = u64;

/// Why a version starts to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Takeover {
    /// The daemon has started, or the handler has another section.
    Load,
    /// It got another component: by command, by a new file name, or because its watched file changed.
    Upgrade,
    /// It goes back to the version before.
    Rollback,
    /// A signed order was committed.
    Rollout,
}

/// A version that the shell has compiled, and holds ready.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Its component and rights.
    pub pin: Pin,
    /// The wants from which its section derives grants now. A stored pin may list others.
    pub grants: BTreeSet<String>,
    /// Whether the lock has to name it. A built-in, watched or signed one needs no entry.
    pub is_pinned: bool,
    /// What the handler's file held, if it was read.
    pub file: Option<Digest>,
    /// Whether it is of an earlier source, because the present one cannot run.
    pub is_of_earlier_source: bool,
    /// Whether it asks for incidents instead of events.
    pub is_notifier: bool,
    /// Its section, as its description has completed it.
    pub described: Option<Arc<Handler>>,
}

impl Candidate {
    /// A component that says nothing of itself and needs no entry in the lock.
    pub fn unpinned(sha256: Digest) -> Self {
        let (pin, grants) = (Pin::new(sha256), BTreeSet::new());
        Self {
            pin,
            grants,
            is_pinned: false,
            file: None,
            is_of_earlier_source: false,
            is_notifier: false,
            described: None,
        }
    }
}

/// What says which component a handler may run.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "it travels in a boxed event")]
pub enum Authority {
    /// Its entry in the lock, as the disk has it now, or why that cannot be read.
    Lock(Result<Locked, String>),
    /// A signed order.
    Order,
}

/// A wish for another version. Requests are carried out one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Run what the section names, unless something runs.
    Load,
    /// The handler's file may have changed.
    ReadFile,
    /// Run the other file that a reload has named.
    NewFile,
    /// Run the component that came with this command.
    Upgrade(Ticket, Consent),
    /// Run the component that waits for approval, if it is this one.
    Approve(Ticket, Digest),
    /// Run the version before.
    Rollback(Ticket),
    /// The same, because the running one has failed for this reason.
    Revert(String),
}

impl Request {
    pub(super) const fn ticket(&self) -> Option<Ticket> {
        match self {
            Self::Upgrade(ticket, _) | Self::Approve(ticket, _) | Self::Rollback(ticket) => Some(*ticket),
            Self::Load | Self::ReadFile | Self::NewFile | Self::Revert(_) => None,
        }
    }

    pub(super) const fn goes_back(&self) -> bool {
        matches!(self, Self::Rollback(_) | Self::Revert(_))
    }
}

/// Something that concerns a handler's version.
#[derive(Clone, Debug)]
pub enum Event {
    /// A request.
    Request(Request),
    /// The end of a [`Task::Prepare`].
    Prepared {
        /// The task's number.
        number: u64,
        /// The version; `None` if the handler's file has not changed.
        found: Result<Option<Candidate>, RequestError>,
        /// What allows it to run.
        authority: Authority,
    },
    /// A reload has changed only the name of the handler's file. That is an upgrade, so the running version is the fallback.
    NewFile {
        /// The version in that file.
        candidate: Candidate,
        /// The entry of the earlier file, with the new name.
        locked: Locked,
    },
    /// A reload or a rollout has just given the handler a section. Its version takes over at once, because the running
    /// one has the grants of the old section.
    Replaced {
        /// The reason. [`Takeover::Upgrade`] stands for a reload that has only found a new watched file.
        takeover: Takeover,
        /// The version, or why there is none.
        found: Result<Candidate, String>,
        /// What allows it to run.
        authority: Authority,
    },
    /// The end of a [`Task::Store`].
    Stored(Result<(), String>),
}

/// Where a version is to be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// In the signed order, the lock or the source, in this order.
    Section,
    /// In the handler's file, unless that still has this digest.
    File(Option<Digest>),
    /// With this command.
    Upload(Ticket),
    /// In the lock, waiting for approval.
    Held(Digest),
    /// In the lock as the one before, or else in the program.
    Before,
    /// In the lock as the last resort, or else in the program.
    Earlier,
    /// In memory, since a [`Task::Switch`] kept it.
    Kept,
}

/// Something that the shell has to do. It does so before it gives the node another input.
#[derive(Clone, Debug)]
pub enum Task {
    /// Start to compile a version, and answer with [`Event::Prepared`]. Earlier such tasks no longer count.
    Prepare {
        /// No other task has this number.
        number: u64,
        /// Where the version is.
        origin: Origin,
    },
    /// Write the handler's entry in the lock, and answer with [`Event::Stored`].
    Store(Box<Locked>, Option<Pinning>),
    /// Take the probation out of that entry.
    EndProbation,
    /// Start all further runs with the candidate of the last event.
    Switch {
        /// The running or kept version that stays in memory for a rollback.
        kept: Option<Digest>,
    },
    /// No version may run, for this reason.
    Stop(String),
    /// Answer a command.
    Answer(Ticket, Result<Change, RequestError>),
    /// The last event has been dealt with, so its candidate is not needed any more.
    Release {
        /// Whether to remove the copies that the lock does not name.
        tidy: bool,
    },
}

/// Why a component is pinned without a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pinning {
    /// Its source is used for the first time.
    FirstUse,
    /// It runs on, although the config names another source.
    EarlierSource,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The component that runs now, or is pinned.
    pub version: Option<Digest>,
    /// The one that ran before the command.
    pub before: Option<Digest>,
    /// The versions that the old and the new component declare, if the new one is older.
    pub downgrade: Option<[String; 2]>,
    /// Whether the new component waits for approval.
    pub is_held: bool,
}

/// Why a request is not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The handler's state does not allow it.
    #[error("{0}")]
    Conflict(String),
    /// The component cannot run.
    #[error("{0}")]
    Unfit(String),
    /// The disk takes no more.
    #[error("{0}")]
    Disk(String),
    /// Something else has failed on this machine.
    #[error("{0}")]
    Fault(String),
}

impl RequestError {
    /// The answer to a command for one server, if a signed order defines the handler.
    pub fn signed(handler: impl std::fmt::Display) -> Self {
        Self::Conflict(format!(
            "a signed order decides what {handler} runs on all servers: repeat the command with --cluster"
        ))
    }
}
