//! Lets the simulator's tests look inside a node, and make it act like a faulty member. A daemon has none of this.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use super::{Cost, Node, Settings};
use crate::boundary::effect::Effect;
use crate::local::Local;
use crate::protocol::message::{MaintenanceOrder, Message};
use crate::protocol::node_state::NodeState;
use crate::protocol::values::{Page, Store};
use crate::types::dirty::Dirty;
use crate::types::event::Event;
use crate::types::name::{AppName, NodeName, ValueKey};
use crate::types::time::{Instant, Now};

impl Node {
    /// The settings in force.
    pub const fn settings(&self) -> &Settings {
        &self.known.settings
    }

    /// Whether any of this node's applications is in maintenance.
    pub fn has_maintenance(&self) -> bool {
        !self.known.maintained.is_empty()
    }

    /// What this node has done since its start.
    pub const fn cost(&self) -> Cost {
        Cost { compared_members: self.publisher.compared_members, ..self.known.cost }
    }

    /// Makes a full pass if one was skipped since the last call, and none is due. Returns the events and the applications
    /// whose sets have changed, which must be none.
    pub fn run_skipped_pass(&mut self) -> (Vec<Event>, Vec<AppName>) {
        let skipped = std::mem::take(&mut self.known.cost.skipped_passes);
        let (now, cost) = (self.known.seen, self.cost());
        if skipped == 0 || !self.known.dirty.is_empty() || self.is_govern_due(now) {
            return Default::default();
        }
        self.known.dirty = Dirty::All;
        let changes = (self.look(now), self.govern(now));
        (self.known.cost, self.publisher.compared_members) = (cost, cost.compared_members);
        changes
    }

    /// Whether this node waits to hear what happened while it was cut off.
    pub fn is_reuniting(&self) -> bool {
        self.peers.is_reuniting()
    }

    /// The state of a member, as this node has it.
    pub fn node_state(&self, name: &NodeName) -> Option<&NodeState> {
        self.known.node_states.get(name)
    }

    /// Merges a state as if its member had sent it.
    pub fn merge_state(&mut self, state: NodeState) {
        self.known.merge_state(state);
    }

    /// Where a peer that has proven to be alive was last heard.
    pub fn proven_address(&self, name: &NodeName) -> Option<SocketAddr> {
        self.peers.proven_address(name)
    }

    /// The members that this node would forget at this time.
    pub fn long_gone(&self, at: Instant) -> Vec<NodeName> {
        Local::long_gone(&self.known, at).into_iter().map(|(name, _)| name).collect()
    }

    /// How many remembered members this node would still wait for at this time.
    pub fn count_unseen(&mut self, at: Instant, has_majority: bool) -> usize {
        self.peers.exchange().count_unseen(at, has_majority, |_| false)
    }

    /// How many seeds this node would count as members, if it knew these members at these addresses.
    pub fn count_seeds(&mut self, has_vote: &BTreeMap<SocketAddr, bool>) -> usize {
        self.peers.exchange().count_seeds(self.known.settings.advertise, has_vote)
    }

    /// The number of the requests for this node's own address, while it waits for answers.
    pub fn survey_nonce(&self) -> Option<u64> {
        self.peers.survey_nonce()
    }

    /// Whether this node is going to ask members for its own address.
    pub fn plans_survey(&self) -> bool {
        self.peers.survey_timeout(&self.known).is_some()
    }

    /// Sends any message.
    pub fn send(&mut self, now: Now, to: SocketAddr, message: &Message) {
        self.peers(now, |it, _| it.send(to, message));
    }

    /// Handles an order as if a member had sent it with this id. Returns whether it is acknowledged.
    pub fn take_maintenance_request(&mut self, now: Now, id: u64, order: &MaintenanceOrder) -> bool {
        self.local(now, |it, known| it.on_maintenance_request(known, now, id, order))
    }

    /// The members in the published set of `app`, as this node has decided it or followed the leader.
    pub fn decided(&self, app: &AppName) -> Vec<NodeName> {
        self.publisher.governor().published(app).cloned().collect()
    }

    /// The addresses that a run on this node would remove unless they are published.
    pub fn claimed(&self, app: &AppName) -> Vec<IpAddr> {
        self.known.claimed(app)
    }

    /// The members that a handler of `app` cannot publish.
    pub fn passed_over(&self, app: &AppName) -> BTreeSet<NodeName> {
        self.dispatcher.records.passed_over(&self.known).remove(app).unwrap_or_default()
    }

    /// Whether this node runs a handler for any application.
    pub fn runs_an_app(&self) -> bool {
        self.dispatcher.scheduler.runners.own().any(|key| key.app.is_some())
    }

    /// The values that handlers see.
    pub fn visible_values(&self) -> &Store {
        self.values.visible()
    }

    /// Writes any entry of the values without a check.
    pub fn overwrite_value(&mut self, key: &ValueKey, text: &str) {
        self.values(self.known.seen, |it, known| it.overwrite(known.seen.wall, key, text));
    }

    /// Whether this node is fetching the values of a member.
    pub fn is_pulling_values(&self) -> bool {
        self.values.poll_timeout().is_some()
    }

    /// Fetches the values of a member at once. `answer` gives the page for the number of each request.
    pub fn pull_values(&mut self, now: Instant, peer: (&NodeName, SocketAddr), mut answer: impl FnMut(u64) -> Page) {
        self.values.pull(&self.known, now);
        while let Some(Effect::Tell(_, Message::ValuesRequest { request, .. })) = self.values.out.take().pop() {
            self.values.on_page(&self.known, now, peer.1.into(), peer.0, answer(request));
        }
    }
}
