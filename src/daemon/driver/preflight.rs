//! Finds out whether the grants would refuse a handler's first request, before a real event does. Part of the driver.

use std::sync::Arc;

use picored_core::node::Input;
use picored_core::types::name::HandlerName;
use picored_core::types::status::MissingAsk;

use super::handlers::report;
use super::{Driver, Report};
use crate::diagnostics::config_lint;
use crate::handler::Loaded;

impl Driver {
    /// Tries a script that has just taken over. Components need no trial, because they declare what they need.
    pub(super) fn start_preflight(&self, loaded: &Arc<Loaded>) {
        let scenes =
            if loaded.is_script() { config_lint::scenes(self.reload.config(), loaded.handler()) } else { Vec::new() };
        if !scenes.is_empty() {
            let loaded = Arc::clone(loaded);
            report(&self.reports.0, async move {
                let denied = config_lint::denied_requests(&loaded, scenes).await;
                Report::Preflight { loaded, denied }
            });
        }
    }

    pub(super) fn on_preflight(&mut self, loaded: &Arc<Loaded>, missing: Vec<MissingAsk>) {
        let handler: HandlerName = loaded.handler().name.clone();
        let is_current = self.handlers.current(&handler).is_some_and(|current| Arc::ptr_eq(&current, loaded));
        if is_current && !missing.is_empty() {
            for MissingAsk { ask, remedy } in &missing {
                tracing::warn!(target: "picored::handler", %handler, ask, remedy, "is not granted");
            }
            self.tell(Input::HandlerAsks { handler, missing });
        }
    }
}
