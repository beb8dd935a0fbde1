//! What test visits have found out about a site. `visits` interprets it.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use url::Url;

use crate::types::name::{AppName, NodeName};

/// The answer to the question of a visit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The result for each address that was asked.
    Addresses(Vec<AddressResult>),
    /// The check gets the site's page, or its name leads only to this server.
    Right,
    /// The pages vary or do not arrive, or the name does not resolve.
    Unclear,
    /// The check gets another page than the name.
    OtherPage(OtherPage),
    /// The check's name can lead to another server.
    OtherServer,
    /// The check gets a redirect to this host of another site.
    OtherSite(String),
    /// What became of a connection.
    Connection(Connection),
}

/// The result of an attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connection {
    /// The host has accepted it.
    Accepted,
    /// The host has refused it.
    Refused,
    /// Nothing came back from the host.
    Silent,
    /// The host has no known address of that family.
    NoAddress,
}

/// A port of another member that should accept connections. A node persists these, because after a restart it could not tell a
/// port that has just closed from one that has always admitted only a CDN.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedPort {
    /// The application.
    pub app: AppName,
    /// The member that publishes the address.
    pub member: NodeName,
    /// The address and the port.
    pub address: SocketAddr,
    /// What the node has last found there.
    pub state: PortState,
    /// Whether the node has ever found it open. Only then can it take the member out of DNS.
    #[serde(default)]
    pub was_open: bool,
}

/// Whether a [`WatchedPort`] accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PortState {
    /// It does, or has not failed for long.
    Open,
    /// Connections keep failing, but the watcher's own network may be the cause.
    Unreached,
    /// Connections keep failing, although the watcher's network works.
    Closed,
}

/// Where a visitor arrives who follows the redirects among the site's names, at one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The port of the last request that got a response.
    pub port: u16,
    /// Its path, without the query.
    pub path: String,
    /// The status of that response.
    pub status: u16,
    /// A digest of its title, or else of its text. `None` if any web server could have sent it, such as a welcome page.
    pub digest: Option<u64>,
}

/// What one address has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressResult {
    /// The address.
    pub address: IpAddr,
    /// Whether this machine has the address, so that the request has not left it.
    pub is_local: bool,
    /// The reply, or the server error with which its redirects end.
    pub reply: Reply,
    /// The page behind it, if there was a response.
    pub page: Option<Page>,
}

/// The reply to a request for a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// This machine has no route or no address for that family.
    NoRoute,
    /// No connection was accepted or refused, for this reason.
    Silent(String),
    /// The server has refused the connection or sent no response, for this reason.
    Failed(String),
    /// The site answers, but not under one of its aliases, which this text names.
    LacksName(String),
    /// The site answers, but browsers refuse its certificate, unlike that at another address.
    Untrusted {
        /// What is wrong with the certificate.
        reason: String,
        /// Whether it has expired. A CDN may trust one that has not.
        is_expired: bool,
    },
    /// A response with this status.
    Status(u16),
}

/// How well a [`Reply`] shows that the site is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// Not at all.
    Bad,
    /// A healthy site may answer so, if it needs a login or has no home page.
    Plausible,
    /// A status that observers accept.
    Good,
}

impl Reply {
    /// Its grade.
    pub const fn grade(&self) -> Grade {
        match self {
            Self::Status(200..=399) => Grade::Good,
            Self::Status(401 | 404) => Grade::Plausible,
            _ => Grade::Bad,
        }
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoRoute => f.write_str("no route"),
            Self::Silent(reason) | Self::Failed(reason) | Self::LacksName(reason) | Self::Untrusted { reason, .. } => {
                f.write_str(reason)
            }
            Self::Status(status) => write!(f, "status {status}"),
        }
    }
}

/// Two different pages. A second request has confirmed that each is stable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherPage {
    /// The published name.
    pub name: String,
    /// The digests of the check's page and of the name's.
    pub digests: [u64; 2],
    /// The URL at which a check gets the site on this server.
    pub url: Url,
    /// The `Host` header that it needs.
    pub host: String,
}
