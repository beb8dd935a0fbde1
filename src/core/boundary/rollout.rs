//! What a node and its shell say to each other about rollouts.
//!
//! The node knows orders and components only by their digests. The shell stores the files, checks signatures and
//! grants, and loads components.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::protocol::rollout::{Record, Version};
use crate::protocol::route::Route;
use crate::types::digest::Digest;
use crate::types::name::HandlerName;

/// What a verified order says, as far as the node needs to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The handler.
    pub handler: HandlerName,
    /// The order's sequence number.
    pub sequence: u64,
    /// For how long failures lead back to the order's fallback.
    pub probation: Probation,
    /// The components of its target and its fallback.
    pub components: Vec<Digest>,
}

/// For how long a new version is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Probation {
    /// Never: the order has no fallback, or it removes the handler.
    None,
    /// Until a run succeeds. If it fails before that, it stays and needs attention: going back would remove the handler.
    FirstRun,
    /// Until it has proven itself on real events.
    Full,
}

/// What a node persists about rollouts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Store {
    /// For each handler the newest committed order, and the newest one if that is another.
    pub orders: Vec<(Terms, Record)>,
    /// What each handler runs on this node. It lags behind `orders` until the node can switch.
    pub applied: BTreeMap<HandlerName, Version>,
    /// The orders on probation whose fallback was failing or is gone.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub without_way_back: BTreeSet<Digest>,
}

/// What the config makes of the stored orders, at a start or after a reload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// Whether the config names an operator key.
    pub is_enabled: bool,
    /// The stored orders that none of these keys has signed.
    pub distrusted: BTreeSet<Digest>,
    /// The handlers whose applied version the config no longer allows, so that the config's own section runs.
    pub withdrawn: BTreeSet<HandlerName>,
    /// The handlers whose applied version has lost its component.
    pub damaged: BTreeSet<HandlerName>,
    /// The stored orders whose fallback is a section that the config has lost since.
    pub without_way_back: BTreeSet<Digest>,
}

/// Work on one version of a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Check it against the config, and compile it. Nothing that runs is affected.
    Prepare,
    /// Do a dry run of the prepared version.
    Try,
    /// Switch to the prepared version.
    Apply,
}

/// How an [`Operation`] has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationEnd {
    /// It has succeeded.
    Done,
    /// It needs a file that this node does not have.
    Missing {
        /// The file's digest.
        file: Digest,
        /// Its maximum size in bytes.
        max_bytes: u64,
    },
    /// The version is not prepared any more.
    Unprepared,
    /// It has failed, for this reason.
    Refused(String),
}

/// A member's request for a part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// Where the answer goes.
    pub(crate) route: Route,
    /// The file's digest.
    pub file: Digest,
    /// Where the part starts.
    pub offset: u64,
    /// Its maximum length.
    pub length: usize,
}

/// Why a fetched part of a file is not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteError {
    /// The complete file has another digest, and was discarded.
    Altered,
    /// The disk fails, for this reason.
    Disk(String),
}

/// Something that the shell has to do for a rollout.
#[derive(Clone, Debug)]
pub enum Task {
    /// Keep exactly this for the next start, and answer with [`TaskEnd::Persisted`].
    Persist(Store),
    /// Verify the stored order with this digest, and answer with [`TaskEnd::Verified`].
    Verify(Digest),
    /// Do an operation, and answer with [`TaskEnd::Operation`]. Operations are done in order.
    Operation(HandlerName, Version, Operation),
    /// Read a part of a file, and answer with [`TaskEnd::Read`]. A busy shell need not answer.
    Read(Read),
    /// Store a part of a file, and answer with [`TaskEnd::Written`].
    Write {
        /// The digest that the file must have.
        file: Digest,
        /// Where the part starts. At 0 the file starts again.
        offset: u64,
        /// The part.
        bytes: Vec<u8>,
        /// Whether it completes the file.
        is_last: bool,
    },
}

/// How a [`Task`] has ended.
#[derive(Clone, Debug)]
pub enum TaskEnd {
    /// The disk has taken or refused a store.
    Persisted,
    /// An order's terms, or why it is not valid here.
    Verified(Digest, Result<Terms, String>),
    /// The end of an operation.
    Operation(HandlerName, Version, Operation, OperationEnd),
    /// The size of the file and the part that was asked for; `None` if there is no such file.
    Read(Read, Option<(u64, Vec<u8>)>),
    /// The part of this file is stored, or not.
    Written(Digest, Result<(), WriteError>),
}
