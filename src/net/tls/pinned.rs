//! A verifier that trusts the certificates in one file, both as CAs and as server certificates.
//!
//! A typical self-signed certificate (`openssl req -x509`) is marked as a CA, and webpki rejects it as a server
//! certificate. A server that presents exactly a certificate from the file is the one the operator means, so it is
//! accepted if the dates and names are valid.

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
    /// The SHA-256 of each certificate in the file. Digests avoid a second copy of what may be a full CA bundle.
    listed: BTreeSet<Vec<u8>>,
}

impl Pinned {
    /// `certificates` are those that `roots` were made from.
    pub(super) fn new(roots: RootCertStore, certificates: &[CertificateDer<'_>]) -> Result<Self, String> {
        let provider = super::crypto_provider();
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
        let listed = certificates.iter().map(|certificate| fingerprint(certificate)).collect();
        Ok(Self { usual: usual.map_err(|error| error.to_string())?, listed })
    }
}

fn fingerprint(certificate: &CertificateDer<'_>) -> Vec<u8> {
    digest(&SHA256, certificate).as_ref().to_vec()
}

/// Whether webpki failed on the certificate's encoding or dates, which it checks first.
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
