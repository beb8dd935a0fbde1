//! Executes the commands of the admin socket.
//!
//! A manual run is an ordinary delivery, and the reply is sent when it ends. A dry run reads what a real run would read
//! and writes nothing. Errors from sending a reply are ignored, because the client may have disconnected.

use std::time::Duration;

use hyper::StatusCode;
use picored_core::config::{Handler, Source};
use picored_core::lifecycle;
use picored_core::node::{BeatError, Held, HoldError, Input, ManualError, Notice, ValueError};
use picored_core::permissions::lock::Consent;
use picored_core::protocol::values::ValueSignature;
use picored_core::types::event::{DeliveryId, RunEnd};
use picored_core::types::name::{AppName, HandlerName, HoldName, NodeName, ValueKey};
use picored_core::types::tag::Text;
use picored_core::types::value_status::ValueStatus;

use super::Driver;
use super::reload::Request;
use crate::admin::{self, AnyCall, ApiError, Call, Described, HandlerCall, NodeCall, Reply, Upload, ValueCall};
use crate::telemetry::notices;

impl Driver {
    pub(super) fn command(&mut self, call: AnyCall) {
        match call {
            AnyCall::Node(call) => self.node_command(call),
            AnyCall::Handler(call) => self.handler_command(call),
            AnyCall::Rollout(call) => self.rollout_command(call),
            AnyCall::Value(call) => self.value_command(call),
        }
    }

    fn node_command(&mut self, call: NodeCall) {
        match call {
            NodeCall::Reload(Call { args, reply, .. }) => {
                self.reload(Request { kind: args, reply: Some(reply) });
            }
            NodeCall::Leave(Call { args, reply, .. }) => self.leave(args.now, reply),
            NodeCall::Maintenance(Call { args, reply, .. }) => self.maintain(args, reply),
            NodeCall::Turn(Call { args, reply, .. }) => drop(reply.send(self.request_turn(&args.0))),
            NodeCall::RecordDrill(Call { args, reply, .. }) => self.record_drill(args, reply),
            NodeCall::Hold(Call { args, reply, .. }) => self.hold(&args.name, args.limit, reply),
            NodeCall::Release(Call { args, reply, .. }) => self.release(&args.name, reply),
            NodeCall::Forget(Call { args, reply, .. }) => self.forget(&args.member, reply),
            NodeCall::Beat(Call { args, reply, .. }) => self.beat(&args.app, &args.result(), reply),
            NodeCall::TryCheck(Call { args, reply, .. }) => self.try_check(args.app, reply),
            NodeCall::Chosen(Call { args, reply, .. }) => self.ask_chosen(args.app, reply),
        }
    }

    /// A stranger's component is compiled here, so that root on the command line need not do it.
    fn describe(&self, name: HandlerName, upload: Upload, reply: Reply<Described>) {
        let host = self.handlers.host().clone();
        tokio::spawn(async move {
            let handler = Handler::new(name, Source::File(upload.path().to_owned()));
            let described = match Box::pin(host.load(&handler)).await {
                Ok(loaded) => Ok(Described { wants: loaded.description().wants.clone() }),
                Err(error) => {
                    let reason = error.to_string().replace(&handler.source.to_string(), "the component");
                    Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason))
                }
            };
            let _ = reply.send(described);
        });
    }

    fn handler_command(&mut self, call: HandlerCall) {
        match call {
            HandlerCall::Run(Call { args, reply, .. }) => self.run_manually(&args, reply),
            HandlerCall::Record(Call { args, reply, .. }) => self.dry_run(&args.0, true, reply),
            HandlerCall::LastFailure(Call { args, reply, .. }) => {
                self.handlers.runs.failures.export(args.handler, reply);
            }
            HandlerCall::Describe(Call { args, body, reply }) => self.describe(args.handler, body, reply),
            HandlerCall::Upgrade(Call { args, body, reply }) => {
                let consent = if args.no_downgrade { Consent::NoDowngrade } else { Consent::SameRights };
                let request = |ticket| lifecycle::Request::Upgrade(ticket, consent);
                self.command_version(args.handler, request, Some((body, args.provenance)), reply);
            }
            HandlerCall::Approve(Call { args, reply, .. }) => match args.digest() {
                Ok(digest) => self.command_version(
                    args.handler,
                    |ticket| lifecycle::Request::Approve(ticket, digest),
                    None,
                    reply,
                ),
                Err(error) => drop(reply.send(Err(error))),
            },
            HandlerCall::Rollback(Call { args, reply, .. }) => {
                self.command_version(args.handler, lifecycle::Request::Rollback, None, reply);
            }
            HandlerCall::TestNotice(Call { args, reply, .. }) => self.test_notice(args.handler, reply),
            HandlerCall::Redeliver(Call { args, reply, .. }) => self.redeliver(&args.delivery, reply),
        }
    }

    fn value_command(&mut self, call: ValueCall) {
        match call {
            ValueCall::SetValue(Call { args, reply, .. }) => {
                self.write_value(&args.key, Some(args.value), args.signature.as_ref(), reply);
            }
            ValueCall::UnsetValue(Call { args, reply, .. }) => {
                self.write_value(&args.key, None, args.signature.as_ref(), reply);
            }
            ValueCall::PollResults(Call { args, reply, .. }) => {
                let unknown = || ApiError::new(StatusCode::NOT_FOUND, format!("{} is not set", args.key));
                let _ = reply.send(self.node.value_results(self.clock.now(), &args.key).ok_or_else(unknown));
            }
        }
    }

    fn write_value(
        &mut self,
        key: &ValueKey,
        text: Option<Text>,
        signature: Option<&ValueSignature>,
        reply: Reply<ValueStatus>,
    ) {
        let done = self.node.write_signed_value(self.clock.now(), key, text, signature);
        let refused = |error: ValueError| ApiError::new(StatusCode::CONFLICT, error.to_string());
        self.reply_when_persisted(done.map_err(refused), reply);
    }

    fn run_manually(&mut self, run: &admin::Run, reply: Reply<admin::HandlerRun>) {
        let (handler, event, app) = (&run.handler, run.manual_event(), run.app.as_ref());
        if run.dry_run {
            return self.dry_run(run, false, reply);
        }
        match self.node.run_now(self.clock.now(), handler, event, app) {
            Ok(delivery) => drop(self.asked.insert(delivery, (reply, Vec::new()))),
            Err(error) => drop(reply.send(Err(not_run(&error)))),
        }
    }

    /// Sends a test message through a notifier on this node, bypassing the notifier's queue.
    fn test_notice(&mut self, handler: HandlerName, reply: Reply<admin::HandlerRun>) {
        let prepared = self.node.test_notice(self.clock.now(), &handler).map_err(|error| not_run(&error));
        let prepared = prepared.and_then(|run| {
            let conflict = |reason: String| ApiError::new(StatusCode::CONFLICT, reason);
            let loaded = self.handlers.current(&handler);
            let loaded = loaded.ok_or_else(|| conflict(format!("{handler} is not ready: see `picored status`")))?;
            if !loaded.description().is_notifier {
                return Err(conflict(format!(
                    "{handler} sends no alerts: try it with `picored handler run {handler}`"
                )));
            }
            let place = self.dry_runs.clone().try_acquire_owned();
            Ok((run, loaded, place.map_err(|_| conflict("another test or dry run is under way".into()))?))
        });
        let ((event, snapshot), loaded, place) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => return drop(reply.send(Err(error))),
        };
        tokio::spawn(async move {
            let (_place, begun, kind) = (place, tokio::time::Instant::now(), event.kind.to_string());
            let end = loaded.test_notice(event, snapshot).await;
            let (handler, scope) = (handler.to_string(), handler.to_string());
            let wait = loaded.handler().notify_after;
            let notify_after_ms = (!wait.is_zero()).then_some(wait.as_millis() as u64);
            let run = admin::HandlerRun {
                handler,
                event: kind,
                scope,
                notify_after_ms,
                ..run_end(Some(&end), begun.elapsed())
            };
            let _ = reply.send(Ok(run));
        });
    }

    /// Requeues a dead letter. It is still in the journal, so the reply need not wait for a write.
    fn redeliver(&mut self, delivery: &DeliveryId, reply: Reply<admin::Redelivered>) {
        let done = self.node.redeliver(self.clock.now(), delivery);
        let done = done.map(|key| admin::Redelivered { delivery: delivery.to_string(), scope: key.scope().to_owned() });
        let _ = reply.send(done.map_err(|error| not_run(&error)));
    }

    /// Forgets a member that is down.
    fn forget(&mut self, member: &NodeName, reply: Reply<admin::Forgotten>) {
        let done = self.node.forget(self.clock.now(), member);
        let done = done.map(|()| admin::Forgotten { member: member.to_string() });
        let _ = reply.send(done.map_err(|error| ApiError::new(StatusCode::CONFLICT, error.to_string())));
    }

    /// Records the health that an application reports with `picored beat`.
    fn beat(&mut self, app: &AppName, result: &Result<(), String>, reply: Reply<admin::Beaten>) {
        let result = result.clone().map_err(|reason| self.handlers.host().secrets().scrub_output(&reason));
        let done = self.node.beat(self.clock.now(), app, &result);
        let done = done.map(|state| admin::Beaten { app: app.to_string(), state: state.as_str().to_owned() });
        let refused = |error: BeatError| {
            let code = match error {
                BeatError::NoSuchApp(_) => StatusCode::NOT_FOUND,
                BeatError::IsChecked(_) => StatusCode::CONFLICT,
            };
            ApiError::new(code, error.to_string())
        };
        let _ = reply.send(done.map_err(refused));
    }

    /// Leaves the cluster at an operator's order, either at once or after a drain.
    fn leave(&mut self, now: bool, reply: Reply<admin::Leaving>) {
        self.node.retire(self.clock.now());
        let kept = if now {
            self.leave_now();
            Vec::new()
        } else {
            tracing::info!(target: "picored::node", "draining");
            self.node.drain_unless_needed(self.clock.now(), self.reload.config().node.drain)
        };
        let wait = self.node.drain_wait(self.reload.config().node.drain).as_millis();
        let leaving = admin::Leaving {
            node: self.reload.config().node.name.to_string(),
            drain_wait_ms: (!now).then(|| u64::try_from(wait).unwrap_or(u64::MAX)),
            kept: kept.iter().map(ToString::to_string).collect(),
        };
        let _ = reply.send(Ok(leaving));
    }

    fn leave_now(&mut self) {
        // Do not report the stop to the service manager during the drain, because that would start its stop timeout.
        self.service.stopping();
        tracing::info!(target: "picored::node", "leaving for good");
        self.node.handle(self.clock.now(), Input::Leave);
    }

    /// Acts on SIGTERM.
    pub(super) fn stop(&mut self) {
        let (node, now) = (&self.reload.config().node, self.clock.now());
        match (node.drain_on_term, node.leave_on_stop) {
            (true, true) => {
                tracing::info!(target: "picored::node", "draining");
                self.node.drain(now, node.drain);
            }
            (true, false) => {
                tracing::info!(target: "picored::node", "draining");
                self.node.drain_and_stop(now, node.drain);
            }
            (false, true) => self.leave_now(),
            (false, false) => {
                self.service.stopping();
                tracing::info!(target: "picored::node", "leaving");
                self.node.handle(now, Input::Stop);
            }
        }
    }

    /// Holds an application or a member, so that it stays published.
    fn hold(&mut self, name: &HoldName, limit: Option<Duration>, reply: Reply<Vec<admin::Held>>) {
        let done = self.node.hold(self.clock.now(), name, limit);
        self.reply_when_persisted(held(done), reply);
    }

    /// Ends a hold.
    fn release(&mut self, name: &HoldName, reply: Reply<Vec<admin::Held>>) {
        let done = self.node.release(self.clock.now(), name);
        self.reply_when_persisted(held(done), reply);
    }

    /// Replies once the node's state is persisted, so that a confirmed command survives a restart. Does not block the
    /// loop.
    pub(super) fn reply_when_persisted<T: Send + 'static>(&mut self, result: Result<T, ApiError>, reply: Reply<T>) {
        self.do_outputs();
        let written = self.state.written();
        tokio::spawn(async move {
            let is_persisted = written.await;
            let reason = "the change is in effect but could not be saved, so a restart would undo it: free disk space or \
                          repair the disk, then repeat the command";
            let _ = reply.send(result.and_then(|response| match is_persisted {
                true => Ok(response),
                false => Err(ApiError::new(StatusCode::INSUFFICIENT_STORAGE, reason)),
            }));
        });
    }

    /// Tells the caller how the requested delivery ended.
    pub(super) fn answer_asked(&mut self, notice: &Notice) {
        let Notice::Ended { delivery, outcome, end, took } = notice else { return };
        let Some((reply, log)) = self.asked.remove(&delivery.id) else { return };
        let run = admin::HandlerRun {
            handler: delivery.key.handler.to_string(),
            event: delivery.event.kind.to_string(),
            scope: delivery.key.scope().to_owned(),
            delivery: Some(delivery.id.to_string()),
            outcome: Some(outcome.as_str().to_owned()),
            log,
            ..run_end(end.as_ref(), *took)
        };
        let _ = reply.send(Ok(run));
    }

    /// Does a dry run, bypassing the handler's queue. This is safe because it sends no writing requests.
    fn dry_run(&mut self, run: &admin::Run, wants_case: bool, reply: Reply<admin::HandlerRun>) {
        let (handler, kind, app) = (&run.handler, run.event, run.app.as_ref());
        let prepared = self.node.dry_run(self.clock.now(), handler, run.manual_event(), app);
        let prepared = prepared.map_err(|error| not_run(&error)).and_then(|(event, snapshot)| {
            let conflict = |reason: &str| ApiError::new(StatusCode::CONFLICT, reason);
            let loaded = self.handlers.current(handler).ok_or_else(|| conflict("the handler is not ready"))?;
            let place = self.dry_runs.clone().try_acquire_owned();
            Ok((event, snapshot, place.map_err(|_| conflict("another dry run is under way"))?, loaded))
        });
        let (event, snapshot, place, loaded) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => return drop(reply.send(Err(error))),
        };
        let handler = handler.clone();
        tokio::spawn(async move {
            let _place = place;
            let begun = tokio::time::Instant::now();
            let scope = event.app.as_ref().map_or_else(|| handler.to_string(), ToString::to_string);
            let (end, recorded, recording) = loaded.record_dry_run(event, snapshot).await;
            let took = begun.elapsed();
            let case = match recording.filter(|_| wants_case) {
                Some(recording) => tokio::task::spawn_blocking(move || recording.to_case()).await.ok(),
                None => None,
            };
            let run = admin::HandlerRun {
                handler: handler.to_string(),
                event: kind.to_string(),
                scope,
                requests: recorded.requests,
                calls: recorded.calls,
                log: recorded.log,
                case,
                ..run_end(Some(&end), took)
            };
            let _ = reply.send(Ok(run));
        });
    }
}

fn held(done: Result<Vec<Held>, HoldError>) -> Result<Vec<admin::Held>, ApiError> {
    let response = |held: Vec<Held>| {
        let held = held.into_iter();
        held.map(|(name, until)| admin::Held::new(&name, until)).collect::<Vec<_>>()
    };
    let refused = |error: HoldError| {
        let code = match error {
            HoldError::Unknown(_) | HoldError::NotHeld(_) => StatusCode::NOT_FOUND,
            HoldError::TooMany | HoldError::HeldElsewhere { .. } => StatusCode::CONFLICT,
        };
        ApiError::new(code, error.to_string())
    };
    done.map(response).map_err(refused)
}

fn not_run(error: &ManualError) -> ApiError {
    let code = match error {
        ManualError::NoHandler(_) | ManualError::NoApp(..) | ManualError::NoMember(_) | ManualError::NotDead(_) => {
            StatusCode::NOT_FOUND
        }
        ManualError::WhichApp(_) => StatusCode::BAD_REQUEST,
        _ => StatusCode::CONFLICT,
    };
    ApiError::new(code, error.to_string())
}

/// Describes the end of a run for the reply.
fn run_end(end: Option<&RunEnd>, took: Duration) -> admin::HandlerRun {
    admin::HandlerRun {
        ended_as: end.map(|end| end.word().to_owned()),
        changed: matches!(end, Some(RunEnd::Done { changed: true, .. })),
        text: end.map(|end| end.text().to_owned()).unwrap_or_default(),
        warning: end.and_then(|end| end.attribute("warning")).map(str::to_owned),
        run_ms: notices::milliseconds(took),
        ..admin::HandlerRun::default()
    }
}
