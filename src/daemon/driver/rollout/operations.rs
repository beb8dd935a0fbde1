//! The slow steps of a rollout: accepting and verifying an order, preparing a version, and trying it.
//!
//! These tasks run beside the driver's loop, and change nothing that runs.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::boundary::rollout::{OperationEnd, Terms};
use picored_core::config::{Config, Handler, Reviewed};
use picored_core::protocol::rollout::Version;
use picored_core::types::digest::Digest;
use picored_core::types::dry_run::RecordedRequest;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::name::HandlerName;
use picored_core::types::snapshot::Snapshot;

use super::super::versions::{self, Found};
use super::sections::{self, Signed, refused};
use crate::admin::{ApiError, RolloutBase, Submit, Upload};
use crate::diagnostics::config_lint::unshared_output;
use crate::handler::{Host, Loaded, Rehearsed, Secrets};
use crate::net::tls::Tls;
use crate::operator::{Goal, MAX_ORDER_BYTES, OrderError, SignedOrder, Target};
use crate::storage::state_dir::{Components, SignedFiles};
use crate::sys::threads::run_blocking;

/// The context that all operations share.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) host: Host,
    pub(super) config: Arc<Config>,
    pub(super) state_dir: PathBuf,
}

/// A version that can take over at once.
pub(in crate::daemon::driver) enum Staged {
    /// The config's own section, if it has one. If nothing runs, it may lack a version.
    Config(Option<(Handler, Result<Found, String>)>),
    Removed,
    Signed(Signed, Found),
}

impl Staged {
    pub(super) fn loaded(&self) -> Option<&Arc<Loaded>> {
        match self {
            Self::Config(Some((_, Ok(found)))) | Self::Signed(_, found) => Some(&found.loaded),
            Self::Config(_) | Self::Removed => None,
        }
    }
}

/// The secrets and certificates of all handlers, if a staged version needs any.
pub(super) type Credentials = Option<(Arc<Secrets>, Arc<Tls>)>;

/// A version with the input of its dry run.
pub(super) type Trial = (Arc<Loaded>, (Event, Arc<Snapshot>));

impl Context {
    fn files(&self) -> SignedFiles {
        SignedFiles::new(&self.state_dir)
    }

    fn components(&self, handler: &HandlerName) -> Components {
        Components::new(self.state_dir.clone(), handler.clone())
    }

    /// Stores an operator's order and its component, if this node would run them. Blocks.
    pub(super) fn accept(&self, args: &Submit, upload: &Upload) -> Result<(Digest, Terms), ApiError> {
        let invalid = |reason: String| ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason);
        let disk = |error| {
            let reason = format!("{}. Free disk space, or run the command on another server", self.disk_error(&error));
            ApiError::new(StatusCode::INSUFFICIENT_STORAGE, reason)
        };
        let length = usize::try_from(args.order_bytes).unwrap_or(usize::MAX);
        if length > MAX_ORDER_BYTES {
            return Err(invalid(OrderError::TooLarge(length).to_string()));
        }
        let (mut body, mut bytes) = (File::open(upload.path()).map_err(disk)?, vec![0; length]);
        body.read_exact(&mut bytes).map_err(|_| invalid("the body is shorter than `order-bytes`".into()))?;
        let order = SignedOrder::from_bytes(&bytes).and_then(|signed| signed.verify(&self.config));
        let order = order.map_err(|error| invalid(error.to_string()))?;
        if order.handler != args.handler {
            return Err(invalid(format!("the order is for the handler {}, not {}", order.handler, args.handler)));
        }
        if body.metadata().map_err(disk)?.len() > args.order_bytes {
            let digest = order.goal.target().and_then(|target| target.digest);
            let digest = digest.ok_or_else(|| invalid("the order names no component, but one was sent".into()))?;
            if !self.files().import(&digest, upload.path(), args.order_bytes).map_err(disk)? {
                return Err(invalid(format!("the component was altered: the operator signed sha256:{digest}")));
            }
        }
        if let Some(Err(OperationEnd::Refused(reason))) =
            order.goal.target().map(|target| self.admit(&order.handler, order.sequence, target))
        {
            return Err(invalid(reason));
        }
        Ok((self.files().add(&bytes).map_err(disk)?, sections::terms(&order, &self.config)))
    }

    pub(super) fn disk_error(&self, error: &io::Error) -> String {
        format!("cannot write to {}: {error}", self.state_dir.display())
    }

    /// Blocks.
    pub(super) fn verify(&self, order: Digest) -> Result<Terms, String> {
        match sections::read_order(&self.files(), &self.config, order) {
            Ok(order) => Ok(sections::terms(&order, &self.config)),
            Err(OperationEnd::Refused(reason)) => Err(reason),
            Err(_) => Err("the order cannot be read back from the disk".into()),
        }
    }

    /// Checks a target, whose component may also be one that the lock names. Blocks.
    fn admit(&self, handler: &HandlerName, sequence: u64, target: &Target) -> Result<Signed, OperationEnd> {
        let files = self.files();
        if let Some(digest) = target.digest.filter(|digest| !files.path(digest).exists()) {
            // Usually there is no such copy, and the component is fetched.
            let _ = files.import(&digest, &self.components(handler).path(&digest), 0);
        }
        match sections::admit(&files, &self.config, sequence, target)? {
            Signed { component: Some((file, _)), provenance: None, .. } => {
                Err(OperationEnd::Missing { file, max_bytes: target.size })
            }
            signed => Ok(signed),
        }
    }

    /// Checks and loads a version. `others` are the handlers whose credentials have to stay available.
    pub(super) async fn prepare(
        self,
        version: Version,
        before: Option<Arc<Loaded>>,
        mut others: Vec<Handler>,
    ) -> Result<(Staged, Credentials), OperationEnd> {
        let context = self.clone();
        let order = run_blocking(move || sections::read_order(&context.files(), &context.config, version.order));
        let order = order.await.map_err(refused)??;
        let target = match sections::goal(&order, version) {
            Goal::Run(target) => target.clone(),
            Goal::Removed => return Ok((Staged::Removed, None)),
            Goal::Config => {
                return Ok((self.prepare_own(&order.handler, !version.is_fallback || before.is_some()).await?, None));
            }
        };
        let context = self.clone();
        let admitted = run_blocking(move || {
            let signed = context.admit(&order.handler, order.sequence, &target)?;
            if !signed.handler.needs_credentials() {
                return Ok((signed, None));
            }
            others.push(signed.handler.clone());
            let secrets = Secrets::read_for_daemon(&context.config, &others).map_err(|errors| first(&errors))?;
            let tls = Tls::for_handlers(&others).map_err(|errors| first(&errors))?;
            Ok((signed, Some((secrets, Arc::new(tls)))))
        });
        let (signed, credentials) = admitted.await.map_err(refused)??;
        if let Some((_, tls)) = &credentials {
            tls.take_over(&self.host.tls()).await;
        }
        let found = signed.load(&self.host, before).await.map_err(OperationEnd::Refused)?;
        // The review has shown only one server's actions. Nothing may hold up the way back.
        if !version.is_fallback
            && let Some(reason) = Box::pin(unshared_output(&found.loaded, &self.config)).await
        {
            return Err(refused(reason));
        }
        Ok((Staged::Signed(signed, found), credentials))
    }

    async fn prepare_own(&self, name: &HandlerName, must_run: bool) -> Result<Staged, OperationEnd> {
        let Some(handler) = self.config.handlers.iter().find(|handler| handler.name == *name) else {
            return Ok(Staged::Config(None));
        };
        let components = self.components(name);
        let found = versions::of_config(&self.host, &components, handler, None).await;
        // The dry run happens before the handler's life cycle knows this version.
        match found.and_then(|found| versions::check_approved(&components, handler, &found).map(|()| found)) {
            Err(reason) if must_run => Err(refused(format!("the config's section cannot run: {reason}"))),
            found => Ok(Staged::Config(Some((handler.clone(), found)))),
        }
    }

    /// Completes `base` with the order in force and the component that waits for approval. Blocks.
    pub(super) fn read_base(
        &self,
        handler: &HandlerName,
        order: Option<Digest>,
        base: RolloutBase,
    ) -> Result<RolloutBase, ApiError> {
        let order = order.map(|order| self.files().read(&order, 0, MAX_ORDER_BYTES)).transpose().map_err(|error| {
            let reason = format!("cannot read the order in force ({error}): run the command on another server");
            ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, reason)
        })?;
        let components = self.components(handler);
        let held = components.locked().ok().flatten().and_then(|locked| locked.held);
        Ok(RolloutBase {
            order: order.map(|(_, bytes)| String::from_utf8_lossy(&bytes).into_owned()),
            held_size: held.as_ref().and_then(|held| components.path(&held.sha256).metadata().ok()).map(|it| it.len()),
            held_attributes: held.as_ref().map(|it| Reviewed { writes: it.is_failover, incidents: it.has_incidents() }),
            held_reference: held.and_then(|held| held.reference),
            ..base
        })
    }
}

/// Does a dry run of the new version, and rehearses a removal. A failure counts unless the old version fails as well.
pub(super) async fn try_out(new: Trial, old: Option<Trial>) -> OperationEnd {
    let loaded = Arc::clone(&new.0);
    let new = rehearse(new).await;

    let mut failure = dry_run_failure(&new).map(|failure| format!("the dry run of the new version failed: {failure}"));
    if let Some(old) = old.filter(|_| failure.is_some() || new.is_suspect()) {
        let old = rehearse(old).await;
        failure = failure.filter(|_| dry_run_failure(&old).is_none()).or_else(|| new.regression_from(&old));
    }
    if let Some(failure) = failure {
        return refused(failure);
    }

    if let Some(reason) = new.doubt().filter(|_| loaded.needs_rehearsal()) {
        let handler = &loaded.handler().name;
        tracing::warn!(target: "picored::handler", %handler, reason, "the rehearsal could not tell");
    }
    OperationEnd::Done
}

async fn rehearse((loaded, (event, snapshot)): Trial) -> Rehearsed {
    loaded.rehearse(event, snapshot).await
}

/// Why a dry run has failed, if it has.
fn dry_run_failure(Rehearsed { end, recorded, .. }: &Rehearsed) -> Option<String> {
    // The handler may need fields that are missing from a dry run's stubbed response to a write.
    let is_made_up = |request: &RecordedRequest| !request.sent && request.answer.parse::<StatusCode>().is_ok();
    match end {
        RunEnd::Done { .. } | RunEnd::RetryAfter(..) | RunEnd::Stopped(StopReason::Fenced, _) => None,
        _ if recorded.lacks_output || recorded.requests.iter().any(is_made_up) => None,
        _ => Some(format!("{}: {}", end.word(), end.text())),
    }
}

fn first(errors: &[impl ToString]) -> OperationEnd {
    OperationEnd::Refused(errors.first().map(ToString::to_string).unwrap_or_default())
}
