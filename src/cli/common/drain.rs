//! What the verbs that drain a server say about the wait.

use std::time::Duration;

use picored_core::types::status::Status;

use super::output;

/// A longer wait for resolvers is explained, and counted down in these steps.
pub(in crate::cli) const LONG_WAIT: Duration = Duration::from_secs(120);
pub(in crate::cli) const TTL_CAUSE: &str =
    "The wait is the record's TTL, or what remains of an earlier and longer one, plus the provider's lag";

/// A drain does not wait for a handler with `dry_run`, so it may end while visitors still come.
pub(in crate::cli) fn warn_of_dry_runs(status: &Status) {
    let dry = status.handlers.iter().filter(|handler| handler.role.dry_run);
    let warning =
        |name| format!("{name} has `dry_run = true`: if it manages a record or a file, the server may stay in it");
    output::warn(&dry.map(|handler| warning(&handler.name)).collect::<Vec<_>>());
}
