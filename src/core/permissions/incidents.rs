//! The right to get incidents, which have the errors of other handlers.
//!
//! No grant gives this right: a component's description switches it on. So its pin lists it as an ask, which needs
//! approval like any other, and the pin is checked again whenever the component is loaded.

use super::lock::{Locked, Pin};

/// The kind and value of the ask that stands for the attribute `incidents` of a description.
pub const INCIDENTS: (&str, &str) = ("cluster", "incidents");

/// A component describes itself as a notifier, but did not when it was pinned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it now asks for incidents, which it did not when it was installed")]
pub struct UnapprovedIncidents;

/// The ask as a pin lists it.
fn ask() -> String {
    format!("{} {}", INCIDENTS.0, INCIDENTS.1)
}

impl Pin {
    /// Whether it lists the right.
    pub fn has_incidents(&self) -> bool {
        self.asks.contains(&ask())
    }

    /// Checks that this pin allows what the same component has `described` now. A description can depend on the clock.
    ///
    /// # Errors
    /// If the component would get incidents without approval.
    pub fn check_incidents(&self, described: &Self) -> Result<(), UnapprovedIncidents> {
        let is_new = described.has_incidents() && !self.has_incidents();
        if is_new && self.records_incidents { Err(UnapprovedIncidents) } else { Ok(()) }
    }
}

impl Locked {
    /// Completes the pins that an older release wrote for the `running` component, which keeps its incidents.
    pub fn record_incidents(&mut self, running: &Pin) {
        let pins = [&mut self.pinned, &mut self.before, &mut self.replaced].into_iter().flatten();
        for pin in pins.filter(|pin| pin.sha256 == running.sha256 && !pin.records_incidents) {
            pin.asks.extend(running.asks.get(&ask()).cloned());
            pin.records_incidents = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permissions::lock::Consent;
    use crate::types::digest::Digest;

    /// A pin as 0.3.0 wrote it, whatever its component asks for.
    fn released(number: u8) -> Pin {
        Pin { records_incidents: false, ..Pin::new(Digest::new([number; 32])) }
    }

    fn described(number: u8, is_notifier: bool) -> Pin {
        Pin { asks: is_notifier.then(ask).into_iter().collect(), records_incidents: true, ..released(number) }
    }

    #[test]
    fn upgrade_waits_unless_the_running_version_had_incidents() {
        for (pinned, running, takes_over) in [
            (released(1), described(1, true), true),
            (released(1), described(1, false), false),
            (released(1), described(3, true), false),
            (described(1, true), described(1, true), true),
            (described(1, false), described(1, true), false),
        ] {
            let mut locked = Locked { pinned: Some(pinned), ..Locked::default() };
            locked.record_incidents(&running);
            assert_eq!(locked.offer(described(2, true), Consent::SameRights, None), takes_over, "{locked:?}");
        }
    }

    #[test]
    fn same_component_cannot_start_to_ask_for_incidents() {
        let (plain, notifier) = (described(1, false), described(1, true));
        assert_eq!(plain.check_incidents(&notifier), Err(UnapprovedIncidents));
        for (pin, now) in [(&released(1), &notifier), (&notifier, &notifier), (&notifier, &plain), (&plain, &plain)] {
            assert_eq!(pin.check_incidents(now), Ok(()));
        }
        let mut locked = Locked { pinned: Some(plain), ..Locked::default() };
        assert!(!locked.offer(notifier.clone(), Consent::SameRights, None), "installing it again is no approval");
        assert!(locked.offer(notifier.clone(), Consent::Full, None));
        assert_eq!(locked.pinned, Some(notifier));
    }
}
