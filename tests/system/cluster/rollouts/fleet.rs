//! Servers that trust one operator key and keep one DNS record, and the operator who signs their orders.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use minisign::KeyPair;
use picored::admin::client::{self, ClientError};
use picored::demo::api;
use picored::demo::zone::{Zone, absolute};
use picored::operator::{Goal, Order, OrderError, Target};
use picored_core::types::digest::Digest;
use picored_core::types::status::{Phase, RolloutStatus, Status, Step};
use picored_testkit::components::version;
use picored_testkit::node::{Line, Node};
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::support::guest;
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use tokio::net::TcpListener;
use tokio::sync::watch;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";
const API_KEY: &str = "the-api-key-of-the-zone";
const RECORD: &str = "www.example.org.";

/// An operator's key, and the sequence number of its last order.
pub(super) struct Operator(KeyPair, Cell<u64>);

/// A signed order, and the component that is sent with it.
pub(super) struct Signed {
    handler: String,
    order: Vec<u8>,
    pub(super) component: Vec<u8>,
}

/// A component with the keys of its section, apart from `name` and `source`.
pub(super) type Release<'a> = (&'a [u8], &'a str);

pub(super) fn goal(handler: &str, (component, keys): Release<'_>) -> Goal {
    let digest = Digest::of(component);
    let section = format!("[[handler]]\nname = \"{handler}\"\nsource = \"{}\"\n{keys}", Target::file_source(digest));
    let (digest, size, evidence) = (Some(digest), component.len() as u64, Box::default());
    Goal::Run(Target { section, digest, size, version: "1.0.0".into(), reference: None, evidence })
}

impl Operator {
    pub(super) fn new() -> Self {
        Self(KeyPair::generate_unencrypted_keypair().unwrap(), Cell::new(0))
    }

    /// The section of a config that trusts this key.
    pub(super) fn section(&self) -> String {
        format!("[operator]\nkeys = [\"{}\"]\n", self.0.pk.to_base64())
    }

    /// Signs an order to run `release`.
    pub(super) fn sign(&self, handler: &str, release: Release<'_>, fallback: Goal) -> Signed {
        Signed { component: release.0.to_vec(), ..self.sign_goal(handler, goal(handler, release), Some(fallback)) }
    }

    pub(super) fn sign_goal(&self, handler: &str, goal: Goal, fallback: Option<Goal>) -> Signed {
        self.1.set(self.1.get() + 1);
        let order =
            Order { cluster: "test".into(), handler: handler.parse().unwrap(), sequence: self.1.get(), goal, fallback };
        let sign = |bytes: &[u8], comment: &str| {
            Ok::<_, OrderError>(minisign::sign(None, &self.0.sk, bytes, Some(comment), None).unwrap().into_string())
        };
        Signed { handler: handler.into(), order: order.sign(sign).unwrap().to_bytes(), component: Vec::new() }
    }
}

impl Signed {
    /// Gives the order to `node`. A refusal is its status and reason.
    pub(super) async fn submit(&self, node: &Node<'_>) -> Result<(), String> {
        match client::submit(node.socket(), &self.handler.parse().unwrap(), &self.order, &self.component).await {
            Ok(_) => Ok(()),
            Err(ClientError::Refused { status, text, .. }) => Err(format!("{status} {text}")),
            Err(other) => panic!("{other}"),
        }
    }

    /// Waits until `node` shows that the rollout has settled in one of these phases.
    pub(super) async fn settles(&self, node: &Node<'_>, phases: &[Phase]) -> RolloutStatus {
        let is_it = |it: &&RolloutStatus| it.order == Digest::of(&self.order) && phases.contains(&it.phase);
        let settled = |status: &Status| status.rollouts.iter().find(is_it).filter(|it| it.is_settled()).cloned();
        node.shows(&format!("the rollout settled as {phases:?}"), settled).await
    }

    /// Submits the order, and waits until it is in force on the nodes that are up.
    pub(super) async fn roll_out(&self, node: &Node<'_>) -> Vec<Step> {
        has_quorum(node).await;
        self.submit(node).await.unwrap();
        let rollout = self.settles(node, &[Phase::Probation, Phase::Confirmed, Phase::Refused]).await;
        assert_ne!(rollout.phase, Phase::Refused, "{rollout:?}");
        rollout.nodes.into_iter().map(|node| node.step).collect()
    }
}

/// Waits until `handler` runs this component on `node`.
pub(super) async fn runs(node: &Node<'_>, handler: &str, component: &[u8]) {
    let version = version(component);
    node.shows_handler(handler, "the version", |it| it.state == "ready" && it.version.as_ref() == Some(&version)).await;
}

/// Waits until `node` can take an order.
pub(super) async fn has_quorum(node: &Node<'_>) {
    node.shows("a quorum", |status| status.quorum.then_some(())).await;
}

/// Everything around the nodes `n0` to `n4`.
pub(super) struct Fleet {
    pub(super) site: Site,
    pub(super) operator: Operator,
    addresses: [SocketAddr; 5],
    websites: Vec<(Website, Arc<AtomicBool>)>,
    chat: Website,
    zone: Arc<Zone>,
    api: String,
    /// Every content that the record has had.
    history: Arc<Mutex<Vec<BTreeSet<IpAddr>>>>,
    /// The logs of all nodes, also of those that were killed.
    logs: RefCell<Vec<watch::Receiver<Vec<Line>>>>,
}

fn published(nodes: &[usize]) -> BTreeSet<IpAddr> {
    nodes.iter().map(|node| IpAddr::from([192, 0, 2, *node as u8 + 1])).collect()
}

impl Fleet {
    pub(super) async fn new() -> Self {
        let site = Site::new();
        site.write_private("api.key", API_KEY);
        let zone = Arc::new(Zone::new("example.org.", [127, 0, 0, 1].into()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = format!("http://{}", listener.local_addr().unwrap());
        let (served, mut contents, history) = (zone.clone(), zone.subscribe(), Arc::<Mutex<Vec<_>>>::default());
        tokio::spawn(async move { api::serve(listener, served, API_KEY).await });
        let seen = history.clone();
        tokio::spawn(async move {
            while contents.changed().await.is_ok() {
                seen.lock().unwrap().push(contents.borrow_and_update().addresses(&absolute(RECORD).unwrap()));
            }
        });
        let mut websites = Vec::new();
        for _ in 0..5 {
            websites.push(Website::switched().await);
        }
        let (addresses, chat) = ([(); 5].map(|()| free_address("127.0.0.1")), Website::start(|_| Answer::Good).await);
        Self {
            site,
            operator: Operator::new(),
            addresses,
            websites,
            chat,
            zone,
            api,
            history,
            logs: RefCell::default(),
        }
    }

    fn grant(&self, methods: &str) -> String {
        format!(
            "allow = \"{}\"\nmethods = [{methods}]\npaths = [\"/api/v1/servers/localhost/zones/example.org.\"]\n\
             allow_private = [\"127.0.0.1/32\"]\nauth = {{ header = \"X-API-Key\", secret = \"dns\" }}\n",
            self.api
        )
    }

    /// The keys of a section for the PowerDNS handler, which may use these methods.
    pub(super) fn dns_keys(&self, methods: &str) -> String {
        let (api, grant) = (&self.api, self.grant(methods));
        format!(
            "[handler.config]\napi = \"{api}\"\nzone = \"example.org.\"\nrecord = \"{RECORD}\"\n[[handler.http]]\n{grant}"
        )
    }

    /// `[operator]` with this fleet's key, which delegates the DNS secret.
    pub(super) fn delegation(&self) -> String {
        format!("{}[[operator.http]]\n{}", self.operator.section(), self.grant("\"GET\", \"PATCH\""))
    }

    /// A node with an application, the handlers `dns` and `chat`, and this `[operator]`.
    pub(super) fn setup(&self, number: usize, operator: &str) -> Setup {
        let setup = self.site.setup(&format!("n{number}"), self.addresses[number]);
        let (chat, secret) = (self.chat.address(), self.site.path("api.key"));
        let notify = format!(
            "[handler.config]\nservice = \"slack\"\nurl = \"http://{chat}/hook\"\n[[handler.http]]\n\
             allow = \"http://{chat}\"\nmethods = [\"POST\"]\nallow_private = [\"127.0.0.1/32\"]\n\
             [secrets]\ndns = {{ file = {secret:?} }}\n[governor]\nflap_hold = \"0s\"\n{operator}"
        );
        let setup = setup.seed(self.addresses[0]).seed(self.addresses[1]);
        setup
            .app(&self.websites[number].0, &format!("192.0.2.{}", number + 1), APP)
            .handler("dns", &guest("dns-powerdns"), &self.dns_keys("\"GET\", \"PATCH\""))
            .handler_from("chat", "builtin:notify", &notify)
    }

    pub(super) fn start_with(&self, number: usize, operator: &str) -> Node<'_> {
        let node = self.site.start(&self.setup(number, operator));
        self.logs.borrow_mut().push(node.log());
        node
    }

    pub(super) fn start(&self, number: usize) -> Node<'_> {
        self.start_with(number, &self.delegation())
    }

    /// Starts the first `count` nodes, and waits until they are in DNS.
    pub(super) async fn start_first(&self, count: usize) -> Vec<Node<'_>> {
        let nodes: Vec<_> = (0..count).map(|number| self.start(number)).collect();
        self.publishes(&Vec::from_iter(0..count)).await;
        for node in &nodes {
            has_quorum(node).await;
        }
        self.history.lock().unwrap().clear();
        nodes
    }

    pub(super) fn set_healthy(&self, number: usize, is_healthy: bool) {
        self.websites[number].1.store(is_healthy, Ordering::SeqCst);
    }

    /// Waits until the record has exactly these nodes.
    pub(super) async fn publishes(&self, nodes: &[usize]) {
        let (mut contents, name, wanted) = (self.zone.subscribe(), absolute(RECORD).unwrap(), published(nodes));
        let written = contents.wait_for(|contents| contents.addresses(&name) == wanted);
        self.site.until(&format!("the record has the nodes {nodes:?}"), written).await.unwrap();
    }

    /// Asserts that these nodes have not left the record since the last call, or since the start was over.
    pub(super) fn assert_stayed(&self, nodes: &[usize]) {
        let history = std::mem::take(&mut *self.history.lock().unwrap());
        assert!(history.iter().all(|record| record.is_superset(&published(nodes))), "{history:?}");
    }

    /// Waits for such a line in any node's log.
    pub(super) async fn logs(&self, what: &str, is: impl Fn(&Line) -> bool) -> Line {
        let find = async || self.logs.borrow().iter().find_map(|log| log.borrow().iter().find(|it| is(it)).cloned());
        self.site.until(&format!("a node logs {what}"), found(find)).await
    }
}
