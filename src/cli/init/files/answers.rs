//! What the operator has answered, and how each answer is read.
//!
//! An answer is validated by parsing the whole config that results from it, so each question refuses what
//! `picored check` would refuse.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use picored_core::config::Config;
use picored_core::permissions::policy::{port_slip, url_help};
use url::{Host, Url};

use super::chat::Chat;
use super::dns::Dns;
use super::operator::OperatorAnswers;
use super::site_check::SiteCheck;
use super::text;
use crate::cli::common::refusal::WEB_PORTS;

/// The port that nodes gossip on.
pub(crate) const PORT: u16 = 7946;
/// The status page's address, on loopback only.
pub(crate) const PAGE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9947);
/// The answer that leaves something out.
pub(crate) const NONE: &str = "none";
/// The check if the site's name is unknown.
pub(crate) const UNNAMED_CHECK: &str = "http://127.0.0.1:80/";
/// The application of a server that gets visitors from DNS.
pub(crate) const WEBSITE_APP: &str = "www";
/// How many nodes a site should have: one may fail, and the others are still a majority.
pub(crate) const GOOD_SIZE: u16 = 3;

/// What tells whether the website works.
#[derive(Clone, Debug)]
pub(crate) enum Check {
    /// A URL or HOST:PORT, which is written as it is.
    Given(String),
    /// The site's URL, at an address of this server.
    Site(SiteCheck),
}

impl Check {
    /// The text that an operator would type for it.
    pub(crate) fn answer(&self) -> &str {
        match self {
            Self::Given(text) => text,
            Self::Site(check) => check.url.as_str(),
        }
    }

    pub(crate) fn port(&self) -> Option<u16> {
        target(self.answer())?.port_or_known_default()
    }

    pub(crate) fn is_tcp(&self) -> bool {
        !is_url(self.answer())
    }

    /// Whether it asks for a page, or connects to a port that is usual for HTTP.
    pub(crate) fn may_be_http(&self) -> bool {
        !self.is_tcp() || matches!(self.port(), Some(80 | 443 | 8000 | 8080 | 8443))
    }

    pub(crate) fn is_https(&self) -> bool {
        self.answer().starts_with("https://") || self.answer().ends_with(":443")
    }
}

/// All that the config is made from.
#[derive(Clone, Debug)]
pub(crate) struct Answers {
    /// This node's name.
    pub(crate) name: String,
    /// Its fixed public addresses; the first one is also where other nodes reach it.
    pub(crate) publish: Vec<IpAddr>,
    /// `auto` or interfaces, for addresses that change. Without a fixed address, other nodes reach it at the first.
    pub(crate) publish_from: Vec<String>,
    /// Whether the first fixed address must be bound, so that gossip is sent from it.
    pub(crate) binds_first_address: bool,
    /// Other nodes, each with a port. None on the first server.
    pub(crate) seeds: Vec<String>,
    /// None on a node without the website.
    pub(crate) check: Option<Check>,
    /// The check's timeout in seconds, if the default is too short.
    pub(crate) timeout: Option<u64>,
    /// Whether the check runs each second, if that was decided for this check.
    pub(crate) has_fast_checks: Option<bool>,
    /// The status code with which the service of a TCP check greets while it works.
    pub(crate) greeting: Option<u16>,
    /// The port that the clients use, if it was answered.
    pub(crate) port: Option<u16>,
    /// The application of a server that may be a backend, once that is answered.
    pub(crate) app: Option<String>,
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The file of the cluster's key.
    pub(crate) key: PathBuf,
    /// The number of nodes, if it was given.
    pub(crate) expect: Option<u16>,
    /// HOST:PORT of the witness of two nodes.
    pub(crate) witness: Option<String>,
    /// Whether one of the nodes has no website and only decides between two servers.
    pub(crate) has_small_node: bool,
    /// The DNS record.
    pub(crate) dns: Option<Dns>,
    /// Whether there is a status page, if that was answered.
    pub(crate) page: Option<bool>,
    /// The chat that gets notices.
    pub(crate) chat: Option<Chat>,
    /// The operator's key.
    pub(crate) operator: Option<OperatorAnswers>,
}

impl Answers {
    /// The config that these answers make.
    ///
    /// # Errors
    /// What is wrong with the answer that was given last, and what to answer instead.
    pub(crate) fn config(&self) -> Result<Config, String> {
        let text = text::config(self) + &text::chat(self).unwrap_or_default();
        Config::parse(&text).map_err(|errors| {
            let errors = errors.iter().map(|error| format!("{}: {}", error.message, error.help));
            errors.collect::<Vec<_>>().join("\n")
        })
    }

    /// The name of its application. A DNS handler always needs the website.
    pub(crate) fn app(&self) -> &str {
        self.app.as_deref().filter(|_| self.dns.is_none()).unwrap_or(WEBSITE_APP)
    }

    /// Whether it stays out of the website's DNS record.
    pub(crate) fn is_backend(&self) -> bool {
        self.app() != WEBSITE_APP
    }

    /// The check's port, unless that leaves no doubt about the clients' port. A backend's clients are proxies, which use the same.
    pub(crate) fn doubtful_port(&self) -> Option<u16> {
        let port = self.check.as_ref()?.port()?;
        (!WEB_PORTS.contains(&port) && !self.is_backend()).then_some(port)
    }

    /// The files of all secrets in the config, each with a description of its content.
    pub(crate) fn secret_files(&self) -> Vec<(&'static str, &Path)> {
        let token = self.dns.as_ref().map(|dns| ("the provider's token", dns.token_file.as_path()));
        let chat = self.chat.as_ref().and_then(|chat| Some(("the chat's secret", chat.secret_file.as_deref()?)));
        token.into_iter().chain(chat).collect()
    }

    /// This server's address in the commands for other servers, or a placeholder if it changes.
    pub(crate) fn host(&self) -> String {
        self.publish.first().map_or_else(|| "THIS_SERVER".to_owned(), IpAddr::to_string)
    }

    /// All that this server publishes: its addresses, then `auto` and interfaces.
    pub(crate) fn published(&self) -> Vec<String> {
        self.publish.iter().map(IpAddr::to_string).chain(self.publish_from.iter().cloned()).collect()
    }

    /// The same answers for a site of [`GOOD_SIZE`], which gets no warning about its size.
    pub(crate) fn of_good_size(&self) -> Self {
        Self { expect: Some(GOOD_SIZE), ..self.clone() }
    }

    /// Applies a change, and fails if the resulting config is invalid.
    pub(crate) fn with(&self, change: impl FnOnce(&mut Self)) -> Result<Self, String> {
        let mut changed = self.clone();
        change(&mut changed);
        changed.config().map(|_| changed)
    }
}

/// Addresses with spaces between.
pub(crate) fn words(addresses: &[IpAddr]) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ")
}

/// Other nodes with spaces between, each with a port.
pub(crate) fn seeds(text: &str) -> Result<Vec<String>, String> {
    if text == NONE {
        return Ok(Vec::new());
    }
    if ["y", "yes", "n", "no"].contains(&&*text.to_lowercase()) {
        return Err(format!("`{text}` is not a server: give its address, or `{NONE}` if this is the first server"));
    }
    text.split_whitespace().map(with_port).collect()
}

fn with_port(host: &str) -> Result<String, String> {
    let slip = port_slip(host, PORT).map(|slip| format!("`{host}` {}: {}", slip.what, slip.help));
    match (host.parse::<IpAddr>(), slip) {
        // The whole text may be an IPv6 address, but one that ends like a port is probably a mistake.
        (Ok(IpAddr::V6(_)), Some(slip)) if host.ends_with(&format!(":{PORT}")) => Err(slip),
        (Ok(address), _) => Ok(SocketAddr::new(address, PORT).to_string()),
        (Err(_), Some(slip)) => Err(slip),
        (Err(_), None) if host.contains(':') => Ok(host.to_owned()),
        (Err(_), None) => Ok(format!("{host}:{PORT}")),
    }
}

/// A URL or HOST:PORT; none for a node without the website.
pub(crate) fn check(text: &str) -> Result<Option<String>, String> {
    if text == NONE {
        return Ok(None);
    }
    if is_url(text) {
        return url_help(text).map_or_else(|| Ok(Some(text.to_owned())), Err);
    }
    match place(text, 80) {
        Err(why) if !text.contains(':') => Err(format!("{why}, nor a URL, such as http://127.0.0.1:80/")),
        place => place.map(Some),
    }
}

/// Whether the text is meant as a URL.
pub(crate) fn is_url(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

/// A check's URL, or its HOST:PORT as a URL.
pub(crate) fn target(check: &str) -> Option<Url> {
    Url::parse(&if is_url(check) { check.to_owned() } else { format!("tcp://{}", check.to_lowercase()) }).ok()
}

/// The address of a URL's host, if that needs no lookup.
pub(crate) fn address_of(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Domain("localhost") => Some(Ipv4Addr::LOCALHOST.into()),
        // The parser takes any IPv4 address for a name, unless it knows the scheme.
        Host::Domain(name) => name.parse().ok(),
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
    }
}

/// Whether the text looks like a URL or an address with a password, even one that no URL parser would accept.
pub(crate) fn has_credentials(text: &str) -> bool {
    let Some((front, _)) = text.rsplit_once('@').filter(|(front, _)| front.contains(':')) else { return false };
    let front = front.split_once("://").map_or(front, |(_, rest)| rest);
    // After `host:port/`, an `@` belongs to the path. After `user:text/`, the slash belongs to the password.
    let Some((authority, _)) = front.split_once(['/', '?', '#']) else { return true };
    let after_ipv6 =
        authority.strip_prefix('[').and_then(|rest| rest.split_once(']')).map_or(authority, |(_, rest)| rest);
    authority.contains('@') || after_ipv6.split_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_err())
}

/// HOST:PORT. `usual` is the port to propose.
pub(crate) fn place(text: &str, usual: u16) -> Result<String, String> {
    if let Some(slip) = port_slip(text, usual) {
        return Err(format!("`{text}` {}: {}", slip.what, slip.help));
    }
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.to_owned()),
        _ => Err(format!("`{text}` is not HOST:PORT")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_as_the_config_needs_them() {
        for (host, seed) in [
            ("203.0.113.6", "203.0.113.6:7946"),
            ("2001:db8::6", "[2001:db8::6]:7946"),
            ("2001:db8::1:2", "[2001:db8::1:2]:7946"),
            ("web2.example.org", "web2.example.org:7946"),
            ("[2001:db8::6]:99", "[2001:db8::6]:99"),
        ] {
            assert_eq!(with_port(host).as_deref(), Ok(seed));
        }
        for (host, seed) in [("2001:db8::6:7946", "[2001:db8::6]:7946"), ("::1:17946", "[::1]:17946")] {
            assert!(with_port(host).unwrap_err().contains(seed), "{host}");
        }
        assert_eq!((seeds("").unwrap().len(), seeds("none").unwrap().len(), seeds("a b").unwrap().len()), (0, 0, 2));
        assert!(check("::1:5432").unwrap_err().contains("\"[::1]:5432\""));
        assert!(check("http://::1:8080/").unwrap_err().contains("\"http://[::1]:8080/\""));
        assert_eq!(check("127.0.0.1:5432").unwrap().as_deref(), Some("127.0.0.1:5432"));
        assert_eq!(check("none").unwrap(), None);
        assert!(check("the website").unwrap_err().contains("nor a URL"));
    }

    #[test]
    fn credentials_are_told_from_an_at_sign_in_the_path() {
        for text in
            ["http://me:pw@host/", "me:pw@host:5432", "https://token@host/@a", "http://me:p/w#@host", "a://:p w@b"]
        {
            assert!(has_credentials(text), "{text}");
        }
        for text in ["http://host/@me", "http://host:80/a:b@c", "http://[::1]/?to=a@b", "http://[::1]:80/@", "@", "a:1"]
        {
            assert!(!has_credentials(text), "{text}");
        }
    }
}
