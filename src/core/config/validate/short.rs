//! Short sections after their expansion: what their handlers keep of them, and the second reading of a deferred one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::error::{Findings, Reported};
use super::super::files::merged;
use super::super::raw::Table;
use super::super::stock::{DeferredSection, expand_deferred};
use super::super::{ConfigFile, Deferred, Handler};
use super::handler::{self, Defined};
use super::secret::Secrets;
use crate::permissions::policy::Origin;
use crate::permissions::wants::Want;
use crate::types::name::HandlerName;

/// Marks the handlers whose sections in `files` are `short`, and takes the route out of the grants of the deferred ones.
pub(super) fn mark(
    mut handlers: Vec<Handler>,
    mut short: BTreeMap<String, Option<DeferredSection>>,
    files: &[ConfigFile],
) -> Vec<Handler> {
    let mut shared: Option<Arc<[ConfigFile]>> = None;
    for handler in &mut handlers {
        let Some(deferred) = short.remove(handler.name.as_str()) else { continue };
        handler.derived.is_short = true;
        handler.derived.deferred = deferred.and_then(|DeferredSection { auth, own_keys }| {
            let files = shared.get_or_insert_with(|| files.into()).clone();
            let route = handler.http.pop()?;
            Some(Arc::new(Deferred { route, written_grants: handler.http.len(), auth, own_keys, files }))
        });
    }
    handlers
}

/// The long form of the deferred section `name` for a component with these `wants`. `files` were valid before.
pub(in crate::config) fn deferred_section(
    files: &[ConfigFile],
    name: &HandlerName,
    wants: &[Want],
    token_origins: Vec<Origin>,
    findings: &mut Findings,
) -> Result<Handler, Reported> {
    let document = merged(files, findings)?;
    let long = expand_deferred(document.get_ref(), name.as_str(), wants, token_origins, findings)?;
    let table = Table::open("[[handler]]", long.get_ref(), long.span(), &handler::KEYS, findings);
    handler::handler(&table, &Defined::anything(&Secrets::any()), findings)
}
