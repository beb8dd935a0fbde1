//! What nodes tell each other about signed orders, and the chunks in which reports and files travel.
//!
//! A node state has only the digest of its node's report. Reports, orders and components are all fetched by digest,
//! so no sender has to be trusted for their content. Only the [`Phase`] of an order is taken on trust.

use serde::{Deserialize, Serialize};

use crate::protocol::wire::{self, Later, Wire};
use crate::types::digest::Digest;
use crate::types::name::HandlerName;
use crate::types::status::{Phase, Step};

/// The maximum number of handler names with orders, including removed handlers.
pub const MAX_ROLLOUTS: usize = 64;
/// The maximum size of a signed order in bytes.
pub const MAX_ORDER_BYTES: u64 = 64 << 10;
/// The maximum length of a reason in bytes.
pub(crate) const MAX_REASON: usize = 400;
/// The maximum number of orders that a report names as rejected.
pub(crate) const MAX_REJECTED: usize = MAX_ROLLOUTS;
/// The maximum size of a report in bytes: enough for the largest valid one.
pub(crate) const MAX_REPORT_BYTES: u64 = 160 << 10;

/// An order and its phase. Of two records for one handler, the greater one wins.
///
/// The phase ranks above the digest because a signed order can be encoded in more than one way. Otherwise a node could
/// restart the rollout of a confirmed order, and then roll it back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Record {
    /// The order's sequence number.
    pub sequence: u64,
    /// How far it has got.
    pub phase: Phase,
    /// The SHA-256 of the signed order.
    pub order: Digest,
    /// When it was rolled back, in milliseconds since 1970; otherwise 0.
    pub time: u64,
    /// Why it was refused or rolled back.
    pub reason: String,
}

impl Record {
    /// The version that the phase calls for.
    pub fn version(&self) -> Version {
        Version { order: self.order, is_fallback: self.phase == Phase::RolledBack }
    }
}

/// The value of [`Line::failures`] from which on a version is rolled back.
pub(crate) const FAILED: u8 = 3;

/// How a node wants a probation to end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Vote {
    #[default]
    None,
    RollBack,
    Confirm,
}

/// A record, and how far the reporting node has got with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) handler: HandlerName,
    pub(crate) record: Record,
    pub(crate) step: Step,
    /// Why the node refuses the order, or wants it rolled back.
    pub(crate) reason: String,
    /// [`FAILED`] if the new version has failed on this node.
    pub(crate) failures: u8,
    /// Whether a run of that version has succeeded, and none has failed on this node since.
    pub(crate) has_succeeded: bool,
    pub(crate) vote: Vote,
    pub(crate) later: Later,
}

/// Everything that one node says about rollouts. Nodes that have finished have equal reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) lines: Vec<Line>,
    /// Orders of other nodes that this one cannot verify, each with the reason.
    pub(crate) rejected: Vec<(Digest, String)>,
}

impl Report {
    pub(crate) fn encode(&self) -> Vec<u8> {
        wire::bytes(self)
    }

    /// Reads a report, unless it breaks a limit.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let report = Self::read(&mut bytes)?;
        let is_short = |reason: &String| reason.len() <= MAX_REASON;
        let is_valid = report.lines.len() <= 2 * MAX_ROLLOUTS
            && report.rejected.len() <= MAX_REJECTED
            && report.lines.iter().all(|line| is_short(&line.reason) && is_short(&line.record.reason))
            && report.rejected.iter().all(|(_, reason)| is_short(reason));
        is_valid.then_some(report)
    }

    pub(crate) fn line(&self, order: &Digest) -> Option<&Line> {
        self.lines.iter().find(|line| line.record.order == *order)
    }
}

/// Something that is fetched by its digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// A node's report.
    Report(u64),
    /// A signed order or a component.
    File(Digest),
}

/// A part of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The item.
    pub item: Item,
    /// Where the part starts.
    pub offset: u64,
    /// The size of the whole item; `None` if the sender does not have it.
    pub size: Option<u64>,
    /// Whether this chunk ends the answer to a request.
    pub is_last: bool,
    /// The part.
    pub bytes: Vec<u8>,
}

/// The target of an order, or its fallback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The SHA-256 of the signed order.
    pub order: Digest,
    /// Whether the fallback is meant.
    pub is_fallback: bool,
}
