//! Connects `turns` to the other owners.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Node;
use super::wiring::dispatcher_facts;
use crate::cluster::known::Known;
use crate::config::Check;
use crate::protocol::message::MaintenanceOrder;
use crate::protocol::node_state::AppState;
use crate::turns::{self, OwnApp, TurnRequest, Turns};
use crate::types::name::{AppName, HandlerName};
use crate::types::status::{DeployStatus, TurnProgress, TurnStatus};
use crate::types::time::Now;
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
    fn facts(&self, turns: &Turns, facts: &'a dispatcher::Facts<'a>) -> turns::Facts<'a> {
        let Self { known, peers, election, dispatcher, .. } = *self;
        let cx = dispatcher::Context { known, facts, now: known.seen };
        turns::Facts {
            leader: facts.leader.filter(|_| facts.has_quorum && known.is_ready()),
            voters: election.voters().collect(),
            unseen: peers.unseen().iter().map(|(name, _)| name).collect(),
            is_one_of_two: facts.is_one_of_two,
            governor: facts.governor,
            rolling: dispatcher.single.rolling(cx, &dispatcher.scheduler),
            are_values_settled: facts.are_values_settled,
            is_stable: facts.is_stable,
            values: facts.values,
            apps: if turns.is_involved() { self.apps(facts) } else { BTreeMap::new() },
        }
    }

    fn apps(&self, facts: &dispatcher::Facts<'a>) -> BTreeMap<&'a AppName, OwnApp<'a>> {
        let (known, own) = (self.known, &self.known.settings.name);
        let unreached = Local::observed_down(known).0.remove(own).unwrap_or_default();
        let apps = self.local.own_health(known).map(|(app, state, health)| {
            let is_unreached = state == AppState::Up && unreached.contains_key(&app.name);
            let reported =
                (is_unreached || state != health.state()).then(|| known.check_failure(&app.name, own)).flatten();
            let own = OwnApp {
                state,
                is_unreached,
                is_checked: !matches!(app.check, Check::Ttl(_)),
                passed_at: health.passed_at,
                verdict_delay: match app.check {
                    _ if is_unreached => app.interval,
                    Check::Ttl(ttl) => ttl,
                    _ => Duration::ZERO,
                },
                reason: reported.or(Some(health.reason()).filter(|it| !it.is_empty())).unwrap_or("no check has passed"),
                is_published: facts.governor.is_published(&app.name, own),
                listing: self.dispatcher.records.exposure(&app.name),
            };
            (&app.name, own)
        });
        apps.collect()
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
        self.known.seen = now;
        self.turns.on_turn_request(&self.known, request);
        self.settle(now);
        self.turns(now, |it, known, facts| it.progress(known, facts, request))
    }

    /// Follows an operator's order to run `handler`, which is new work for its rolling actions.
    pub(super) fn order_work(&mut self, now: Now, handler: &HandlerName) {
        self.turns.on_order(&self.known, handler);
        self.settle(now);
    }

    /// `picored maintenance off` for the whole server also ends its turn.
    pub(super) fn free_turn(&mut self, now: Now, order: &MaintenanceOrder) {
        if !order.on && order.app.is_none() {
            self.turns(now, Turns::free);
        }
    }

    pub(super) fn turn_status(&self) -> (Vec<TurnStatus>, Vec<DeployStatus>) {
        let Self { known, peers, local, election, dispatcher, turns, .. } = self;
        let facts = self.dispatcher_facts();
        let facts = Sources { known, peers, local, election, dispatcher }.facts(turns, &facts);
        (turns.status(known, &facts), turns.deploy_status(known, &facts))
    }
}
