//! The secrets and the client certificate of one check.
//!
//! Both are read with the config, and again when their files change, so that rotation needs no reload. While a file is
//! unusable, the last good content stays in use. Called by the prober.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::config::{AuthFormat, CheckAuth, ClientCert, HttpOptions};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::handler::Secrets;
use crate::sys::file_stamp::Stamp;
use crate::sys::shell::shell_word;
use crate::sys::small_file;

/// A header's name, and its secret value.
pub(super) type SecretHeader = (String, Zeroizing<String>);

/// What a check authenticates with.
pub(super) struct Credentials {
    secrets: Arc<Secrets>,
    identity: Option<Mutex<Identity>>,
}

/// A client certificate with its key.
struct Identity {
    files: ClientCert,
    /// The files' stamps at the last attempt to read them.
    stamps: [Option<Stamp>; 2],
    key: Arc<CertifiedKey>,
}

impl Credentials {
    /// Reads the credentials that `options` name, if any. An error is a message for the operator.
    pub(super) fn read(options: &HttpOptions) -> Result<Option<Self>, String> {
        if options.auth.is_empty() && options.client_cert.is_none() {
            return Ok(None);
        }
        let secrets = Secrets::read_for_check(&options.auth)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
        let identity = options.client_cert.as_ref().map(Identity::read).transpose()?;
        Ok(Some(Self { secrets, identity: identity.map(Mutex::new) }))
    }

    /// The header for `auth`, with the secret's current value.
    pub(super) fn header(&self, auth: &CheckAuth) -> Option<SecretHeader> {
        let secret = self.secrets.expose(&auth.secret)?;
        let secret = std::str::from_utf8(&secret).ok()?;
        let value = match &auth.format {
            AuthFormat::Prefixed(prefix) => [*prefix, secret].concat(),
            AuthFormat::Basic(user) => {
                let pair = Zeroizing::new([user.as_str(), ":", secret].concat());
                ["Basic ", &Zeroizing::new(BASE64_STANDARD.encode(&*pair))].concat()
            }
        };
        Some((auth.header.clone(), Zeroizing::new(value)))
    }

    /// The current client certificate, if the check has one.
    pub(super) fn certificate(&self) -> Option<Arc<CertifiedKey>> {
        let mut identity = self.identity.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner);
        identity.refresh();
        Some(identity.key.clone())
    }

    /// Redacts the secrets from a text that may quote the server.
    pub(super) fn redact(&self, text: &str) -> String {
        self.secrets.scrub(text).into_owned()
    }

    /// Returns a warning for each secret or key that every user can read.
    pub(super) fn warnings(&self) -> Vec<String> {
        let key = self.identity.as_ref().and_then(|identity| {
            let path = identity.lock().unwrap_or_else(PoisonError::into_inner).files.key.clone();
            let is_open = path.metadata().ok()?.permissions().mode() & 0o004 != 0;
            let word = shell_word(&path);
            let path = path.display();
            is_open.then(|| format!("every user of this machine can read the private key {path}: `chmod o= {word}`"))
        });
        self.secrets.warnings().into_iter().chain(key).collect()
    }
}

impl Identity {
    fn read(files: &ClientCert) -> Result<Self, String> {
        Ok(Self { stamps: stamps(files), key: certified_key(files)?, files: files.clone() })
    }

    fn refresh(&mut self) {
        let stamps = stamps(&self.files);
        if std::mem::replace(&mut self.stamps, stamps) == stamps {
            return;
        }
        match certified_key(&self.files) {
            Ok(key) => self.key = key,
            Err(reason) => {
                tracing::warn!(target: "picored::tls", %reason, "the previous client certificate stays in use");
            }
        }
    }
}

fn stamps(files: &ClientCert) -> [Option<Stamp>; 2] {
    [Stamp::at(&files.certificate), Stamp::at(&files.key)]
}

/// Errors never quote a file, because either may contain the key.
fn certified_key(ClientCert { certificate, key }: &ClientCert) -> Result<Arc<CertifiedKey>, String> {
    let read = |name: &str, path: &Path| {
        let content = small_file::read(path).map(Zeroizing::new);
        content.map_err(|error| format!("the {name} {} cannot be read: {error}", path.display()))
    };
    let (chain, private) = (read("client_cert", certificate)?, read("client_key", key)?);
    let (certificate, key) = (certificate.display(), key.display());
    let chain = CertificateDer::pem_slice_iter(&chain).collect::<Result<Vec<_>, _>>().ok();
    let chain = chain.filter(|chain| !chain.is_empty());
    let chain = chain
        .ok_or_else(|| format!("the client_cert {certificate} has no certificate in PEM format, as UTF-8 text"))?;
    let private = PrivateKeyDer::from_pem_slice(&private).map_err(|_| {
        format!("{key} has no private key in PEM format: set `client_key` to a file with the key, without a passphrase")
    })?;
    let signer = rustls::crypto::ring::sign::any_supported_type(&private).map_err(|_| {
        format!("the key in {key} is not supported: use RSA (2048 to 4096 bits), P-256, P-384 or Ed25519")
    })?;
    let certified = CertifiedKey::new(chain, signer);
    match certified.keys_match() {
        Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::KeyMismatch)) => {
            Err(format!("the key in {key} does not belong to the first certificate in {certificate}"))
        }
        // rustls cannot parse X.509 version 1, which `openssl x509 -req` makes and servers accept.
        _ => Ok(Arc::new(certified)),
    }
}
