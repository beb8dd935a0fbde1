//! Finds server certificates that expire soon, so that an operator finds out before clients reject them.
//!
//! Checks report theirs to the node, which gossips them. Those that handlers see are tracked here, for the status of this
//! server. Unless an intermediate expires soon, only the dates are read, which takes microseconds.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_core::types::certificate::expires_soon;
use picored_core::types::status::CertificateStatus;
use picored_core::types::time::Wall;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

/// The maximum number of certificates tracked, since a handler may contact many hosts.
const MAX_TRACKED: usize = 100;

/// How many of the intermediates that a server sends are looked at, since each may cost a verification.
const MAX_INTERMEDIATES: usize = 6;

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

/// Returns when `verifier` stops accepting `chain`, if that is soon. An intermediate counts only if the chain fails after
/// its expiry, because servers also send certificates that only old clients need.
pub(super) fn end_if_soon(
    verifier: &dyn ServerCertVerifier,
    name: &ServerName<'_>,
    chain: &[CertificateDer<'_>],
    now: Wall,
) -> Option<Wall> {
    let (leaf, intermediates) = chain.split_first()?;
    let (start, end) = validity(leaf)?;
    let fails_after = |until: &Wall| {
        let time = UnixTime::since_unix_epoch(Duration::from_millis(until.0) + Duration::from_secs(1));
        verifier.verify_server_cert(leaf, intermediates, name, &[], time).is_err()
    };
    let periods = intermediates.iter().take(MAX_INTERMEDIATES).filter_map(validity);
    let earlier = periods.filter(|(from, until)| (now..end).contains(until) && expires_soon(*from, *until, now));
    earlier.map(|(_, until)| until).filter(fails_after).min().or(expires_soon(start, end, now).then_some(end))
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
        let certificate =
            CertificateDer::from_pem_slice(include_bytes!("../../../tests/fixtures/tls/expired.pem")).unwrap();
        assert_eq!(validity(&certificate), Some((wall("2020-01-01T00:00:00.000Z"), wall("2021-01-01T00:00:00.000Z"))));
        assert_eq!(validity(&CertificateDer::from(&certificate[1..])), None);
    }

    #[test]
    fn intermediate_is_reported_only_if_the_chain_needs_it() {
        let pem = include_str!("../../../tests/fixtures/tls/chain.pem");
        let blocks: Vec<_> = pem.split_inclusive("-----END CERTIFICATE-----").collect();
        let [leaf, old, renewed, root] = [0, 1, 2, 3].map(|index| blocks[index].as_bytes());
        let end = |trusted: &[u8], sent: &[&[u8]], day: &str| {
            let chain: Vec<_> = sent.iter().map(|pem| CertificateDer::from_pem_slice(pem).unwrap()).collect();
            let (client, name) = (super::super::trusting(trusted).unwrap(), "localhost".try_into().unwrap());
            let end = end_if_soon(&*client.verifier, &name, &chain, wall(&format!("{day}T00:00:00.000Z")));
            end.map_or_else(String::new, |end| end.rfc3339()[..10].to_owned())
        };
        assert_eq!(end(root, &[leaf, old], "2021-12-30"), "2022-01-01");
        assert_eq!(end(root, &[leaf, old], "2021-12-01"), "", "not soon");
        assert_eq!(end(root, &[leaf, old, renewed], "2021-12-30"), "", "another path stays valid");
        assert_eq!(end(renewed, &[leaf, old], "2021-12-30"), "", "a cross-signed copy of a trusted authority");
        assert_eq!(end(root, &[leaf, old, renewed], "2022-12-30"), "2023-01-01", "the server's own");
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
