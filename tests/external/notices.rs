//! Three nodes with Debian's PowerDNS and a mock chat: each message is true when it is sent.
//!
//! `PICORED_KILLS` sets the number of kills.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use picored_core::types::status::all;
use picored_testkit::http::{read, response};
use picored_testkit::node::Node;
use picored_testkit::powerdns::{KEY, Kind, NAME, Server};
use picored_testkit::site::{Site, free_address};
use picored_testkit::tcp::Listener;
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

/// The servers that PowerDNS has in the record.
async fn record(dns: &Server) -> Vec<String> {
    let addresses: BTreeSet<_> = dns.published().await.into_iter().collect();
    addresses.iter().map(|address| address.to_string().replace("192.0.2.", "web")).collect()
}

/// Passes on each message with the record at that moment.
async fn chat(mut stream: TcpStream, dns: Arc<Server>, messages: mpsc::UnboundedSender<(String, Vec<String>)>) {
    let Some(request) = read(&mut stream).await else { return };
    let _ = messages.send((request.split_once("\r\n\r\n").unwrap().1.to_owned(), record(&dns).await));
    let _ = stream.write_all(response(204, "", "").as_bytes()).await;
}

/// Waits until the chat has confirmed everything, so that a kill cannot cause a repeated message.
async fn until_idle(nodes: &[Node<'_>]) {
    for node in nodes {
        node.shows("that no delivery is pending", |status| {
            status.handlers.iter().all(|it| it.pending == 0).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn kills_and_a_revoked_token_are_reported_truthfully() {
    let kills = std::env::var("PICORED_KILLS").map_or(1, |count| count.parse().unwrap());
    let (site, dns) = (Site::new().on_lan(), Arc::new(Server::start(Kind::Debian).await));
    let listener = Listener::new();
    let (api, url, token) = (dns.origin(), listener.origin(), site.path("token"));
    let (sender, mut messages) = mpsc::unbounded_channel();
    let watched = dns.clone();
    listener.serve(move |stream| chat(stream, watched.clone(), sender.clone()));
    let set_token = |text: &str| {
        site.write_private("new", text);
        fs::rename(site.path("new"), &token).unwrap();
    };
    set_token(KEY);
    let private = r#"allow_private = ["127.0.0.0/8"]"#;
    let to_dns = format!(
        "config = {{ api = {api:?}, zone = \"example.org\", record = {NAME:?} }}\n[[handler.http]]\nallow = {api:?}\n\
         methods = [\"GET\", \"PATCH\"]\n{private}\nauth = {{ header = \"X-API-Key\", secret = \"pdns\" }}"
    );
    let to_chat = format!(
        "on = [\"app-*\"]\nconfig = {{ service = \"ntfy\", url = {url:?} }}\n[[handler.http]]\nallow = {url:?}\n\
         methods = [\"POST\"]\n{private}\n[secrets]\npdns = {{ file = {token:?} }}\n[governor]\nflap_hold = \"0s\""
    );
    let addresses = [1, 2, 3].map(|number| free_address(&format!("127.0.46.{number}")));
    let (mut setups, mut websites) = (Vec::new(), Vec::new());
    for (number, address) in (1..).zip(addresses) {
        let (website, is_up) = Website::switched().await;
        let setup = addresses.iter().fold(site.setup(&format!("web{number}"), address), |setup, seed| setup.seed(seed));
        let setup =
            setup.app(&website, &format!("192.0.2.{number}"), APP).handler_from("dns", "builtin:dns-powerdns", &to_dns);
        setups.push(setup.handler_from("people", "builtin:notify", &to_chat));
        websites.push((website, is_up));
    }
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    let everyone = ["web1", "web2", "web3"].map(str::to_owned).to_vec();
    site.until("all are in DNS", picored_testkit::wait::found(async || (record(&dns).await == everyone).then_some(())))
        .await;
    let mut next = async || site.until("a message", messages.recv()).await.unwrap();

    for kill in 0..kills {
        until_idle(&nodes).await;
        let leader = nodes[0].shows("a leader", |status| status.leader.clone()).await.name;
        let index = (everyone.iter().position(|name| *name == leader).unwrap() + kill % 2) % 3;
        let (mut others, name) = (everyone.clone(), &everyone[index]);
        others.remove(index);
        let victim = nodes.remove(index);
        victim.signal(Signal::KILL);
        victim.end().await;
        let down = format!("www is down on {name}: the server is unreachable.");
        assert_eq!(
            next().await,
            (format!("{down} {name} is out of DNS: www.example.org has {}.", all(&others)), others)
        );
        nodes.insert(index, site.start(&setups[index]));
        let up = format!("All clear: www is up on {name}. {name} is in DNS: www.example.org has web1, web2 and web3.");
        let (text, published) = next().await;
        assert!(
            text.starts_with(&format!("{up} It was down for ")) && text.ends_with(" s: the server was unreachable."),
            "{text}"
        );
        assert_eq!(published, everyone);
    }

    set_token("a-token-that-was-revoked");
    websites[2].1.store(false, Ordering::SeqCst);
    let ((failure, record), (still, _)) = (next().await, next().await);
    assert!(failure.contains("DNS is wrong: web3 is still in DNS") && failure.contains("status 401"), "{failure}");
    assert!(still.contains("the check failed (status 503") && still.contains("web3 is still in DNS"), "{still}");
    assert_eq!(record, everyone);
    for node in &nodes {
        let (_, text, _) = node.told(&["status"]).await;
        assert!(
            text.starts_with("CRITICAL: DNS is wrong (web3 should be out): ") && text.contains("(status 503"),
            "{text}"
        );
    }
    set_token(KEY);
    let recovered = "All clear: DNS updates work again: www.example.org has web1 and web2.";
    assert_eq!(next().await, (recovered.to_owned(), everyone[..2].to_vec()));
}
