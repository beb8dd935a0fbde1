//! The TLS client: trust configuration and the handshake. `errors` explains failures, `pinned` verifies certificates
//! against a `ca_file`, and `expiring` tracks certificates that expire soon.
//!
//! The platform's roots are loaded at the first HTTPS request that needs them and again at each reload, so a daemon
//! that uses only plain HTTP never loads them. Used by the handlers' HTTP client and by the checks.

mod errors;
mod expiring;
mod pinned;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use picored_core::config::Handler;
use picored_core::permissions::policy::Host;
use picored_core::types::failure::Failure;
use picored_core::types::time::Wall;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub(crate) use self::errors::{SET_CA_FILE, of_connection};
use self::expiring::Expiring;
use self::pinned::Pinned;

/// The algorithms of all TLS connections. They come from ring, like those of the gossip.
#[expect(deprecated, reason = "ring lacks post-quantum key exchange, which would need a second cryptography library")]
pub fn crypto_provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
use crate::sys::small_file;

/// A transport that TLS can run on.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// A client's config together with its verifier, which rustls does not give back.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    config: Arc<ClientConfig>,
    verifier: Arc<dyn ServerCertVerifier>,
}

impl Client {
    fn new(verifier: Arc<dyn ServerCertVerifier>) -> Result<Arc<Self>, String> {
        let config = builder()?.dangerous().with_custom_certificate_verifier(verifier.clone()).with_no_client_auth();
        Ok(Arc::new(Self { config: Arc::new(config), verifier }))
    }

    pub(crate) fn config_mut(&mut self) -> &mut ClientConfig {
        Arc::make_mut(&mut self.config)
    }

    /// When the chain that the server `name` has sent on `stream` stops being valid, if that is soon.
    pub(crate) fn end_if_soon<S>(&self, name: &ServerName<'_>, stream: &TlsStream<S>, now: Wall) -> Option<Wall> {
        expiring::end_if_soon(&*self.verifier, name, stream.get_ref().1.peer_certificates()?, now)
    }
}

/// The platform's roots, read when they are first needed, and the certificates of each `ca_file` of the handlers.
#[derive(Default)]
pub struct Tls {
    config: OnceCell<Arc<Client>>,
    files: BTreeMap<PathBuf, Arc<Client>>,
    /// Certificates that expire soon, as seen by handlers.
    pub(crate) expiring: Expiring,
}

impl Tls {
    /// Uses `config` instead of the platform's roots.
    pub(crate) fn of(config: Arc<Client>) -> Self {
        Self { config: OnceCell::new_with(Some(config)), ..Self::default() }
    }

    /// Reads each `ca_file` of these handlers.
    ///
    /// # Errors
    /// One error for each unusable file.
    pub fn for_handlers(handlers: &[Handler]) -> Result<Self, Vec<String>> {
        let (mut files, mut errors) = (BTreeMap::new(), Vec::new());
        for handler in handlers {
            for path in handler.routes().filter_map(|grant| grant.ca_file.as_ref()) {
                if files.contains_key(path) {
                    continue;
                }
                let config = small_file::read(path).map_err(|error| format!("cannot be read: {error}"));
                match config.and_then(|pem| trusting(&pem)) {
                    Ok(config) => drop(files.insert(path.clone(), config)),
                    Err(why) => {
                        errors.push(format!("the ca_file {} of handler {} {why}", path.display(), handler.name));
                    }
                }
            }
        }
        if errors.is_empty() { Ok(Self { files, ..Self::default() }) } else { Err(errors) }
    }

    /// Reloads the platform's roots if `before` had loaded them. If they cannot be read now, the old ones stay in use,
    /// so that a package upgrade in progress does not take an application down.
    pub(crate) async fn take_over(&self, before: &Self) {
        let Some(old) = before.config.get() else { return };
        if let Err(error) = self.platform().await {
            tracing::warn!(target: "picored::tls", %error, "the root certificates that were read before stay in use");
            // If it is already set, an earlier HTTPS request has loaded the roots.
            let _ = self.config.set(old.clone());
        }
    }

    /// Performs the handshake with `host` on `stream`, verifying against `ca_file` or, if there is none, the platform's
    /// roots. An error is a message for the operator.
    pub(crate) async fn handshake_by<S: Stream>(
        &self,
        ca_file: Option<&Path>,
        host: &Host,
        stream: S,
    ) -> Result<TlsStream<S>, String> {
        let Some(path) = ca_file else { return self.handshake(host, stream).await.map_err(|failure| failure.text) };
        let config = self.files.get(path).ok_or_else(|| format!("the ca_file {} was not read", path.display()))?;
        handshake(config.clone(), server_name(host)?, stream).await.map_err(|failure| failure.text)
    }

    /// Performs the handshake with `host` on `stream`.
    pub(crate) async fn handshake<S: Stream>(&self, host: &Host, stream: S) -> Result<TlsStream<S>, Failure> {
        handshake(self.platform().await?, server_name(host)?, stream).await
    }

    /// [`Client::end_if_soon`] for a stream from [`Self::handshake_by`].
    pub(crate) fn end_if_soon<S>(
        &self,
        ca_file: Option<&Path>,
        host: &Host,
        stream: &TlsStream<S>,
        now: Wall,
    ) -> Option<Wall> {
        let client = ca_file.map_or(self.config.get(), |path| self.files.get(path))?;
        client.end_if_soon(&server_name(host).ok()?, stream, now)
    }

    /// Returns the config that trusts the platform's roots.
    pub(crate) async fn platform(&self) -> Result<Arc<Client>, String> {
        self.config.get_or_try_init(platform).await.cloned()
    }
}

fn server_name(host: &Host) -> Result<ServerName<'static>, String> {
    match host {
        Host::Name(name) => name.clone().try_into().map_err(|_| format!("no certificate can be for the name {name}")),
        Host::Address(address) => Ok(ServerName::IpAddress((*address).into())),
    }
}

/// Performs the handshake with `host` on `stream`.
pub(crate) async fn handshake<S: Stream>(
    client: Arc<Client>,
    name: ServerName<'static>,
    stream: S,
) -> Result<TlsStream<S>, Failure> {
    let wanted = name.to_str().into_owned();
    TlsConnector::from(client.config.clone())
        .connect(name, stream)
        .await
        .map_err(|error| errors::of_handshake(&error, &wanted))
}

/// Whether the server's certificate has `name`, whoever has issued it.
pub(crate) fn has_name<S>(stream: &TlsStream<S>, name: &ServerName<'_>) -> bool {
    let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else { return false };
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
}

/// Returns a config that trusts only the certificates in `pem`, either as CAs or as the server's own certificate. An
/// error is phrased to follow the file's name.
pub(crate) fn trusting(pem: &[u8]) -> Result<Arc<Client>, String> {
    let (mut roots, mut certificates) = (RootCertStore::empty(), Vec::new());
    for (number, certificate) in (1..).zip(CertificateDer::pem_slice_iter(pem)) {
        let certificate = certificate.map_err(|error| format!("is no PEM text: {error}"))?;
        roots
            .add(certificate.clone())
            .map_err(|error| format!("has no usable certificate at place {number}: {error}"))?;
        certificates.push(certificate);
    }
    if roots.is_empty() {
        return Err(
            "has no certificate; it should hold one or more in UTF-8, each from BEGIN CERTIFICATE to END".into()
        );
    }
    Client::new(Arc::new(Pinned::new(roots, &certificates)?))
}

/// Returns a config that skips certificate verification.
pub(crate) fn trusting_anyone() -> Result<Arc<Client>, String> {
    Client::new(Arc::new(Anyone))
}

/// Copies `config` with session resumption disabled, so that every handshake verifies the certificate.
pub(crate) fn without_resumption(config: &Client) -> Arc<Client> {
    let mut config = config.clone();
    config.config_mut().resumption = Resumption::disabled();
    Arc::new(config)
}

async fn platform() -> Result<Arc<Client>, String> {
    // Hundreds of files may have to be read.
    let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
    let found = found.map_err(|error| format!("cannot read the platform's certificates: {error}"))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let why = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
        return Err(format!("the platform has no root certificates (install ca-certificates){why}"));
    }
    with_roots(roots)
}

fn with_roots(roots: RootCertStore) -> Result<Arc<Client>, String> {
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crypto_provider()).build();
    Client::new(verifier.map_err(|error| error.to_string())?)
}

fn builder() -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, String> {
    ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())
}

/// Accepts every certificate. Verifying signatures would prove nothing, because anyone could have made the key.
#[derive(Debug)]
struct Anyone;

impl ServerCertVerifier for Anyone {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = crypto_provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use picored_testkit::tls::{file, server_config};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::TlsAcceptor;

    use super::*;

    // A test root CA, and the key of its certificates.
    const ROOT: &[u8] = include_bytes!("../../../tests/fixtures/tls/ca.pem");
    const KEY: &[u8] = include_bytes!("../../../tests/fixtures/tls/key.pem");

    /// Starts a TLS server with its certificate for `localhost`, which greets one client.
    async fn serve() -> std::net::SocketAddr {
        let server = server_config(&file("cert.pem"));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            if let Ok(mut stream) = TlsAcceptor::from(server).accept(stream).await {
                stream.write_all(b"hello").await.unwrap();
                stream.shutdown().await.unwrap();
            }
        });
        address
    }

    /// Connects to that server as `name` and reads its greeting.
    async fn read_from(name: &str, roots: RootCertStore) -> Result<String, String> {
        let address = serve().await;
        let tls = Tls::of(with_roots(roots).unwrap());
        let stream = TcpStream::connect(address).await.unwrap();
        let mut stream = tls.handshake(&Host::Name(name.into()), stream).await.map_err(|failure| failure.text)?;
        let mut said = String::new();
        stream.read_to_string(&mut said).await.map_err(|error| error.to_string())?;
        Ok(said)
    }

    fn roots() -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(ROOT).unwrap()).unwrap();
        roots
    }

    #[tokio::test]
    async fn certificate_from_a_trusted_root_is_accepted() {
        assert_eq!(read_from("localhost", roots()).await.unwrap(), "hello");
    }

    #[tokio::test]
    async fn another_name_or_an_unknown_root_is_refused() {
        let error = read_from("other.example", roots()).await.unwrap_err();
        assert!(error.contains("not valid for name"), "{error}");
        let mut other = RootCertStore::empty();
        other
            .add(CertificateDer::from_pem_slice(include_bytes!("../../../tests/fixtures/tls/ca2.pem")).unwrap())
            .unwrap();
        let error = read_from("localhost", other).await.unwrap_err();
        assert!(error.contains("unknown issuer"), "{error}");
    }

    fn handler(ca_file: &str) -> Handler {
        let text = format!(
            "[node]\nname = \"a\"\nbind = \"127.0.0.1:1\"\n[cluster]\nname = \"b\"\n[[handler]]\nname = \"dns\"\n\
             source = \"builtin:dns-powerdns\"\n[[handler.http]]\nallow = \"https://dns.example.org\"\n\
             ca_file = {ca_file:?}"
        );
        picored_core::config::Config::parse(&text).unwrap().handlers.remove(0)
    }

    #[tokio::test]
    async fn a_handler_reaches_a_server_by_the_ca_file_of_its_grant() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tls/ca.pem");
        let tls = Tls::for_handlers(&[handler(path)]).unwrap();
        let (host, address) = (Host::Name("localhost".into()), serve().await);
        let stream = TcpStream::connect(address).await.unwrap();
        assert!(tls.handshake_by(Some(Path::new(path)), &host, stream).await.is_ok());

        let Err(errors) = Tls::for_handlers(&[handler("/nowhere.pem"), handler(path)]) else { panic!("taken") };
        assert!(errors[0].starts_with("the ca_file /nowhere.pem of handler dns cannot be read: No such"), "{errors:?}");
        assert_eq!(errors.len(), 1);
    }

    #[tokio::test]
    async fn loaded_roots_survive_a_reload() {
        let before = Tls::of(with_roots(roots()).unwrap());
        let (needed, unneeded) = (Tls::default(), Tls::default());
        needed.take_over(&before).await;
        assert!(needed.config.get().is_some(), "read again, or taken over where this machine has none");
        unneeded.take_over(&Tls::default()).await;
        assert!(unneeded.config.get().is_none(), "nobody has asked for them");
    }

    #[test]
    fn texts_without_a_usable_certificate_are_refused() {
        assert!(trusting(ROOT).is_ok());
        let refusals = [
            (&b""[..], "has no certificate"),
            (b"hello", "has no certificate"),
            (KEY, "has no certificate"),
            (b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "no usable certificate at place 1"),
            (b"-----BEGIN CERTIFICATE-----\n!!!!\n-----END CERTIFICATE-----\n", "is no PEM text"),
            (b"-----BEGIN CERTIFICATE-----\nAAAA\n", "is no PEM text"),
        ];
        for (text, part) in refusals {
            let error = trusting(text).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
