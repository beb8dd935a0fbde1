//! Test visits: what the node asks the shell to find out about a site. The answers are in `types::visit`.

use std::net::{IpAddr, SocketAddr};

use url::Url;

use crate::config::{App, HttpCheck, TcpCheck, Trust};
use crate::types::address::Family;

/// One task for the shell.
#[derive(Clone, Debug)]
pub struct Visit {
    /// No other visit of this node has this number.
    pub number: u64,
    /// The application, with the addresses that this node publishes now.
    pub app: App,
    /// What to find out.
    pub question: Question,
}

/// What a [`Visit`] is to find out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether the site answers at each address.
    Addresses {
        /// The request.
        site: Site,
        /// Addresses that members publish.
        addresses: Vec<IpAddr>,
        /// Whether to ask only the addresses of this machine.
        stays_local: bool,
    },
    /// Whether the check gets the same page as one of the published names gets from the check's server.
    SamePage {
        /// The check.
        check: HttpCheck,
        /// The published names.
        names: Vec<String>,
    },
    /// Whether this name, which the check connects to, can lead to another server.
    Destination(String),
    /// Whether the check gets a redirect to another site than that of these published names.
    Redirect(Vec<String>),
    /// Whether a connection is accepted where the site has answered before.
    Port(SocketAddr),
    /// Whether the witness accepts a connection over this family.
    Witness(TcpCheck, Family),
}

/// How visitors ask for a site. A redirect to HTTPS under the same name is followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// The URLs to try, until one answers. Their host is sent to the server, and is never resolved.
    pub urls: Vec<Url>,
    /// Further published names, and then the wildcards. An address that answers must serve each name that another serves.
    pub aliases: Vec<String>,
    /// Which certificates are trusted. If any is, those of several addresses are still compared by the system's roots.
    pub trust: Trust,
}
