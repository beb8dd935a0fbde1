//! Finds the actions whose output a handler needs, but which do not share it. Otherwise that would first show in an outage.

use picored_core::config::Config;
use picored_core::permissions::wants::{Need, WantStatus};

use crate::handler::{Loaded, want_status};

pub(super) fn unshared(loaded: &Loaded, config: &Config) -> Vec<String> {
    let handler = loaded.handler();
    let shared = config.shared_output();

    let mut warnings = Vec::new();
    for want in loaded.description().wants.iter().filter(|want| want.need(handler) == Need::Required) {
        let Some(WantStatus::Missing(lines)) = shared.permission(&want.kind, &want.value, handler) else { continue };
        // An action that is not granted at all has its own warning.
        if want_status(&want.kind, &want.value, handler) != WantStatus::Granted {
            continue;
        }

        warnings.push(format!(
            "handler {} asks for the output of an action that does not share it: a run that needs it fails.\n  {}",
            handler.name,
            lines.replace('\n', "\n  ")
        ));
    }
    warnings
}
