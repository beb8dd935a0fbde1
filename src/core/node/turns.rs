//! What passes between turns and the other owners.

use super::Node;
use super::wiring::dispatcher_facts;
use crate::cluster::known::Known;
use crate::config::App;
use crate::protocol::message::MaintenanceOrder;
use crate::turns::{self, OwnApp, TurnRequest, Turns};
use crate::types::status::{TurnProgress, TurnStatus};
use crate::types::time::{Instant, Now};
use crate::{dispatcher, election::Election, local::Local, peers::Peers};

/// The owners that turns read from.
struct Sources<'a> {
    known: &'a Known,
    peers: &'a Peers,
    local: &'a Local,
    election: &'a Election,
    dispatcher: &'a dispatcher::Dispatcher,
}

impl<'a> Sources<'a> {
    fn facts(&self, turns: &Turns, facts: &dispatcher::Facts<'a>) -> turns::Facts<'a> {
        let Self { known, peers, local, election, dispatcher } = *self;
        let app = |since: Instant, app: &App| {
            let (state, is_good, reason) = local.own_health(known, &app.name, since);
            OwnApp { state, is_good, reason, listing: dispatcher.listing(known, facts, |name| *name == app.name) }
        };
        let apps =
            turns.phase_since().map(|since| known.settings.apps.iter().map(move |it| (&it.name, app(since, it))));
        turns::Facts {
            leader: facts.leader.filter(|_| facts.has_quorum && known.is_ready()),
            voters: election.voters().collect(),
            unseen: peers.unseen().iter().map(|(name, _)| name).collect(),
            is_one_of_two: facts.is_one_of_two,
            governor: facts.governor,
            rolling: dispatcher.rolling(known, facts),
            are_values_settled: facts.are_values_settled,
            apps: apps.into_iter().flatten().collect(),
        }
    }
}

impl Node {
    /// Calls the owner `turns`, and carries out its effects.
    pub(super) fn turns<T>(&mut self, now: Now, call: impl FnOnce(&mut Turns, &Known, &turns::Facts<'_>) -> T) -> T {
        self.known.seen = now;
        let Self { known, peers, local, election, publisher, dispatcher, values, turns, .. } = self;
        let facts = dispatcher_facts(now.at, known, peers, election, publisher, values);
        let facts = Sources { known, peers, local, election, dispatcher }.facts(turns, &facts);
        let result = call(turns, known, &facts);
        self.turns.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    /// Handles a request of `picored maintenance run`, and returns how far its turn has got.
    pub fn request_turn(&mut self, now: Now, request: &TurnRequest) -> TurnProgress {
        self.turns(now, |it, known, _| it.on_turn_request(known, request));
        self.settle(now);
        self.turns(now, |it, known, facts| it.progress(known, facts, request))
    }

    /// `picored maintenance off` for the whole server also ends its failed turn.
    pub(super) fn free_turn(&mut self, now: Now, order: &MaintenanceOrder) {
        if !order.on && order.app.is_none() {
            self.turns(now, Turns::free);
        }
    }

    pub(super) fn turn_status(&self) -> Vec<TurnStatus> {
        let Self { known, peers, local, election, dispatcher, turns, .. } = self;
        turns.status(
            known,
            &Sources { known, peers, local, election, dispatcher }.facts(turns, &self.dispatcher_facts()),
        )
    }
}
