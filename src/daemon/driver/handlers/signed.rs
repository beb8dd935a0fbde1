//! Handlers whose section comes from a signed order. Their version is in the order, so they bypass `picored.lock`, whose
//! entry stays as it is for the day that the config's section runs again.

use std::collections::BTreeSet;

use hyper::StatusCode;
use picored_core::config::Handler;
use picored_core::dispatcher::versions::Takeover;
use picored_core::node::Input;
use picored_core::types::name::HandlerName;
use picored_core::types::status::{LockStatus, PinStatus};

use super::super::deployment::Slot;
use super::super::rollout::Sections;
use super::super::versions::Found;
use super::Handlers;
use crate::admin::{Provenance, Refusal};

impl Handlers {
    pub(in crate::daemon) const fn sections(&self) -> &Sections {
        &self.sections
    }

    /// Uses the sections of a reload from now on. The signed components of the handlers in `withdrawn` stop at once.
    pub(in crate::daemon) fn replace_sections(&mut self, sections: Sections, withdrawn: &BTreeSet<HandlerName>) {
        for name in withdrawn.iter().filter(|name| self.sections.get(name).is_some()) {
            if let Some(slot) = self.slots.get_mut(name) {
                slot.current = None;
            }
        }
        self.sections = sections;
    }

    /// Lets `next` take over a handler, or removes the handler. Returns an input for the node.
    pub(in crate::daemon) fn switch(
        &mut self,
        sections: Sections,
        name: &HandlerName,
        next: Option<(Handler, Result<Found, String>)>,
        takeover: Takeover,
    ) -> Option<Input> {
        self.sections = sections;
        let Some((config, found)) = next else {
            self.start_waiting(name, Some("the handler was removed".into()));
            self.slots.remove(name);
            return None;
        };
        let slot = self.slots.entry(name.clone()).or_insert_with(|| Slot::new(&self.state_dir, config.clone()));
        let before = slot.current.as_ref().map(|loaded| loaded.digest());
        slot.config = config;
        slot.watch(&self.reports);
        Some(match self.begin(name, found)? {
            Input::HandlerReady { handler, version, .. } if before != Some(version) => {
                Input::HandlerReady { handler, version, takeover }
            }
            input => input,
        })
    }

    /// Refuses a change on this node alone to a handler that an order defines.
    pub(super) fn check_unsigned(&self, name: &HandlerName) -> Result<(), Refusal> {
        if !self.sections.overrides(name) {
            return Ok(());
        }
        let reason =
            format!("a signed order decides what {name} runs on all servers: repeat the command with --cluster");
        Err(Refusal::new(StatusCode::CONFLICT, reason))
    }

    /// What stands in for the lock's entry of a signed handler.
    pub(super) fn signed_status(&self, name: &HandlerName) -> Option<Input> {
        let provenance = self.sections.get(name)?.provenance.clone();
        let pinned = provenance.map(|Provenance { reference, signer }| Box::new(PinStatus { reference, signer }));
        let semver = self.current(name).map(|loaded| loaded.description().version.clone());
        let lock = Box::new(LockStatus { semver: semver.filter(|it| !it.is_empty()), ..LockStatus::default() });
        Some(Input::HandlerLock { handler: name.clone(), pinned, held: None, lock })
    }
}
