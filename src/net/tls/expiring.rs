//! Tracks server certificates that expire soon, so that an operator finds out before clients reject them.
//!
//! The checks and the handlers' HTTP client record the certificates they see, and the status lists them. Only the
//! expiry date is read, which takes microseconds and affects no check result.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_core::types::status::CertificateStatus;
use picored_core::types::time::Wall;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use tokio_rustls::client::TlsStream;

/// How long before its expiry a certificate is reported.
const SOON: Duration = Duration::from_secs(14 * 24 * 3600);
/// The maximum number of certificates tracked, since a handler may contact many hosts.
const KEPT: usize = 100;

/// The part of the config that needs a certificate, by name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    App(String),
    Handler(String),
}

/// The expiry of each tracked certificate, by config section and host.
type Ends = BTreeMap<(Section, String), Wall>;

/// The certificates that expire soon.
#[derive(Debug, Default)]
pub(crate) struct Expiring(Mutex<Ends>);

impl Expiring {
    /// Records the expiry of the certificate that `section` just saw at `host`. `end` is `None` if it is not soon.
    pub(crate) fn note(&self, section: Section, host: String, end: Option<Wall>) {
        let (mut kept, key) = (self.kept(), (section, host));
        match end {
            Some(end) if kept.len() < KEPT || kept.contains_key(&key) => drop(kept.insert(key, end)),
            Some(_) => {}
            None => drop(kept.remove(&key)),
        }
    }

    /// Lists the certificates that have not expired yet. An expired one fails the check or the run, which reports the
    /// reason.
    pub(crate) fn list(&self, now: Wall) -> Vec<CertificateStatus> {
        let kept = self.kept();
        let valid = kept.iter().filter(|(_, until)| **until > now);
        let status = valid.map(|((section, host), until)| {
            let (app, handler) = match section {
                Section::App(name) => (Some(name.clone()), None),
                Section::Handler(name) => (None, Some(name.clone())),
            };
            CertificateStatus { app, handler, host: host.clone(), until: until.rfc3339() }
        });
        status.collect()
    }

    fn kept(&self) -> MutexGuard<'_, Ends> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the expiry of the server's certificate, if it is soon.
pub(crate) fn end_if_soon<S>(stream: &TlsStream<S>, now: Wall) -> Option<Wall> {
    let (_, session) = stream.get_ref();
    end_before(session.peer_certificates()?.first()?, now.after(SOON))
}

/// Returns the expiry of `certificate`, if it is before `time`.
fn end_before(certificate: &CertificateDer<'_>, time: Wall) -> Option<Wall> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    let time = UnixTime::since_unix_epoch(Duration::from_millis(time.0));
    // Verification always fails without roots, but the date is checked first and determines the error.
    match verify_server_cert_signed_by_trust_anchor(&certificate, &RootCertStore::empty(), &[], time, &[]) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(Wall(not_after.as_secs().saturating_mul(1000)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;

    fn wall(time: &str) -> Wall {
        Wall::from_rfc3339(time).unwrap()
    }

    #[test]
    fn expiry_is_reported_two_weeks_ahead() {
        // Valid until 2021-01-01.
        let certificate = CertificateDer::from_pem_slice(include_bytes!("../../../tests/tls/expired.pem")).unwrap();
        let end = wall("2021-01-01T00:00:00.000Z");
        assert_eq!(end_before(&certificate, end), None);
        assert_eq!(end_before(&certificate, end.after(Duration::from_secs(1))), Some(end));
        let damaged = CertificateDer::from(&certificate[1..]);
        assert_eq!(end_before(&damaged, end.after(SOON)), None);
    }

    #[test]
    fn certificate_is_listed_until_renewal_or_expiry() {
        let (expiring, end) = (Expiring::default(), wall("2026-02-09T00:00:00.000Z"));
        let count = |now: Wall| expiring.list(now).len();
        let note = |section, host: &str, end| expiring.note(section, host.to_owned(), end);
        note(Section::App("www".into()), "www.example.org", Some(end));
        note(Section::Handler("www".into()), "www.example.org", Some(end));
        assert_eq!(count(end.before(SOON)), 2);
        assert_eq!(count(end), 0, "ended");
        note(Section::App("www".into()), "www.example.org", None);
        let left = CertificateStatus {
            app: None,
            handler: Some("www".into()),
            host: "www.example.org".into(),
            until: end.rfc3339(),
        };
        assert_eq!(expiring.list(end.before(SOON)), [left]);
        for number in 0..2 * KEPT {
            note(Section::Handler("dns".into()), &format!("host{number}.example.org"), Some(end));
        }
        assert_eq!(count(end.before(SOON)), KEPT);
    }
}
