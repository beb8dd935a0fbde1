//! A drill blames what it has seen and nothing else: behind redirects and proxies, and after an error of the provider.

use std::fs;

use picored_core::types::status::DrillResult;
use picored_testkit::tcp::Listener;
use picored_testkit::{script_engine, warm_cache};

use super::lab::{CACHED, CALENDAR, HEALTH, Lab, address, last_drill, until_idle};

/// A handler that says that its name is behind the provider's proxy.
const PROXYING_HANDLER: &str = r#"
    import { dnsRecord, outcome } from "picored";
    export const description = {
        name: "proxy",
        version: "1.0.0",
        wants: [{ kind: "http", value: "PATCH {api}/", reason: "Sets the origins" }],
        attributes: { writes: "dns" },
    };
    const name = "www.example.org";
    export default () => outcome(true, "written", [...dnsRecord(name, [], { ttl: 1 }), ["dns-proxied", name]]);
"#;

#[tokio::test]
async fn redirect_to_the_name_without_www_is_followed_unless_that_is_hosted_elsewhere() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(CACHED, ["mode = 'single'"; 2]).await;
    lab.redirect_to(&format!("http://example.org:{}{HEALTH}", lab.port));

    lab.point("example.org", address(9));
    let lines = lab.drill(web1, &[], "partial").await;
    assert!(lines.contains("the site to which www redirects"), "{lines}");

    let published = *lab.record().first().unwrap();
    lab.point("example.org", published);
    fs::write(lab.dead(if published == address(1) { 2 } else { 1 }), "").unwrap();
    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("gives status 502 at /health"), "{lines}");
    assert_eq!(last_drill(web1).await, (DrillResult::Failed, true));
}

#[tokio::test]
async fn nothing_is_stopped_unless_each_redirect_is_known_to_lead_away_from_this_server() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(HEALTH, ["", ""]).await;
    let [stop, start] = lab.commands();
    lab.point("example.org", address(1));

    // The name server refuses questions about other zones.
    for (host, reason) in
        [("example.org", "follows no failover"), ("127.0.0.1", "follows no failover"), ("example.net", "does not tell")]
    {
        lab.redirect_to(&format!("http://{host}:{}{HEALTH}", lab.port));
        let lines = lab.drill(web1, &[&stop, &start], "refused").await;
        assert!(lines.contains(&format!("visitors also need {host}")) && lines.contains(reason), "{lines}");
    }

    let lines = lab.drill(web1, &[], "partial").await;
    assert!(lines.contains("whether example.net follows the failover"), "{lines}");
}

#[tokio::test]
async fn another_page_on_the_other_server_is_no_warning() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(HEALTH, ["", ""]).await;
    fs::write(lab.site.path("title2"), "Installation").unwrap();

    let lines = lab.drill(web1, &[], "refused").await;
    assert!(lines.contains("Installation"), "{lines}");
    assert_eq!(last_drill(web1).await, (DrillResult::Refused, false));
}

#[tokio::test]
async fn refused_writer_fails_the_drill_of_each_server() {
    let lab = Lab::new().await;
    let nodes = lab.start(HEALTH, ["", ""]).await;
    lab.until_published().await;
    *lab.write_error.lock().unwrap() = Some(403);

    for node in &nodes {
        let lines = lab.drill(node, &[], "failed").await;
        assert!(lines.contains("Its token may lack the right to write"), "{lines}");
        assert_eq!(last_drill(node).await, (DrillResult::Failed, true));
        lab.assert_restored(&nodes).await;
    }
}

#[tokio::test]
async fn one_error_of_the_provider_is_not_blamed_on_the_token() {
    let lab = Lab::new().await;
    let [web1, _web2] = &lab.start(HEALTH, ["", ""]).await;
    lab.until_published().await;
    *lab.write_error.lock().unwrap() = Some(503);

    let lines = lab.drill(web1, &[], "partial").await;
    assert!(lines.contains("an error that may pass") && !lines.contains("token"), "{lines}");
    assert_eq!(last_drill(web1).await, (DrillResult::Partial, false));
}

#[tokio::test]
async fn proxied_name_fails_with_a_broken_origin_or_a_proxy_that_keeps_this_server() {
    let lab = Lab::new().await;
    let script = lab.site.path("proxy.js");
    fs::write(&script, PROXYING_HANDLER).unwrap();
    lab.point("www.example.org", address(3));
    Listener::at((address(3), lab.port)).relay_to((address(1), lab.port).into());

    let section = format!(
        "timeout = '5s'\nconfig.api = '{0}'\nhttp = [{{ allow = '{0}', methods = ['PATCH'], allow_private = ['127.0.0.1/32'] }}]",
        lab.api
    );
    let nodes = [(1, HEALTH), (2, CACHED)].map(|(number, page)| {
        let setup = lab.setup_without_handlers(number, page, "").handler("proxy", &script, &section);
        warm_cache::create_empty_state_dir(&setup.state_dir);
        script_engine::copy_to(&setup.state_dir.join("cache"));
        lab.site.start(&setup)
    });
    until_idle(&nodes).await;

    fs::write(lab.dead(2), "").unwrap();
    let lines = lab.drill(&nodes[0], &[], "refused").await;
    assert!(lines.contains("at 127.0.0.2 gives status 502"), "{lines}");
    assert_eq!(last_drill(&nodes[0]).await, (DrillResult::Failed, true));

    fs::remove_file(lab.dead(2)).unwrap();
    let [stop, start] = lab.commands();
    let lines = lab.drill(&nodes[0], &[&stop, &start], "failed").await;
    assert!(lines.contains("at 127.0.0.3 has stopped working"), "{lines}");
}

#[tokio::test]
async fn name_with_another_page_than_the_checked_one_is_not_tested() {
    let lab = Lab::new().await;
    let keys = [CALENDAR, "shop.example.org"].map(|host| format!("mode = 'single'\ncheck.headers.Host = '{host}'"));
    let [web1, web2] = &lab.start(HEALTH, [&keys[0], &keys[1]]).await;
    for name in [CALENDAR, "shop.example.org"] {
        lab.point(name, *lab.record().first().unwrap());
    }

    let lines = lab.drill(web1, &[], "partial").await;
    assert!(lines.contains("a failure of www.example.org, which shows another page than the checked cal."), "{lines}");

    let lines = lab.drill(web2, &[], "partial").await;
    assert!(!lines.contains("second-site"), "{lines}");
}

#[tokio::test]
async fn primary_mode_is_told_how_to_test_its_failover() {
    let lab = Lab::new().await;
    fs::write(lab.dead(2), "").unwrap();
    let [web1, _web2] = &[1, 2].map(|number| lab.site.start(&lab.setup(number, HEALTH, "mode = 'primary'")));
    web1.shows("a record", |status| (!status.contents("www").is_empty()).then_some(())).await;

    let lines = lab.drill(web1, &["--stop=false", "--start=false"], "partial").await;
    assert!(lines.contains("promote another server") && lines.contains("standby take-over"), "{lines}");
    assert!(["database", "connected", "not healthy"].iter().all(|it| !lines.contains(it)), "{lines}");
}
