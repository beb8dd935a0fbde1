//! The wall clock, for timestamps and expiry dates. Decisions use the monotonic clock, because this one can be set.

use std::time::{SystemTime, UNIX_EPOCH};

use picored_core::types::time::Wall;

pub(crate) fn now() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Wall(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
