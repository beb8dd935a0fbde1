//! `[app.check]`: the kinds of checks and their settings. `validate/app_check.rs` reads them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use url::{Position, Url};

use super::SecretSource;
use crate::config::site_names::SiteNames;
use crate::types::name::SecretName;

/// How an application is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// An HTTP request must get the expected answer.
    Http(HttpCheck),
    /// A TCP connection must succeed.
    Tcp(TcpCheck),
    /// A command must succeed.
    Exec(ExecCheck),
    /// The application itself must report that it is healthy, at least once in this time.
    Ttl(Duration),
}

impl Check {
    /// Whether the check may verify a server's certificate, and so fails once that has expired.
    pub fn verifies_certificate(&self) -> bool {
        matches!(self, Self::Http(check) if check.trust().is_some_and(|trust| *trust != Trust::Anyone))
    }

    /// Whether the check may learn when a certificate expires, also if it does not verify that one.
    pub fn watches_certificate(&self) -> bool {
        matches!(self, Self::Http(check) if check.trust().is_some() || check.options.follows_within_site)
    }

    /// Whether the next check may start while an earlier one still waits for its response.
    pub fn may_overlap(&self) -> bool {
        matches!(self, Self::Http(check) if check.options.overlap)
    }

    /// The DNS name that the check connects to, without a final dot.
    pub fn host_name(&self) -> Option<&str> {
        let name = match self {
            Self::Http(check) if check.options.socket.is_none() => check.url.domain()?,
            Self::Tcp(check) if check.host.parse::<IpAddr>().is_err() => &check.host,
            _ => return None,
        };
        Some(name.trim_end_matches('.'))
    }

    /// The port that the check connects to; 0 if there is none.
    pub fn port(&self) -> u16 {
        match self {
            Self::Http(check) => check.url.port_or_known_default().expect("http and https have one"),
            Self::Tcp(check) => check.port,
            Self::Exec(_) | Self::Ttl(_) => 0,
        }
    }
}

/// An HTTP or gRPC check: one request to a URL on this machine or near it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpCheck {
    /// `http://host[:port]/path` or `https://...`; no user information and no fragment.
    pub url: Url,
    /// The method of the request.
    pub method: CheckMethod,
    /// Headers to send with the check's own. Names and values are valid in HTTP, and none affects the framing of the
    /// message. A `host` header replaces the URL's host.
    pub headers: Vec<(String, String)>,
    /// The good statuses, as inclusive ranges.
    pub expect_status: Vec<(u16, u16)>,
    /// A text that the body must contain, if it is set.
    pub expect_body: Option<String>,
    /// Whether the answer is a stream, whose body need not end.
    pub stream: bool,
    /// The TLS rules, for https only.
    pub tls: Option<CheckTls>,
    /// Everything else.
    pub options: Box<HttpOptions>,
}

impl HttpCheck {
    /// The default of `expect_status`.
    pub const GOOD_STATUS: (u16, u16) = (200, 399);

    /// A GET request without TLS or options, which expects the default statuses.
    pub fn get(url: Url) -> Self {
        Self {
            url,
            method: CheckMethod::Get,
            headers: Vec::new(),
            expect_status: vec![Self::GOOD_STATUS],
            expect_body: None,
            stream: false,
            tls: None,
            options: Box::default(),
        }
    }

    /// The host in a redirect's `location`, if it is known to be another site than the check's own and the published
    /// `names`. A leading `www` makes no difference.
    pub fn other_site(&self, location: &str, names: &[String]) -> Option<String> {
        let own = self.visible_url();
        let own_name = own.domain().filter(|name| *name != "localhost");
        let known: SiteNames = names.iter().map(String::as_str).chain(own_name).collect();

        let target = own.join(location).ok()?;
        let host = target.domain().filter(|host| *host != "localhost")?;
        (!known.is_empty() && !known.contains(host)).then(|| host.to_owned())
    }

    /// Which certificates are trusted, if the check may use TLS.
    pub fn trust(&self) -> Option<&Trust> {
        self.tls.as_ref().map(|tls| &tls.trust).or(self.options.redirects.as_ref())
    }

    /// The URL as the server sees it: with the `Host` header as its authority.
    pub fn visible_url(&self) -> Url {
        let host = self.headers.iter().find(|(name, _)| name == "host");
        let url = host.and_then(|(_, host)| {
            Url::parse(&format!("{}://{host}{}", self.url.scheme(), &self.url[Position::BeforePath..])).ok()
        });
        url.unwrap_or_else(|| self.url.clone())
    }
}

/// The method of an HTTP check. The request never has a body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CheckMethod {
    /// `GET`
    #[default]
    Get,
    /// `HEAD`
    Head,
    /// `OPTIONS`
    Options,
    /// `POST`
    Post,
}

impl CheckMethod {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Get, Self::Head, Self::Options, Self::Post];

    /// As HTTP writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Options => "OPTIONS",
            Self::Post => "POST",
        }
    }
}

/// The rules of an https check for the server's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckTls {
    /// The name that the certificate must have: that of the `host` header if one is set, as for a visitor, or else the
    /// URL's.
    pub server_name: url::Host,
    /// Which certificates are trusted.
    pub trust: Trust,
}

/// Which certificates are trusted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// Those signed by the platform's root certificates.
    Platform,
    /// Only those signed by the certificates in this PEM file.
    CaFile(PathBuf),
    /// Any certificate, even an expired one or another server's.
    Anyone,
}

/// A TCP check: it connects, sends nothing, and waits for a sign that the service runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpCheck {
    /// A name, resolved for each check, or an address without brackets.
    pub host: String,
    /// The port, at least 1.
    pub port: u16,
    /// A text that the service's greeting must contain. A status code must be its start.
    pub expect_body: Option<String>,
}

impl TcpCheck {
    /// A check that demands no greeting.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port, expect_body: None }
    }
}

/// A check by a command on this machine, run without a shell. It succeeds if the command exits with 0 in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecCheck {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// Its arguments, without zero bytes.
    pub arguments: Vec<String>,
    /// The user that runs it, if it is not the daemon's own.
    pub user: Option<String>,
    /// Its environment variables, in addition to `PATH` and `LANG`, which they may replace. The names are valid, and
    /// there are no zero bytes.
    pub env: BTreeMap<String, String>,
}

/// The optional settings of an [`HttpCheck`]. The default is plain HTTP/1.1 over TCP.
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
    /// Set if all redirects are followed, to the certificates that are trusted after a redirect to https.
    pub redirects: Option<Trust>,
    /// Whether a redirect that passes is followed to the site's own names, in search of a server error.
    pub follows_within_site: bool,
    /// A text that the body must not contain.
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
