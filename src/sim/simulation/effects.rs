//! Carries out each [`Output`] of a node, as the daemon's driver does.

use std::time::Duration;

use picored_core::node::{Input, Notice, Output};
use picored_core::protocol::envelope::MAX_DATAGRAM;
use picored_core::protocol::node_state::AppState;
use picored_core::types::event::{DeliveryId, Outcome};
use picored_core::types::role::{ProviderAccess, ProviderLocation, Verification};
use picored_core::types::stored_delivery::StoredDelivery;

use super::Simulation;
use crate::disk::{Disk, DiskState};
use crate::machine::Arrival;
use crate::measure::Truth;
use crate::network::{Datagram, Kind};
use crate::trace::What;

/// How long a disk takes to write the values or the turns.
const WRITE_VALUES: Duration = Duration::from_millis(2);

impl Simulation {
    pub(super) fn effect(&mut self, machine: usize, output: Output) {
        if let Some(fingerprint) = &mut self.fingerprint {
            fingerprint.add_output(self.now, machine, &output);
        }

        match output {
            Output::Send { to, data } => {
                let state = &self.machines[machine];
                let from = state.kept_address.map_or(state.address, |(kept, _)| kept);
                self.send(machine, Datagram { from, to, data });
            }
            Output::Dial { .. } | Output::Frame { .. } | Output::Listen { .. } | Output::Close { .. } => {
                self.on_stream(machine, output);
            }
            // No name has an address, unless a test answers with `Input::Resolved`.
            Output::Resolve { name, port } => self.look_up_seed(machine, name, port),
            Output::LookUpRecord(name) => self.look_up_record(machine, name),
            Output::Check { number, app } => self.check(machine, number, &app),
            Output::AskWitness { number, app } => self.ask_witness(machine, number, &app),
            Output::Observe { number, app } => self.observe(machine, number, &app),
            Output::Visit(visit) => self.visit(machine, &visit),
            Output::EndCheck { number } => self.checks.cancelled.push((machine, number)),
            Output::Version(handler, task) => self.do_version_task(machine, handler, *task),
            Output::Invoke(run) => self.start_run(machine, run),
            Output::ReadAccess(handler) => {
                if let Some(token) = self.handlers.tokens.get(&machine) {
                    let location = match self.handlers.provider_at {
                        Some((host, _)) if host == machine => ProviderLocation::Here,
                        Some((_, address)) => ProviderLocation::At(address),
                        None => ProviderLocation::Unknown,
                    };
                    let has_declared_reads = !self.handlers.lacks_declared_reads;
                    let access = ProviderAccess { token: Some(*token), has_declared_reads, location };
                    self.schedule_input(machine, Duration::ZERO, Input::Access(handler, access));
                }
            }
            Output::Verify(handler, events, _) => {
                self.handlers.dry_runs.extend(events.iter().map(|_| machine));
                let result = match self.handlers.is_revoked(machine) {
                    true => Verification::Failed("status 401".into()),
                    false => Verification::Reached,
                };
                self.schedule_input(machine, self.run_takes, Input::Verified(handler, result));
            }
            Output::Rollout(task) => self.start_task(machine, *task),
            Output::MaintenanceDone { result, .. } => self.remote_maintenance.push(*result),
            Output::JobVerdict { verdict, .. } => self.on_job_verdict(machine, verdict),
            Output::RaiseGeneration(generation) => {
                let disk = &mut self.machines[machine].disk;
                disk.generation = generation.max(disk.generation);
            }
            Output::Remember(members) => {
                self.machines[machine].disk.is_newcomer = false;
                self.persist(machine, |disk| disk.remembered = members);
            }
            Output::PersistGone(gone) => self.persist(machine, |disk| disk.gone = gone),
            Output::KeepClaimed(claimed) => self.persist(machine, |disk| disk.claimed = claimed),
            Output::KeepReceipts(receipts) => self.persist(machine, |disk| disk.receipts = receipts),
            Output::KeepNotified(notified) => self.persist(machine, |disk| disk.notified = notified),
            Output::PersistFeeds(feeds) => self.persist(machine, |disk| disk.feeds = feeds),
            Output::PersistAgreements(agreements) => self.persist(machine, |disk| disk.agreements = agreements),
            Output::PersistPorts(ports) => self.persist(machine, |disk| disk.ports = ports),
            Output::PersistProven(proven) => self.persist(machine, |disk| disk.proven = proven),
            Output::Maintain(apps) => self.persist(machine, |disk| disk.maintained = apps),
            Output::Hold(held) => self.persist(machine, |disk| disk.held = held),
            Output::Keep(delivery) => {
                let id = delivery.id();
                let before = self.machines[machine].disk.deliveries.get(&id);
                if delivery.outcome == Outcome::Retry && before.is_some_and(|it| it.outcome != Outcome::Retry) {
                    self.record_redelivery(machine, &id);
                }
                self.oracle.events.on_persisted(&delivery);
                self.note(Some(machine), What::Persisted(id.clone()));
                self.persist(machine, move |disk| drop(disk.deliveries.insert(id, StoredDelivery::clone(&delivery))));
            }
            Output::PersistRole(handler, role) => self.persist(machine, move |disk| match role {
                Some(role) => drop(disk.roles.insert(handler, *role)),
                None => drop(disk.roles.remove(&handler)),
            }),
            Output::Settled(id) => self.persist(machine, move |disk| drop(disk.deliveries.remove(&id))),
            Output::PersistValues { digest, store } => {
                self.persist(machine, |disk| disk.values = *store);
                self.answer_write(machine, |is_saved| Input::ValuesPersisted { digest, is_saved });
            }
            Output::PersistTurns(turns) => {
                // The node repeats this write itself.
                if self.machines[machine].disk.state != DiskState::Full {
                    self.persist(machine, |disk| disk.turns = *turns);
                }
                self.answer_write(machine, |is_saved| Input::TurnsPersisted { is_saved });
            }
            Output::Notice(notice) => self.notice(machine, notice),
            Output::Left => {
                self.fault(Some(machine), "has left");
                self.machines[machine].has_left = true;
                self.end(machine, false);
            }
        }
    }

    /// Writes to a disk without telling the node whether that worked.
    fn persist(&mut self, machine: usize, change: impl FnOnce(&mut Disk) + 'static) {
        self.machines[machine].persist(change);
    }

    /// Reports whether a write has worked. A stalled disk answers when it works again.
    fn answer_write(&mut self, machine: usize, answer: impl FnOnce(bool) -> Input) {
        match self.machines[machine].disk.state {
            DiskState::Stalled => self.machines[machine].stalled.push(answer(true)),
            state => self.schedule_input(machine, WRITE_VALUES, answer(state == DiskState::Working)),
        }
    }

    /// Lets a dead letter run after newer deliveries, and end once more.
    fn record_redelivery(&mut self, machine: usize, id: &DeliveryId) {
        self.ended.remove(&(machine, self.machines[machine].life, id.clone()));
        self.runs
            .retain(|(other, _, key), (_, still_runs)| *still_runs || (*other, &key.handler) != (machine, &id.handler));
    }

    fn send(&mut self, machine: usize, datagram: Datagram) {
        let length = datagram.data.len();
        assert!(length <= MAX_DATAGRAM, "a datagram has {length} bytes");
        self.network.traffic.datagrams += 1;
        if let Some(captured) = &mut self.network.captured {
            captured.push(datagram.clone());
        }
        let target = self.addresses.get(&datagram.to).copied();
        let arrivals = self.network.carry(self.now, &mut self.rng, (machine, target), Kind::Datagram, length);
        let copies = std::iter::repeat_n(datagram, arrivals.iter().flatten().count());
        for (at, datagram) in arrivals.into_iter().flatten().zip(copies) {
            self.arrivals.push(at, Arrival::Datagram(datagram));
        }
    }

    fn notice(&mut self, machine: usize, notice: Notice) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        let mut mistake = None;
        match &notice {
            Notice::Event(event) => {
                let subject = event.member.as_ref().and_then(|name| self.names.get(name));
                if let Some(subject) = subject {
                    mistake = self.measures.on_event(&truth, machine, *subject, event);
                }
            }
            Notice::Rejoined { .. } | Notice::Renewed { .. } => self.measures.on_renewal(),
            Notice::Health { app, state, .. } => {
                let is_down = *state == AppState::Down;
                // The first verdict after a start is no news if it is the same as before.
                if is_down != self.machines[machine].calls_app_down {
                    self.measures.on_verdict(&truth, machine, app, *state);
                }
                self.machines[machine].calls_app_down = is_down;
            }
            Notice::Ended { delivery, outcome, .. } if !matches!(outcome, Outcome::Retry | Outcome::Waiting) => {
                let life = self.machines[machine].life;
                self.open.remove(&(machine, life, delivery.id.clone()));
                if !self.ended.insert((machine, life, delivery.id.clone())) {
                    self.measures.on_double_outcome();
                    mistake = Some(What::Wrong(format!("{} ends for the second time", delivery.id)));
                }
            }
            Notice::Turn { phase, .. } => self.oracle.on_turn_phase(&truth, machine, *phase),
            Notice::Rollout { handler, sequence, phase, .. } => {
                mistake = self.oracle.on_phase(&truth, machine, (handler.clone(), *sequence, *phase)).map(What::Broken);
            }
            _ => {}
        }
        self.note(Some(machine), What::Notice(notice));
        if let Some(mistake) = mistake {
            self.note(Some(machine), mistake);
        }
    }
}
