//! The driver's part in the life cycle of handlers. Compiling takes no time, and only upgrades are pinned.

use picored_core::lifecycle::{Authority, Candidate, Event, Origin, Request, RequestError, Takeover, Task};
use picored_core::node::Input;
use picored_core::permissions::lock::{Consent, Locked};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

use super::Simulation;
use crate::disk::{DiskState, NO_SPACE};
use crate::handlers::{Component, Role, Slot, version};

impl Simulation {
    /// `picored handler upgrade` with the version that has this mark.
    pub fn upgrade(&mut self, machine: usize, handler: &HandlerName, mark: u8) {
        self.fault(Some(machine), format!("is told to upgrade {handler} to {mark}"));
        self.send_version_event(machine, handler, Event::Request(Request::Upgrade(mark.into(), Consent::SameRights)));
    }

    /// `picored handler rollback`.
    pub fn roll_back(&mut self, machine: usize, handler: &HandlerName) {
        self.fault(Some(machine), format!("is told to roll {handler} back"));
        self.send_version_event(machine, handler, Event::Request(Request::Rollback(0)));
    }

    /// A reload that gives a handler the version with this mark, which has no fallback.
    pub fn reload_version(&mut self, machine: usize, handler: &HandlerName, mark: u8) {
        self.replace(machine, handler, mark, (Takeover::Load, self.lock(machine, handler)));
    }

    /// Ends a compilation that was hanging, with the machine's present component.
    pub fn finish_loading(&mut self, machine: usize, handler: &HandlerName) {
        match self.slot(machine, handler).hanging.take() {
            Some(number) => self.prepare(machine, handler, number, Origin::Section),
            None => self.send_version_event(machine, handler, Event::Request(Request::Load)),
        }
    }

    /// Loads the handlers of a machine that have no version yet, and forgets those that it has no more.
    pub(super) fn load_missing(&mut self, machine: usize) {
        let names: Vec<_> = self.machines[machine].handlers.iter().map(|handler| handler.name.clone()).collect();
        self.handlers.slots.retain(|(other, name), _| *other != machine || names.contains(name));
        if names.iter().any(|name| self.handlers.running(machine, name).is_none()) {
            self.tell(machine, Input::LoadHandlers);
        }
    }

    pub(super) fn replace(
        &mut self,
        machine: usize,
        handler: &HandlerName,
        mark: u8,
        (takeover, authority): (Takeover, Authority),
    ) {
        let found = Ok(self.offer(machine, handler, version(mark), false));
        self.send_version_event(machine, handler, Event::Replaced { takeover, found, authority });
    }

    pub(super) fn do_version_task(&mut self, machine: usize, handler: HandlerName, task: Task) {
        let (slot, disk) =
            (self.handlers.slots.entry((machine, handler.clone())).or_default(), &mut self.machines[machine].disk);
        match task {
            Task::Prepare { number, origin } => self.prepare(machine, &handler, number, origin),
            Task::Store(locked, _) => {
                let is_written = disk.state == DiskState::Working;
                if is_written {
                    disk.locks.insert(handler.clone(), *locked);
                }
                self.send_version_event(
                    machine,
                    &handler,
                    Event::Stored(is_written.then_some(()).ok_or(NO_SPACE.into())),
                );
            }
            Task::EndProbation => disk.locks.get_mut(&handler).into_iter().for_each(|locked| locked.probation = None),
            Task::Switch { kept } => (slot.current, slot.kept) = (slot.offered.take(), kept),
            Task::Stop(_) => (slot.current, slot.kept) = (None, None),
            Task::Answer(_, result) => self.handlers.answers.push(result),
            Task::Release { .. } => slot.offered = None,
        }
    }

    fn prepare(&mut self, machine: usize, handler: &HandlerName, number: u64, origin: Origin) {
        let disk = &self.machines[machine].disk;
        let ordered = disk.orders.applied.get(handler).map(|it| self.rollouts.mark(*it));
        let Locked { pinned, before, earlier, .. } = disk.locks.get(handler).cloned().unwrap_or_default();
        let configured = self.handlers.components.get(&machine).copied().unwrap_or(Component::Marked(1));
        let authority = if ordered.is_some() { Authority::Order } else { self.lock(machine, handler) };
        let pin = match origin {
            Origin::Before => before,
            Origin::Earlier => earlier.and_then(|it| it.pin),
            _ => pinned.clone(),
        };
        let found = match (origin, ordered, pin, configured) {
            (Origin::Upload(mark), ..) => Ok((version(mark as u8), true)),
            (Origin::Kept, ..) => Ok((self.slot(machine, handler).kept.expect("a version was kept"), false)),
            (_, Some(mark), ..) => Ok((version(mark), false)),
            (_, _, Some(pin), _) => Ok((pin.sha256, true)),
            (Origin::Before, ..) if pinned.is_none() => {
                Err(RequestError::Conflict("there is nothing to go back to".into()))
            }
            (.., Component::Marked(mark)) => Ok((version(mark), false)),
            (.., Component::Broken) => Err(RequestError::Unfit("broken".into())),
            (.., Component::Hanging) => return self.slot(machine, handler).hanging = Some(number),
        };
        let found = found.map(|(version, is_pinned)| Some(self.offer(machine, handler, version, is_pinned)));
        self.send_version_event(machine, handler, Event::Prepared { number, found, authority });
    }

    fn offer(&mut self, machine: usize, handler: &HandlerName, version: Digest, is_pinned: bool) -> Candidate {
        self.slot(machine, handler).offered = Some(version);
        let is_notifier = self.machines[machine].handler(handler).is_some_and(|it| Role::of(it) == Role::Notifier);
        Candidate { is_pinned, is_notifier, ..Candidate::unpinned(version) }
    }

    fn slot(&mut self, machine: usize, handler: &HandlerName) -> &mut Slot {
        self.handlers.slots.entry((machine, handler.clone())).or_default()
    }

    fn lock(&self, machine: usize, handler: &HandlerName) -> Authority {
        Authority::Lock(Ok(self.machines[machine].disk.locks.get(handler).cloned().unwrap_or_default()))
    }

    fn send_version_event(&mut self, machine: usize, handler: &HandlerName, event: Event) {
        self.tell(machine, Input::Version(handler.clone(), Box::new(event)));
    }
}
