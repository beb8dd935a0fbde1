//! Live nodes that must not write the DNS record: a node that is alone, one with another config or component than most,
//! and one that the provider refuses. If others write the record, every node names the odd one.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use picored::demo::api;
use picored::demo::zone::{Zone, absolute};
use picored_core::cluster::rendezvous;
use picored_core::types::name::{HandlerName, NodeName};
use picored_core::types::status::{MismatchStatus, Status};
use picored_testkit::node::{Line, holds, is, on_a_full_disk};
use picored_testkit::site::{Setup, Site, fixture, free_address};
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub(crate) const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";
pub(crate) const KEY: &str = "the-api-key-of-the-zone";
pub(crate) const RECORD: &str = "www.example.org.";

/// A name for a second node that would be the runner if both nodes had the same config.
fn second_name(first: &str) -> String {
    let dns = HandlerName::new("dns").unwrap();
    let is_so = |name: &String| {
        let two = [NodeName::new(first).unwrap(), NodeName::new(name).unwrap()];
        rendezvous::runner(&dns, "www", two.iter()) == Some(&two[1])
    };
    (2..9).map(|number| format!("n{number}")).find(is_so).unwrap()
}

/// Adds the handler that writes the record with this TTL, and another handler with the component of fixture `other`.
pub(crate) fn handlers(setup: Setup, api: &str, key: &Path, ttl: u32, other: &str) -> Setup {
    let dns = Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm/dist/dns-powerdns.wasm");
    let more = format!(
        "apps = [\"ww*\"]\n[handler.config]\napi = \"{api}\"\nzone = \"example.org.\"\nrecord = \"{RECORD}\"\nttl = {ttl}\n\
         [[handler.http]]\nallow = \"{api}\"\nmethods = [\"GET\", \"PATCH\"]\n\
         paths = [\"/api/v1/servers/localhost/zones/example.org.\"]\nallow_private = [\"127.0.0.1/32\"]\n\
         auth = {{ header = \"X-API-Key\", secret = \"pdns\" }}\n[secrets]\npdns = {{ file = {key:?} }}\n"
    );
    setup.handler("dns", &dns, &more).handler("other", &fixture(other), "on = [\"app-*\", \"reconcile\"]")
}

/// The differing node and its difference.
fn odd(it: &MismatchStatus) -> (&str, &str) {
    (&it.node, &it.differs)
}

/// A node's handlers: the state of each, and the nodes that differ.
fn shown(status: &Status) -> Vec<(&str, Vec<(&str, &str)>)> {
    status.handlers.iter().map(|it| (it.state.as_str(), it.mismatches.iter().map(odd).collect())).collect()
}

/// Starts a DNS server with an API, and returns the API's URL.
pub(crate) async fn provider() -> (Arc<Zone>, String) {
    let zone = Arc::new(Zone::new("example.org.", [127, 0, 0, 1].into()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let served = zone.clone();
    tokio::spawn(async move { api::serve(listener, served, KEY).await });
    (zone, url)
}

/// `PICORED_STAGGER` sets the seconds between two starts. By default, each node starts as soon as the one before is up.
#[tokio::test]
async fn a_staggered_cold_start_never_publishes_only_the_first_node() {
    let site = Site::new();
    let (zone, url) = provider().await;
    let key = site.write_private("pdns.key", KEY);
    let name = absolute(RECORD).unwrap();
    let stagger = std::env::var("PICORED_STAGGER").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
    let addresses = [1, 2, 3].map(|number| free_address(&format!("127.0.8.{number}")));
    let mut sizes = zone.subscribe();
    let watched = tokio::spawn({
        let name = name.clone();
        async move {
            let mut seen = Vec::new();
            loop {
                let size = sizes.borrow_and_update().addresses(&name).len();
                seen.push(size);
                if size == 3 || sizes.changed().await.is_err() {
                    return seen;
                }
            }
        }
    });
    let mut running = Vec::new();
    for (number, address) in (1..).zip(addresses) {
        let (website, is_up) = Website::switched().await;
        let mut setup = site.setup(&format!("n{number}"), address);
        for seed in addresses.iter().filter(|seed| **seed != address) {
            setup = setup.seed(seed);
        }
        let setup = setup.app(&website, &format!("192.0.2.{number}"), APP);
        let node = site.start(&handlers(setup, &url, &key, 30, "ok"));
        let own = format!("n{number}");
        let is_up_here = |status: &Status| {
            let own = status.members.iter().find(|member| member.name == own)?;
            own.apps.iter().any(|app| app.state == "up").then_some(())
        };
        node.shows("that its application is up", is_up_here).await;
        tokio::time::sleep(stagger.unwrap_or_default()).await;
        running.push((node, website, is_up));
    }
    let seen = site.until("all three are published", watched).await.unwrap();
    assert!(seen.iter().all(|size| *size != 1), "the first was alone in the record: {seen:?}");
}

#[tokio::test]
async fn a_leaving_node_waits_until_it_is_out_of_the_record() {
    let site = Site::new();
    let (zone, url) = provider().await;
    let key = site.write_private("pdns.key", KEY);
    let (mut running, mut seed) = (Vec::new(), None);
    for number in 1..=3 {
        let (website, _) = Website::switched().await;
        let mut setup = site.setup(&format!("n{number}"), "127.0.0.1:0");
        setup.node = "drain_wait = \"1s\"\ndrain_timeout = \"15s\"".into();
        if let Some(seed) = seed {
            setup = setup.seed(seed);
        }
        let setup = setup.app(&website, &format!("192.0.2.{number}"), APP);
        let node = site.start(&handlers(setup, &url, &key, 30, "ok"));
        seed = Some(node.address().await);
        running.push((node, website));
    }
    let name = absolute(RECORD).unwrap();
    let holds = async |what: &str, addresses: &[&str]| {
        let wanted: BTreeSet<_> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let mut contents = zone.subscribe();
        let reached = contents.wait_for(|contents| contents.addresses(&name) == wanted);
        site.until(what, reached).await.unwrap();
    };
    holds("all are published", &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    let (leaving, _website) = running.remove(0);
    let is_draining = async {
        holds("the first is out", &["192.0.2.2", "192.0.2.3"]).await;
        leaving.shows("that it is draining", |status| (status.state == "draining").then_some(())).await;
    };
    let ((code, text, error), ()) = tokio::join!(leaving.told(&["leave"]), is_draining);
    assert_eq!(
        (code, text.as_str()),
        (Some(0), "n1 is leaving: it stops no sooner than 1s after its addresses have left DNS\nn1 has left\n")
    );
    // Whether it does depends on which server wrote the record before.
    assert!(error.lines().all(|line| line.starts_with("n1 waits longer, because an older write")), "{error}");
    let ended = leaving.end().await;
    assert_eq!(ended.status.code(), Some(0));
    let told = |line: &&Line| is(line, "picored::node", "drained") && line["level"] == "INFO";
    assert!(ended.lines.iter().find(told).is_some(), "{}", site.last_lines());

    // Maintenance waits too.
    let (code, text, error) = running[0].0.told(&["maintenance", "on", "--wait=1s"]).await;
    assert_eq!((code, error.as_str()), (Some(0), "waiting 1s until resolvers have forgotten this server\n"), "{text}");
    holds("the second is out", &["192.0.2.3"]).await;

    let (second, third) = (&running[0].0, &running[1].0);
    let is_out = |status: &Status| status.members.iter().any(|it| it.name == "n2" && it.apps[0].state == "maintenance");
    third.shows("the maintenance of n2", |status| is_out(status).then_some(())).await;
    let (code, _, error) = second.told(&["maintenance", "on", "--for", "4s", "--wait=6s"]).await;
    assert!(code == Some(1) && error.contains("--for must be longer than 6s"), "{error}");

    third.shows("the return of n2", |status| (!is_out(status)).then_some(())).await;
    assert_eq!(second.told(&["maintenance", "on"]).await.0, Some(0));
    third.shows("the next maintenance of n2", |status| is_out(status).then_some(())).await;
    let (code, _, error) = third.told(&["maintenance", "on", "--wait"]).await;
    assert!(code == Some(1) && error.contains("stays in DNS because it is healthy on no other server"), "{error}");

    let (code, _, error) = third.told(&["leave"]).await;
    assert!(code == Some(1) && error.contains("n3 has not left, because www is healthy on no other server"), "{error}");
    assert_eq!(third.status().await.state, "joined");

    let (code, _, error) = third.told(&["leave", "--now"]).await;
    assert!(code == Some(0) && error.contains("n3 has left, but no other server is healthy"), "{error}");
}

#[tokio::test]
async fn another_node_writes_the_record_if_the_provider_refuses_one() {
    let site = Site::new().on_lan();
    let (zone, url) = provider().await;
    let names = ["n1", "n2", "n3"];
    let addresses = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    let (mut running, mut seed) = (Vec::new(), None);
    for (name, address) in names.into_iter().zip(addresses) {
        let (website, is_up) = Website::switched().await;
        let mut setup = site.setup(name, "127.0.0.1:0").app(&website, address, APP);
        if let Some(seed) = seed {
            setup = setup.seed(seed);
        }
        let key = site.write_private(&format!("{name}.key"), KEY);
        let node = site.start(&handlers(setup, &url, &key, 30, "ok"));
        seed = Some(node.address().await);
        running.push((node, website, is_up));
    }
    let holds = async |what: &str, addresses: &[&str]| {
        let wanted: BTreeSet<_> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let mut contents = zone.subscribe();
        let reached = contents.wait_for(|contents| contents.addresses(&absolute(RECORD).unwrap()) == wanted);
        site.until(what, reached).await.unwrap();
    };
    holds("all are published", &addresses).await;

    // Only the leader tries to write, and any node can win the first election.
    let leader = running[0].0.shows("three voters", |status| status.leader.clone().filter(|it| it.voters.len() == 3));
    let refused = leader.await.name;
    site.write_private(&format!("{refused}.key"), "the-key-of-last-year");

    let unhealthy = names.iter().position(|name| *name != refused).unwrap();
    running[unhealthy].2.store(false, Ordering::SeqCst);
    let mut healthy = addresses.to_vec();
    healthy.remove(unhealthy);
    holds("the unhealthy node is out", &healthy).await;

    for (node, ..) in &running {
        let is_named = |status: &Status| {
            let failing = &status.handlers.iter().find(|it| it.name == "dns")?.failing;
            failing.iter().any(|it| it.node == refused && it.scope.as_deref() == Some("www")).then_some(())
        };
        node.shows("whose runs fail", is_named).await;
        let said = format!("the handler dns fails or is too slow for www on {refused}. The log of");
        let (_, text, _) = node.told(&["why", "www"]).await;
        assert!(text.contains(&said), "{text}");
        let is_clear = async || {
            Some(node.told(&["status"]).await.1)
                .filter(|it| it.starts_with("WARNING: www on ") && !it.contains("Needs attention"))
        };
        site.until(
            "status omits the failure that another server has made up for",
            picored_testkit::wait::found(is_clear),
        )
        .await;
    }
}

#[tokio::test]
async fn a_node_with_another_config_never_writes_the_record() {
    let site = Site::new();
    let (zone, url) = provider().await;
    let key = site.write_private("pdns.key", KEY);
    let name = absolute(RECORD).unwrap();
    // All TTLs that the record ever had.
    let (seen, ttls) = watch::channel(BTreeSet::new());
    let (mut contents, of) = (zone.subscribe(), name.clone());
    tokio::spawn(async move {
        while contents.changed().await.is_ok() {
            let now = contents.borrow_and_update().clone();
            let ttls = now.sets.iter().filter(|((name, _), _)| *name == of).map(|(_, set)| set.ttl);
            seen.send_modify(|seen: &mut BTreeSet<u32>| seen.extend(ttls));
        }
    });
    let holds = async |what: &str, addresses: &[&str]| {
        let wanted: BTreeSet<_> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let mut contents = zone.subscribe();
        let reached = contents.wait_for(|contents| contents.addresses(&name) == wanted);
        site.until(what, reached).await.unwrap();
    };

    let ((first, first_up), (second, second_up)) = (Website::switched().await, Website::switched().await);
    let setup = handlers(site.setup("n1", "127.0.0.1:0").app(&first, "192.0.2.1", APP), &url, &key, 30, "ok");
    let n1 = site.start(&setup);
    let odd_name = second_name("n1");
    let n2_name = odd_name.as_str();
    let setup = site.setup(n2_name, "127.0.0.1:0").seed(n1.address().await).app(&second, "192.0.2.2", APP);
    let setup = handlers(setup, &url, &key, 60, "trap");
    let n2 = site.start(&setup);
    holds("both are published", &["192.0.2.1", "192.0.2.2"]).await;

    let (config, component) = (vec![(n2_name, "config")], vec![(n2_name, "component")]);
    let fine = [("ready", config.clone()), ("ready", component.clone())];
    let odd = [("config-mismatch", config), ("config-mismatch", component)];
    n1.shows("the odd node", |status| (shown(status) == fine).then_some(())).await;
    n2.shows("that it is odd", |status| (shown(status) == odd).then_some(())).await;
    let said = Command::new(env!("CARGO_BIN_EXE_picored")).args(["status", "--socket"]).arg(&setup.socket).output();
    let text = String::from_utf8(said.unwrap().stdout).unwrap();
    for line in ["dns: its config differs", "other: its component differs"] {
        let line = format!("\n- {n2_name} does not run {line} from that of most servers");
        assert!(text.contains(&line), "{text}");
    }

    second_up.store(false, Ordering::SeqCst);
    holds("the second is out", &["192.0.2.1"]).await;
    second_up.store(true, Ordering::SeqCst);
    holds("the second is back", &["192.0.2.1", "192.0.2.2"]).await;
    first_up.store(false, Ordering::SeqCst);
    holds("the first is out", &["192.0.2.2"]).await;
    first_up.store(true, Ordering::SeqCst);
    holds("the first is back", &["192.0.2.1", "192.0.2.2"]).await;
    assert_eq!(*ttls.borrow(), [30].into(), "{}", site.last_lines());
    let ran = n2.logged(|line: &Line| is(line, "picored::delivery", "started") && line["handler"] == "dns");
    assert!(ran.is_empty(), "{ran:?}");

    // Alone, the node agrees with itself.
    n1.signal(Signal::TERM);
    holds("the first has left", &["192.0.2.2"]).await;
    let alone = [("ready", vec![]), ("ready", vec![])];
    n2.shows("that no node is odd", |status| (shown(status) == alone).then_some(())).await;
}

#[tokio::test]
async fn a_dead_leader_leaves_dns_although_all_disks_are_full() {
    let (site, (zone, url), (website, _is_up)) = (Site::new(), provider().await, Website::switched().await);
    let key = site.write_private("pdns.key", KEY);
    let addresses = [1, 2, 3].map(|number| free_address(&format!("127.0.8.{number}")));
    let setups = [0, 1, 2].map(|index| {
        let setup = site.setup(&format!("n{index}"), addresses[index]).seed(addresses[(index + 1) % 3]);
        handlers(setup.app(&website, &format!("192.0.2.1{index}"), APP), &url, &key, 60, "ok")
    });
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    let names = ["n0", "n1", "n2"];
    for setup in &setups {
        let node = nodes.remove(0);
        holds(&node, &names).await;
        node.shows_handler("dns", "compiled", |handler| handler.state == "ready").await;
        node.signal(Signal::USR1);
        node.end().await;
        nodes.push(site.start_by(on_a_full_disk(), setup));
        nodes[2].sees(&names).await;
    }
    let leader = nodes[2].shows("a leader", |status| status.leader.clone()).await;
    let dead = names.iter().position(|name| *name == leader.name).unwrap();
    nodes.remove(dead).signal(Signal::KILL);
    let (name, gone) = (absolute(RECORD).unwrap(), format!("192.0.2.1{dead}"));
    let mut changes = zone.subscribe();
    let is_out = changes
        .wait_for(|it| it.addresses(&name).len() == 2 && it.addresses(&name).iter().all(|it| it.to_string() != gone));
    site.until("the dead leader leaves DNS", is_out).await.unwrap();
}
