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
        (self.major, self.minor) >= (0, 12)
    }

    /// Whether nodes of this release report if a new address answers their visits.
    pub fn tests_new_addresses(self) -> bool {
        (self.major, self.minor) >= (0, 12)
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
