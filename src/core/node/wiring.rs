//! All that passes between the owners: the facts that each one gets, and where its effects go.

use super::{Node, Notice, Output};
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::config::TwoNode;
use crate::dispatcher::{Context, Dispatcher};
use crate::election::Election;
use crate::local::Local;
use crate::peers::Peers;
use crate::protocol::message::Message;
use crate::protocol::node_state::{NodeState, ShortDigest};
use crate::protocol::route::Route;
use crate::publisher::Publisher;
use crate::rollout::Rollouts;
use crate::types::dirty::Dirty;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};
use crate::values::Values;
use crate::{dispatcher, election, rollout};

pub(super) fn election_facts<'a>(
    now: Instant,
    known: &Known,
    peers: &'a Peers,
    local: &Local,
    publisher: &Publisher,
    dispatcher: &Dispatcher,
) -> election::Facts<'a> {
    election::Facts {
        heard: peers.heard_at(),
        answer_deadlines: peers.answer_deadlines(),
        awake_since: peers.awake_since(),
        is_reuniting: peers.is_reuniting(),
        is_trusted: known.settings.two_node == TwoNode::TrustSurvivor || local.is_attested(now),
        doubts_since: publisher.doubts_since(),
        is_asking: publisher.is_asking(known, known.seen.at),
        is_busy: dispatcher.scheduler.is_busy(known.seen.at),
        awaits_leader_since: dispatcher.feeds.awaits_leader_since(),
    }
}

pub(super) fn dispatcher_facts<'a>(
    now: Instant,
    known: &Known,
    peers: &'a Peers,
    election: &'a Election,
    publisher: &'a Publisher,
    values: &'a Values,
) -> dispatcher::Facts<'a> {
    dispatcher::Facts {
        governor: publisher.governor(),
        is_decided: publisher.is_decided(known, now) && election.is_accepted(),
        is_stable: publisher.is_decided(known, now),
        is_comparing: publisher.is_comparing(),
        leader: election.leader(known),
        has_quorum: election.has_quorum(known, now),
        may_start: known.is_ready() && !peers.is_reuniting() && election.may_start_run(known, now),
        is_one_of_two: election.is_one_of_two(known),
        unseen: peers.unseen(),
        heard: peers.heard_at(),
        answer_deadlines: peers.answer_deadlines(),
        values: values.visible(),
        are_values_settled: values.is_settled(known),
    }
}

pub(super) fn rollout_facts<'a>(now: Instant, known: &Known, election: &'a Election) -> rollout::Facts<'a> {
    rollout::Facts {
        leader: election.leader(known),
        has_quorum: election.has_quorum(known, now),
        voters: election.voter_count(known),
    }
}

impl Node {
    /// The dispatcher's facts at the time of the last call.
    pub(super) fn dispatcher_facts(&self) -> dispatcher::Facts<'_> {
        dispatcher_facts(self.known.seen.at, &self.known, &self.peers, &self.election, &self.publisher, &self.values)
    }

    /// The context for a question to the dispatcher, with those facts.
    pub(super) const fn context<'a>(&'a self, facts: &'a dispatcher::Facts<'a>) -> Context<'a> {
        Context { known: &self.known, facts, now: self.known.seen }
    }

    /// Calls the owner `peers`, and carries out its effects. The next four do the same for other owners.
    pub(super) fn peers<T>(&mut self, now: Now, call: impl FnOnce(&mut Peers, &mut Known) -> T) -> T {
        let result = call(&mut self.peers, &mut self.known);
        self.peers.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    pub(super) fn local<T>(&mut self, now: Now, call: impl FnOnce(&mut Local, &mut Known) -> T) -> T {
        let result = call(&mut self.local, &mut self.known);
        self.local.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    pub(super) fn election<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Election, &Known, &election::Facts<'_>) -> T,
    ) -> T {
        let facts = election_facts(now.at, &self.known, &self.peers, &self.local, &self.publisher, &self.dispatcher);
        let result = call(&mut self.election, &self.known, &facts);
        self.election.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    pub(super) fn dispatcher<T>(&mut self, now: Now, call: impl FnOnce(&mut Dispatcher, Context<'_>) -> T) -> T {
        let facts = dispatcher_facts(now.at, &self.known, &self.peers, &self.election, &self.publisher, &self.values);
        let result = call(&mut self.dispatcher, Context { known: &self.known, facts: &facts, now });
        self.dispatcher.scheduler.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    /// Lets the dispatcher bring its feeds up to date.
    pub(super) fn advance_feeds(&mut self, now: Now) {
        let Self { known, peers, election, publisher, dispatcher, values, .. } = self;
        let led_since = known.led_since.filter(|_| !peers.is_reuniting());
        let quorum = dispatcher::Quorum {
            voters: election.voters().collect(),
            needed: election.votes_needed(),
            steady_since: led_since.map(|since| since.max(peers.awake_since())),
            leader_heard_at: election.leader_heard_at(now.at),
            given_up: publisher.given_up(),
            doubted: publisher.unconfirmed().collect(),
        };
        let facts = dispatcher_facts(now.at, known, peers, election, publisher, values);
        dispatcher.advance_feeds(Context { known, facts: &facts, now }, &quorum);
        self.dispatcher.scheduler.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
    }

    pub(super) fn values<T>(&mut self, now: Now, call: impl FnOnce(&mut Values, &Known) -> T) -> T {
        let result = call(&mut self.values, &self.known);
        self.values.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    pub(super) fn rollouts<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Rollouts, &Known, &rollout::Facts<'_>) -> T,
    ) -> T {
        let result = call(&mut self.rollouts, &self.known, &rollout_facts(now.at, &self.known, &self.election));
        self.rollouts.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    pub(super) fn carry_out(&mut self, now: Now, effect: Effect) {
        match effect {
            Effect::Output(
                output @ (Output::Version(..) | Output::Notice(Notice::Takeover { .. } | Notice::RolledBack { .. })),
            ) => {
                let first_run = self.outputs.iter().position(|output| matches!(output, Output::Invoke(_)));
                self.outputs.insert(first_run.unwrap_or(self.outputs.len()), output);
            }
            Effect::Output(output) => self.outputs.push_back(output),
            Effect::Wake(at, tick) => self.timers.push(at, tick),
            Effect::Send(to, message) => {
                self.peers(now, |it, _| it.send(to, &message));
            }
            Effect::Tell(member, message @ (Message::CheckRequest(_) | Message::CheckResponse { .. }))
                if member == self.known.settings.name =>
            {
                self.receive(now, self.known.settings.advertise.into(), member, message);
            }
            Effect::Tell(member, message) => {
                self.peers(now, |it, known| it.tell(known, now.at, &member, &message));
            }
            Effect::Fetch(from, question) => self.peers(now, |it, known| it.fetch(known, now.at, from, &question)),
            Effect::Challenge(member) => self.peers(now, |it, known| it.ask_member(known, now.at, &member)),
            Effect::ProbeAgain => self.probe_again(now),
            Effect::WeighSilence { app, member, blame } => self.publisher.weigh_silence(&app, &member, blame),
            Effect::Close(route) => self.peers(now, |it, _| it.close(route)),
            Effect::Receipt(receipt) => Peers::spread_receipt(&mut self.known, now.at, &receipt),
            Effect::Announce => self.announce(now.at),
            Effect::Outrank(sequence) => {
                let node_state = self.own_state(self.next_sequence().max(sequence));
                self.known.spread(now.at, node_state);
            }
            Effect::Received(from, sender, message) => self.receive(now, from, sender, message),
            Effect::Heard(member) => self.publisher.record_heard(&member),
            Effect::Met(member) => {
                self.dispatcher(now, |it, cx| {
                    it.records.send_reports(cx.known, &member, &mut it.scheduler.out);
                });
                if let Some(message) = self.turns.absent_turns(&self.known) {
                    self.carry_out(now, Effect::Tell(member.name, message));
                }
            }
            Effect::Written(scope) => self.dispatcher.record_written(&scope),
            Effect::Joined => {
                self.recall_silences(now.at);
                self.publisher.start_over();
                self.election(now, |it, known, _| it.ask_for_decisions(known, now.at));
            }
            Effect::Reunited => {
                self.dispatcher.release_scopes();
                self.known.dirty = Dirty::All;
            }
            Effect::Elected { is_first } => {
                self.publisher.begin_to_lead(is_first);
                self.jobs.on_elected(now.at);
            }
            Effect::Undecided(voter) => {
                let verdicts = self.publisher.unconfirmed().map(|name| Peers::entry(&self.known, name, true, false));
                let verdicts = verdicts.filter(|entry| entry.member.is_some()).collect();
                self.peers(now, |it, known| it.send_entries(known, voter, verdicts));
            }
            Effect::NewLeader => self.known.dirty = Dirty::All,
            Effect::Govern => self.publisher.look_again(),
            Effect::AdoptRecord(app, members) => self.publisher.adopt_record(&self.known, &app, &members),
            Effect::Decide { out, given_up, is_unconfirmed } => {
                self.election(now, |it, known, _| it.decide(known, now, out, &given_up, is_unconfirmed));
            }
            Effect::Reconcile(apps) => {
                self.dispatcher(now, |it, cx| it.reconcile_apps(cx, &apps));
            }
            Effect::Reported(handler) => self.local(now, |it, known| it.ask_for_role(known, handler)),
            Effect::Refused(handler, is_refused) => {
                self.local(now, |it, known| it.update_role(known, &handler, |role| role.is_refused = is_refused));
                self.announce(now.at);
            }
            Effect::WrittenWith(handler, token) => {
                self.local(now, |it, known| it.update_role(known, &handler, |role| role.written_with = Some(token)));
            }
            Effect::Cached(handler, cached) => {
                self.local(now, |it, known| it.update_role(known, &handler, |role| role.cached = Some(cached)));
            }
            Effect::TookOver { handler, component, described, reconciles } => {
                // Its first run starts before the shell can say anything, and must not be for an event that it has declined.
                if let Some(described) = described {
                    self.apply_description(&described);
                }
                self.dispatcher(now, |it, _| it.on_took_over(&handler));
                self.local(now, |it, known| it.set_component(known, &handler, component));
                if reconciles {
                    self.dispatcher(now, |it, cx| it.start_version(cx, &handler));
                }
            }
            Effect::Judged(handler, judgement) => self.rollouts.on_judgement(now.at, handler, judgement),
            Effect::Rollouts(news) => {
                self.dispatcher(now, |it, cx| it.on_rollouts(cx, news));
                self.known.dirty = Dirty::All;
            }
            Effect::Turns(news) => self.dispatcher(now, |it, cx| it.on_turns(cx, *news)),
            Effect::CheckSoon(apps) => self.local.check_soon(&self.known, &apps),
            Effect::ActionStarted => self.turns.on_work_started(),
            Effect::Leave => {
                self.election.retire();
                let introduced = self.peers.introduced_to().map(|(name, address)| (name.clone(), address)).collect();
                let size = self.election.known_size(&self.known);
                self.local(now, |it, known| it.announce_leave(known, now.at, size, introduced));
            }
            Effect::Goodbye(to) => self.peers(now, |it, known| it.send_goodbye(known, to)),
            Effect::KnowsOfLeave(member) => self.local.record_leave_known(&member),
        }
    }

    fn receive(&mut self, now: Now, from: Route, sender: NodeName, message: Message) {
        match message {
            Message::VoteRequest(ask) => {
                self.peers(now, |it, known| it.inform_candidate(known, from, &ask));
                self.election(now, |it, known, facts| it.on_ask(known, facts, now, from, &sender, &ask));
            }
            Message::VoteResponse(answer) => {
                self.election(now, |it, known, facts| it.on_answer(known, facts, now, from, &sender, &answer));
            }
            Message::Follow { known: theirs, sent } => {
                self.election(now, |it, known, _| it.on_follow(known, now.at, from, &theirs, sent));
            }
            Message::LeaderUpdate(word) => {
                self.election(now, |it, known, _| it.on_word(known, now, from, &sender, word));
            }
            Message::Claims(claims) => self.local(now, |it, known| it.on_claims(known, claims)),
            Message::MaintenanceRequest { id, order } => {
                if !self.local.has_applied(id) {
                    self.free_turn(now, &order);
                }
                let is_applied = self.local(now, |it, known| it.on_maintenance_request(known, now, id, &order));
                if is_applied {
                    self.local(now, |it, known| it.confirm_maintenance(known, from, id));
                }
            }
            Message::MaintenanceResponse { id, applied_in } => {
                self.local.on_maintenance_response(&sender, id, applied_in);
            }
            Message::CheckRequest(request) => {
                self.local(now, |it, known| it.on_check_request(known, now.at, &sender, &request));
            }
            Message::CheckResponse { id, has_passed } => {
                self.publisher.on_check_response(now.at, &sender, id, has_passed);
            }
            Message::ValuesRequest { request, after } => {
                self.values(now, |it, known| it.on_request(known, from, request, after.as_ref()));
            }
            Message::ValuesPage(page) => self.values(now, |it, known| it.on_page(known, now.at, from, &sender, page)),
            Message::ResultRequest(key) => {
                let handlers = self.dispatcher(now, |it, cx| it.single.value_result(cx, &it.scheduler, &key));
                self.values(now, |it, _| it.on_result_request(now.wall, from, key, handlers));
            }
            Message::ResultResponse { key, revision, result } => {
                self.values(now, |it, known| it.on_result(known, (from, sender), &key, &revision, &result));
            }
            Message::FilesRequest { id, member } => {
                self.dispatcher(now, |it, cx| {
                    it.single.on_files_request(cx, from, id, &member, &mut it.scheduler.out);
                });
            }
            Message::FilesResponse { id, listed } => {
                self.dispatcher(now, |it, _| {
                    it.single.on_files_response((from, sender), id, listed, &mut it.scheduler.out);
                });
            }
            Message::TurnRequest { round, turn } => {
                self.turns(now, |it, known, facts| it.on_request(known, facts, (from, &sender), round, turn));
            }
            Message::TurnResponse(response) => self.turns(now, |it, _, _| it.on_response((from, sender), &response)),
            Message::AbsentTurns(turns) => self.turns.on_absent_turns(&self.known, &turns),
            Message::JobRequest { id, app } => {
                self.jobs(now, |it, known, facts| it.on_request(known, facts, now.at, (from, &sender), id, &app));
            }
            Message::JobResponse { id, choice } => {
                self.jobs(now, |it, known, _| it.on_response(known, now.at, from, id, choice));
            }
            Message::JobRelay(relay) => {
                self.jobs(now, |it, known, facts| it.on_relay(known, facts, now.at, (from, &sender), relay));
            }
            Message::ChunkRequest { item, offset } => {
                self.rollouts(now, |it, known, _| it.on_request(known, from, item, offset));
            }
            Message::Chunk(chunk) => {
                self.rollouts(now, |it, known, _| it.on_chunk(known, now.at, from, &sender, chunk));
            }
            Message::RunReport(report) => {
                self.dispatcher(now, |it, cx| it.on_report(cx.known, now, sender, *report));
            }
            Message::WrittenWith { handler, token } => {
                self.dispatcher(now, |it, cx| {
                    it.verifiers.on_written_with(cx.known, handler, token, &mut it.scheduler.out);
                });
            }
            Message::Feed(message) => {
                self.dispatcher(now, |it, cx| {
                    it.feeds.on_message(cx.known, &mut it.scheduler, (from, sender), *message);
                });
            }
            Message::DescribeHandlers(tags) => self.local(now, |it, known| it.describe_handlers(known, from, &tags)),
            Message::Handlers(infos) => self.local(now, |it, known| it.on_handlers(known, infos)),
            Message::Notified(notified) => {
                self.dispatcher(now, |it, cx| {
                    it.incidents.on_notified(cx.known, (from, &sender), &notified, &mut it.scheduler.out);
                });
            }
            Message::ExchangeNotified(notified) => {
                self.dispatcher(now, |it, cx| {
                    it.incidents.on_exchange_notified(cx.known, from, notified, &mut it.scheduler.out);
                });
            }
            // `peers` keeps all others.
            _ => {}
        }
    }

    /// Builds the state that this node gossips about itself.
    pub(super) fn own_state(&self, sequence: u64) -> NodeState {
        let name = &self.known.settings.name;
        let turn = self.turns.trouble().map(|reason| (ShortDigest::of_turn(name), reason.to_owned()));
        let fault = self.dispatcher.fault_text(&self.known).map(|text| (ShortDigest::of_fault(name), text));
        let faults: Vec<_> = turn.into_iter().chain(fault).collect();
        let (turn, work) = self.turns.own_state();
        let ports = self.visits.reports();
        NodeState {
            has_files: self.known.settings.handlers.iter().any(|handler| self.known.mode(handler).is_proxy()),
            turn,
            work,
            local_health: self.dispatcher.local_health(&self.known),
            ready: self.says_ready(),
            handlers: self.dispatcher.scheduler.runners.handler_tags(&self.known, &self.dispatcher.scheduler.versions),
            failing: self.dispatcher.failing_tags(&self.known),
            values: Some(self.values.summary()),
            rollouts: self.rollouts.digest(),
            warnings: self.dispatcher.incidents.own_warnings.current,
            drills: self.announced_drills.clone(),
            splits: self.splits(),
            config: self.drift.own_digests(&self.known),
            ..self
                .local
                .own_state(&self.known, sequence, &faults, ports, |app, health| self.turns.app_state(app, health))
        }
        .fitted()
    }

    /// Gossips the reasons of failures that persist, but with another text. Called at long intervals, because a reason
    /// may change with every check or run.
    pub(super) fn refresh_reasons(&mut self, now: Instant) {
        let own = self.known.node_states.get(&self.known.settings.name);
        if own.is_some_and(|own| own.reasons != self.own_state(own.sequence).reasons) {
            self.announce(now);
        }
    }

    /// Whether others may leave handlers to this node. They may not until it has had a leader.
    pub(super) fn says_ready(&self) -> bool {
        self.known.is_ready() && self.election.has_had_leader() && !self.election.misses_leader(&self.known)
    }

    fn next_sequence(&self) -> u64 {
        self.known.node_states.get(&self.known.settings.name).map_or(1, |own| own.sequence.saturating_add(1))
    }

    /// Gossips this node's state if it has changed. The owners act on the cause in any case.
    pub(super) fn announce(&mut self, now: Instant) {
        let new = self.own_state(self.next_sequence());
        let old = self.known.node_states.get(&new.node);
        if old.is_some_and(|old| new == NodeState { sequence: new.sequence, ..old.clone() }) {
            self.known.dirty.add(&new.node);
        } else {
            self.known.spread(now, new);
        }
    }
}
