//! Runs handlers. The oracle judges each run when it starts, and the run takes effect when it ends, unless it
//! sends several `requests`.

use std::time::Duration;

use picored_core::config::{Handler, RunOn};
use picored_core::node::{ActionResults, Input, Invocation};
use picored_core::types::digest::Digest;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::role::Contact;
use picored_core::types::time::Instant;
use rand::RngExt;

use super::requests::Progress;
use super::turns::WORK_TAKES;
use super::{Simulation, files};
use crate::disk::{DiskState, NO_SPACE};
use crate::handlers::{ChatMessage, Role, SLOW_RUN, attribute, reads_health};
use crate::machine::Arrival;
use crate::measure::Truth;
use crate::provider::{self, Answer, Api, Asked, RUN_TIMEOUT, Sets};
use crate::trace::{What, listed};

/// A run in progress.
pub(crate) struct Run {
    pub(super) invocation: Box<Invocation>,
    /// The handler's config when the run started.
    handler: Handler,
    version: Option<Digest>,
    pub(super) began: Instant,
    pub(super) answer: Answer,
    /// Whether it calls a rolling action.
    needs_turn: bool,
    /// Whether it has begun offline, and will not connect any more.
    is_doomed: bool,
    /// Set if it changes one DNS record in each request.
    pub(super) progress: Option<Progress>,
}

impl Simulation {
    pub(super) fn start_run(&mut self, machine: usize, invocation: Box<Invocation>) {
        let (life, name) = (self.machines[machine].life, &invocation.delivery.key.handler);
        let handler = self.machines[machine].handler(name).expect("only configured handlers run").clone();
        self.note(Some(machine), What::Run(invocation.clone()));
        let (scope, id) = ((machine, life, invocation.delivery.key.clone()), invocation.delivery.id.clone());
        let before = self.runs.insert(scope, (id.clone(), true));
        // A `reconcile` or an operator's run may go before a queued event.
        let is_queued = invocation.delivery.is_queued;
        let is_in_order = before.is_none_or(|(before, runs)| !runs && (is_queued || before.number <= id.number));
        assert!(is_in_order, "deliveries of a scope run in order, one at a time: {id}");
        self.open.insert((machine, life, id));
        let takes = if self.handlers.slow.contains(&machine) { SLOW_RUN } else { self.run_takes };
        let needs_turn = self.calls_rolling_action(machine, &handler, &invocation);
        // A run keeps trying to connect, and succeeds if the machine is online before the timeout.
        let is_offline = self.machines[machine].is_offline;
        let is_receiver = matches!(Role::of(&handler), Role::Notifier | Role::Webhook);
        let fails_after = self.handlers.connect_timeout.filter(|_| is_offline && is_receiver);
        let takes = fails_after.unwrap_or(takes);
        let answer = match Role::of(&handler) {
            Role::Dns if invocation.is_read_only => Answer::good(if is_offline { RUN_TIMEOUT } else { takes }),
            Role::Dns if is_offline => Answer { takes: RUN_TIMEOUT, ..self.ask_provider(machine, &invocation, takes) },
            Role::Dns => self.ask_provider(machine, &invocation, takes),
            Role::Action => {
                for violation in self.oracle.actions.on_start(self.now, machine, &invocation) {
                    self.note(Some(machine), What::Broken(violation));
                }
                if needs_turn && invocation.has_turn {
                    self.start_rolling_action(machine, &invocation);
                    Answer::good(WORK_TAKES)
                } else {
                    Answer::good(takes)
                }
            }
            Role::Webhook if self.handlers.receiver_failures > 0.0 => {
                let fails = self.rng.random_bool(self.handlers.receiver_failures);
                let takes = Duration::from_millis(self.rng.random_range(100..2000));
                Answer { failure: fails.then(|| RunEnd::Retry("status 503".into())), ..Answer::good(takes) }
            }
            Role::Notifier | Role::Webhook | Role::File | Role::Refusal => Answer::good(takes),
        };
        let is_write = Role::of(&handler) == Role::Dns && !invocation.is_read_only;
        let progress = (is_write && self.provider.api != Api::Sets).then(Progress::default);
        // The provider makes the listing early in the run.
        let first_step = if progress.is_some() && !is_offline { answer.takes / 4 } else { answer.takes };
        let version = self.handlers.running(machine, &handler.name);
        let is_doomed = fails_after.is_some();
        let run =
            Box::new(Run { invocation, handler, version, began: self.now, answer, needs_turn, is_doomed, progress });
        self.arrivals.push(self.now + first_step, Arrival::RunStep { machine, life, run });
    }

    fn ask_provider(&mut self, machine: usize, run: &Invocation, takes: Duration) -> Answer {
        self.measures.on_run();
        let asked = Asked::new(run);
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        let mut violations = self.oracle.judge_additions(&truth, &asked.members());
        for (app, server) in self.zone.losing_ipv4(&asked) {
            violations.extend(self.oracle.judge_last_ipv4(&truth, app, server));
        }
        for mistake in self.oracle.on_run(&truth, machine, &asked.members(), &self.zone.removed_by(&asked)) {
            self.note(Some(machine), What::Wrong(mistake));
        }
        violations.into_iter().for_each(|violation| self.note(Some(machine), What::Broken(violation)));
        if self.provider.refuses_changes && self.zone.is_changed_by(&asked) {
            return Answer::refused(takes);
        }

        let is_change = asked.members().iter().any(|(app, members)| self.record(app) != Some(members));
        let answer = match self.next_write_takes.take_if(|_| is_change) {
            Some(delay) => Answer::late(delay),
            None => provider::answer(&self.moods, &mut self.rng, takes + self.provider.draw_delay()),
        };
        if let Some(after) =
            answer.late.filter(|_| self.provider.api == Api::Sets && !self.run_ends.contains_key(&machine))
        {
            self.arrivals.push(self.now + after, Arrival::Late(asked));
        }
        answer
    }

    pub(super) fn end_run(&mut self, machine: usize, run: &Run) {
        let (delivery, role) = (&run.invocation.delivery, Role::of(&run.handler));
        let end = match self.forced_end(machine, run, role) {
            Some(end @ RunEnd::Done { .. }) => {
                self.apply(machine, run, role);
                end
            }
            Some(failure) => failure,
            None => self.apply(machine, run, role),
        };
        let is_unconnected = self.cannot_connect(machine, run, role);
        let is_done = matches!(end, RunEnd::Done { .. });
        let has_met_outage = role == Role::Webhook && reads_health(&run.handler) && self.handlers.is_page_down;
        match role {
            Role::Dns if is_done => {
                self.writer = Some(machine).filter(|_| !run.invocation.is_read_only).or(self.writer);
            }
            Role::Dns => {
                self.oracle.on_fault(&Truth { now: self.now, machines: &self.machines, network: &self.network });
            }
            Role::Action if end.is_inconclusive() => {}
            Role::Action => {
                self.oracle.actions.on_end(self.now, machine, &run.invocation, is_done);
                if run.needs_turn {
                    self.end_rolling_action(machine, &run.invocation, &end);
                }
                self.oracle
                    .on_action_end(&Truth { now: self.now, machines: &self.machines, network: &self.network }, machine);
            }
            // The receiver has seen nothing of this try.
            Role::Webhook if is_unconnected => {}
            Role::Webhook => self.oracle.events.on_run(self.now, (machine, &run.handler), delivery, &end),
            Role::Notifier | Role::File | Role::Refusal => {}
        }
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if is_done
            && !has_met_outage
            && let Some(violation) = self.oracle.healths.on_run(&truth, (machine, &run.handler), &run.invocation)
        {
            self.note(Some(machine), What::Broken(violation));
        }
        self.runs.insert((machine, self.machines[machine].life, delivery.key.clone()), (delivery.id.clone(), false));
        self.tell(
            machine,
            Input::RunDone {
                id: delivery.id.clone(),
                end,
                took: run.answer.takes,
                version: run.version,
                is_crash: false,
                contact: if is_unconnected { Contact::Failed } else { Contact::Connected },
                has_read_health: reads_health(&run.handler),
                has_met_outage,
                actions: ActionResults { has_failed: role == Role::Action && !is_done, succeeded: Vec::new() },
            },
        );
    }

    fn cannot_connect(&self, machine: usize, run: &Run, role: Role) -> bool {
        run.is_doomed || self.machines[machine].is_offline || role == Role::Dns && self.handlers.is_provider_down
    }

    /// How a run ends because of the fence or a fault, whatever its handler would do.
    pub(super) fn forced_end(&self, machine: usize, run: &Run, role: Role) -> Option<RunEnd> {
        // As the daemon's host does. The oracle judges this rule without reading the origin.
        let has_no_right = run.invocation.delivery.event.origin.needs_leader()
            && self.node(machine).is_some_and(|node| node.acts_until(self.now).is_none());
        // A program that stood still until the run's timeout was over sends nothing more.
        let is_late = self.now > run.began + run.answer.takes.max(RUN_TIMEOUT) + Duration::from_secs(1);
        if !role.is_local() && (is_late || has_no_right && run.handler.run_on == RunOn::One) {
            return Some(RunEnd::Stopped(StopReason::Fenced, "there is no leader".into()));
        }
        if self.cannot_connect(machine, run, role) && !role.is_local() {
            return Some(RunEnd::Retry("timed out while connecting".into()));
        }
        if run.invocation.is_connect_only {
            return Some(RunEnd::Stopped(StopReason::Fenced, "it has only connected".into()));
        }
        let handlers = &self.handlers;
        if handlers.failing.contains(&run.handler.name) {
            return Some(RunEnd::Retry("status 500".into()));
        }
        if role == Role::Notifier {
            return handlers.chat_end.clone();
        }
        if run.needs_turn && !run.invocation.has_turn {
            return Some(RunEnd::Stopped(StopReason::Busy, "it waits for this server's turn".into()));
        }
        let calls_action = role == Role::Action && (run.needs_turn || !self.template.turns.is_rolling(&run.handler));
        if calls_action && handlers.failing_actions.contains(&machine) {
            return Some(RunEnd::Retry("exit status 1".into()));
        }
        let is_affected = handlers.fails_only_on.is_none_or(|kind| kind == run.invocation.delivery.event.kind);
        let of_version = run.version.filter(|_| is_affected).and_then(|version| handlers.bad_versions.get(&version));
        of_version.or_else(|| self.run_ends.get(&machine)).cloned()
    }

    /// Does what the run's handler does, and returns its result.
    fn apply(&mut self, machine: usize, run: &Run, role: Role) -> RunEnd {
        let Run { invocation, handler, answer, .. } = run;
        let done = |changed, attributes| RunEnd::Done { changed, text: String::new(), attributes };
        if matches!(role, Role::Dns | Role::Webhook)
            && !invocation.is_read_only
            && handler.run_on == RunOn::One
            && let Some(violation) = self.oracle.on_request(&self.truth(), machine, &handler.name)
        {
            self.note(Some(machine), What::Broken(violation));
        }
        if matches!(role, Role::Notifier | Role::Webhook) && self.visitors.is_some() {
            let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
            if let Some(violation) = self.oracle.pair.on_report(&truth, machine, invocation) {
                self.note(Some(machine), What::Broken(violation));
            }
        }
        match role {
            Role::Dns if invocation.is_read_only => {
                let asked = Asked::new(invocation);
                let listing = self.provider.list(self.now, &self.zone);
                done(listing.lacks(&asked), listing.attributes(handler, &asked))
            }
            Role::Dns => {
                let asked = Asked::new(invocation);
                let (removed, changed) = self.finish_write(machine, run, &asked);
                if changed && answer.failure.is_none() {
                    self.oracle.events.on_written(self.now, machine, &removed, &asked.members());
                }
                let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
                // The other storms have causes that this oracle does not know, such as maintenance.
                let violation =
                    self.oracle.pair.on_write(&truth, machine, &removed).filter(|_| self.visitors.is_some());
                violation.into_iter().for_each(|violation| self.note(Some(machine), What::Broken(violation)));
                answer.failure.clone().unwrap_or_else(|| done(changed, self.zone.attributes(handler, &asked)))
            }
            Role::Notifier => {
                let text = attribute(invocation, "message").unwrap_or_default().to_owned();
                self.note(Some(machine), What::Said(text));
                self.handlers.chat.push(ChatMessage::new(invocation, self.measures.records().clone()));
                let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
                if handler.run_on == RunOn::One
                    && let Some(violation) = self.oracle.on_message(&truth, machine, invocation)
                {
                    self.note(Some(machine), What::Broken(violation));
                }
                if let Some(violation) = self.oracle.judge_dns_claim(&self.truth(), machine, invocation) {
                    self.note(Some(machine), What::Broken(violation));
                }
                done(true, Vec::new())
            }
            Role::Webhook => answer.failure.clone().unwrap_or_else(|| {
                self.handlers.received.push(invocation.delivery.event.clone());
                done(true, Vec::new())
            }),
            Role::Refusal => self.decide_refusal(machine, &invocation.snapshot),
            Role::File | Role::Action => {
                let (disk, snapshot) = (&mut self.machines[machine].disk, &invocation.snapshot);
                if disk.applied.get(&handler.name).is_some_and(|before| before.revision == snapshot.revision) {
                    done(false, Vec::new())
                } else if role == Role::Action || disk.state == DiskState::Working {
                    if role == Role::File
                        && let Err(reason) =
                            files::reload(disk, invocation, || self.handlers.failing_reloads.remove(&machine))
                    {
                        return RunEnd::Retry(reason);
                    }
                    disk.applied.insert(handler.name.clone(), snapshot.clone());
                    done(run.needs_turn || !self.template.turns.is_rolling(handler), Vec::new())
                } else {
                    RunEnd::Retry(NO_SPACE.into())
                }
            }
        }
    }

    /// Returns the members that a DNS handler's run was to remove, and whether it has changed a record.
    fn finish_write(&mut self, machine: usize, Run { answer, progress, .. }: &Run, asked: &Asked) -> (Sets, bool) {
        let Some(progress) = progress else {
            let removed = self.zone.removed_by(asked);
            return (removed, answer.late.is_none() && self.write(Some(machine), asked, answer.share, false));
        };

        let sets = self.zone.members(asked);
        if answer.failure.is_none() && sets == asked.members() {
            self.record_write(Some(machine), sets, false, true, false);
        }
        (progress.removed.clone(), progress.has_written)
    }

    /// The provider carries out this share of a run's removals. With a share of 0 it writes nothing at all. Returns
    /// whether a DNS record has changed.
    pub(super) fn write(&mut self, machine: Option<usize>, asked: &Asked, share: f64, is_late: bool) -> bool {
        if share == 0.0 {
            return false;
        }
        let changed = self.zone.write(asked, share, &mut self.rng);
        self.record_write(machine, self.zone.members(asked), changed, share == 1.0, is_late);
        changed
    }

    /// Shows the records after a write to the oracle and the visitors. `is_whole` says that the run has done all it wanted.
    pub(super) fn record_write(
        &mut self,
        machine: Option<usize>,
        sets: Sets,
        changed: bool,
        is_whole: bool,
        is_late: bool,
    ) {
        self.oracle.additions.on_written(self.now, machine, &sets);
        if changed {
            self.judge_records();
            self.note(machine, What::Written(listed(&sets)));
        }
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if let Some(mistake) = self.measures.on_written(&truth, sets, is_whole, is_late) {
            self.note(machine, mistake);
        }
        if changed {
            self.show_record_to_visitors();
            self.visit_fragile_releases();
        }
    }
}
