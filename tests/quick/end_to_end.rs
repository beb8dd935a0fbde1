//! What picored is for, with real daemons: a failover, a denied request, and a handler that is replaced while it runs.
//!
//! These tests wait only for final states. On a starved machine, a server may leave and return on the way there.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use picored::demo::api;
use picored::demo::zone::{Zone, absolute};
use picored_testkit::components::marked;
use picored_testkit::node::Node;
use picored_testkit::server::Server;
use picored_testkit::site::{Site, fixture, free_address};
use picored_testkit::warm_cache;
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::net::TcpListener;

const API_KEY: &str = "the-api-key-of-the-zone";
const PATIENT_CHECK: &str = "interval = '500ms'\ntimeout = '60s'\nrise = 1\nfall = 1";

/// Starts a DNS provider, and returns its zone and the section of a handler for it.
async fn provider(site: &Site) -> (Arc<Zone>, String) {
    let zone = Arc::new(Zone::new("example.org.", [127, 0, 0, 1].into()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(api::serve(listener, zone.clone(), API_KEY));

    let token = site.path("token");
    fs::write(&token, API_KEY).unwrap();
    let section = format!(
        "provider = 'powerdns'\napi = 'http://{address}'\nzone = 'example.org'\nrecord = 'www'\ntoken_file = {token:?}"
    );
    (zone, section)
}

async fn record_becomes(site: &Site, zone: &Zone, servers: &[u8]) {
    let name = absolute("www.example.org.").unwrap();
    let wanted: BTreeSet<_> = servers.iter().map(|number| [192, 0, 2, *number].into()).collect();

    let mut contents = zone.subscribe();
    let reached = contents.wait_for(|contents| contents.addresses(&name) == wanted);
    site.until(&format!("the record has {wanted:?}"), reached).await.unwrap();
}

async fn reports(node: &Node<'_>, handler: &str, text: &str) {
    node.shows_handler(handler, text, |shown| shown.last.as_ref().is_some_and(|last| last.text.contains(text))).await;
}

#[tokio::test]
async fn dns_follows_a_failed_site_its_repair_and_a_dead_server() {
    let site = Site::cold().on_lan();
    let (zone, dns) = provider(&site).await;
    let addresses = [(); 3].map(|()| free_address("127.0.0.1"));

    let (mut nodes, mut websites) = (Vec::new(), Vec::new());
    for (number, address) in (1..).zip(addresses) {
        let (website, is_up) = Website::switched().await;
        let setup =
            site.setup(&format!("web{number}"), address).seed(addresses[0]).seed(addresses[1]).seed(addresses[2]);
        let setup = setup.app(&website, &format!("192.0.2.{number}"), PATIENT_CHECK);
        nodes.push(site.start(&setup.short_handler(&dns)));
        websites.push((website, is_up));
    }
    record_becomes(&site, &zone, &[1, 2, 3]).await;

    let (_, is_up) = &websites[1];
    is_up.store(false, Ordering::SeqCst);
    record_becomes(&site, &zone, &[1, 3]).await;

    is_up.store(true, Ordering::SeqCst);
    record_becomes(&site, &zone, &[1, 2, 3]).await;

    let last = nodes.pop().unwrap();
    last.signal(Signal::KILL);
    last.end().await;
    record_becomes(&site, &zone, &[1, 2]).await;
}

#[tokio::test]
async fn only_the_granted_request_reaches_the_server() {
    let (site, server) = (Site::cold().on_lan(), Server::start("").await);
    let origin = server.origin();

    let mut setup = site.setup("web1", "127.0.0.1:0");
    for name in ["hello", "admin"] {
        let keys = format!(
            "config.url = '{origin}/{name}'\n\
             http = [{{ allow = '{origin}', methods = ['GET'], paths = ['/hello'], allow_private = ['127.0.0.1/32'] }}]"
        );
        setup = setup.handler(name, &fixture("fetch"), &keys);
    }
    let node = site.start(&setup);

    reports(&node, "hello", "status 200").await;
    reports(&node, "admin", "error denied").await;
    assert!(server.seen().iter().all(|request| request.starts_with("GET /hello ")), "{:?}", server.seen());
}

#[tokio::test]
async fn a_changed_handler_runs_without_a_restart() {
    let site = Site::cold().on_lan();
    let (file, draft) = (site.path("hook.wasm"), site.path("draft.wasm"));
    fs::write(&file, marked("old.")).unwrap();
    fs::write(&draft, marked("new.")).unwrap();

    let setup = site.setup("web1", "127.0.0.1:0").handler("hook", &file, "watch = true");
    warm_cache::create_empty_state_dir(&setup.state_dir);
    warm_cache::precompile(&setup.state_dir, &marked("new.")).await;
    let node = site.start(&setup);
    reports(&node, "hook", "old.").await;

    fs::rename(draft, file).unwrap();
    reports(&node, "hook", "new.").await;
}
