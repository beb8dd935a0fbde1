//! Turns TLS errors into failures whose messages say what is wrong and how to fix it.

use std::io;

use picored_core::types::failure::{CertificateFault, Failure, FailureKind};
use picored_core::types::time::Wall;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};

/// How the messages about an untrusted certificate say where to name a trusted one.
pub(crate) const SET_CA_FILE: &str = "set `ca_file`, in the section that has this URL,";
/// At most this many names of a certificate are shown.
const NAMES: usize = 8;

/// Explains a failed handshake with the server `name`.
pub(super) fn of_handshake(error: &io::Error, name: &str) -> Failure {
    match inner(error) {
        Some(error) => failure(error, name),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "connection closed during the TLS handshake".into(),
        None => error.to_string().into(),
    }
}

/// Explains an error on an open connection, if it is a TLS error.
pub(crate) fn of_connection(error: &io::Error) -> Option<Failure> {
    inner(error).map(|error| failure(error, "that was asked for"))
}

fn inner(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn failure(error: &Error, name: &str) -> Failure {
    let kind = match error {
        Error::InvalidCertificate(wrong) => return of_certificate(wrong, name),
        Error::InvalidMessage(_) => FailureKind::NotTls,
        Error::AlertReceived(AlertDescription::CertificateRequired) => FailureKind::NoClientCertificate,
        _ => FailureKind::Other,
    };
    Failure { kind, text: words(error, name) }
}

fn words(error: &Error, name: &str) -> String {
    match error {
        Error::InvalidMessage(_) => "the server does not speak TLS here".into(),
        Error::PeerIncompatible(why) => {
            format!("the server has no TLS in common with picored, which speaks 1.2 and 1.3: {}", plain(why))
        }
        Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateRequired => {
                "the server wants a certificate from its client, and got none: a check sends `client_cert`".into()
            }
            AlertDescription::UnrecognisedName => format!("the server has no site with the name {name}"),
            AlertDescription::HandshakeFailure
            | AlertDescription::ProtocolVersion
            | AlertDescription::InsufficientSecurity => {
                format!("the server refused the TLS handshake ({}): picored speaks TLS 1.2 and 1.3", plain(alert))
            }
            other => format!("the server ended TLS: {}", plain(other)),
        },
        Error::PeerMisbehaved(why) => format!("the server breaks the rules of TLS: {}", plain(why)),
        Error::General(why) => format!("TLS failed: {why}"),
        other => format!("TLS failed: {}", plain(other)),
    }
}

fn of_certificate(wrong: &CertificateError, name: &str) -> Failure {
    let fault = match wrong {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => CertificateFault::Expired,
        CertificateError::UnknownIssuer => CertificateFault::UnknownIssuer,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            CertificateFault::WrongName
        }
        _ if is_authority(wrong) => CertificateFault::UnknownIssuer,
        _ => CertificateFault::Other,
    };

    let (summary, detail) = certificate(wrong, name);
    let text = match detail {
        Some(detail) => format!("the server's certificate {summary}: {detail}"),
        None => format!("the server's certificate {summary}"),
    };
    Failure { kind: FailureKind::Certificate { fault, summary }, text }
}

/// Whether the server has presented a CA's certificate as its own. This webpki error has no variant in rustls.
fn is_authority(wrong: &CertificateError) -> bool {
    matches!(wrong, CertificateError::Other(other) if other.to_string() == "CaUsedAsEndEntity")
}

/// Explains a certificate error: a summary that follows "the server's certificate", and a detail or advice.
fn certificate(wrong: &CertificateError, name: &str) -> (String, Option<String>) {
    const CLOCK: &str = "is this machine's clock right?";
    match wrong {
        CertificateError::ExpiredContext { not_after, .. } => {
            ("has expired".into(), Some(format!("it was valid until {}", day(*not_after))))
        }
        CertificateError::Expired => ("has expired".into(), None),
        CertificateError::NotValidYetContext { not_before, .. } => {
            (format!("is not valid yet, only from {}", day(*not_before)), Some(CLOCK.into()))
        }
        CertificateError::NotValidYet => ("is not valid yet".into(), Some(CLOCK.into())),
        CertificateError::UnknownIssuer => {
            let advice = format!(
                "{SET_CA_FILE} to a PEM file with the issuer's certificate or the server's own; or have the server send \
                 its intermediate certificates"
            );
            ("is of an unknown issuer".into(), Some(advice))
        }
        CertificateError::NotValidForNameContext { presented, .. } => match names(presented) {
            names if names.is_empty() => {
                let detail = "it has no names (subjectAltName), and its CN does not count";
                (format!("is not valid for name {name}"), Some(detail.into()))
            }
            names => (format!("is not valid for name {name}, only for {names}"), None),
        },
        CertificateError::NotValidForName => (format!("is not valid for name {name}"), None),
        CertificateError::Revoked => ("was revoked".into(), None),
        CertificateError::BadEncoding => ("is damaged".into(), None),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            ("is not for servers".into(), Some("its extended key usage lacks serverAuth".into()))
        }
        _ if is_authority(wrong) => {
            let advice = format!("to trust it, {SET_CA_FILE} to a PEM file with this very certificate");
            ("is an authority's (CA:TRUE), as self-signed ones usually are".into(), Some(advice))
        }
        CertificateError::Other(other) => ("is refused".into(), Some(plain(other.0.as_ref()))),
        other => ("is refused".into(), Some(plain(other))),
    }
}

fn day(time: UnixTime) -> String {
    let mut text = Wall(time.as_secs().saturating_mul(1000)).rfc3339();
    text.truncate("2026-01-02".len());
    text
}

/// Formats a certificate's names, which arrive as `DnsName("www.example.org")` and `IpAddress(192.0.2.1)`.
fn names(presented: &[String]) -> String {
    let bare = |name: &String| {
        let inside = name.split_once('(').map_or(name.as_str(), |(_, inside)| inside.trim_end_matches(')'));
        let shown = |c: char| if c.is_ascii_graphic() { c } else { '?' };
        inside.trim_matches('"').chars().take(253).map(shown).collect::<String>()
    };
    let mut names: Vec<String> = presented.iter().take(NAMES).map(bare).collect();
    if presented.len() > NAMES {
        names.push(format!("{} more", presented.len() - NAMES));
    }
    names.join(", ")
}

/// Turns a variant name such as `NoCipherSuitesInCommon` into "no cipher suites in common". The variant's fields are
/// omitted.
fn plain(error: &(impl std::fmt::Debug + ?Sized)) -> String {
    let debug = format!("{error:?}");
    let name = debug.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
    let mut out = String::new();
    let mut before = ' ';
    for c in name.chars() {
        if c.is_ascii_uppercase() && before.is_ascii_lowercase() {
            out.push(' ');
        }
        out.push(c.to_ascii_lowercase());
        before = c;
    }
    out
}

#[cfg(test)]
mod tests {
    use rustls::{InvalidMessage, PeerIncompatible};

    use super::*;

    #[test]
    fn errors_have_readable_messages() {
        let cases = [
            (Error::AlertReceived(AlertDescription::InternalError), "the server ended TLS: internal error"),
            (Error::AlertReceived(AlertDescription::CertificateRequired), "the server wants a certificate"),
            (Error::AlertReceived(AlertDescription::UnrecognisedName), "no site with the name www"),
            (Error::AlertReceived(AlertDescription::HandshakeFailure), "TLS handshake (handshake failure)"),
            (Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon), ": no cipher suites in common"),
            (Error::InvalidMessage(InvalidMessage::InvalidContentType), "does not speak TLS here"),
            (Error::InvalidCertificate(CertificateError::BadSignature), "certificate is refused: bad signature"),
            (Error::DecryptError, "TLS failed: decrypt error"),
        ];
        for (error, part) in cases {
            let text = of_handshake(&io::Error::new(io::ErrorKind::InvalidData, error), "www").text;
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn certificate_names_are_shown_without_their_type() {
        let one = |text: &str| vec![text.to_owned()];
        assert_eq!(names(&one("DnsName(\"*.example.org\")")), "*.example.org");
        assert_eq!(names(&one("IpAddress(192.0.2.1)")), "192.0.2.1");
        assert_eq!(names(&one("DnsName(\"a\nb\")")), "a?b");
        assert!(names(&vec!["DnsName(\"a\")".to_owned(); 20]).ends_with("a, 12 more"));
    }
}
