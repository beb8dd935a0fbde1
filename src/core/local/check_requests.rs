//! Answers the leader's requests for a fresh check of one of this node's applications.
//!
//! The leader compares the answers of several members before a failed check removes one (`publisher::comparison`). It
//! repeats a request until it has the result, and each copy is acknowledged. The result is that of a regular check, which
//! starts early if the application would otherwise wait for its `interval`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Local;
use super::health::Health;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::config::{App, Check};
use crate::protocol::message::{CheckRequest, Message};
use crate::protocol::node_state::AppState;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// A `ttl` can be many hours, and no removal waits that long for a beat.
const MAX_BEAT_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Request {
    leader: NodeName,
    id: u64,
    /// Only a check that starts at this time or later answers it.
    since: Instant,
    /// Beats cannot be requested, so at this time the application has passed unless it is down.
    deadline: Option<Instant>,
    has_passed: Option<bool>,
}

/// The latest request for each application.
#[derive(Debug, Default)]
pub(super) struct State {
    requests: BTreeMap<AppName, Request>,
    updated: Instant,
}

impl State {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let open = self.requests.values().filter(|request| request.has_passed.is_none());
        open.flat_map(|request| [Some(request.since), request.deadline]).flatten().filter(|at| *at > self.updated).min()
    }
}

impl Request {
    fn new(now: Instant, leader: &NodeName, request: &CheckRequest, app: &App, health: &Health) -> Self {
        let (since, deadline) = match app.check {
            Check::Ttl(ttl) => {
                let later = now + MAX_BEAT_WAIT.min(ttl / 2);
                let is_overdue = health.state() != AppState::Down && health.result_since(now.before(ttl / 2)).is_none();
                match (request.is_delayed, is_overdue) {
                    (true, _) => (later, Some(later)),
                    (false, true) => (now, Some(later)),
                    (false, false) => (now, Some(now)),
                }
            }
            // By then every checker with these settings has had a new result.
            _ if request.is_delayed => (now + app.interval + app.timeout, None),
            _ => (now, None),
        };
        Self { leader: leader.clone(), id: request.id, since, deadline, has_passed: None }
    }

    fn response(&self) -> Effect {
        Effect::Tell(self.leader.clone(), Message::CheckResponse { id: self.id, has_passed: self.has_passed })
    }
}

impl Local {
    pub(crate) fn on_check_request(&mut self, known: &Known, now: Instant, leader: &NodeName, request: &CheckRequest) {
        let mut apps = known.settings.apps.iter().zip(&self.health);
        let Some((app, health)) = apps.find(|(app, _)| app.name == request.app) else { return };
        let requests = &mut self.check_requests.requests;
        if requests.get(&app.name).is_none_or(|held| (&held.leader, held.id) != (leader, request.id)) {
            requests.insert(app.name.clone(), Request::new(now, leader, request, app, health));
        }
        self.out.push(requests[&app.name].response());
        self.answer_check_requests(known, now);
    }

    /// Sends the results that requests wait for, and brings forward the checks that are still missing.
    pub(super) fn answer_check_requests(&mut self, known: &Known, now: Instant) {
        self.check_requests.updated = now;
        for (app, health) in known.settings.apps.iter().zip(&mut self.health) {
            let request = self.check_requests.requests.get_mut(&app.name);
            let Some(request) = request.filter(|it| it.has_passed.is_none() && it.since <= now) else { continue };
            let by_state = request.deadline.filter(|at| *at <= now).map(|_| health.state() != AppState::Down);
            if let Some(has_passed) = health.result_since(request.since).or(by_state) {
                request.has_passed = Some(has_passed && known.addresses.failure(app).is_none());
                self.out.push(request.response());
            } else if health.is_settled() {
                // Otherwise the checks follow `retry_interval`, which must not shrink: it lets an application restart.
                health.hurry(now);
                // A command that was killed may still run when the next one starts, which would fail that one.
                if !matches!(app.check, Check::Exec(_)) {
                    self.out
                        .outputs(health.abandon_check(now, request.since).map(|number| Output::EndCheck { number }));
                }
            }
        }
    }
}
