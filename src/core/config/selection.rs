//! Which of an application's healthy servers are published, and what is published when none is healthy.

use std::net::IpAddr;
use std::time::Duration;

/// The keys of `[[app]]` for primary and backup servers, and for the fallback. `priority` is each server's own; the
/// others should be the same on all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// This server's priority; 1 is the best.
    pub priority: u8,
    /// The priority above 1 that comes with the addresses of another section. A section that writes another one has none.
    /// Whether it applies depends on the other servers (`cluster::known::priorities`).
    pub inherited_priority: Option<u8>,
    /// The next priority is published too while fewer servers than this are up.
    pub min_up: u8,
    /// How many servers are published.
    pub mode: Mode,
    /// The addresses to publish when no server is healthy.
    pub fallback: Vec<IpAddr>,
    /// For how long no server must be healthy before that.
    pub fallback_after: Duration,
}

impl Default for Selection {
    /// All healthy servers are published, and there is no fallback.
    fn default() -> Self {
        Self {
            priority: 1,
            inherited_priority: None,
            min_up: 1,
            mode: Mode::All,
            fallback: Vec::new(),
            fallback_after: Duration::from_secs(30),
        }
    }
}

/// How many servers of an application are published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// All healthy servers of the best priority.
    #[default]
    All,
    /// One server, until it fails.
    Single,
    /// As `Single`, but the check asks for a role: a server that fails it is on standby, and is never added.
    Primary,
}

impl Mode {
    /// All values, as the config writes them.
    pub const NAMES: [(&str, Self); 3] = [
        (Self::All.as_str(), Self::All),
        (Self::Single.as_str(), Self::Single),
        (Self::Primary.as_str(), Self::Primary),
    ];

    /// Its name in the config and in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Single => "single",
            Self::Primary => "primary",
        }
    }
}
