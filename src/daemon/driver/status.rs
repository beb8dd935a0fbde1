//! Completes the node's status with facts that only the shell has, such as the state of the disk.

use picored_core::types::status::{HandlerStatus, ProblemKind, ProblemStatus, SignedStatus, Status};

use super::Driver;
use crate::diagnostics::current_problems;

impl Driver {
    /// Gives the node the whole list of problems when it asks, so that lasting ones reach the chat.
    pub(super) fn report_problems(&mut self) {
        if self.node.wants_problems(self.clock.now().at) {
            let problems = current_problems(&self.status());
            self.node.set_problems(self.clock.now(), &problems);
        }
    }

    pub(super) fn status(&mut self) -> Status {
        let (mut status, now) = (self.node.status(), self.clock.now().wall);
        status.certificates.extend(self.handlers.host().tls().expiring.list(&status.node, now));
        status.compiling = self.handlers.host().compiling().map(|handler| handler.to_string());
        self.report_defects(&mut status.handlers);
        self.report_unmarked_reads(&mut status.handlers);
        for signed in self.handlers.sections().signed() {
            let name = &signed.handler.name;
            let overrides_config = self.reload.config().handlers.iter().any(|own| own.name == *name);
            if let Some(handler) = status.handlers.iter_mut().find(|handler| handler.name == name.as_str()) {
                handler.signed = Some(SignedStatus { sequence: signed.sequence, overrides_config });
            }
        }
        let problem = |kind: ProblemKind, text: String, remedy: &str| {
            let earlier = self.machine_problems.iter().find(|earlier| earlier.text == text);
            let since = earlier.map_or_else(|| now.rfc3339(), |earlier| earlier.since.clone());
            ProblemStatus { since, ..kind.about(&status.node, text, remedy) }
        };
        let disk = self.state.disk_problem().map(|state| {
            let text = format!(
                "the disk of {} {state}, so {} cannot save its state",
                self.state.path().display(),
                status.node
            );
            problem(ProblemKind::Disk, text, "Free disk space, or repair the disk.")
        });
        let secrets = self.handlers.host().unreadable_secrets().into_iter().map(|error| {
            problem(
                ProblemKind::Secret,
                error.to_string(),
                "Handlers use its last value, but picored would not start again.",
            )
        });
        let key = self.key_problem().map(|(text, remedy)| problem(ProblemKind::Key, text, remedy));
        let config = self.next_start.obstacle(self.reload.config()).map(|reason| {
            let text = format!("{} would not start again with the config on disk: {reason}", status.node);
            problem(
                ProblemKind::Config,
                text,
                "`picored check` shows the details. Correct it, and run `picored reload`.",
            )
        });
        let unsigned = status.handlers.iter().filter(|it| {
            it.signed.is_none()
                && it.pinned.as_ref().is_some_and(|pin| self.reload.config().lacks_signature(&it.source, pin))
        });
        let unsigned = unsigned.map(|HandlerStatus { name, .. }| {
            let text =
                format!("{name} runs on {} without the verified signature that the config requires", status.node);
            let remedy = "`picored handler sync` fetches and verifies what the config names.";
            ProblemStatus { subject: name.clone(), ..problem(ProblemKind::Component, text, remedy) }
        });
        let waits = self.handlers.host().memory_waits().into_iter().filter_map(|wait| wait.problem(&status.node, now));
        self.machine_problems =
            disk.into_iter().chain(secrets).chain(key).chain(config).chain(unsigned).chain(waits).collect();
        status.problems.extend(self.machine_problems.iter().cloned());
        status.problems.extend(self.reload.config().shared_records(self.handlers.configs()));
        status
    }
}
