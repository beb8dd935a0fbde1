//! What `status` says about a source that has no address, or that could not follow a new one. `peers::problem` reports it.

use std::collections::BTreeSet;

use super::{DynamicAddresses, Purpose, Slot};
use crate::config::AddressSource;

/// What is wrong, and what to do.
type Words = (String, String);

const FOLLOW_ADVERTISE: &str = "With two servers, auto follows only the address in `advertise`. Set advertise = \"auto\", \
                                gossip over the addresses that visitors use, and restart picored. Or add a third server \
                                outside this one's network, or name an interface or an address instead.";

impl DynamicAddresses {
    /// The first problem with a source.
    pub(crate) fn problem(&self) -> Option<Words> {
        self.missing_address().or_else(|| self.stuck_address())
    }

    fn missing_address(&self) -> Option<Words> {
        // An advertised address that nobody has confirmed matters only if it does not work, which is reported anyway.
        let counts = |key: &(Purpose, AddressSource)| key.0 == Purpose::Publish || key.1.interface.is_some();
        let is_empty = |slot: &Slot| slot.pending_since.is_none() && slot.found.is_empty();
        let ((purpose, source), slot) = self.slots.iter().find(|(key, slot)| counts(key) && is_empty(slot))?;
        let (key, needs) = (purpose.key(), source.needs());
        let private = format!("If a private address is meant, write \"{source}/private\".");
        let seen: BTreeSet<_> = slot.seen.iter().map(ToString::to_string).collect();
        let seen = seen.into_iter().collect::<Vec<_>>().join(", ");
        Some(match &source.interface {
            Some(name) => (
                format!("the interface {name} in `{key}` has no {needs}"),
                format!("Compare with `ip address show {name}`. {}", if source.allows_private { "" } else { &private })
                    .trim_end()
                    .to_owned(),
            ),
            None if !slot.seen.is_empty() && !slot.seen.iter().any(|seen| source.admits(*seen)) => (
                format!("auto in `{key}` has no {needs}: the other servers see this one at {seen}"),
                format!(
                    "Name the public interface or address instead: auto cannot find it through a VPN or a private \
                     network. {private}"
                ),
            ),
            None if self.is_only_peer && !slot.seen.is_empty() => (
                format!(
                    "auto in `{key}` has no address: the only other server sees this one at {seen}, \
                     which is not the address in `advertise`"
                ),
                FOLLOW_ADVERTISE.to_owned(),
            ),
            None => (
                format!("auto in `{key}` has no address: no two other servers agree on where they see this one"),
                "Add a server outside this one's network, or name an interface or an address instead.".to_owned(),
            ),
        })
    }

    /// `auto` has an address, but the only other member cannot replace it.
    fn stuck_address(&self) -> Option<Words> {
        let auto = |purpose| self.slots.iter().filter(move |(key, _)| key.0 == purpose && key.1.interface.is_none());
        let is_advertised = auto(Purpose::Advertise).next().is_some();
        let text = auto(Purpose::Publish).filter(|_| self.is_only_peer).find_map(|(_, slot)| {
            if let Some((kept, seen)) = slot.dispute {
                return Some(format!(
                    "auto in `publish` keeps {kept}, although the only other server sees this one at {seen}"
                ));
            }
            // The loss of an interface's address is evidence enough for the next one.
            let of_nat = slot.found.values().find(|found| !found.is_local && !is_advertised)?;
            Some(format!("auto in `publish` would keep {} if the NAT got a new address", of_nat.address))
        })?;
        Some((text, FOLLOW_ADVERTISE.to_owned()))
    }
}
