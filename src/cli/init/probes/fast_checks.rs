//! Whether a site seems able to take a check each second.
//!
//! With refused connections, nearly all lost visits fall into the seconds until the check has failed. But frequent checks of a
//! costly page would be a load, and those of a page with a rate limit would fail on healthy servers. No probe rules out
//! such a limit, so the operator has the last word.

use std::time::{Duration, Instant};

use super::check_trial;
use super::rate_limit::RateLimit;
use super::trial::RATE_LIMIT_PAUSE;
use crate::cli::init::files::answers::Check;

/// Enough to show a limit with a small burst. More could use up one that lasts for minutes.
const REQUESTS: usize = 10;
/// Such a page takes at most 5% of one worker's time.
const MAX_DURATION: Duration = Duration::from_millis(50);
/// A busy machine delays a few requests.
const MAX_SLOW_REQUESTS: usize = 3;

pub(crate) fn seem_harmless(check: &Check) -> bool {
    let mut slow_requests = 0;
    for _ in 0..REQUESTS {
        let started = Instant::now();
        let Some(response) = check_trial::response(check) else { return false };
        let was_repeated = started.elapsed() >= RATE_LIMIT_PAUSE;
        let has_limit = response.rate_limits.iter().any(|headers| RateLimit::announced(headers, 0).is_some());
        slow_requests += usize::from(response.duration > MAX_DURATION);
        if response.status >= 400 || was_repeated || has_limit || slow_requests > MAX_SLOW_REQUESTS {
            return false;
        }
    }
    true
}
