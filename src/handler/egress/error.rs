//! The errors that a guest gets for a call to the outside.

use picored_core::permissions::policy::{PolicyError, PolicyErrorKind};

/// Why a call to the outside failed.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", kind.as_str())]
pub(crate) struct EgressError {
    pub(crate) kind: Kind,
    pub(crate) reason: String,
}

impl EgressError {
    /// Adds the addresses that the filter dropped to a failure to connect: one of them might have answered.
    pub(crate) fn with_dropped(self, dropped: Option<&str>) -> Self {
        match (self.kind, dropped) {
            (Kind::Connect | Kind::Timeout, Some(dropped)) => {
                self.kind.because(format!("{}; not allowed, so not tried: {dropped}", self.reason))
            }
            _ => self,
        }
    }
}

/// The kinds of errors, as `wit/handler.wit` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Denied,
    Invalid,
    Resolve,
    Connect,
    Tls,
    Timeout,
    TooLarge,
    Protocol,
    Limit,
}

impl Kind {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Denied => PolicyErrorKind::Denied.as_str(),
            Self::Invalid => PolicyErrorKind::Invalid.as_str(),
            Self::Resolve => PolicyErrorKind::Resolve.as_str(),
            Self::Connect => "connect",
            Self::Tls => "tls",
            Self::Timeout => "timeout",
            Self::TooLarge => "too-large",
            Self::Protocol => "protocol",
            Self::Limit => "limit",
        }
    }

    pub(crate) fn because(self, reason: impl Into<String>) -> EgressError {
        EgressError { kind: self, reason: reason.into() }
    }
}

impl From<PolicyError> for EgressError {
    fn from(error: PolicyError) -> Self {
        let kind = match error.kind {
            PolicyErrorKind::Denied => Kind::Denied,
            PolicyErrorKind::Invalid => Kind::Invalid,
            PolicyErrorKind::Resolve => Kind::Resolve,
        };
        kind.because(error.reason)
    }
}
