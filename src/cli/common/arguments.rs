//! Arguments that several verbs take, and the error for a wrong one.

use std::time::Duration;

use picored_core::config::parse_duration;

/// A mistake in the command line that only the verb can find. The program exits with 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(in crate::cli) struct UsageError(pub(in crate::cli) String);

pub(in crate::cli) fn duration(text: &str) -> Result<Duration, &'static str> {
    let limit = parse_duration(text).filter(|limit| !limit.is_zero());
    limit.ok_or("write whole numbers with d, h, m, s or ms, the longest unit first, such as 1h30m")
}
