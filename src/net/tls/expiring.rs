//! Server certificates that end soon, so that an operator learns of it before clients refuse them.
//!
//! The checks and the handlers' gate note the certificates that they meet, and the status lists them. Only a date is
//! read, which takes microseconds and changes no verdict.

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

/// How long before its end a certificate is reported.
const SOON: Duration = Duration::from_secs(14 * 24 * 3600);
/// The number of certificates that are kept: a handler may choose among many hosts.
const KEPT: usize = 100;

/// The part of the config that needs a certificate, by name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    App(String),
    Handler(String),
}

/// The end of each certificate that ends soon, by its user and its host.
type Ends = BTreeMap<(Section, String), Wall>;

/// The certificates that end soon.
#[derive(Debug, Default)]
pub(crate) struct Expiring(Mutex<Ends>);

impl Expiring {
    /// Keeps when the certificate of `host` ends, which `section` has just met. `None` if that is not soon.
    pub(crate) fn note(&self, section: Section, host: String, end: Option<Wall>) {
        let (mut kept, key) = (self.kept(), (section, host));
        match end {
            Some(end) if kept.len() < KEPT || kept.contains_key(&key) => drop(kept.insert(key, end)),
            Some(_) => {}
            None => drop(kept.remove(&key)),
        }
    }

    /// Those that have not ended yet: after its end, a certificate makes the check or the run fail, and that says why.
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

/// When the certificate of the server behind `stream` ends, if that is soon.
pub(crate) fn end_if_soon<S>(stream: &TlsStream<S>, now: Wall) -> Option<Wall> {
    let (_, session) = stream.get_ref();
    end_before(session.peer_certificates()?.first()?, now.after(SOON))
}

/// When `certificate` ends, if that is before `time`.
fn end_before(certificate: &CertificateDer<'_>, time: Wall) -> Option<Wall> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    let time = UnixTime::since_unix_epoch(Duration::from_millis(time.0));
    // Without roots this cannot succeed. The date is looked at first, and decides which error it is.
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
    fn the_end_is_known_from_two_weeks_before() {
        // Valid until 2021-01-01.
        let certificate = CertificateDer::from_pem_slice(include_bytes!("../../../tests/tls/expired.pem")).unwrap();
        let end = wall("2021-01-01T00:00:00.000Z");
        assert_eq!(end_before(&certificate, end), None);
        assert_eq!(end_before(&certificate, end.after(Duration::from_secs(1))), Some(end));
        let damaged = CertificateDer::from(&certificate[1..]);
        assert_eq!(end_before(&damaged, end.after(SOON)), None);
    }

    #[test]
    fn a_certificate_is_listed_until_it_is_renewed_or_ends() {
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
