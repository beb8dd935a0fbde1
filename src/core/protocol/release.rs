//! The release that a node reports in its node state, and the features that other nodes may expect of it.

use std::fmt;

/// A release of picored, as its version says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    /// The first number.
    pub major: u16,
    /// The second one.
    pub minor: u16,
    /// The third one.
    pub patch: u16,
}

impl Release {
    /// The release that this code belongs to.
    pub const OWN: Self = Self {
        major: number(env!("CARGO_PKG_VERSION_MAJOR")),
        minor: number(env!("CARGO_PKG_VERSION_MINOR")),
        patch: number(env!("CARGO_PKG_VERSION_PATCH")),
    };

    /// Whether nodes of this release can run beside this one. Older ones are still accepted, because the others would take a
    /// refused node for dead, and remove it from DNS.
    pub fn is_supported(self) -> bool {
        (self.major, self.minor) >= (0, 11)
    }

    /// Whether nodes of this release elect a leader. Earlier ones each decide by themselves.
    pub fn has_leader(self) -> bool {
        (self.major, self.minor) >= (0, 2)
    }

    /// Whether nodes of this release report what they would do as the survivor of two.
    pub fn reports_survivor_rule(self) -> bool {
        (self.major, self.minor) >= (0, 6)
    }

    /// Whether the stock handlers of this release report which names are proxied.
    pub fn reports_proxied_names(self) -> bool {
        (self.major, self.minor) >= (0, 7)
    }

    /// Whether nodes of this release give handlers `instances`, and respect `only-failures`.
    pub fn has_instances(self) -> bool {
        (self.major, self.minor) >= (0, 9)
    }

    /// Whether nodes of this release can give a handler the output of an action.
    pub fn shares_output(self) -> bool {
        (self.major, self.minor) >= (0, 10)
    }

    /// Whether nodes of this release mark the reasons of checks that time out.
    pub fn marks_timeouts(self) -> bool {
        (self.major, self.minor) >= (0, 10)
    }

    /// Whether nodes of this release report what they find at sites and ports in a field of its own.
    pub fn has_visit_reports(self) -> bool {
        (self.major, self.minor) >= (0, 11)
    }

    /// Whether nodes of this release report if a new address answers their visits.
    pub fn tests_new_addresses(self) -> bool {
        (self.major, self.minor) >= (0, 12)
    }

    /// Whether nodes of this release keep copies of feeds. Earlier ones each make events from their own view.
    pub fn has_feeds(self) -> bool {
        (self.major, self.minor) >= (0, 6)
    }

    /// Whether nodes of this release count an observer that does not have the application.
    pub fn counts_outside_observers(self) -> bool {
        (self.major, self.minor) >= (0, 6)
    }

    /// Whether nodes of this release tell the others of the handlers that have earned the role of a publisher.
    pub fn passes_roles_on(self) -> bool {
        (self.major, self.minor) >= (0, 6)
    }

    /// Whether nodes of this release report the symptoms of their applications.
    pub fn reports_symptoms(self) -> bool {
        (self.major, self.minor) >= (0, 5)
    }

    /// Whether nodes of this release report the work that they have done in turns.
    pub fn reports_work(self) -> bool {
        (self.major, self.minor) >= (0, 5)
    }

    /// Whether nodes of this release report a lost majority to the chat, and list the keys of a handler's section.
    pub fn reports_problems(self) -> bool {
        (self.major, self.minor) >= (0, 5)
    }

    /// Whether nodes of this release record turns, and wait for their own.
    pub fn has_turns(self) -> bool {
        (self.major, self.minor) >= (0, 4)
    }

    /// Whether nodes of this release answer a list of incidents with their own.
    pub fn exchanges_incidents(self) -> bool {
        (self.major, self.minor) >= (0, 4)
    }

    /// Whether a leader of this release answers `picored chosen`.
    pub fn chooses_for_jobs(self) -> bool {
        (self.major, self.minor) >= (0, 4)
    }

    /// Whether nodes of this release know the primary mode. Earlier ones take it for the single mode.
    pub fn has_primary_mode(self) -> bool {
        (self.major, self.minor) >= (0, 4)
    }

    /// Whether nodes of this release answer requests for a fresh check, and report as observers that a verdict is over.
    pub fn confirms_checks(self) -> bool {
        (self.major, self.minor) >= (0, 4)
    }
}

const fn number(text: &str) -> u16 {
    match u16::from_str_radix(text, 10) {
        Ok(number) => number,
        Err(_) => panic!("a part of a version is a number"),
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}
