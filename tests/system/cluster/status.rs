//! What `picored status` and `picored notify test` report on a real node.

use std::fs;

use picored_core::types::status::Status;
use picored_testkit::node::Node;
use picored_testkit::site::{Site, fixture, free_address};
use picored_testkit::support::guest;
use picored_testkit::wait::found;
use picored_testkit::website::Website;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

/// The settings of a handler that may send to `address`.
fn sending_to(address: impl std::fmt::Display, config: &str, more: &str) -> String {
    let config = config.replace("URL", &format!("http://{address}"));
    format!(
        "config = {{ {config} }}\n[[handler.http]]\nallow = \"http://{address}\"\nmethods = [\"GET\", \"POST\", \"PATCH\"]\n\
         allow_private = [\"127.0.0.0/8\"]\n{more}"
    )
}

/// Waits until `status --check` exits with `code`, and returns its output.
async fn check(site: &Site, node: &Node<'_>, code: i32) -> String {
    let look = async || Some(node.told(&["status", "--check"]).await).filter(|it| it.0 == Some(code));
    site.until(&format!("status --check exits with {code}"), found(look)).await.1
}

#[tokio::test]
async fn successful_run_of_another_handler_does_not_confirm_dns() {
    let site = Site::new();
    let (website, _) = Website::switched().await;
    let dns =
        sending_to(free_address("127.0.0.1"), r#"api = "URL", zone = "example.org", record = "www.example.org""#, "");
    let other = site.setup("solo", "127.0.0.1:0").app(&website, "192.0.2.1", APP).handler(
        "other",
        &fixture("ok"),
        "publishes = true",
    );
    let node = site.start(&other.clone().handler("dns", &guest("dns-powerdns"), &dns));
    node.shows("a receipt of the other handler", |status| status.receipts.first().map(drop)).await;
    let first = check(&site, &node, 2).await;
    assert!(first.starts_with("CRITICAL: DNS may be wrong: updates of www.example.org have failed"), "{first}");
    let (_, text, _) = node.told(&["status"]).await;
    assert!(text.starts_with("CRITICAL: DNS may be wrong") && !text.contains("in DNS"), "{text}");

    site.write(&other);
    assert_eq!(node.reload(&[]).await.0, Some(0));
    assert_eq!(check(&site, &node, 0).await, "OK: 1 server, 1 application\n");
    let (_, text, _) = node.told(&["status"]).await;
    assert!(text.contains("\n\nwww: 1 of 1 server up\n") && !text.to_lowercase().contains("dns"), "{text}");
}

#[tokio::test]
async fn leave_now_warns_while_dns_updates_fail() {
    let (site, website) = (Site::new(), Website::switched().await.0);
    let dns =
        sending_to(free_address("127.0.0.1"), r#"api = "URL", zone = "example.org", record = "www.example.org""#, "");
    let setup = |name, address| {
        site.setup(name, "127.0.0.1:0").app(&website, address, APP).handler("dns", &guest("dns-powerdns"), &dns)
    };
    let first = site.start(&setup("n1", "192.0.2.1"));
    let second = site.start(&setup("n2", "192.0.2.2").seed(first.address().await));
    let are_up =
        |status: &Status| status.members.iter().flat_map(|it| &it.apps).filter(|it| it.state == "up").count() == 2;
    second.shows("the failure", |status| status.dns.first()?.failure.clone().filter(|_| are_up(status))).await;
    let (code, _, warning) = second.told(&["leave", "--now"]).await;
    let expected = "warning: n2 has left, but its addresses for www may still be in DNS";
    assert!(code == Some(0) && warning.starts_with(expected), "{warning}");
}

#[tokio::test]
async fn unreadable_secret_needs_attention_until_it_is_back() {
    let site = Site::new();
    let (secret, aside) = (site.write_private("token", "a-token-for-the-test"), site.path("aside"));
    let auth =
        format!("auth = {{ scheme = \"bearer\", secret = \"token\" }}\n[secrets]\ntoken = {{ file = {secret:?} }}");
    let node = site.start(&site.setup("solo", "127.0.0.1:0").handler(
        "ok",
        &fixture("ok"),
        &sending_to("127.0.0.1:9", "", &auth),
    ));
    node.joined().await;
    check(&site, &node, 0).await;
    fs::rename(&secret, &aside).unwrap();
    let warning = check(&site, &node, 1).await;
    assert!(warning.starts_with("WARNING: ") && warning.contains(secret.to_str().unwrap()), "{warning}");
    fs::rename(&aside, &secret).unwrap();
    check(&site, &node, 0).await;
    node.signal(rustix::process::Signal::KILL);
    assert!(check(&site, &node, 2).await.starts_with("CRITICAL: "));
}

#[tokio::test]
async fn test_message_is_sent_without_a_majority() {
    let site = Site::new();
    let (chat, is_up) = Website::switched().await;
    let settings = sending_to(chat.address(), r#"service = "ntfy", url = "URL/topic""#, "");
    let settings = format!("notify_after = \"5m\"\n{settings}");
    let setup = site.setup("first", "127.0.0.1:0").in_cluster("expect = 3").handler("ok", &fixture("ok"), "");
    let node = site.start(&setup.handler_from("people", "builtin:notify", &settings));
    node.joined().await;
    node.shows_handler("people", "that it is ready", |handler| handler.state == "ready").await;
    let (code, json, _) = node.told(&["notify", "test", "--json"]).await;
    assert!(code == Some(0) && json.contains("sent: Test: this is a test message from picored on first"), "{json}");
    is_up.store(false, std::sync::atomic::Ordering::SeqCst);
    let (code, text, _) = node.told(&["notify", "test"]).await;
    assert!(code == Some(1) && text.starts_with("people: not sent: ") && text.contains("status 503"), "{text}");
    assert!(text.contains("people: while a published server works, alerts wait 5"), "{text}");
    let (code, _, error) = node.told(&["notify", "test", "ok"]).await;
    assert!(code == Some(1) && error.contains("ok sends no alerts"), "{error}");
}
