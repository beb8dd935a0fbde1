//! Owns this node's part in rollouts: replicates signed orders, and takes each from staging to its end.
//!
//! There is no coordinator. Each node reports the orders that it has and its own progress, and fetches the reports of
//! the others (`transfer`). Phases only grow, and merge by their maximum (`replicate`). Any node advances a phase when
//! the reports of a majority allow it (`advance`, `probation`), so a rollout does not depend on the node that took the
//! order.
//!
//! A member can lie about a phase, but an order counts only after the shell has verified its signature.
//!
//! A node state has only the digest of its node's report, so orders and components travel only when a node lacks them.
//! Signed sections replace those of the config in the daemon's memory, and bypass `picored.lock`.

mod advance;
mod probation;
mod replicate;
mod status;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;

use self::probation::Ballot;
use self::replicate::Check;
use self::transfer::Transfer;
use crate::boundary::Output;
use crate::boundary::effect::{Outbox, RolloutNews};
use crate::boundary::rollout::{Probation, Store, Task, TaskEnd, Terms, Trust};
use crate::cluster::known::Known;
use crate::protocol::rollout::{Item, MAX_ROLLOUTS, Record, Report, Version};
use crate::types::digest::Digest;
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{Phase, Step};
use crate::types::time::Instant;

/// Why a node does not take an operator's order.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The node may not know the newest orders.
    #[error("this server sees no majority of its cluster: see `picored status`, or run the command on another server")]
    NoQuorum,
    /// The order is not the newest.
    #[error(
        "the order has the sequence number {sequence}, but the cluster is at {highest} already: nothing was changed. \
         Run the command again to sign a new order"
    )]
    Outdated {
        /// The order's number.
        sequence: u64,
        /// The highest known number.
        highest: u64,
    },
    /// The order's fallback may not be what runs when the order takes over.
    #[error("another rollout of {0} is under way: see `picored handler list`, and try again when it has ended")]
    Busy(HandlerName),
    /// There is no room for another handler.
    #[error("a cluster can have orders for at most {MAX_ROLLOUTS} handler names: reuse the name of a removed handler")]
    TooMany,
}

/// What rollouts need from the other owners.
pub(crate) struct Facts<'a> {
    pub(crate) leader: Option<&'a NodeName>,
    pub(crate) has_quorum: bool,
    /// How many nodes count for a majority, whether they are up or not.
    pub(crate) voters: usize,
}

/// One order, and this node's progress with it.
#[derive(Debug)]
struct Rollout {
    terms: Terms,
    record: Record,
    /// When this node learned of the phase.
    since: Instant,
    step: Step,
    /// When and why this node has refused.
    refusal: Option<(Instant, String)>,
    /// The file that is being fetched, and its maximum size.
    missing: Option<(Digest, u64)>,
    is_applying: bool,
    ballot: Ballot,
}

impl Rollout {
    fn new(now: Instant, terms: Terms, record: Record) -> Self {
        let (step, ballot) = (Step::Waiting, Ballot::default());
        Self { terms, record, since: now, step, refusal: None, missing: None, is_applying: false, ballot }
    }

    fn version(&self) -> Version {
        self.record.version()
    }

    fn set_step(&mut self, step: Step) {
        (self.step, self.refusal, self.missing, self.is_applying) = (step, None, None, false);
    }
}

/// Each handler has a committed order, one that is not committed, or both.
type Key = (HandlerName, bool);

fn key(handler: &HandlerName, record: &Record) -> Key {
    (handler.clone(), record.phase.is_committed())
}

/// All orders that this node knows.
#[derive(Debug)]
pub(crate) struct Rollouts {
    is_enabled: bool,
    /// Whether this node has followed the members' orders once since its start, or has stopped waiting for that.
    has_caught_up: bool,
    rollouts: BTreeMap<Key, Rollout>,
    /// Stored orders that no key of the config has signed. They count again if the key returns.
    distrusted: Vec<(Terms, Record)>,
    applied: BTreeMap<HandlerName, Version>,
    /// The handlers whose applied version must be prepared again.
    damaged: BTreeSet<HandlerName>,
    /// Orders that members report and this node has not adopted.
    checks: BTreeMap<Digest, Check>,
    /// The digest of this node's report.
    digest: Option<u64>,
    /// This node's report and those of the active members, by digest.
    reports: BTreeMap<u64, Report>,
    /// The digest of the last report that has arrived from each of them. It counts until the next one is fetched.
    heard: BTreeMap<NodeName, u64>,
    transfers: BTreeMap<Item, Transfer>,
    /// The orders on probation whose fallback was failing or is gone.
    without_way_back: BTreeSet<Digest>,
    /// What the dispatcher was told last.
    news: RolloutNews,
    /// When [`Self::advance`] has to be called, even if no member changes.
    due: Option<Instant>,
    is_unsaved: bool,
    /// The number of stores that are being written.
    saving: usize,
    /// The handlers whose switch a crash would undo.
    unsaved_switches: BTreeSet<HandlerName>,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Rollouts {
    pub(crate) fn new(rng: StdRng) -> Self {
        Self {
            is_enabled: false,
            has_caught_up: false,
            rollouts: BTreeMap::new(),
            distrusted: Vec::new(),
            applied: BTreeMap::new(),
            damaged: BTreeSet::new(),
            checks: BTreeMap::new(),
            digest: None,
            reports: BTreeMap::new(),
            heard: BTreeMap::new(),
            transfers: BTreeMap::new(),
            without_way_back: BTreeSet::new(),
            news: RolloutNews::default(),
            due: None,
            is_unsaved: false,
            saving: 0,
            unsaved_switches: BTreeSet::new(),
            rng,
            out: Outbox::default(),
        }
    }

    /// Takes the store from the disk. Its orders count after [`Self::trust`].
    pub(crate) fn restore(&mut self, store: Store) {
        (self.distrusted, self.applied, self.without_way_back) = (store.orders, store.applied, store.without_way_back);
    }

    /// Follows a new config. The shell has dropped all operations, so they are started again.
    pub(crate) fn trust(&mut self, now: Instant, trust: Trust) {
        let is_trusted = |record: &Record| trust.is_enabled && !trust.distrusted.contains(&record.order);
        let lost = self.rollouts.extract_if(.., |_, rollout| !is_trusted(&rollout.record));
        self.distrusted.extend(lost.map(|(_, rollout)| (rollout.terms, rollout.record)));
        for (terms, record) in std::mem::take(&mut self.distrusted) {
            if is_trusted(&record) {
                self.adopt(now, terms, record);
            } else {
                self.distrusted.push((terms, record));
            }
        }
        self.rollouts.values_mut().for_each(|rollout| rollout.set_step(Step::Waiting));
        self.is_unsaved |= self.applied.extract_if(.., |handler, _| trust.withdrawn.contains(handler)).count() > 0;
        self.checks.clear();
        self.without_way_back.extend(trust.without_way_back);
        (self.is_enabled, self.damaged, self.due) = (trust.is_enabled, trust.damaged, Some(now));
    }

    /// Takes an order that an operator gave to this node, and that the shell has verified. Repeating it changes nothing.
    pub(crate) fn submit(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        (order, terms): (Digest, Terms),
    ) -> Result<(), SubmitError> {
        let (handler, sequence) = (terms.handler.clone(), terms.sequence);
        match self.newest(&handler).map(|rollout| &rollout.record) {
            Some(newest) if newest.order == order => return Ok(()),
            Some(newest) if newest.sequence >= sequence => {
                return Err(SubmitError::Outdated { sequence, highest: newest.sequence });
            }
            Some(newest) if newest.phase == Phase::Staging && terms.probation != Probation::None => {
                return Err(SubmitError::Busy(handler));
            }
            _ if !(known.is_member() && facts.has_quorum) => return Err(SubmitError::NoQuorum),
            _ if !self.has_room_for(&handler) => return Err(SubmitError::TooMany),
            _ => {}
        }
        self.merge(now, terms, Record { sequence, phase: Phase::Staging, order, time: 0, reason: String::new() });
        self.due = Some(now);
        Ok(())
    }

    pub(crate) fn on_task_end(&mut self, known: &Known, now: Instant, end: TaskEnd) {
        match end {
            TaskEnd::Read(read, part) => return self.on_read(known, read, part),
            TaskEnd::Persisted => {
                self.saving = self.saving.saturating_sub(1);
                self.unsaved_switches.retain(|_| self.saving > 0 || self.is_unsaved);
            }
            TaskEnd::Verified(order, terms) => self.on_verified(order, terms),
            TaskEnd::Operation(handler, version, operation, end) => {
                self.on_operation_end(now, &handler, version, operation, end);
            }
            TaskEnd::Written(file, written) => self.on_written(known, now, file, written),
        }
        self.due = Some(now);
    }

    /// The digest for this node's state; `None` if it takes no part in rollouts.
    pub(crate) const fn digest(&self) -> Option<u64> {
        self.digest
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn trusted(&self) -> Vec<(Terms, Record)> {
        self.rollouts.values().map(|rollout| (rollout.terms.clone(), rollout.record.clone())).collect()
    }

    pub(crate) fn store(&self) -> Store {
        let orders = [self.trusted(), self.distrusted.clone()].concat();
        let open = orders.iter().filter(|(_, record)| record.phase == Phase::Probation).map(|(_, record)| record.order);
        let without_way_back = open.filter(|order| self.without_way_back.contains(order)).collect();
        Store { orders, applied: self.applied.clone(), without_way_back }
    }

    /// The orders and components that the shell has to keep.
    pub(crate) fn files(&self) -> BTreeSet<Digest> {
        let mut files: BTreeSet<_> = self.applied.values().map(|version| version.order).collect();
        for (terms, record) in self.store().orders {
            files.insert(record.order);
            files.extend(terms.components.iter().filter(|_| record.phase != Phase::Refused));
        }
        files.extend(self.checks.iter().filter(|(_, check)| check.needs_file()).map(|(order, _)| order));
        files
    }

    /// The handler's order with the highest sequence number.
    fn newest(&self, handler: &HandlerName) -> Option<&Rollout> {
        [false, true].into_iter().find_map(|is_committed| self.rollouts.get(&(handler.clone(), is_committed)))
    }

    fn handlers(&self) -> BTreeSet<&HandlerName> {
        self.rollouts.keys().map(|(handler, _)| handler).collect()
    }

    fn has_room_for(&self, handler: &HandlerName) -> bool {
        self.newest(handler).is_some() || self.handlers().len() < MAX_ROLLOUTS
    }

    fn start(&mut self, task: Task) {
        self.out.output(Output::Rollout(Box::new(task)));
    }
}
