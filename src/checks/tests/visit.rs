//! Tests the requests of test visits, against servers that have a site for each name.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use picored_core::boundary::visit::{Question, Site, Visit};
use picored_core::config::{Check, TcpCheck, Trust};
use picored_core::types::address::Family;
use picored_core::types::visit::{Connection, Finding, Reply};
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::tcp::Listener;

use super::{PATIENT, app, closed_port, configured};
use crate::checks::Prober;

const WWW: &str = "www.example.org";

/// The status and the body or location for a request, by its number, its host without the port, and its path.
type Pages = fn(usize, &str, &str) -> (u16, String);

fn serve(pages: Pages) -> Recorder {
    let count = AtomicUsize::new(0);
    Recorder::start(move |request| {
        let host = request.split("Host: ").nth(1).unwrap().split([':', '\r']).next().unwrap();
        let port = request.split("Host: ").nth(1).unwrap().lines().next().unwrap().trim_start_matches(host);
        let (status, text) = pages(count.fetch_add(1, Ordering::SeqCst), host, path(request));
        let text = text.replace(":PORT", port);
        if status == 301 { response(301, &format!("location: {text}\r\n"), "") } else { response(status, "", &text) }
    })
}

async fn ask(question: Question) -> Finding {
    let check = match &question {
        Question::SamePage { check, .. } => Check::Http(check.clone()),
        _ => Check::Ttl(PATIENT),
    };
    Prober::new(&[], Arc::default()).unwrap().visit(&Visit { number: 1, app: app(check, PATIENT), question }).await
}

/// Compares a check of `/health` that has these further keys with `names`.
async fn compare(server: &Recorder, keys: &str, names: &[&str]) -> Finding {
    let check = configured(&format!("http = '{}/health'{keys}", server.origin()), "key = { env = 'KEY' }");
    ask(Question::SamePage { check, names: names.iter().map(ToString::to_string).collect() }).await
}

async fn replies(urls: &[String], addresses: &[&str]) -> Vec<Reply> {
    let site =
        Site { urls: urls.iter().map(|url| url.parse().unwrap()).collect(), aliases: Vec::new(), trust: Trust::Anyone };
    let addresses: Vec<IpAddr> = addresses.iter().map(|it| it.parse().unwrap()).collect();
    let Finding::Addresses(results) = ask(Question::Addresses { site, addresses, stays_local: true }).await else {
        panic!("another finding");
    };
    results.into_iter().map(|it| it.reply).collect()
}

#[tokio::test]
async fn each_address_is_asked_for_the_name_at_the_first_port_that_answers() {
    let (server, (closed, _socket)) =
        (serve(|_, host, _| (if host == WWW { 200 } else { 404 }, "".into())), closed_port());
    let urls = [closed, server.address()].map(|it| format!("http://{WWW}:{}/", it.port()));
    let refused = Reply::Failed("connection refused".into());
    assert_eq!(replies(&urls, &["127.0.0.1", "127.0.44.3"]).await, [Reply::Status(200), refused]);
}

#[tokio::test]
async fn dropped_port_is_named_beside_one_that_refuses() {
    // A backlog of one holds two connections on Linux, and the kernel then drops further ones.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let full = socket.listen(1).unwrap();
    let dropping = full.local_addr().unwrap();
    let _queued = [(); 2].map(|()| std::net::TcpStream::connect(dropping).unwrap());
    let (closed, _socket) = closed_port();

    let urls = [closed, dropping].map(|it| format!("http://{WWW}:{}/", it.port()).parse().unwrap());
    let site = Site { urls: urls.into(), aliases: Vec::new(), trust: Trust::Anyone };
    let question = Question::Addresses { site, addresses: vec![dropping.ip()], stays_local: true };
    let visit = Visit { number: 1, app: app(Check::Ttl(PATIENT), std::time::Duration::from_secs(5)), question };
    let finding = Prober::new(&[], Arc::default()).unwrap().visit(&visit).await;

    let Finding::Addresses(results) = finding else { panic!("another finding") };
    let reason =
        format!("port {}: connection refused, port {}: timed out after 5s connecting", closed.port(), dropping.port());
    assert_eq!(results[0].reply, Reply::Failed(reason));
}

#[tokio::test]
async fn an_address_lacks_a_name_only_if_another_one_serves_it() {
    let lacks = Reply::LacksName("it does not serve example.org: status 502".into());
    let rows: [(Pages, Reply); 3] = [
        (|number, host, _| (if host != WWW && number == 3 { 502 } else { 200 }, "".into()), lacks),
        (|_, host, _| (if host == WWW { 200 } else { 404 }, "".into()), Reply::Status(200)),
        (|_, _, _| (200, "".into()), Reply::Status(200)),
    ];
    for (pages, second) in rows {
        // One server stands for both addresses, which are asked in turn.
        let server = serve(pages);
        let urls = vec![format!("http://{WWW}:{}/", server.address().port()).parse().unwrap()];
        let site = Site { urls, aliases: vec!["example.org".into()], trust: Trust::Anyone };
        let question = Question::Addresses { site, addresses: vec![server.address().ip(); 2], stays_local: true };
        let Finding::Addresses(results) = ask(question).await else { panic!("another finding") };
        assert_eq!(Vec::from_iter(results.into_iter().map(|it| it.reply)), [Reply::Status(200), second]);
    }
}

#[tokio::test]
async fn own_addresses_differ_only_if_each_has_a_stable_title_of_its_own() {
    let rows: [(Pages, bool); 3] = [
        (|number, _, _| (200, format!("<title>{}</title>", ["Shop", "Welcome"][number % 2])), true),
        (|number, _, _| (200, format!("<title>Shop</title>{number}")), false),
        (|number, _, _| (200, format!("<title>{number} visits</title>")), false),
    ];
    for (pages, differs) in rows {
        // One server stands for both addresses, which are asked in turn.
        let server = serve(pages);
        let url = format!("http://{WWW}:{}/", server.address().port()).parse().unwrap();
        let (site, prober) = (
            Site { urls: vec![url], aliases: Vec::new(), trust: Trust::Anyone },
            Prober::new(&[], Arc::default()).unwrap(),
        );
        let app = app(Check::Ttl(PATIENT), PATIENT);
        assert_eq!(prober.have_other_titles(&app, &site, [server.address().ip(); 2]).await, differs);
    }
}

#[tokio::test]
async fn redirect_is_followed_only_to_https_under_the_same_name() {
    let server = serve(|_, _, path| (301, format!("https:/{path}:PORT/")));
    let url = |to| [format!("http://{WWW}:{}/{to}", server.address().port())];
    assert_eq!(replies(&url("login.example.org"), &["127.0.0.1"]).await, [Reply::Status(301)]);
    let replies = replies(&url(WWW), &["127.0.0.1"]).await;
    assert!(
        matches!(&replies[..], [Reply::Failed(it)] if it.starts_with("after the redirect to HTTPS")),
        "{replies:?}"
    );
}

#[tokio::test]
async fn default_site_is_another_page_and_the_suggested_check_gets_the_site() {
    let cases: [(Pages, &str); 4] = [
        (|_, host, _| (200, if host == WWW { "ok" } else { "Welcome" }.into()), "/health"),
        (|_, host, _| (if host == WWW { 502 } else { 200 }, String::new()), "/health"),
        (|_, host, _| (if host == WWW { 404 } else { 200 }, String::new()), "/"),
        (|n, host, _| (200, if host == WWW { format!("<title>Shop</title>{n}") } else { "Welcome".into() }), "/health"),
    ];
    for (pages, expected) in cases {
        let server = serve(pages);
        let keys = ", headers = { X-Key = 'k' }, auth = { scheme = 'bearer', secret = 'key' }";
        let Finding::OtherPage(page) = compare(&server, keys, &[WWW]).await else { panic!("{:?}", server.seen()) };
        assert_eq!(page.url.as_str(), format!("{}{expected}", server.origin()));
        assert_eq!(page.host, format!("{WWW}:{}", server.address().port()));
        let has_secret = |it: &String| ["x-key", "authorization"].iter().any(|name| it.to_lowercase().contains(name));
        assert!(!server.seen().iter().any(has_secret));
    }
}

#[tokio::test]
async fn one_site_under_several_names_is_no_other_page() {
    let cases: [(Pages, Finding); 6] = [
        (|_, host, _| (200, format!("<a href='http://{host}:PORT/'>").repeat(2000)), Finding::Right),
        (|n, _, _| (200, format!("<title>Shop</title>{n}")), Finding::Right),
        (|_, host, _| (301, format!("http://login.example.net/{host}")), Finding::Right),
        (
            |_, host, _| if host == "example.org" { (301, format!("http://{WWW}:PORT/")) } else { (200, "ok".into()) },
            Finding::Right,
        ),
        (|n, _, _| (200, format!("{{\"requests\": {n}}}")), Finding::Unclear),
        (|n, _, _| (200, format!("backend {}", n % 2)), Finding::Unclear),
    ];
    for (pages, expected) in cases {
        let server = serve(pages);
        assert_eq!(compare(&server, "", &["example.org"]).await, expected, "{:?}", server.seen());
    }
}

#[tokio::test]
async fn check_may_name_a_site_that_is_an_alias_of_the_published_name() {
    let server = serve(|_, host, _| {
        (
            200,
            match host {
                "shop.example.net" => "shop",
                WWW => "blog",
                _ => "Welcome",
            }
            .into(),
        )
    });
    let keys = ", headers = { Host = 'shop.example.net' }";
    assert_eq!(compare(&server, keys, &["servers.example.org"]).await, Finding::Right);
    assert!(matches!(compare(&server, keys, &[WWW]).await, Finding::OtherPage(_)));
}

#[tokio::test]
async fn name_leads_elsewhere_unless_all_its_addresses_are_this_servers() {
    // An address stands for a name that resolves to it. Nothing is sent to it.
    let prober = Prober::new(&[], Arc::default()).unwrap();
    for (published, name, expected) in [
        ("198.51.100.1", "localhost", Finding::Right),
        ("198.51.100.1", "198.51.100.1", Finding::Right),
        ("198.51.100.1", "172.31.255.2", Finding::Right),
        ("198.51.100.1", "198.51.100.2", Finding::OtherServer),
        ("172.31.255.1", "172.31.255.2", Finding::OtherServer),
    ] {
        let mut app = app(Check::Ttl(PATIENT), PATIENT);
        app.publish = vec![published.parse().unwrap()];
        assert_eq!(prober.destination(&app, name).await, expected, "{name}");
    }
}

#[tokio::test]
async fn only_a_redirect_that_leaves_the_site_is_reported() {
    let server = serve(|_, _, path| match path {
        "/page" => (200, String::new()),
        "/down" => (502, String::new()),
        "/relative" => (301, "/login".into()),
        host => (301, format!("https:/{host}/")),
    });
    for (path, expected) in [
        ("login.example.org", Finding::OtherSite("login.example.org".into())),
        (WWW, Finding::Right),
        ("example.org", Finding::Right),
        ("relative", Finding::Right),
        ("page", Finding::Right),
        ("down", Finding::Unclear),
    ] {
        let check = configured(&format!("http = '{}/{path}'", server.origin()), "key = { env = 'KEY' }");
        let visit =
            Visit { number: 1, app: app(Check::Http(check), PATIENT), question: Question::Redirect(vec![WWW.into()]) };
        assert_eq!(Prober::new(&[], Arc::default()).unwrap().visit(&visit).await, expected, "{path}");
    }
}

#[tokio::test]
async fn page_is_found_through_the_redirects_among_the_names_of_the_site() {
    let server = serve(|_, _, path| match path {
        "/relative" => (301, "/login;session=1?next=2".into()),
        "/loop" => (301, "/loop".into()),
        _ if path.starts_with("/login") => (200, String::new()),
        host => (301, format!("http:/{host}:PORT/login")),
    });
    for (start, expected) in [
        ("relative", ("/login", 200)),
        ("example.org", ("/login", 200)),
        ("shop.example.org", ("/login", 200)),
        ("en.example.net", ("/login", 200)),
        ("sso.example.org", ("/sso.example.org", 301)),
        ("loop", ("/loop", 301)),
    ] {
        let url = format!("http://{WWW}:{}/{start}", server.address().port()).parse().unwrap();
        let site = Site {
            urls: vec![url],
            aliases: vec!["shop.example.org".into(), "*.example.net".into()],
            trust: Trust::Anyone,
        };
        let question = Question::Addresses { site, addresses: vec![server.address().ip()], stays_local: true };

        let Finding::Addresses(mut results) = ask(question).await else { panic!("another finding") };
        let page = results.remove(0).page.unwrap();
        assert_eq!(((page.path.as_str(), page.status), page.port), (expected, server.address().port()));
    }
}

#[tokio::test]
async fn connection_is_tried_only_over_the_given_family() {
    let (server, (closed, _socket)) = (Recorder::start(|_| response(200, "", "")), closed_port());
    let witness = TcpCheck::new(server.address().ip().to_string(), server.address().port());
    for (question, expected) in [
        (Question::Port(server.address()), Connection::Accepted),
        (Question::Port(closed), Connection::Refused),
        (Question::Witness(witness.clone(), Family::Ipv4), Connection::Accepted),
        (Question::Witness(witness, Family::Ipv6), Connection::NoAddress),
    ] {
        assert_eq!(ask(question).await, Finding::Connection(expected));
    }
}

#[tokio::test]
async fn server_error_behind_a_redirect_is_the_reply_but_a_login_is_not() {
    let server = serve(|_, host, path| match host {
        WWW => (path[1..].parse().unwrap(), String::new()),
        _ => (301, format!("http://{WWW}:PORT{path}")),
    });
    for (last, expected) in [(502, 502), (403, 301), (200, 301)] {
        let url = format!("http://example.org:{}/{last}", server.address().port());
        assert_eq!(replies(&[url], &["127.0.0.1"]).await, [Reply::Status(expected)]);
    }
}

async fn digest_at(server: SocketAddr, path: &str) -> Option<u64> {
    let urls = vec![format!("http://{WWW}:{}{path}", server.port()).parse().unwrap()];
    let site = Site { urls, aliases: Vec::new(), trust: Trust::Anyone };
    let question = Question::Addresses { site, addresses: vec![server.ip()], stays_local: true };

    let Finding::Addresses(mut results) = ask(question).await else { panic!("another finding") };
    results.remove(0).page?.digest
}

#[tokio::test]
async fn page_is_recognised_by_its_title_unless_any_server_could_have_it() {
    let server = serve(|number, _, path| match path {
        "/" => (200, format!("<title>Shop</title>token {number}")),
        "/moved" => (301, "/".into()),
        "/blog" => (200, "<title>Blog</title>".into()),
        "/welcome" => (200, "<title>Welcome to nginx!</title>".into()),
        "/untitled" => (200, "<title> </title>text".into()),
        "/away" => (301, "https://example.net/".into()),
        _ => (200, "\n".into()),
    });
    let shop = digest_at(server.address(), "/").await.unwrap();

    assert_eq!(digest_at(server.address(), "/moved").await, Some(shop));
    assert_ne!(digest_at(server.address(), "/blog").await.unwrap(), shop);
    for path in ["/welcome", "/untitled", "/away", "/blank"] {
        assert_eq!(digest_at(server.address(), path).await, None, "{path}");
    }
}

#[tokio::test]
async fn page_that_never_ends_is_an_answer() {
    let server = Listener::new().serve_blocking(|mut stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n<title>Shop</title>").unwrap();
        drop(stream.read_to_end(&mut Vec::new()));
    });
    assert!(digest_at(server, "/").await.is_some());
}
