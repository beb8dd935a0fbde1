//! The shell's part in rollouts on the simulated network: files, signatures, compilation and the switch.
//!
//! A component is its mark, repeated. The version that it gives the handler `dns` is 32 such bytes; the config's is 1.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;

use super::{Arrival, Net};
use crate::dispatcher::versions::Takeover;
use crate::node::{Input, Settings, SubmitError};
use crate::types::digest::Digest;
use crate::types::event::EventKind;
use crate::types::name::HandlerName;
use crate::types::rollout::{Job, JobEnd, Probation, Store, Task, TaskEnd, Terms, Trust, Version, WriteError};
use crate::types::time::Instant;

/// Several blocks, and no multiple of a chunk.
const COMPONENT_BYTES: usize = 300_001;

#[derive(Default)]
pub(crate) struct Shell {
    /// The orders that the operator has signed, with the marks of their target and fallback.
    signed: BTreeMap<Digest, (Terms, [u8; 2])>,
    pub(crate) files: BTreeMap<(usize, Digest), Vec<u8>>,
    partial: BTreeMap<(usize, Digest), Vec<u8>>,
    /// The stores of each disk, each with the time from which it survives a crash.
    stores: BTreeMap<usize, Vec<(Instant, Store)>>,
    /// The nodes whose config names no operator key, those that name another one, and those that delegate too little.
    pub(crate) keyless: BTreeSet<usize>,
    pub(crate) other_key: BTreeSet<usize>,
    pub(crate) refusing: BTreeSet<usize>,
    /// The nodes whose compiler never ends.
    pub(crate) hanging: BTreeSet<usize>,
    /// The mark whose dry run fails.
    pub(crate) fails_trial: Option<u8>,
    /// The only kind of event on which [`Net::bad_version`] fails.
    pub(crate) fails_only_on: Option<EventKind>,
    /// Whether the orders add a handler, so that its first success ends probation.
    pub(crate) is_new_handler: bool,
    /// Each job so far, with its node.
    pub(crate) jobs: Vec<(usize, Job)>,
}

pub(crate) fn component(mark: u8) -> Vec<u8> {
    vec![mark; COMPONENT_BYTES]
}

impl Net {
    /// Starts a node that takes part in rollouts, or restarts it.
    pub(crate) fn start_with_orders(&mut self, slot: usize, change: impl FnOnce(&mut Settings)) {
        let store = self.shell.stores.get(&slot).and_then(|it| it.last()).map(|(_, it)| it.clone()).unwrap_or_default();
        let mark = store.applied.values().next().map_or(1, |version| self.mark(*version));
        self.components.insert(slot, mark);
        self.start_with(slot, change);
        let (now, trust) = (self.now(), Trust { is_enabled: !self.shell.keyless.contains(&slot), ..Trust::default() });
        self.slots[slot].node.as_mut().unwrap().restore_orders(now, store, trust);
        self.drain(slot);
    }

    /// Drops the stores that the disk of a killed node does not have yet.
    pub(super) fn lose_unwritten_orders(&mut self, slot: usize) {
        self.shell.stores.entry(slot).or_default().retain(|(written, _)| *written <= self.now);
    }

    /// Signs an order for the component with the first mark, which falls back to the second.
    pub(crate) fn sign(&mut self, sequence: u64, marks: [u8; 2]) -> Digest {
        let (order, terms) = self.order(sequence, marks);
        self.shell.signed.insert(Digest::of(&order), (terms, marks));
        Digest::of(&order)
    }

    fn order(&self, sequence: u64, marks: [u8; 2]) -> (Vec<u8>, Terms) {
        let components = marks.map(|mark| Digest::of(&component(mark))).into();
        let probation = if self.shell.is_new_handler { Probation::FirstRun } else { Probation::Full };
        let terms = Terms { handler: "dns".parse().unwrap(), sequence, probation, components };
        (format!("{sequence} {marks:?}").into_bytes(), terms)
    }

    /// Gives a node an order and its component. The node believes its own shell, even if nobody has signed the order.
    pub(crate) fn submit(&mut self, slot: usize, sequence: u64, marks: [u8; 2]) -> Result<(), SubmitError> {
        let ((order, terms), now) = (self.order(sequence, marks), self.now());
        let digest = Digest::of(&order);
        self.shell.files.extend([order, component(marks[0])].map(|bytes| ((slot, Digest::of(&bytes)), bytes)));
        let submitted = self.slots[slot].node.as_mut().unwrap().submit_order(now, digest, terms);
        self.drain(slot);
        submitted
    }

    fn mark(&self, version: Version) -> u8 {
        self.shell.signed[&version.order].1[usize::from(version.is_fallback)]
    }

    pub(super) fn on_rollout_task(&mut self, slot: usize, task: Task) {
        let (end, ms) = match task {
            Task::Persist(store) => {
                let ms = self.rng.random_range(1..200);
                self.shell.stores.entry(slot).or_default().push((self.now + Duration::from_millis(ms), store));
                (TaskEnd::Persisted, ms)
            }
            Task::Verify(order) => {
                assert!(self.shell.files.contains_key(&(slot, order)));
                let signed = self.shell.signed.get(&order).filter(|_| !self.shell.other_key.contains(&slot));
                (TaskEnd::Verified(order, signed.map(|(terms, _)| terms.clone()).ok_or("unknown key".into())), 1)
            }
            Task::Job(_, version, _) if !self.shell.signed.contains_key(&version.order) => return,
            Task::Job(..) if self.shell.hanging.contains(&slot) => return,
            Task::Job(handler, version, job) => {
                self.shell.jobs.push((slot, job));
                let end = self.do_job(slot, &handler, version, job);
                let ms = if (job, &end) == (Job::Prepare, &JobEnd::Done) { self.rng.random_range(5..400) } else { 0 };
                (TaskEnd::Job(handler, version, job, end), ms)
            }
            Task::Read(read) => {
                let part = self.shell.files.get(&(slot, read.file)).map(|bytes| {
                    (bytes.len() as u64, bytes.iter().skip(read.offset as usize).take(read.length).copied().collect())
                });
                (TaskEnd::Read(read, part), 1)
            }
            Task::Write { file, offset, bytes, is_last } => {
                let partial = self.shell.partial.entry((slot, file)).or_default();
                partial.truncate(offset as usize);
                assert_eq!(partial.len() as u64, offset, "parts come in order");
                partial.extend(bytes);
                let is_altered = is_last && Digest::of(partial) != file;
                if is_last && !is_altered {
                    self.shell.files.insert((slot, file), std::mem::take(partial));
                }
                (TaskEnd::Written(file, if is_altered { Err(WriteError::Altered) } else { Ok(()) }), 1)
            }
        };
        let (life, input) = (self.slots[slot].life, Input::Rollout(Box::new(end)));
        self.arrivals.push(self.now + Duration::from_millis(ms), Arrival::Stream { node: slot, life, input });
    }

    fn do_job(&mut self, slot: usize, handler: &HandlerName, version: Version, job: Job) -> JobEnd {
        let mark = self.mark(version);
        let file = Digest::of(&component(mark));
        match job {
            Job::Prepare if self.shell.refusing.contains(&slot) => JobEnd::Refused("not delegated".into()),
            Job::Prepare if mark != 1 && !self.shell.files.contains_key(&(slot, file)) => {
                JobEnd::Missing { file, max_bytes: COMPONENT_BYTES as u64 }
            }
            Job::Try if self.shell.fails_trial == Some(mark) => JobEnd::Refused("the dry run failed".into()),
            Job::Prepare | Job::Try => JobEnd::Done,
            Job::Apply => {
                let (handler, version) = (handler.clone(), Digest::new([mark; 32]));
                self.versions.insert(slot, vec![version]);
                self.handle(slot, Input::HandlerReady { handler, version, takeover: Takeover::Rollout });
                JobEnd::Done
            }
        }
    }
}
