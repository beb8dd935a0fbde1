//! Finds server certificates that expire soon, so that an operator finds out before clients reject them.
//!
//! Checks report theirs to the node, which gossips them. Those that handlers see are tracked here, for the status of this
//! server. Only the dates are read, which takes microseconds and affects no check result.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_core::types::certificate::expires_soon;
use picored_core::types::status::CertificateStatus;
use picored_core::types::time::Wall;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use tokio_rustls::client::TlsStream;

/// The maximum number of certificates tracked, since a handler may contact many hosts.
const MAX_TRACKED: usize = 100;

/// The expiry of each tracked certificate, by handler and host.
type Ends = BTreeMap<(String, String), Wall>;

/// The certificates seen by handlers that expire soon.
#[derive(Debug, Default)]
pub(crate) struct Expiring(Mutex<Ends>);

impl Expiring {
    /// Records the expiry of the certificate that `handler` just saw at `host`. `end` is `None` if it is not soon.
    pub(crate) fn record(&self, handler: String, host: String, end: Option<Wall>) {
        let (mut ends, key) = (self.ends(), (handler, host));
        match end {
            Some(end) if ends.len() < MAX_TRACKED || ends.contains_key(&key) => drop(ends.insert(key, end)),
            Some(_) => {}
            None => drop(ends.remove(&key)),
        }
    }

    /// Lists the certificates that have not expired yet. An expired one fails the run, which reports the reason.
    pub(crate) fn list(&self, node: &str, now: Wall) -> Vec<CertificateStatus> {
        let ends = self.ends();
        let valid = ends.iter().filter(|(_, until)| **until > now);
        let status = valid.map(|((handler, host), until)| CertificateStatus {
            node: node.to_owned(),
            app: None,
            handler: Some(handler.clone()),
            host: host.clone(),
            until: until.rfc3339(),
        });
        status.collect()
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the expiry of the server's certificate, if it is soon.
pub(crate) fn end_if_soon<S>(stream: &TlsStream<S>, now: Wall) -> Option<Wall> {
    let (_, session) = stream.get_ref();
    let (from, until) = validity(session.peer_certificates()?.first()?)?;
    expires_soon(from, until, now).then_some(until)
}

/// Returns the start and the end of the time in which `certificate` is valid.
fn validity(certificate: &CertificateDer<'_>) -> Option<(Wall, Wall)> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    // rustls shows the dates only in errors. Verification always fails without roots, but it checks the dates first.
    let violated_date = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        match verify_server_cert_signed_by_trust_anchor(&certificate, &RootCertStore::empty(), &[], time, &[]) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidYetContext { not_before: date, .. }
                | CertificateError::ExpiredContext { not_after: date, .. },
            )) => Some(Wall(date.as_secs().saturating_mul(1000))),
            _ => None,
        }
    };
    Some((violated_date(0).unwrap_or(Wall(0)), violated_date(u64::MAX)?))
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;

    fn wall(time: &str) -> Wall {
        Wall::from_rfc3339(time).unwrap()
    }

    #[test]
    fn both_dates_are_read() {
        let certificate = CertificateDer::from_pem_slice(include_bytes!("../../../tests/tls/expired.pem")).unwrap();
        assert_eq!(validity(&certificate), Some((wall("2020-01-01T00:00:00.000Z"), wall("2021-01-01T00:00:00.000Z"))));
        assert_eq!(validity(&CertificateDer::from(&certificate[1..])), None);
    }

    #[test]
    fn certificate_is_listed_until_renewal_or_expiry() {
        let (expiring, end) = (Expiring::default(), wall("2026-02-09T00:00:00.000Z"));
        let list = |now: Wall| expiring.list("web1", now);
        let record = |handler: &str, host: &str, end| expiring.record(handler.to_owned(), host.to_owned(), end);
        let before = end.before(Duration::from_secs(1));
        record("chat", "www.example.org", Some(end));
        record("dns", "www.example.org", Some(end));
        assert_eq!((list(before).len(), list(end).len()), (2, 0));
        record("chat", "www.example.org", None);
        let left = CertificateStatus {
            node: "web1".into(),
            app: None,
            handler: Some("dns".into()),
            host: "www.example.org".into(),
            until: end.rfc3339(),
        };
        assert_eq!(list(before), [left]);
        for number in 0..2 * MAX_TRACKED {
            record("dns", &format!("host{number}.example.org"), Some(end));
        }
        assert_eq!(list(before).len(), MAX_TRACKED);
    }
}
