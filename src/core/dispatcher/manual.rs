//! Runs that an operator orders: a normal one in the scope's queue, or a dry run beside it that shows what would be
//! written.

use std::sync::Arc;

use super::incidents::Sources;
use super::{Context, Dispatcher, snapshot};
use crate::boundary::Output;
use crate::config::Handler;
use crate::types::delivery::ScopeKey;
use crate::types::event::{DeliveryId, Event, EventKind, Origin};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::snapshot::Snapshot;
use crate::types::stored_delivery::StoredDelivery;

/// The event that an operator orders.
#[derive(Clone, Debug)]
pub struct ManualEvent {
    /// Its kind.
    pub kind: EventKind,
    /// The member that it is about; this node by default. A `reconcile` has none.
    pub member: Option<NodeName>,
    /// Whether the handler is asked to repeat what it remembers as done.
    pub is_replay: bool,
}

impl From<EventKind> for ManualEvent {
    fn from(kind: EventKind) -> Self {
        Self { kind, member: None, is_replay: false }
    }
}

/// Why a handler is not run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManualError {
    /// The config has no handler of this name.
    #[error("this server has no handler {0}")]
    NoHandler(HandlerName),
    /// The node does not know enough yet, or is leaving.
    #[error("this server {0}, so it runs no handler now")]
    NotReady(&'static str),
    /// The handler sees other applications, or none.
    #[error("the handler sees no application {0}; it sees {1}")]
    NoApp(AppName, String),
    /// The handler sees several applications, so one must be named.
    #[error("the handler sees several applications, say which one: {0}")]
    WhichApp(String),
    /// The event is about a server that is no member.
    #[error("no server is named {0}: see `picored members`")]
    NoMember(NodeName),
    /// A `reconcile` is about no server.
    #[error("a reconcile is about no single server: name another event, such as --event app-down")]
    ReconcileOfMember,
    /// There is nothing to write.
    #[error("{0} was never up since this server started, so there is nothing to publish")]
    NeverUp(AppName),
    /// Another node runs the scope, and two runs that write one DNS record would race.
    #[error("{1} runs {0}: run this command there")]
    Elsewhere(String, NodeName),
    /// Another node runs the scope, and only this node has the dead letter.
    #[error("{0} runs this handler now, and has no copy of the delivery: run `{1}` there instead")]
    HandedOver(NodeName, String),
    /// This node cannot run the handler, for example because its version differs, and knows no other runner.
    #[error("this server cannot run the handler {0} now: see `picored status`")]
    Nowhere(HandlerName),
    /// There is no such dead letter.
    #[error("this server has no dead delivery {0}: see `picored deliveries --dead`")]
    NotDead(DeliveryId),
    /// A newer delivery of the same scope goes first.
    #[error("{0} has a newer delivery waiting, {1}, which will write everything: wait until it has ended")]
    Newer(String, DeliveryId),
}

/// The command that runs a handler with the event of `letter`.
fn run_command(letter: &StoredDelivery) -> String {
    let mut command = format!("picored handler run {}", letter.handler);
    command.extend(letter.app.iter().chain(&letter.event_app).map(|app| format!(" --app {app}")));
    command.extend(letter.member.iter().map(|member| format!(" --event {} --member {member}", letter.event)));
    command
}

impl Dispatcher {
    pub(crate) fn run_now(
        &mut self,
        cx: Context<'_>,
        handler: &HandlerName,
        event: ManualEvent,
        app: Option<&AppName>,
    ) -> Result<DeliveryId, ManualError> {
        let key = Self::manual_scope(cx, handler, app)?;
        self.may_run_now(cx, &key, None)?;
        let event = self.manual_event(cx, event, &key, app)?;
        let is_queued =
            event.kind != EventKind::Reconcile && cx.known.scope_mode(&key).is_some_and(|it| it.queues_events);
        let (id, before) = self.scheduler.ledger.offer_at_once(cx.now.at, key.clone(), event);
        if is_queued {
            self.scheduler.ledger.protect_waiting(&key);
        }
        if let Some(before) = before {
            self.scheduler.supersede(cx.now, before);
        }
        Ok(id)
    }

    pub(crate) fn redeliver(&mut self, cx: Context<'_>, id: &DeliveryId) -> Result<ScopeKey, ManualError> {
        let Context { known, now, .. } = cx;
        let letter = self.scheduler.ledger.dead().iter().find(|letter| letter.id() == *id).cloned();
        let letter = letter.ok_or_else(|| ManualError::NotDead(id.clone()))?;
        let key = match &letter.app {
            Some(app) => Self::manual_scope(cx, &letter.handler, Some(app))?,
            None => ScopeKey { handler: letter.handler.clone(), app: None },
        };
        if known.handler(&key).is_none() {
            return Err(ManualError::NoHandler(key.handler));
        }
        if self.scheduler.requeue(known, now, id) {
            self.single.allow_late_retry(&key.handler);
            self.feeds.mark_due();
            return Ok(key);
        }
        self.may_run_now(cx, &key, letter.member.as_ref()).map_err(|error| match error {
            ManualError::Elsewhere(_, runner) => ManualError::HandedOver(runner, run_command(&letter)),
            other => other,
        })?;
        if let Some(newer) = self.scheduler.ledger.waiting(&key) {
            return Err(ManualError::Newer(key.scope().to_owned(), newer.id.clone()));
        }
        let key = self.scheduler.ledger.redeliver(now.at, id).ok_or_else(|| ManualError::NotDead(id.clone()))?;
        let retry = self.scheduler.ledger.stored_retry(now, &key);
        self.scheduler.out.outputs(retry.map(Arc::new).map(Output::Keep));
        Ok(key)
    }

    /// Whether this node knows what is published.
    fn knows_enough(cx: Context<'_>) -> Result<(), ManualError> {
        if !cx.known.is_ready() {
            return Err(ManualError::NotReady("does not know the state of the cluster's applications yet"));
        }
        if !cx.facts.has_quorum {
            return Err(ManualError::NotReady("sees no majority of its cluster"));
        }
        Ok(())
    }

    /// Whether this node would run a delivery of this scope about `member`.
    fn may_run_now(&self, cx: Context<'_>, key: &ScopeKey, member: Option<&NodeName>) -> Result<(), ManualError> {
        Self::knows_enough(cx)?;
        if member.is_some() && self.scheduler.runs(cx, key, member) {
            return Ok(());
        }
        match self.scheduler.runner(cx, key).cloned() {
            Some(runner) if runner == cx.known.settings.name => Ok(()),
            Some(runner) => Err(ManualError::Elsewhere(key.scope().to_owned(), runner)),
            None => Err(ManualError::Nowhere(key.handler.clone())),
        }
    }

    pub(crate) fn dry_run(
        &mut self,
        cx: Context<'_>,
        handler: &HandlerName,
        event: ManualEvent,
        app: Option<&AppName>,
    ) -> Result<(Event, Arc<Snapshot>), ManualError> {
        let key = Self::manual_scope(cx, handler, app)?;
        let event = self.manual_event(cx, event, &key, app)?;
        let handler = cx.known.handler(&key).ok_or_else(|| ManualError::NoHandler(handler.clone()))?;

        let mut snapshot = Arc::new(snapshot(cx, handler, key.app.as_ref()));
        if cx.known.mode(handler).changes_machine {
            self.records.add_cached_answers(cx, &mut snapshot);
        }
        Ok((event, snapshot))
    }

    fn manual_scope(cx: Context<'_>, handler: &HandlerName, app: Option<&AppName>) -> Result<ScopeKey, ManualError> {
        let Context { known, facts, .. } = cx;
        if !known.is_member() {
            let why = if known.is_leaving { "is leaving the cluster" } else { "has not found its cluster yet" };
            return Err(ManualError::NotReady(why));
        }
        let named = |config: &&Handler| config.name == *handler;
        let config = known.settings.handlers.iter().find(named);
        let config = config.ok_or_else(|| ManualError::NoHandler(handler.clone()))?;
        let seen: Vec<&AppName> = known.view.apps().filter(|app| config.sees(app)).collect();
        let listed = || match &seen[..] {
            [] => "none".to_owned(),
            seen => seen.iter().map(|app| app.as_str()).collect::<Vec<_>>().join(", "),
        };
        let app = match (app, &seen[..]) {
            (Some(app), seen) if !seen.contains(&app) => return Err(ManualError::NoApp(app.clone(), listed())),
            _ if known.mode(config).has_single_scope() => None,
            (Some(app), _) => Some(app),
            (None, []) => None,
            (None, [only]) => Some(*only),
            (None, _) => return Err(ManualError::WhichApp(listed())),
        };
        match app.filter(|app| facts.governor.wanted(app).is_none()) {
            Some(app) => Self::knows_enough(cx).and(Err(ManualError::NeverUp(app.clone()))),
            None => Ok(ScopeKey { handler: handler.clone(), app: app.cloned() }),
        }
    }

    /// The application of an event for a handler with a single scope: the `named` one, or the only one that it sees.
    fn subject_app<'a>(
        cx: Context<'a>,
        key: &ScopeKey,
        named: Option<&'a AppName>,
    ) -> Result<Option<&'a AppName>, ManualError> {
        let is_seen = |app: &&AppName| cx.known.handler(key).is_some_and(|handler| handler.sees(app));
        let seen = Vec::from_iter(cx.known.view.apps().filter(is_seen));
        if named.is_none() && seen.len() > 1 {
            return Err(ManualError::WhichApp(Vec::from_iter(seen.iter().map(|app| app.as_str())).join(", ")));
        }
        Ok(named.or(seen.first().copied()))
    }

    /// An event with the member, the application and the attributes that a real one of its kind would have.
    fn manual_event(
        &mut self,
        cx: Context<'_>,
        order: ManualEvent,
        key: &ScopeKey,
        named: Option<&AppName>,
    ) -> Result<Event, ManualError> {
        let Context { known, now, .. } = cx;
        let member = match (order.kind, order.member) {
            (EventKind::Reconcile, None) => None,
            (EventKind::Reconcile, Some(_)) => return Err(ManualError::ReconcileOfMember),
            (_, Some(member)) if !known.view.members().contains_key(&member) => {
                return Err(ManualError::NoMember(member));
            }
            (_, member) => Some(member.unwrap_or_else(|| known.settings.name.clone())),
        };
        let id = format!("{}{}/{}", Origin::MANUAL_PREFIX, known.settings.name, self.scheduler.next_event_number());
        let app = match order.kind {
            EventKind::AppUp | EventKind::AppDown if key.app.is_none() => Self::subject_app(cx, key, named)?,
            _ => key.app.as_ref(),
        };
        let event = Event::new(id, order.kind, app.cloned(), member, now.wall);
        let sources = Sources { cx, records: &self.records, turns: self.single.turns() };
        let mut attributes = self.incidents.assumed_attributes(sources, &event);
        attributes.extend(order.is_replay.then(|| ("replay".to_owned(), "true".to_owned())));
        Ok(Event { attributes, origin: Origin::Manual, ..event })
    }
}
