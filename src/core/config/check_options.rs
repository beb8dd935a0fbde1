//! The settings of an HTTP or gRPC check that most checks do without: how it connects, which protocol it speaks, and how
//! it authenticates. `validate/check_options.rs` reads them.

use std::path::PathBuf;

use super::{SecretSource, Trust};
use crate::types::name::SecretName;

/// The optional settings of an [`HttpCheck`](super::HttpCheck). The default is plain HTTP/1.1 over TCP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// The protocol of the request.
    pub protocol: CheckProtocol,
    /// A Unix socket to connect to instead of the URL's host.
    pub socket: Option<PathBuf>,
    /// The PROXY protocol header that starts each connection.
    pub proxy_protocol: Option<ProxyProtocol>,
    /// The certificate to present, for https only.
    pub client_cert: Option<ClientCert>,
    /// Secrets to send, each in another header.
    pub auth: Vec<CheckAuth>,
    /// Set if redirects are followed, to the certificates that are trusted after a redirect to https.
    pub redirects: Option<Trust>,
    /// A text that the first 64 KiB of the body must not contain.
    pub reject_body: Option<String>,
    /// Whether the next check may start while an earlier one still waits for its response.
    pub overlap: bool,
}

/// The protocol of a check's request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CheckProtocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2: negotiated by ALPN over TLS, and with prior knowledge otherwise.
    Http2,
    /// The method `Check` of `grpc.health.v1.Health`, over HTTP/2.
    Grpc {
        /// The service to ask about; empty for the whole server.
        service: String,
    },
}

/// A version of HAProxy's PROXY protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// A line of text.
    V1,
    /// A binary header.
    V2,
}

/// The PEM files of a client certificate. They may be the same file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCert {
    /// The certificate, followed by its intermediate certificates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// A header with a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckAuth {
    /// The header's name, in lower case.
    pub header: String,
    /// How the header's value is made from the secret.
    pub format: AuthFormat,
    /// The secret's name in `[secrets]`.
    pub secret: SecretName,
    /// The secret's source.
    pub source: SecretSource,
}

/// How a header's value is made from a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthFormat {
    /// The secret follows this text, which may be empty.
    Prefixed(&'static str),
    /// The secret is the password of this user, as in RFC 7617.
    Basic(String),
}
