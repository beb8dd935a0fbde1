//! Problems that only real processes show: the config on disk, a real resolver, and the fence without a leader.

use std::fs;
use std::sync::Arc;

use picored::demo::dns;
use picored::demo::zone::{Edit, NewSet, Zone};
use picored_core::types::status::ProblemKind;
use picored_testkit::chat::Chat;
use picored_testkit::node::Node;
use picored_testkit::site::{Site, fixture};
use picored_testkit::tcp::exchange;
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::net::UnixStream;

/// The series of `picored_problems` that are not 0.
async fn gauge(node: &Node<'_>) -> Vec<String> {
    let text = exchange(UnixStream::connect(node.socket()).await.unwrap(), "GET /metrics HTTP/1.0\r\n\r\n").await;
    let series = text.lines().filter_map(|line| line.strip_prefix("picored_problems"));
    series.filter(|line| !line.ends_with(" 0")).map(str::to_owned).collect()
}

#[tokio::test]
async fn config_on_disk_needs_attention_only_while_it_cannot_start() {
    let site = Site::new();
    let setup = site.setup("solo", "127.0.0.1:0");
    let (directory, node) = (site.write(&setup).with_extension("d"), site.start(&setup));
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    fs::create_dir(&directory).unwrap();
    let absent = site.path("absent");
    let hook = format!("[[handler]]\nprovider = \"webhook\"\nurl = \"https://127.0.0.1\"\ntoken_file = {absent:?}");
    for (drop_in, problem) in [
        ("[turns]\nhealthy_for = \"5s\"", None),
        ("[turns]\nhealthy_for = \"private\"", Some("more.toml has a mistake in line 2")),
        (&hook, absent.to_str()),
        ("", None),
    ] {
        fs::write(directory.join("more.toml"), drop_in).unwrap();
        let (code, text, _) = node.told(&["status", "--check"]).await;
        assert_eq!(code, Some(problem.is_some().into()), "{text}");
        assert!(text.contains(problem.unwrap_or("OK")) && !text.contains("private"), "{text}");
        assert_eq!(gauge(&node).await, Vec::from_iter(problem.map(|_| r#"{kind="config",level="warning"} 1"#)));
    }
}

#[tokio::test]
async fn heartbeat_and_the_rotation_of_its_token_need_no_attention() {
    let (site, (monitor, _)) = (Site::new(), Website::switched().await);
    let token = site.path("token");
    let rotate = |text: &str| {
        let file = tempfile::NamedTempFile::new_in(site.path("")).unwrap();
        fs::write(&file, text).unwrap();
        file.persist(&token).unwrap();
    };
    rotate("the-first-token");
    let recipe = include_str!("../../../docs/recipes/heartbeat.md").split("```").nth(1).unwrap();
    let section = recipe.split_once("]]\n").unwrap().1.replace("/etc/picored/heartbeat-token", token.to_str().unwrap());
    let section = section.replace("https://monitor.example.org", &format!("http://{}", monitor.address()));
    let section = section.replace("methods =", "allow_private = [\"127.0.0.1/32\"]\nmethods =");
    let setup = site.setup("solo", "127.0.0.1:0").app(&monitor, "192.0.2.1", "rise = 1").short_handler(&section);
    let node = site.start(&setup);
    node.shows_handler("heartbeat", "a heartbeat", |handler| !handler.succeeded.is_empty()).await;
    rotate("the-second-token");
    site.write(&setup);
    assert_eq!(node.told(&["status", "--check"]).await.1, "OK: 1 server, 1 application\n");
}

#[tokio::test]
async fn removed_address_in_a_large_answer_is_a_problem_and_an_unknown_name_is_a_note() {
    let server = dns::Server::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let (resolver, zone) = (server.address(), Zone::new("example.org.", server.address().ip()).unwrap());
    let set = Some(NewSet { ttl: 1, records: (1..50).map(|last| (format!("192.0.2.{last}"), false)).collect() });
    zone.apply(&[Edit { name: "www.example.org.".into(), kind: "A".into(), set }]).unwrap();
    tokio::spawn(server.serve(Arc::new(zone)));

    let (site, (website, _)) = (Site::new(), Website::switched().await);
    let handler = "config = { record = \"www.example.org private.example.org\", ttl = 1 }\n\
                   http = [{ allow = \"https://dns.example.org\" }]";
    let publishing = |address| {
        let setup = site.setup("solo", "127.0.0.1:0").in_cluster(&format!("resolver = \"{resolver}\""));
        setup.app(&website, address, "rise = 1").handler("dns", &fixture("ok"), handler)
    };
    let node = site.start(&publishing("192.0.2.1"));
    node.shows("a receipt", |status| status.receipts.first().map(drop)).await;
    site.write(&publishing("192.0.2.2"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let problem = node.shows("both", |status| status.notes.first().and(status.problems.first()).cloned()).await;
    assert_eq!((problem.kind, problem.subject.as_str()), (ProblemKind::StillServed, "www.example.org"));
    let (code, text, _) = node.told(&["status", "--check"]).await;
    assert!(code == Some(1) && text.contains("resolves to 192.0.2.1, which") && text.lines().count() == 1, "{text}");
    let (_, text, _) = node.told(&["status"]).await;
    assert!(text.contains("\nNotes:\n- private.example.org has not resolved"), "{text}");
}

#[tokio::test]
async fn closed_address_default_site_and_shared_record_are_warnings_until_a_reload() {
    let site = Site::new();
    let page = |request: &str| if request.contains("Host: www.example.org") { "the site" } else { "Welcome" };
    let server = picored_testkit::http::Recorder::start(move |it| picored_testkit::http::response(200, "", page(it)));
    let handler = "config = { record = \"www.example.org\" }\nhttp = [{ allow = \"https://dns.example.org\" }]";
    // The server listens only at the first address.
    let app = format!(
        "[[app]]\nname = \"www\"\npublish = [\"127.0.0.1\", \"127.0.44.2\"]\nport = {}\nrise = 1\n\
         check = {{ http = \"{}/\" }}",
        server.address().port(),
        server.origin()
    );
    let setup = site.setup("solo", "127.0.0.1:0").handler("dns", &fixture("ok"), &format!("{handler}\n{app}"));
    let node = site.start(&setup.clone().handler("second", &fixture("ok"), handler));
    let problems = node.shows("three problems", |it| (it.problems.len() == 3).then(|| it.problems.clone())).await;
    let of = |kind| problems.iter().find(|it| it.kind == kind).unwrap_or_else(|| panic!("{problems:?}"));
    assert!(of(ProblemKind::UnreachableAddress).text.contains("at 127.0.44.2 (solo: connection refused), but"));
    let host = format!("headers = {{ Host = \"www.example.org:{}\" }}", server.address().port());
    assert!(of(ProblemKind::WrongCheck).remedy.contains(&host), "{problems:?}");
    assert_eq!(of(ProblemKind::SharedRecord).subject, "www.example.org");

    site.write(&setup.in_cluster("test_visits = false"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    node.shows("no problem", |status| status.problems.is_empty().then_some(())).await;
}

#[tokio::test]
async fn notice_of_a_lost_majority_passes_the_fence() {
    let (site, chat) = (Site::new(), Chat::start().await);
    let section = chat.section().replace("[[handler]]\n", "");
    let first = site.start(&site.setup("n1", "127.0.0.1:0").in_cluster("expect = 2").short_handler(&section));
    let second = site.start(&site.setup("n2", "127.0.0.1:0").seed(first.address().await));
    first
        .shows("two voters", |status| (status.quorum && status.leader.as_ref()?.voters.len() == 2).then_some(()))
        .await;
    second.signal(Signal::KILL);
    chat.until(&site, "n1 has no majority: it reaches 1 of 2 servers, but not n2.").await;
}

#[tokio::test]
async fn warning_of_the_last_seed_reaches_the_chat() {
    let (site, chat) = (Site::new(), Chat::start().await);
    let mut setup = site.setup("n1", "127.0.0.1:0");
    setup.node.push_str("leave_on_stop = true");
    let seed = site.start(&setup);

    let section = chat.section().replace("[[handler]]\n", "");
    let mut setup = site.setup("n2", "127.0.0.1:0").seed(seed.address().await).short_handler(&section);
    setup.node.push_str("leave_on_stop = true");
    let other = site.start(&setup);
    other
        .shows("two voters", |status| (status.quorum && status.leader.as_ref()?.voters.len() == 2).then_some(()))
        .await;

    seed.signal(Signal::TERM);
    chat.until(&site, "Warning from n2: all seeds are gone").await;
}
