//! Why a check or a TLS handshake has failed: a kind for code, and a text for people.
//!
//! The kind is set where the error occurs, so rewording a message changes no decision.

/// A failed check or handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    /// What has happened, as far as any code needs to know.
    pub kind: FailureKind,
    /// A short reason for the operator.
    pub text: String,
}

/// The failures that some code treats differently from the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FailureKind {
    /// Nothing listens at the port or socket.
    Refused,
    /// No answer, or no beat, has come in time.
    Timeout,
    /// The server's certificate is not accepted.
    Certificate {
        /// Why not.
        fault: CertificateFault,
        /// The same in words that follow "its certificate", without advice.
        summary: String,
    },
    /// The server demands a certificate from its client.
    NoClientCertificate,
    /// The server answers a TLS handshake in another protocol.
    NotTls,
    /// Anything else.
    #[default]
    Other,
}

/// What is wrong with a server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// It has expired.
    Expired,
    /// It is self-signed, or its issuer is not trusted.
    UnknownIssuer,
    /// It is trusted, but only for other names.
    WrongName,
    /// Anything else.
    Other,
}

impl Failure {
    /// A refused connection.
    pub fn refused() -> Self {
        Self { kind: FailureKind::Refused, text: "connection refused".into() }
    }

    /// A check that has used up its time.
    pub const fn timeout(text: String) -> Self {
        Self { kind: FailureKind::Timeout, text }
    }

    /// A failure that a command has printed, or an application has reported. Those have only words to tell of a refusal.
    pub fn from_report(text: String) -> Self {
        let kind = if text.ends_with("connection refused") { FailureKind::Refused } else { FailureKind::Other };
        Self { kind, text }
    }

    /// The same failure in other words.
    #[must_use]
    pub fn map_text(self, reword: impl FnOnce(String) -> String) -> Self {
        Self { kind: self.kind, text: reword(self.text) }
    }

    /// Whether nothing listens.
    pub fn is_refusal(&self) -> bool {
        self.kind == FailureKind::Refused
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self { kind: FailureKind::Other, text }
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}
