//! Holds back a version whose short section would grant it more than an operator has approved.
//!
//! Every version of a section in the config passes here before it runs. The rule is in `permissions::approval`.

use picored_core::permissions::lock::{Locked, Pin};

use super::versions;
use crate::admin::Provenance;
use crate::handler::Loaded;

/// Checks the grants that `loaded` has from its description, and records them in its `pin`. If they need an approval, the
/// version waits for it in `locked`, and the result is false.
///
/// `is_approval` if the operator is approving `pin` right now. That counts only if `pin` has shown these grants: it may be
/// from a time when the section had its own.
pub(super) fn admit(locked: &mut Locked, loaded: &Loaded, pin: &mut Option<Pin>, is_approval: bool) -> bool {
    if loaded.handler().derived.deferred.is_none() {
        return true;
    }
    let own = versions::pin(loaded, Provenance::default());
    let was_shown = is_approval && pin.as_ref().is_some_and(|pin| pin.grants == own.grants);
    if let Some(pin) = pin {
        pin.grants.clone_from(&own.grants);
    }
    let is_admitted = was_shown || locked.approves(loaded.handler(), &own.grants);
    if !is_admitted {
        locked.held = Some(pin.clone().unwrap_or(own));
    }
    is_admitted
}
