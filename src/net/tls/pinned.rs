//! Trust in the certificates of one file: in whatever they vouch for, and in each of them itself.
//!
//! The usual self-signed certificate (`openssl req -x509`) says that it is an authority's, and a server shows it as its
//! own, which webpki refuses. A server that shows exactly a certificate of the file is the one that the operator means:
//! its dates and its names still have to be right.

use std::collections::BTreeSet;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The verifier for one file.
#[derive(Debug)]
pub(super) struct Pinned {
    usual: Arc<WebPkiServerVerifier>,
    /// The SHA-256 of each certificate in the file: the certificates of the whole web are held once as it is.
    listed: BTreeSet<Vec<u8>>,
}

impl Pinned {
    /// `certificates` are those that `roots` were made from.
    pub(super) fn new(roots: RootCertStore, certificates: &[CertificateDer<'_>]) -> Result<Self, String> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
        let listed = certificates.iter().map(|certificate| fingerprint(certificate)).collect();
        Ok(Self { usual: usual.map_err(|error| error.to_string())?, listed })
    }
}

fn fingerprint(certificate: &CertificateDer<'_>) -> Vec<u8> {
    digest(&SHA256, certificate).as_ref().to_vec()
}

/// Whether webpki got no further than the certificate's form and dates, which it looks at before all else.
fn is_out_of_date(error: &Error) -> bool {
    use CertificateError::{BadEncoding, Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let Error::InvalidCertificate(wrong) = error else { return false };
    matches!(wrong, BadEncoding | Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.listed.contains(&fingerprint(certificate)) {
            return self.usual.verify_server_cert(certificate, others, name, ocsp, now);
        }
        match self.usual.verify_server_cert(certificate, &[], name, ocsp, now) {
            Err(error) if !is_out_of_date(&error) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
