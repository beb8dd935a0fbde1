//! Requests under a grant that names a proxy.

use picored::handler::Limits;
use picored_core::permissions::policy::Grant;
use picored_testkit::proxy::Proxy;
use picored_testkit::server::Server;
use picored_testkit::support::{done, grant, run_fixture};
use picored_testkit::tcp::closed_port;

/// A grant for `GET` on all of `origin` through the proxy.
fn through(proxy: &Proxy, origin: &str, private: &[&str]) -> Grant {
    let proxy = format!("http://127.0.0.1:{}", proxy.port).parse().unwrap();
    Grant { proxy: Some(proxy), ..grant(origin, &["GET"], &["/"], private) }
}

/// What a handler with this grant alone is told.
async fn ask(url: &str, grant: &Grant) -> String {
    done(run_fixture("fetch", &[("url", url)], vec![grant.clone()], Limits::default()).await)
}

#[tokio::test]
async fn plain_http_is_handed_to_the_proxy_which_resolves_the_name() {
    let proxy = Proxy::start();
    let granted = through(&proxy, "http://api.example.invalid:8081", &[]);
    let said = ask("http://api.example.invalid:8081/a?b=c", &granted).await;
    assert!(said.starts_with("status 200 ") && said.ends_with("body from the proxy"), "{said}");
    let seen = proxy.seen();
    assert!(seen[0].starts_with("get http://api.example.invalid:8081/a?b=c http/1.1\r\n"), "{seen:?}");
    assert!(seen[0].contains("host: api.example.invalid:8081\r\n"), "{seen:?}");
}

#[tokio::test]
async fn https_goes_through_a_tunnel() {
    let (proxy, server) = (Proxy::start(), Server::start("").await);
    let origin = format!("https://{}", server.address);
    let said = ask(&origin, &through(&proxy, &origin, &["127.0.0.1/32"])).await;
    assert!(said.starts_with("error tls: "), "the server was reached, and speaks none: {said}");
    assert!(proxy.seen()[0].starts_with(&format!("connect {} http/1.1\r\n", server.address)), "{:?}", proxy.seen());
}

#[tokio::test]
async fn a_proxy_opens_no_private_address_and_not_itself() {
    let (proxy, server) = (Proxy::start(), Server::start("").await);
    let granted = through(&proxy, &server.origin(), &[]);
    let said = ask(&server.origin(), &granted).await;
    assert!(said.starts_with("error resolve: ") && said.contains("no address of the host is allowed"), "{said}");
    let said = ask(&format!("http://127.0.0.1:{}/", proxy.port), &granted).await;
    assert!(said.starts_with("error denied: "), "{said}");
    assert_eq!((proxy.seen(), server.seen()), (vec![], vec![]));
}

#[tokio::test]
async fn a_proxy_that_does_not_answer_is_named() {
    let (closed, _socket) = closed_port();
    let origin = "http://api.example.invalid";
    let proxy = format!("http://{closed}");
    let granted = Grant { proxy: Some(proxy.parse().unwrap()), ..grant(origin, &["GET"], &["/"], &[]) };
    let said = ask(origin, &granted).await;
    assert!(said.starts_with(&format!("error connect: the proxy {proxy}: ")), "{said}");
}
