//! Commands from operators and applications. An owner handles each command, and the node acts on it at once.

use std::sync::Arc;
use std::time::Duration;

use super::{
    BeatError, ForgetError, Held, HoldError, Maintenance, ManualError, NoSuchApp, Node, Output, RemoteMaintenanceError,
    ValueError,
};
use crate::boundary::effect::Effect;
use crate::config::{Config, Drain};
use crate::dispatcher::{self, ManualEvent};
use crate::governor::Gate;
use crate::local::Local;
use crate::protocol::message::MaintenanceOrder;
use crate::protocol::node_state::AppState;
use crate::protocol::values::ValueSignature;
use crate::types::delivery::ScopeKey;
use crate::types::event::{DeliveryId, Event};
use crate::types::name::{AppName, HandlerName, HoldName, NodeName, ValueKey};
use crate::types::snapshot::Snapshot;
use crate::types::tag::Text;
use crate::types::time::Now;
use crate::types::value_status::{ValueResults, ValueStatus};

impl Node {
    /// Records a beat of `app`, or its reported failure, and returns its new state.
    ///
    /// # Errors
    /// If this node has no such application, or does not expect beats from it.
    pub fn beat(&mut self, now: Now, app: &AppName, result: &Result<(), String>) -> Result<AppState, BeatError> {
        self.local(now, |it, known| it.beat(known, now, app, result)).inspect(|_| self.settle(now))
    }

    /// Keeps an application or a member published although it fails, for `limit` or until it is released. Returns the
    /// holds of this node.
    ///
    /// # Errors
    /// If nothing has that name, or this node has too many holds.
    pub fn hold(&mut self, now: Now, name: &HoldName, limit: Option<Duration>) -> Result<Vec<Held>, HoldError> {
        self.local(now, |it, known| it.hold(known, now, name, limit)).inspect(|_| self.settle(now))
    }

    /// Ends a hold. Returns the holds that are left on this node.
    ///
    /// # Errors
    /// If this node has no such hold.
    pub fn release(&mut self, now: Now, name: &HoldName) -> Result<Vec<Held>, HoldError> {
        self.local(now, |it, known| it.release(known, name)).inspect(|_| self.settle(now))
    }

    /// Starts or ends the maintenance of this node's applications.
    ///
    /// # Errors
    /// If this node has no such application.
    pub fn maintain(&mut self, now: Now, order: &MaintenanceOrder) -> Result<Maintenance, NoSuchApp> {
        let apps = self.local(now, |it, known| it.maintain(known, now, order))?;
        self.free_turn(now, order);
        self.settle(now);
        Ok(Maintenance { kept: self.kept(apps.iter().map(|(app, _)| app)), apps })
    }

    /// Sends such an order to another member. [`Output::MaintenanceDone`] with the returned id follows.
    ///
    /// # Errors
    /// If the member is unknown or not running, or lacks the application.
    pub fn order_maintenance(
        &mut self,
        now: Now,
        member: &NodeName,
        order: MaintenanceOrder,
    ) -> Result<u64, RemoteMaintenanceError> {
        self.local(now, |it, known| it.order_maintenance(known, now.at, member, order)).inspect(|_| self.settle(now))
    }

    /// Repeats the orders for other members, and reports those that are over.
    pub(super) fn advance_orders(&mut self, now: Now) {
        for (id, member, result) in self.local(now, |it, known| it.advance_orders(known, now.at)) {
            self.dispatcher(now, |it, cx| {
                it.single.inquire_about(member.clone());
                it.single.ask_proxies(cx.known, &mut it.scheduler, now.at);
            });
            let is_kept =
                |app: &&AppName| self.publisher.governor().delays(app).any(|it| it == (&member, Gate::NeverEmpty));
            let result = result.map(|apps| {
                let kept = apps.iter().map(|(app, _)| app).filter(is_kept).cloned().collect();
                Maintenance { apps, kept }
            });
            self.outputs.push_back(Output::MaintenanceDone { id, result: Box::new(result) });
        }
    }

    /// Remembers that an operator has told this node to leave, so that its next start is in maintenance.
    pub fn retire(&mut self, now: Now) {
        self.local(now, |it, known| it.retire(known));
    }

    /// The applications that an operator has put into maintenance.
    pub fn maintained(&self) -> impl Iterator<Item = &AppName> {
        self.known.maintained.keys()
    }

    /// Starts to drain this node, which leaves for good afterwards. Returns the applications that stay published
    /// because they are up nowhere else.
    pub fn drain(&mut self, now: Now, rules: Drain) -> Vec<AppName> {
        self.local.give_up_vote();
        self.drain_and_stop(now, rules)
    }

    /// Like [`Self::drain`], but the node returns to service if it becomes the last healthy server of an application.
    pub fn drain_unless_needed(&mut self, now: Now, rules: Drain) -> Vec<AppName> {
        self.local.give_up_vote();
        self.local(now, |it, known| it.drain_unless_needed(known, now, rules));
        self.settle(now);
        self.kept(self.known.settings.apps.iter().map(|app| &app.name))
    }

    /// Like [`Self::drain`], but the node only stops afterwards, and keeps its vote.
    pub fn drain_and_stop(&mut self, now: Now, rules: Drain) -> Vec<AppName> {
        self.local(now, |it, known| it.drain(known, now, rules));
        self.settle(now);
        self.kept(self.known.settings.apps.iter().map(|app| &app.name))
    }

    /// How long a drain with these rules would wait now, after the addresses have left DNS.
    pub fn drain_wait(&self, rules: Drain) -> Duration {
        rules.wait_for(self.own_listing().ttl)
    }

    /// The subset of `apps` for which this node stays published because they are up nowhere else.
    fn kept<'a>(&self, apps: impl Iterator<Item = &'a AppName>) -> Vec<AppName> {
        let own = (&self.known.settings.name, Gate::NeverEmpty);
        apps.filter(|app| self.publisher.governor().delays(app).any(|delay| delay == own)).cloned().collect()
    }

    /// Makes the cluster forget a member that is down or stopped. It no longer counts for any majority. Its addresses leave every
    /// published set, and the holds ordered there end. If it returns, it is a member again. A member that has left, or was
    /// forgotten before, stays as it is, except that such holds end.
    ///
    /// # Errors
    /// If the member is unknown, or still runs.
    pub fn forget(&mut self, now: Now, name: &NodeName) -> Result<(), ForgetError> {
        let unseen = self.peers.unseen().iter().find(|(unseen, _)| unseen == name).map(|(_, address)| *address);
        let address = unseen.or(self.known.view.members().get(name).map(|member| member.address));
        let is_unseen = self.unseen().contains(name);
        Local::forget(&mut self.known, now, name, is_unseen, self.turns.open_version(name))?;
        address.into_iter().for_each(|address| self.peers.desert(&self.known, address));
        self.carry_out(now, Effect::Govern);
        if is_unseen {
            self.settle(now);
            // Its addresses were kept because it could return.
            let is_its = |(_, member): &(_, Option<NodeName>)| member.as_ref() == Some(name);
            let apps = self.known.claims.iter().filter(|(_, kept)| kept.iter().any(is_its));
            self.carry_out(now, Effect::Reconcile(apps.map(|(app, _)| app.clone()).collect()));
        }
        self.settle(now);
        self.peers(now, |it, known| it.remember(known, now.at));
        Ok(())
    }

    /// Sets a cluster-wide value, or unsets it if there is no `text`.
    ///
    /// # Errors
    /// If this node is no member, or there is no room for another key.
    pub fn write_value(&mut self, now: Now, key: &ValueKey, text: Option<Text>) -> Result<ValueStatus, ValueError> {
        self.write_signed_value(now, key, text, None)
    }

    /// Like [`Self::write_value`], with the operator's signature if there is one.
    ///
    /// # Errors
    /// Also if the signature is invalid, or missing although this node demands it.
    pub fn write_signed_value(
        &mut self,
        now: Now,
        key: &ValueKey,
        text: Option<Text>,
        signature: Option<&ValueSignature>,
    ) -> Result<ValueStatus, ValueError> {
        self.values(now, |it, known| it.write(known, now, key, text, signature)).inspect(|_| self.settle(now))
    }

    /// Applies the config's `[operator]` to values. Call it before the first input, and after each reload.
    pub fn set_value_signers(&mut self, now: Now, config: &Config) {
        self.values(now, |it, _| it.set_trust(now.wall, config.cluster_label(), config.operator.clone()));
        self.settle(now);
    }

    /// Each node's result for the latest write of `key`, as far as it is known. Nodes that have not finished are asked,
    /// so a later call knows more. `None` if this node knows no write of `key`.
    pub fn value_results(&mut self, now: Now, key: &ValueKey) -> Option<ValueResults> {
        let handlers = self.dispatcher(now, |it, cx| it.single.value_result(cx, &it.scheduler, key));
        let unseen = self.unseen().into_iter().cloned().collect();
        self.values(now, |it, known| it.results(known, now.at, key, handlers, &unseen))
    }

    /// Queues an event for `handler` and `app`. `app` may be `None` if the handler sees only one application. The end
    /// is reported as [`Notice::Ended`](crate::node::Notice::Ended) of this delivery.
    pub fn run_now(
        &mut self,
        now: Now,
        handler: &HandlerName,
        event: impl Into<ManualEvent>,
        app: Option<&AppName>,
    ) -> Result<DeliveryId, ManualError> {
        self.dispatcher(now, |it, cx| it.run_now(cx, handler, event.into(), app))
            .inspect(|_| self.order_work(now, handler))
    }

    /// Queues a dead letter again, as on its first try. Returns its scope.
    pub fn redeliver(&mut self, now: Now, id: &DeliveryId) -> Result<ScopeKey, ManualError> {
        self.dispatcher(now, |it, cx| it.redeliver(cx, id)).inspect(|_| self.order_work(now, &id.handler))
    }

    /// The event and the snapshot of a test message for `handler`. This is no delivery, and needs no majority.
    pub fn test_notice(&mut self, now: Now, handler: &HandlerName) -> Result<(Event, Arc<Snapshot>), ManualError> {
        self.dispatcher(now, |_, cx| {
            let config = cx.known.settings.handlers.iter().find(|it| it.name == *handler);
            let config = config.ok_or_else(|| ManualError::NoHandler(handler.clone()))?;
            Ok((dispatcher::test_notice(cx.known, now), Arc::new(dispatcher::snapshot(cx, config, None))))
        })
    }

    /// The event and the snapshot that a run would get now. This is no delivery. It may run beside one, as it writes
    /// nothing.
    pub fn dry_run(
        &mut self,
        now: Now,
        handler: &HandlerName,
        event: impl Into<ManualEvent>,
        app: Option<&AppName>,
    ) -> Result<(Event, Arc<Snapshot>), ManualError> {
        self.dispatcher(now, |it, cx| it.dry_run(cx, handler, event.into(), app))
    }

    /// What a run would read now if `handler` had this section, which need not be in force.
    pub fn snapshot_for(&mut self, now: Now, handler: &crate::config::Handler) -> Snapshot {
        self.dispatcher(now, |_, cx| dispatcher::snapshot(cx, handler, None))
    }
}
