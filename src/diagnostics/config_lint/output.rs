//! Finds an action whose output a handler needs, but which does not share it. Otherwise that would first show in an outage.
//!
//! Called by `picored check`, by a reload, and by each server before it accepts a signed order.

use std::sync::Arc;

use picored_core::config::Config;
use picored_core::permissions::wants::{Named, Need, SharedOutput, WantStatus};

use crate::handler::{Loaded, want_status};

/// The problem with its remedy, if there is such an action.
pub(crate) async fn unshared_output(loaded: &Arc<Loaded>, config: &Config) -> Option<String> {
    let handler = loaded.handler();
    let shared = config.shared_output();

    for value in needed_output(loaded, config).await {
        // An action that is not granted at all has its own warning.
        let may_run = want_status(Named::Action.as_str(), &value, handler) == WantStatus::Granted;
        if !may_run || shared.permission(SharedOutput::WANT, &value, handler) == Some(WantStatus::Granted) {
            continue;
        }

        let action = Named::Action.wanted(&value, &handler.config).ok()?;
        let header = Named::Action.header(action.as_deref().unwrap_or("NAME"))?;
        return Some(format!("handler {} needs the output of {header}: add `share_output = true` there", handler.name));
    }
    None
}

/// The handler's wants for output. A script need not declare any, so its first call for each event counts too.
async fn needed_output(loaded: &Arc<Loaded>, config: &Config) -> Vec<String> {
    let handler = loaded.handler();
    let wants: Vec<_> = loaded.description().wants.iter().filter(|want| want.kind == SharedOutput::WANT).collect();
    if !wants.is_empty() || !loaded.needs_preflight() || handler.actions.is_empty() {
        let required = wants.into_iter().filter(|want| want.need(handler) == Need::Required);
        return required.map(|want| want.value.clone()).collect();
    }

    let mut needed = Vec::new();
    for (event, snapshot) in super::scenes(config, handler) {
        needed.extend(loaded.first_output(event, snapshot).await.map(|action| action.to_string()));
    }
    needed
}
