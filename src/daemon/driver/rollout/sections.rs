//! The signed sections that this node runs with, and how they combine with the config's own.
//!
//! The config takes precedence: at every start and reload, each stored order is verified and admitted again. A section
//! that the config no longer allows stops at once. All functions here that access files block.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use picored_core::boundary::rollout::{OperationEnd, Probation, Store, Terms, Trust};
use picored_core::config::{Config, Handler, Source};
use picored_core::protocol::rollout::Version;
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

use super::super::versions::Found;
use crate::handler::{Host, Loaded, MAX_COMPONENT_BYTES};
use crate::operator::admit::{self, AdmitError};
use crate::operator::{Goal, MAX_ORDER_BYTES, Order, SignedOrder, Target};
use crate::registry::Provenance;
use crate::storage::state_dir::SignedFiles;

/// A handler as an order describes it.
#[derive(Clone, Debug)]
pub(in crate::daemon) struct Signed {
    pub(in crate::daemon) handler: Handler,
    pub(in crate::daemon) sequence: u64,
    /// The component's digest and its file, unless it is built in.
    pub(in crate::daemon) component: Option<(Digest, PathBuf)>,
    /// Where the component came from; `None` if it is built in, or has not passed its checks.
    pub(in crate::daemon) provenance: Option<Provenance>,
}

/// The handlers that orders define or remove on this node.
#[derive(Clone, Debug, Default)]
pub struct Sections(BTreeMap<HandlerName, Option<Signed>>);

impl Sections {
    /// The signed section of a handler, if it runs with one.
    pub(in crate::daemon) fn get(&self, name: &HandlerName) -> Option<&Signed> {
        self.0.get(name)?.as_ref()
    }

    /// Whether the config's section of this name is ignored.
    pub(in crate::daemon) fn overrides(&self, name: &HandlerName) -> bool {
        self.0.contains_key(name)
    }

    pub(in crate::daemon) fn signed(&self) -> impl Iterator<Item = &Signed> {
        self.0.values().flatten()
    }

    /// Overrides the config's section with a signed one, or with none.
    pub(super) fn insert(&mut self, name: HandlerName, signed: Option<Signed>) {
        self.0.insert(name, signed);
    }

    pub(super) fn remove(&mut self, name: &HandlerName) {
        self.0.remove(name);
    }

    /// The handlers that run: those of the config in its order, each replaced or removed if an order says so, and then
    /// those that only orders have.
    pub(in crate::daemon) fn apply_to(&self, own: &[Handler]) -> Vec<Handler> {
        let replaced = own.iter().filter_map(|handler| match self.0.get(&handler.name) {
            Some(signed) => signed.as_ref().map(|signed| &signed.handler),
            None => Some(handler),
        });
        let added = self.signed().map(|signed| &signed.handler).filter(|it| own.iter().all(|own| own.name != it.name));
        replaced.chain(added).cloned().collect()
    }

    /// The handlers that run, or that a rollback may bring back. Their secrets and data are kept.
    pub(in crate::daemon) fn beside(&self, own: &[Handler]) -> Vec<Handler> {
        own.iter().chain(self.signed().map(|signed| &signed.handler)).cloned().collect()
    }
}

impl Signed {
    /// Compiles and links the component, unless its checks have failed.
    pub(in crate::daemon::driver) async fn load(
        &self,
        host: &Host,
        before: Option<Arc<Loaded>>,
    ) -> Result<Found, String> {
        const LOST: &str = "the copy of its signed component is damaged or missing, and is fetched again";
        let source = match &self.component {
            Some(_) if self.provenance.is_none() => return Err(LOST.into()),
            Some((_, path)) => Source::File(path.clone()),
            None => self.handler.source.clone(),
        };
        let place = source.to_string();
        // A script's errors name the operator's file.
        let file = self.provenance.as_ref().and_then(|it| it.reference.as_ref()?.strip_prefix("file:"));
        let origin = file.map_or_else(|| self.handler.source.clone(), |file| Source::File(file.into()));
        let loaded = host.load_copy(&Handler { source, ..self.handler.clone() }, &origin, before).await;
        let loaded = loaded.map_err(|error| error.to_string().replace(&place, "the component"))?;
        if self.component.as_ref().is_some_and(|(digest, _)| *digest != loaded.digest()) {
            return Err(LOST.into());
        }
        Ok(Found::unpinned(loaded))
    }
}

/// Reads and verifies a stored order.
pub(super) fn read_order(files: &SignedFiles, config: &Config, order: Digest) -> Result<Order, OperationEnd> {
    let bytes = files.read(&order, 0, MAX_ORDER_BYTES + 1).map(|(_, bytes)| bytes).unwrap_or_default();
    if bytes.len() <= MAX_ORDER_BYTES && Digest::of(&bytes) != order {
        return Err(OperationEnd::Missing { file: order, max_bytes: MAX_ORDER_BYTES as u64 });
    }
    SignedOrder::from_bytes(&bytes).and_then(|signed| signed.verify(config)).map_err(refused)
}

pub(super) fn terms(order: &Order, config: &Config) -> Terms {
    let is_in_config = config.handlers.iter().any(|handler| handler.name == order.handler);
    let probation = match (&order.goal, &order.fallback) {
        (Goal::Removed, _) | (_, None) => Probation::None,
        (_, Some(Goal::Removed)) => Probation::FirstRun,
        (_, Some(Goal::Config)) if !is_in_config => Probation::FirstRun,
        (_, Some(_)) => Probation::Full,
    };
    let targets = order.fallback.iter().chain([&order.goal]).filter_map(Goal::target);
    let components = targets.filter_map(|target| target.digest).collect();
    Terms { handler: order.handler.clone(), sequence: order.sequence, probation, components }
}

/// The goal of `order` that `version` identifies.
pub(super) fn goal(order: &Order, version: Version) -> &Goal {
    order.fallback.as_ref().filter(|_| version.is_fallback).unwrap_or(&order.goal)
}

/// Checks a target against the config. If its component is missing or damaged, the result has no provenance.
pub(super) fn admit(
    files: &SignedFiles,
    config: &Config,
    sequence: u64,
    target: &Target,
) -> Result<Signed, OperationEnd> {
    let handler = admit::section(target, config).map_err(refused)?;
    if target.size > MAX_COMPONENT_BYTES {
        return Err(refused(format!("the component is larger than {} MiB", MAX_COMPONENT_BYTES >> 20)));
    }
    let component = target.digest.map(|digest| (digest, files.path(&digest)));
    let provenance = match component.as_ref().map(|(_, path)| admit::component(target, config, path)).transpose() {
        Ok(provenance) => provenance,
        Err(AdmitError::Read(error)) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error @ (AdmitError::Read(_) | AdmitError::Altered { .. })) => {
            tracing::error!(target: "picored::rollout", handler = %handler.name, %error, "a stored component is damaged");
            None
        }
        Err(error) => return Err(refused(error)),
    };
    Ok(Signed { handler, sequence, component, provenance })
}

pub(super) fn refused(reason: impl ToString) -> OperationEnd {
    OperationEnd::Refused(reason.to_string())
}

/// The result of checking the stored orders against a config.
#[derive(Debug, Default)]
pub struct Audit {
    /// The sections that may run.
    pub(in crate::daemon) sections: Sections,
    pub(in crate::daemon) trust: Trust,
    /// One for each section that stops.
    pub(in crate::daemon) warnings: Vec<String>,
}

impl Audit {
    pub(in crate::daemon) fn new(files: &SignedFiles, config: &Config, store: &Store) -> Self {
        let mut trust = Trust { is_enabled: config.operator.is_enabled(), ..Trust::default() };
        for (stored, record) in &store.orders {
            match read_order(files, config, record.order).map(|order| terms(&order, config).probation) {
                Err(_) => _ = trust.distrusted.insert(record.order),
                Ok(Probation::FirstRun) if stored.probation == Probation::Full => {
                    trust.without_way_back.insert(record.order);
                }
                Ok(_) => {}
            }
        }
        let mut audit = Self { trust, ..Self::default() };
        for (name, version) in &store.applied {
            if let Err(end) = audit.restore(files, config, name, *version) {
                let reason =
                    if let OperationEnd::Refused(reason) = end { reason } else { "its file is damaged".into() };
                audit.warnings.push(format!("the signed order for handler {name} no longer applies here: {reason}"));
                audit.trust.withdrawn.insert(name.clone());
            }
        }
        audit
    }

    fn restore(
        &mut self,
        files: &SignedFiles,
        config: &Config,
        name: &HandlerName,
        version: Version,
    ) -> Result<(), OperationEnd> {
        let order = read_order(files, config, version.order)?;
        match goal(&order, version) {
            _ if order.handler != *name => return Err(refused(format!("it is for {}", order.handler))),
            Goal::Config => {}
            Goal::Removed => self.sections.insert(name.clone(), None),
            Goal::Run(target) => {
                let signed = admit(files, config, order.sequence, target)?;
                if signed.component.is_some() && signed.provenance.is_none() {
                    self.trust.damaged.insert(name.clone());
                }
                self.sections.insert(name.clone(), Some(signed));
            }
        }
        Ok(())
    }
}
