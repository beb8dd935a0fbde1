//! What `init` finds out by itself: this machine's addresses, the site on it, and the zone at the DNS provider.
//!
//! Requests go through `checks`, so a probe sees what the check will see. Nothing here asks the operator or changes anything.

pub(super) mod check_trial;
pub(super) mod fast_checks;
mod greeting;
pub(super) mod own_address;
pub(super) mod provider_trial;
mod rate_limit;
pub(super) mod site;
pub(super) mod trial;
pub(super) mod zone;
