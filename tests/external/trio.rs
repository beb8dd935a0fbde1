//! Three nodes that keep `www.example.org` in Debian's PowerDNS. Node 0 is `web1` and publishes 192.0.2.1, and so on.
//! Each has a website that the test can switch off.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use picored_testkit::node::Node;
use picored_testkit::powerdns::{KEY, Kind, NAME, Server};
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::Website;

/// Keys of `[[app]]` with which one check decides at once, and a slow machine fails none.
pub(crate) const QUICK: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

/// Everything but the nodes, which borrow it. The API's key is in the file `site.path("token")`.
pub(crate) struct Trio {
    pub(crate) site: Site,
    pub(crate) dns: Server,
    /// Where the nodes gossip.
    pub(crate) addresses: [SocketAddr; 3],
    pub(crate) websites: Vec<(Website, Arc<AtomicBool>)>,
}

impl Trio {
    /// The nodes gossip at `127.0.SUBNET.1` to `.3`. Give each test its own subnet.
    pub(crate) async fn new(subnet: u8) -> Self {
        let (site, dns) = (Site::new().on_lan(), Server::start(Kind::Debian).await);
        site.write_private("token", KEY);
        let addresses = [1, 2, 3].map(|number| free_address(&format!("127.0.{subnet}.{number}")));
        let websites = vec![Website::switched().await, Website::switched().await, Website::switched().await];
        Self { site, dns, addresses, websites }
    }

    /// The config of a node with its seeds, but without applications and handlers.
    pub(crate) fn bare(&self, index: usize) -> Setup {
        let setup = self.site.setup(&format!("web{}", index + 1), self.addresses[index]);
        self.addresses.iter().fold(setup, Setup::seed)
    }

    /// Adds the application `www`; `more` are further keys.
    pub(crate) fn with_app(&self, setup: Setup, index: usize, more: &str) -> Setup {
        setup.app(&self.websites[index].0, &format!("192.0.2.{}", index + 1), &format!("{QUICK}\n{more}"))
    }

    /// Adds the handler `dns` and its secret, and turns the flap gate off. `record` is TOML: a string or a list.
    pub(crate) fn with_dns(&self, setup: Setup, record: &str) -> Setup {
        let (api, token) = (self.dns.origin(), self.site.path("token"));
        let more = format!(
            "config = {{ api = {api:?}, zone = \"example.org\", record = {record} }}\n[[handler.http]]\nallow = {api:?}\n\
             methods = [\"GET\", \"PATCH\"]\nallow_private = [\"127.0.0.0/8\"]\n\
             auth = {{ header = \"X-API-Key\", secret = \"pdns\" }}\n[secrets]\npdns = {{ file = {token:?} }}\n\
             [governor]\nflap_hold = \"0s\""
        );
        setup.handler_from("dns", "builtin:dns-powerdns", &more)
    }

    /// The whole config of a node; `more` are further keys of its application.
    pub(crate) fn setup(&self, index: usize, more: &str) -> Setup {
        self.with_dns(self.with_app(self.bare(index), index, more), &format!("{NAME:?}"))
    }

    /// Starts all three, each with these further keys of its application.
    pub(crate) fn start(&self, more: [&str; 3]) -> Vec<Node<'_>> {
        more.iter().enumerate().map(|(index, more)| self.site.start(&self.setup(index, more))).collect()
    }

    /// Makes a node's website answer 200 or 503.
    pub(crate) fn set_healthy(&self, index: usize, is_healthy: bool) {
        self.websites[index].1.store(is_healthy, Ordering::SeqCst);
    }

    /// The addresses that PowerDNS has for the name, sorted.
    pub(crate) async fn record(&self) -> Vec<String> {
        self.dns.published().await.iter().map(ToString::to_string).collect()
    }

    /// Waits until PowerDNS has exactly these addresses, which are sorted.
    pub(crate) async fn until_record(&self, addresses: &[&str]) {
        let has_them = found(async || (self.record().await == addresses).then_some(()));
        self.site.until(&format!("PowerDNS has {addresses:?}"), has_them).await;
    }
}
