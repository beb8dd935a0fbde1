//! The certificates in `tests/fixtures/tls`, for servers and their clients.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The path of the fixture `name`.
pub fn file(name: &str) -> PathBuf {
    crate::paths::repository().join("tests/fixtures/tls").join(name)
}

/// A server with the certificate at this path, which is for the fixtures' key.
pub fn server_config(certificate: &Path) -> Arc<ServerConfig> {
    let provider = picored::net::tls::crypto_provider();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let certificate = CertificateDer::from_pem_file(certificate).unwrap();
    let key = PrivateKeyDer::from_pem_file(file("key.pem")).unwrap();
    Arc::new(config.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap())
}
