//! Collects each node's result for the latest write of a key, for `picored set --wait`.
//!
//! The client polls. Each poll returns the answers so far and asks the members that have not finished, so nothing is
//! sent while nobody waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Values;
use crate::boundary::effect::Effect;
use crate::cluster::known::{Known, PERIOD};
use crate::cluster::presence::Presence;
use crate::config::advice::nearest;
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::protocol::values::Write;
use crate::types::name::{NodeName, ValueKey};
use crate::types::time::{Instant, Wall};
use crate::types::value_status::{NodeResult, ResultState, ValueResult, ValueResults};

/// Members are asked at most this often for one key.
const ASK_INTERVAL: Duration = Duration::from_millis(200);

/// The answers for the latest write of one key.
#[derive(Debug, Default)]
pub(super) struct Poll {
    asked: Option<Instant>,
    answers: BTreeMap<NodeName, ValueResult>,
}

impl Poll {
    pub(super) fn is_in_use(&self, now: Instant) -> bool {
        self.asked.is_some_and(|asked| now.since(asked) < PERIOD)
    }
}

impl Values {
    /// The results for `key` so far, or `None` if this node knows no write of it. `handlers` is the result of this node's
    /// handlers, and `unseen` are the members that it knows only by name.
    pub(crate) fn results(
        &mut self,
        known: &Known,
        now: Instant,
        key: &ValueKey,
        handlers: ValueResult,
        unseen: &BTreeSet<NodeName>,
    ) -> Option<ValueResults> {
        let write = self.status_of(key, self.store.entries.get(key)?);
        let own = self.own_result(known.seen.wall, key, handlers);
        let mut results = BTreeMap::from([(known.settings.name.clone(), own)]);

        let poll = self.polls.entry(key.clone()).or_default();
        let may_ask = poll.asked.is_none_or(|asked| now.since(asked) >= ASK_INTERVAL);
        if may_ask {
            poll.asked = Some(now);
        }

        let members = known.view.members().iter().map(|(name, member)| (name, member.presence));
        for (name, presence) in members.chain(unseen.iter().map(|name| (name, Presence::Dead))) {
            if results.contains_key(name) {
                continue;
            }

            // A deploy can fail after it was done.
            let is_in_doubt = known.turn(name).is_some_and(|turn| turn.has_failed)
                || known.work(name).is_some_and(|work| work.is_worse);
            if is_in_doubt && may_ask && presence.is_running() {
                self.out.push(Effect::Tell(name.clone(), Message::ResultRequest(key.clone())));
            }

            let result = match poll.answers.get(name) {
                Some(answer) if matches!(answer.state, ResultState::Done | ResultState::NoHandler) => answer.clone(),
                _ if presence == Presence::Dead => {
                    ValueResult::new(ResultState::Unreachable, "it is down, and gets the value when it is back")
                }
                _ if presence.has_departed() => {
                    ValueResult::new(ResultState::Stopped, "it has left, and gets the value if it comes back")
                }
                answer => {
                    if may_ask && !is_in_doubt {
                        self.out.push(Effect::Tell(name.clone(), Message::ResultRequest(key.clone())));
                    }
                    answer.cloned().unwrap_or_else(|| ValueResult::new(ResultState::Pending, "it has not answered"))
                }
            };
            results.insert(name.clone(), result);
        }

        let results = results.into_iter().map(|(node, result)| NodeResult { node, result });
        Some(ValueResults { write, results: results.collect(), similar: self.similar(known, key) })
    }

    fn similar(&self, known: &Known, key: &ValueKey) -> Option<ValueKey> {
        let read = known.settings.handlers.iter().flat_map(|handler| &handler.values);
        let others = read.chain(self.store.live().map(|(other, _)| other)).filter(|other| *other != key);
        nearest(key.as_str(), &others.map(ValueKey::as_str).collect::<Vec<_>>()).first()?.parse().ok()
    }

    fn own_result(&self, now: Wall, key: &ValueKey, handlers: ValueResult) -> ValueResult {
        match self.is_saved {
            Some(true) if self.ignores(key) => ValueResult::new(ResultState::Failed, &self.why_ignored(now, key)),
            Some(true) => handlers,
            Some(false) => ValueResult::new(ResultState::Failed, "it cannot save the value: free or repair its disk"),
            None => ValueResult::new(ResultState::Pending, "it is saving the value"),
        }
    }

    /// Tells a member this node's result for `key`.
    pub(crate) fn on_result_request(&mut self, now: Wall, from: Route, key: ValueKey, handlers: ValueResult) {
        let revision = self.store.entries.get(&key).map(Write::revision).unwrap_or_default();
        let result = self.own_result(now, &key, handlers);
        self.out.send(from, Message::ResultResponse { key, revision, result });
    }

    pub(crate) fn on_result(
        &mut self,
        known: &Known,
        (from, sender): (Route, NodeName),
        key: &ValueKey,
        revision: &str,
        result: &ValueResult,
    ) {
        self.out.push(Effect::Close(from));
        let Some(poll) = self.polls.get_mut(key).filter(|_| known.view.members().contains_key(&sender)) else { return };
        let answer = match self.store.entries.get(key).is_some_and(|write| write.revision() == revision) {
            true => ValueResult::new(result.state, &result.text),
            false => ValueResult::new(ResultState::Pending, "it does not have this value yet"),
        };
        poll.answers.insert(sender, answer);
    }
}
