//! A proxy that cannot reload its managed file, as the other servers and the chat see it.

use std::fs;
use std::time::{Duration, Instant};

use picored_testkit::chat::Chat;
use picored_testkit::node::has_ended;
use picored_testkit::site::{Setup, Site, fixture, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};

/// From the first failed reload until `status` on another server names the proxy.
const MAX_REPORT_TIME: Duration = Duration::from_secs(15);

#[tokio::test]
async fn a_failing_reload_is_reported_once_and_fails_maintenance_and_leave() {
    let (site, website, chat) = (Site::new().on_lan(), Website::start(|_| Answer::Good).await, Chat::start().await);
    let [backends, loaded, broken] = ["backends", "loaded", "broken"].map(|name| site.path(name));
    let addresses = [(); 4].map(|()| free_address("127.0.0.1"));
    let setup = |name: &str, index: usize| {
        let mut setup = addresses.iter().fold(site.setup(name, addresses[index]), Setup::seed);
        setup.node = "drain_timeout = \"3s\"\ndrain_wait = \"0s\"".into();
        setup.in_cluster(&format!("expect = 4\n{}", chat.section()))
    };
    let reload = format!("test ! -e {broken:?} && cp {backends:?} {loaded:?}");
    let file = format!(
        "files = [\"list\"]\n[file.list]\npath = {backends:?}\nlines = [\"server {{endpoint}};\"]\n\
         reload = [\"/bin/sh\", \"-c\", {reload:?}]"
    );
    let proxy = site.start(&setup("proxy", 0).handler("backends", &fixture("local"), &file));
    let [web1, web2, web3] = [1, 2, 3].map(|number| {
        let app = "interval = \"200ms\"\ntimeout = \"30s\"\nrise = 1";
        site.start(&setup(&format!("web{number}"), number).app(&website, &format!("192.0.2.{number}"), app))
    });
    let until_loaded = async |count: usize| {
        let has_them = async || (fs::read_to_string(&loaded).ok()?.lines().count() == count).then_some(());
        site.until(&format!("the proxy has loaded {count} servers"), found(has_them)).await;
    };
    until_loaded(3).await;
    for node in [&web1, &web2, &web3] {
        node.sees(&["proxy", "web1", "web2", "web3"]).await;
    }

    fs::write(&broken, "").unwrap();
    let meanwhile = async {
        proxy.logs("a failed run", 1, |line| has_ended(line, "backends") && line["outcome"] == "retry").await;
        let failed = Instant::now();
        web3.shows("the fault", |status| status.faults.first().map(drop)).await;
        assert!(failed.elapsed() < MAX_REPORT_TIME, "{:?}", failed.elapsed());
        let (_, text, _) = web3.told(&["status"]).await;
        assert!(text.contains("a file or action fails on proxy: backends: "), "{text}");

        let (code, _, error) = web2.told(&["leave"]).await;
        assert!(code == Some(1) && error.contains("a managed file on proxy may still list web2 for www"), "{error}");
    };
    let ((code, _, error), ()) = tokio::join!(web1.told(&["maintenance", "on", "--wait=1ms"]), meanwhile);
    assert!(code == Some(1) && error.contains("a managed file on proxy may still list web1 for www"), "{error}");

    fs::remove_file(broken).unwrap();
    assert_eq!(proxy.told(&["handler", "run", "backends"]).await.0, Some(0));
    until_loaded(1).await;
    let (code, _, error) = web1.told(&["maintenance", "on", "--wait=1ms"]).await;
    assert_eq!(code, Some(0), "{error}");
    let mut messages = chat.until(&site, "All clear").await;
    messages.retain(|message| message.contains("proxy"));
    let [failure, clear] = &messages[..] else { panic!("{messages:#?}") };
    assert!(failure.starts_with("A file or action fails on proxy:") && failure.contains("reload"), "{failure}");
    assert_eq!(clear, "All clear: files and actions no longer fail on proxy.");
}
