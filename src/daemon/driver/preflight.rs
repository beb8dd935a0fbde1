//! Finds the errors and refused requests of scripts and plain programs before a real event does, and the publishers
//! that cannot be verified in advance. Part of the driver.

use std::sync::Arc;

use picored_core::node::Input;
use picored_core::types::name::HandlerName;
use picored_core::types::status::{HandlerStatus, MissingAsk, state};

use super::handlers::report;
use super::{Driver, Report};
use crate::diagnostics::config_lint;
use crate::handler::{Defect, Loaded};

impl Driver {
    /// Tries a script or a plain program that has just taken over.
    pub(super) fn start_preflight(&self, loaded: &Arc<Loaded>) {
        let scenes = loaded.needs_preflight().then(|| config_lint::scenes(self.reload.config(), loaded.handler()));
        let scenes = scenes.unwrap_or_default();
        if !scenes.is_empty() {
            let loaded = Arc::clone(loaded);
            report(&self.reports.0, async move {
                loaded.find_defect(&scenes).await;
                if let Some(Defect { event, reason, .. }) = loaded.defect() {
                    let handler = &loaded.handler().name;
                    tracing::warn!(target: "picored::handler", %handler, %event, reason, "has a programming error");
                }

                // Nobody waits for this, so a busy server gets as much time as for a real run.
                let denied = config_lint::denied_requests(&loaded, scenes, loaded.handler().timeout).await;
                Report::Preflight { loaded, denied }
            });
        }
    }

    /// Shows a handler with a defect as not ready. It still gets its events.
    pub(super) fn report_defects(&self, handlers: &mut [HandlerStatus]) {
        for handler in handlers.iter_mut().filter(|handler| handler.state == state::Handler::Ready) {
            let loaded = HandlerName::new(&handler.name).ok().and_then(|name| self.handlers.current(&name));
            if let Some(Defect { event, reason, is_certain }) = loaded.and_then(|loaded| loaded.defect()) {
                let what = if is_certain { "programming error on" } else { "crashes on a made-up" };
                handler.state = state::Handler::Other(format!("{what} {event}: {reason}").into());
            }
        }
    }

    /// Adds the lines that would let other servers verify a publisher.
    pub(super) fn report_unmarked_reads(&self, handlers: &mut [HandlerStatus]) {
        for handler in handlers.iter_mut().filter(|handler| handler.role.publishes && handler.run_on == "one") {
            let loaded = HandlerName::new(&handler.name).ok().and_then(|name| self.handlers.current(&name));
            let Some(loaded) = loaded.filter(|loaded| !loaded.has_declared_reads()) else { continue };

            let mut section = loaded.handler().clone();
            // A signed section gets these keys from each server's delegation.
            if self.handlers.sections().get(&section.name).is_some() {
                for grant in &mut section.http {
                    (grant.proxy, grant.ca_file) = (None, None);
                }
            }
            handler.role.unmarked_reads = section.lines_to_mark_reads();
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
