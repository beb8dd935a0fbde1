//! The driver's part in rollouts: files, signatures, compilation and the switch.
//!
//! A component is its mark, repeated, and gives its handler the [`version`] with that mark.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::boundary::rollout::{Operation, OperationEnd, Probation, Store, Task, TaskEnd, Terms, WriteError};
use picored_core::lifecycle::{Authority, Takeover};
use picored_core::node::{Input, SubmitError};
use picored_core::protocol::rollout::Version;
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use rand::RngExt;

use super::Simulation;
use crate::disk::{Disk, DiskState, NO_SPACE};
use crate::machine::Arrival;

/// Several blocks, and no multiple of a chunk.
const COMPONENT_BYTES: usize = 300_001;

/// An operator's order to replace a handler.
#[derive(Clone, Debug)]
pub struct Order {
    /// The handler.
    pub handler: HandlerName,
    /// The sequence number.
    pub sequence: u64,
    /// The marks of the new version and of the fallback.
    pub marks: [u8; 2],
    /// For how long failures lead back to the fallback.
    pub probation: Probation,
}

impl Order {
    fn bytes(&self) -> Vec<u8> {
        format!("{self:?}").into_bytes()
    }

    fn terms(&self) -> Terms {
        let components = self.marks.map(|mark| Digest::of(&component(mark))).into();
        Terms { handler: self.handler.clone(), sequence: self.sequence, probation: self.probation, components }
    }
}

/// The bytes of the component with this mark.
pub fn component(mark: u8) -> Vec<u8> {
    vec![mark; COMPONENT_BYTES]
}

/// The signed orders, and the faults that rollouts meet.
#[derive(Debug, Default)]
pub struct Rollouts {
    signed: BTreeMap<Digest, Order>,
    /// The machines whose config names no operator key, from their next start on.
    pub keyless: BTreeSet<usize>,
    /// The machines whose config names another key.
    pub other_key: BTreeSet<usize>,
    /// The machines whose config delegates too little.
    pub refusing: BTreeSet<usize>,
    /// The machines whose operations never end.
    pub hanging: BTreeSet<usize>,
    /// The mark whose dry run fails.
    pub fails_trial: Option<u8>,
    /// Each operation so far, with its machine.
    pub operations: Vec<(usize, Operation)>,
}

impl Rollouts {
    /// Signs an order with the operator's key, and returns its digest.
    pub fn sign(&mut self, order: &Order) -> Digest {
        let digest = Digest::of(&order.bytes());
        self.signed.insert(digest, order.clone());
        digest
    }

    /// The mark of the version that an order's target or fallback stands for.
    pub fn mark(&self, version: Version) -> u8 {
        self.signed[&version.order].marks[usize::from(version.is_fallback)]
    }
}

impl Simulation {
    /// Gives a node an order and its component. The node believes its own driver, even if nobody has signed the order.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn submit(&mut self, machine: usize, order: &Order) -> Result<(), SubmitError> {
        self.fault(Some(machine), format!("is given {order:?}"));
        let files = [order.bytes(), component(order.marks[0])].map(|bytes| (Digest::of(&bytes), bytes));
        let digest = files[0].0;
        self.machines[machine].disk.blobs.extend(files);
        self.with_node(machine, |node, now| node.submit_order(now, digest, order.terms()))
    }

    pub(super) fn start_task(&mut self, machine: usize, task: Task) {
        let (rollouts, disk) = (&mut self.rollouts, &mut self.machines[machine].disk);
        let (end, ms) = match task {
            Task::Persist(_) | Task::Write { .. } if disk.state == DiskState::Stalled => return,
            Task::Persist(store) => return self.persist_orders(machine, store),
            Task::Verify(order) => {
                assert!(disk.blobs.contains_key(&order), "only stored orders are verified");
                let signed = rollouts.signed.get(&order).filter(|_| !rollouts.other_key.contains(&machine));
                (TaskEnd::Verified(order, signed.map(Order::terms).ok_or("unknown key".into())), 1)
            }
            Task::Operation(_, version, _) if !rollouts.signed.contains_key(&version.order) => return,
            Task::Operation(..) if rollouts.hanging.contains(&machine) => return,
            Task::Operation(handler, version, operation) => {
                rollouts.operations.push((machine, operation));
                let end = self.do_operation(machine, &handler, version, operation);
                let ms = if (operation, &end) == (Operation::Prepare, &OperationEnd::Done) {
                    self.rng.random_range(5..400)
                } else {
                    0
                };
                (TaskEnd::Operation(handler, version, operation, end), ms)
            }
            Task::Read(read) => {
                let part = disk.blobs.get(&read.file).map(|bytes| {
                    (bytes.len() as u64, bytes.iter().skip(read.offset as usize).take(read.length).copied().collect())
                });
                (TaskEnd::Read(read, part), 1)
            }
            Task::Write { file, offset, bytes, is_last } => {
                (TaskEnd::Written(file, write_part(disk, file, offset, bytes, is_last)), 1)
            }
        };
        self.schedule_input(machine, Duration::from_millis(ms), Input::Rollout(Box::new(end)));
    }

    /// Starts to write a store. A crash before the write has ended loses it.
    fn persist_orders(&mut self, machine: usize, store: Store) {
        let state = &mut self.machines[machine];
        state.writes_until = state.writes_until.max(self.now + Duration::from_millis(self.rng.random_range(1..200)));
        self.arrivals.push(state.writes_until, Arrival::OrdersWritten { machine, life: state.life, store });
    }

    pub(super) fn end_persist_orders(&mut self, machine: usize, store: Store) {
        self.machines[machine].persist(|disk| disk.orders = store);
        self.tell(machine, Input::Rollout(Box::new(TaskEnd::Persisted)));
    }

    fn do_operation(
        &mut self,
        machine: usize,
        handler: &HandlerName,
        ordered: Version,
        operation: Operation,
    ) -> OperationEnd {
        let mark = self.rollouts.mark(ordered);
        let file = Digest::of(&component(mark));
        match operation {
            Operation::Prepare if self.rollouts.refusing.contains(&machine) => {
                OperationEnd::Refused("not delegated".into())
            }
            Operation::Prepare if mark != 1 && !self.machines[machine].disk.blobs.contains_key(&file) => {
                OperationEnd::Missing { file, max_bytes: COMPONENT_BYTES as u64 }
            }
            Operation::Try if self.rollouts.fails_trial == Some(mark) => {
                OperationEnd::Refused("the dry run failed".into())
            }
            Operation::Prepare | Operation::Try => OperationEnd::Done,
            Operation::Apply => {
                let takeover = if ordered.is_fallback { Takeover::Rollback } else { Takeover::Rollout };
                self.replace(machine, handler, mark, (takeover, Authority::Order));
                OperationEnd::Done
            }
        }
    }
}

fn write_part(disk: &mut Disk, file: Digest, offset: u64, bytes: Vec<u8>, is_last: bool) -> Result<(), WriteError> {
    if disk.state == DiskState::Full {
        return Err(WriteError::Disk(NO_SPACE.into()));
    }
    let partial = disk.partial_blobs.entry(file).or_default();
    partial.truncate(offset as usize);
    assert_eq!(partial.len() as u64, offset, "parts come in order");
    partial.extend(bytes);
    if is_last {
        let whole = std::mem::take(partial);
        if Digest::of(&whole) != file {
            return Err(WriteError::Altered);
        }
        disk.blobs.insert(file, whole);
    }
    Ok(())
}
