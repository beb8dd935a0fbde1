//! Judges the warning `drift` by the texts of the machines' files. It computes no digest.
//!
//! It applies to sites whose servers started with equal shared files, and in which every edit changes a value.

use std::collections::BTreeSet;

use picored_core::config::shared::LOCAL_DIRECTORY;
use picored_core::types::status::ProblemKind;

use super::invariant::{Invariant, Violation};
use crate::machine::{Files, Machine};
use crate::measure::Truth;

/// A running machine with files.
struct Server<'a> {
    machine: &'a Machine,
    on_disk: &'a Files,
    loaded: &'a Files,
}

impl Server<'_> {
    fn needs_reload(&self) -> bool {
        self.on_disk.shared != self.loaded.shared || self.on_disk.local != self.loaded.local
    }

    fn differs_from(&self, other: &Self) -> bool {
        let has_common_app =
            self.machine.apps.iter().any(|app| other.machine.apps.iter().any(|it| it.name == app.name));
        let shares_token = [self, other].iter().all(|it| !it.loaded.local.contains(LOCAL_DIRECTORY));
        (has_common_app && self.loaded.shared != other.loaded.shared)
            || (shares_token && self.on_disk.token != other.on_disk.token)
    }
}

fn server(machine: &Machine) -> Option<Server<'_>> {
    machine.program.as_ref()?;
    Some(Server { machine, on_disk: machine.files.as_ref()?, loaded: machine.loaded_files.as_ref()? })
}

pub(super) fn judge(truth: &Truth<'_>) -> Vec<Violation> {
    let servers: Vec<_> = truth.machines.iter().filter_map(server).collect();
    let mut mistakes = Vec::new();
    for Server { machine, .. } in &servers {
        let Some(node) = machine.program.as_ref().and_then(|program| program.node()) else { continue };
        let warnings = node.status().problems.into_iter().filter(|problem| problem.kind == ProblemKind::Drift);
        let named: BTreeSet<_> = warnings.map(|problem| problem.subject).collect();
        let is_named = |server: &Server<'_>| named.contains(server.machine.name.as_str());

        for server in &servers {
            let mut differing = servers.iter().filter(|other| server.differs_from(other)).peekable();
            let has_cause = server.needs_reload() || differing.peek().is_some();
            let is_missed = server.needs_reload() || differing.any(|other| !is_named(other));
            if is_named(server) && !has_cause {
                mistakes.push(format!("{} names {} without a cause", machine.name, server.machine.name));
            }
            if !is_named(server) && is_missed {
                mistakes.push(format!("{} misses a difference of {}", machine.name, server.machine.name));
            }
        }
    }
    mistakes.into_iter().map(|text| Invariant::DriftIsTrue.broken(text)).collect()
}
