//! The surroundings of a drill: two web servers, a DNS provider with its name server, and the configs of two daemons.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use picored::demo::dns;
use picored::demo::zone::{Edit, NewSet, Zone, absolute};
use picored_core::types::status::{DrillResult, ProblemKind};
use picored_testkit::http::{path, read, response};
use picored_testkit::node::Node;
use picored_testkit::ports::free_port;
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::tcp::Listener;
use picored_testkit::wait::found;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::cluster::record::{APP, KEY, RECORD, handlers, provider};

/// A page that only the application serves, and one that a cache serves without it.
pub(super) const HEALTH: &str = "/health";
pub(super) const CACHED: &str = "/";
pub(super) const CALENDAR: &str = "cal.example.org";

/// The surroundings of web1 and web2. The application of a server is dead while its file exists.
pub(super) struct Lab {
    pub(super) site: Site,
    pub(super) zone: Arc<Zone>,
    pub(super) api: String,
    /// The status with which the provider answers the next write.
    pub(super) write_error: Arc<Mutex<Option<u16>>>,
    resolver: SocketAddr,
    gossip: [SocketAddr; 2],
    pub(super) port: u16,
}

pub(super) fn address(number: u8) -> IpAddr {
    [127, 0, 0, number].into()
}

/// Starts a relay to `api` that answers one write with the status in `write_error`. Returns its URL.
fn front_of(api: &str, write_error: Arc<Mutex<Option<u16>>>) -> String {
    let api: SocketAddr = api.trim_start_matches("http://").parse().unwrap();
    let relay = Listener::new().serve(move |mut client| {
        let write_error = write_error.clone();
        async move {
            let request = read(&mut client).await?;
            let error = write_error.lock().unwrap().take_if(|_| request.starts_with("PATCH"));
            if let Some(status) = error {
                return client.write_all(response(status, "", "{}").as_bytes()).await.ok();
            }

            let mut server = TcpStream::connect(api).await.ok()?;
            server.write_all(request.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes()).await.ok()?;
            tokio::io::copy(&mut server, &mut client).await.ok().map(drop)
        }
    });
    relay.origin()
}

impl Lab {
    pub(super) async fn new() -> Self {
        let (zone, api) = provider().await;
        let write_error = Arc::default();
        let api = front_of(&api, Arc::clone(&write_error));

        let name_server = dns::Server::bind(free_address("127.0.0.1")).await.unwrap();
        let resolver = name_server.address();
        tokio::spawn(name_server.serve(zone.clone()));

        let gossip = [(); 2].map(|()| free_address("127.0.0.1"));
        let lab = Self { site: Site::new().on_lan(), zone, api, write_error, resolver, gossip, port: free_port() };
        lab.site.write_private("pdns.key", KEY);
        lab.serve(1);
        lab.serve(2);
        lab
    }

    pub(super) fn dead(&self, number: u8) -> PathBuf {
        self.site.path(&format!("dead{number}"))
    }

    /// Starts a web server whose cache has the home page, whatever the query. The file `redirect` can give it a header, and
    /// `title1` or `title2` another title. The name [`CALENDAR`] has a title of its own.
    fn serve(&self, number: u8) {
        let (dead, redirect, title) =
            (self.dead(number), self.site.path("redirect"), self.site.path(&format!("title{number}")));
        Listener::at((address(number), self.port)).serve(move |mut stream| {
            let is_dead = dead.exists();
            let location = fs::read_to_string(&redirect).unwrap_or_default();
            let title = fs::read_to_string(&title).unwrap_or_else(|_| "Shop".into());
            async move {
                let request = read(&mut stream).await?;
                let body = format!("<title>{}</title>", if request.contains(CALENDAR) { "Calendar" } else { &title });
                let status = match path(&request) {
                    CACHED if !location.is_empty() => 301,
                    CACHED => 200,
                    _ if is_dead => 502,
                    HEALTH => 200,
                    _ => 404,
                };
                stream.write_all(response(status, &location, &body).as_bytes()).await.ok()
            }
        });
    }

    /// The config of a server that checks `page`. `more` are further keys of its application.
    pub(super) fn setup(&self, number: u8, page: &str, more: &str) -> Setup {
        handlers(self.setup_without_handlers(number, page, more), &self.api, &self.site.path("pdns.key"), 1, "ok")
    }

    pub(super) fn setup_without_handlers(&self, number: u8, page: &str, more: &str) -> Setup {
        let (address, port) = (address(number), self.port);
        let setup = self.site.setup(&format!("web{number}"), self.gossip[usize::from(number) - 1]);
        let setup = self.gossip.iter().fold(setup, Setup::seed);
        // The drill waits for a blind check for as long as its timeout.
        let timing = if page == CACHED { APP.replace("30s", "3s") } else { APP.to_owned() };
        let sections = format!(
            "[[app]]\nname = 'www'\npublish = ['{address}']\nport = {port}\n\
             check.http = 'http://{address}:{port}{page}'\ncheck.follow_redirects = false\n{timing}\n{more}\n[turns]\nhealthy_for = '0s'\n"
        );

        setup.in_cluster(&format!("expect = 2\nresolver = '{}'\n{sections}", self.resolver))
    }

    pub(super) async fn start(&self, page: &str, more: [&str; 2]) -> [Node<'_>; 2] {
        let nodes = [self.setup(1, page, more[0]), self.setup(2, page, more[1])].map(|it| self.site.start(&it));
        until_idle(&nodes).await;
        nodes
    }

    pub(super) fn record(&self) -> BTreeSet<IpAddr> {
        self.zone.subscribe().borrow().addresses(&absolute(RECORD).unwrap())
    }

    /// Waits until the record has both servers.
    pub(super) async fn until_published(&self) {
        self.site.until("both are in the record", found(async || (self.record().len() == 2).then_some(()))).await;
    }

    /// Gives `name` an A record by hand.
    pub(super) fn point(&self, name: &str, address: IpAddr) {
        let set = NewSet { ttl: 1, records: vec![(address.to_string(), false)] };
        self.zone.apply(&[Edit { name: format!("{name}."), kind: "A".into(), set: Some(set) }]).unwrap();
    }

    /// Lets both home pages redirect to `url`.
    pub(super) fn redirect_to(&self, url: &str) {
        fs::write(self.site.path("redirect"), format!("location: {url}\r\n")).unwrap();
    }

    /// The flags that stop and start the application of web1.
    pub(super) fn commands(&self) -> [String; 2] {
        [format!("--stop=touch {:?}", self.dead(1)), format!("--start=rm {:?}", self.dead(1))]
    }

    pub(super) async fn config_flag(&self, node: &Node<'_>) -> String {
        format!("--config={}", self.site.path(&format!("{}.toml", node.status().await.node)).display())
    }

    /// Runs a drill, expects this result, and returns its lines for people.
    pub(super) async fn drill(&self, node: &Node<'_>, flags: &[&str], result: &str) -> String {
        let config = self.config_flag(node).await;
        let (code, json, lines) = node.told(&[&["drill", "--json", &config], flags].concat()).await;
        let report: Value = serde_json::from_str(&json).expect(&lines);

        assert_eq!(report["result"], result, "{lines}");
        assert_eq!(code, Some(i32::from(!matches!(result, "passed" | "partial"))), "{lines}");
        lines
    }

    pub(super) async fn assert_restored(&self, nodes: &[Node<'_>; 2]) {
        assert!(!self.dead(1).exists(), "the application is still stopped");
        assert_eq!(self.record(), [address(1), address(2)].into());
        until_idle(nodes).await;
    }
}

/// Waits until both servers are healthy, the record is written, and no turn is left.
pub(super) async fn until_idle(nodes: &[Node<'_>; 2]) {
    for node in nodes {
        node.shows("two healthy servers, a record and no turn", |status| {
            let apps = status.members.iter().flat_map(|member| &member.apps);
            let ready = apps.filter(|app| app.state == "up" && (app.wanted || app.standby)).count();
            (ready == 2 && !status.contents("www").is_empty() && status.turns.is_empty()).then_some(())
        })
        .await;
    }
}

/// The last result, and whether the status warns of it.
pub(super) async fn last_drill(node: &Node<'_>) -> (DrillResult, bool) {
    let status = node.shows("its last drill", |it| (!it.drills.is_empty()).then(|| it.clone())).await;
    (status.drills[0].result.clone(), status.problems.iter().any(|it| it.kind == ProblemKind::Drill))
}
