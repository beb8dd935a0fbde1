//! What a push and a reload say when an edit would not have the effect that the operator expects.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use picored_testkit::chat::Chat;
use picored_testkit::node::{holds, program};
use picored_testkit::powerdns::{self, Kind, Server};
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use tokio::process::Command;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1";

fn config(verb: &str, main: &Path) -> Command {
    let mut command = Command::new(program());
    command.args(["config", verb, "--config"]).arg(main).stdin(Stdio::null());
    command
}

/// Exports the config `new`, and imports it on the same node while its file is `present`. Returns the error, if there is one.
async fn push(site: &Site, new: &Setup, present: &Setup, flags: &[&str]) -> Option<String> {
    let export = config("export", &site.write(new)).output().await.unwrap();
    assert!(export.status.success(), "{export:?}");
    fs::write(site.path("export"), export.stdout).unwrap();

    let mut import = config("import", &site.write(present));
    import.arg("--overwrite").args(flags).stdin(File::open(site.path("export")).unwrap());
    let output = import.output().await.unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn reload_warns_of_an_edit_that_the_local_drop_in_overrides() {
    let site = Site::cold();
    let setup = |port: u16| site.setup("n1", "127.0.0.1:0").tcp_app("www", ([127, 0, 0, 1], port).into(), "");
    fs::create_dir(site.path("n1.d")).unwrap();
    fs::write(site.path("n1.d/local.toml"), "[[app]]\nname = 'www'\ncheck.tcp = '127.0.0.2:1'").unwrap();
    let node = site.start(&setup(1));
    node.joined().await;

    site.write(&setup(2));
    for flags in [&["--dry-run"][..], &[]] {
        let (code, _, warnings) = node.reload(flags).await;
        assert_eq!(code, Some(0));
        assert!(warnings.contains("`app.www.check.tcp`") && warnings.contains("local.toml overrides it"), "{warnings}");
    }
    assert!(!node.reload(&[]).await.2.contains("overrides"));
}

#[tokio::test]
async fn push_fails_while_most_servers_have_the_old_chat() {
    let site = Site::new().on_lan();
    let old = Chat::start().await;
    let new = Chat::start().await;
    let seed = free_address("127.0.0.1");
    let setup = |name: &str, chat: &Chat| {
        let bare = if name == "n1" { site.setup(name, seed) } else { site.setup(name, "127.0.0.1:0").seed(seed) };
        bare.short_handler(chat.section().trim_start_matches("[[handler]]\n"))
    };
    let nodes = ["n1", "n2", "n3"].map(|name| site.start(&setup(name, &old)));
    nodes[0].sees(&["n1", "n2", "n3"]).await;
    for node in &nodes {
        node.shows_handler("chat", "loaded", |handler| handler.version.is_some()).await;
    }

    let edited = setup("n1", &new);
    let error = push(&site, &edited, &edited, &[]).await.unwrap();
    assert!(error.contains("the handler chat does not run as n1 has it"), "{error}");

    site.write(&setup("n2", &new));
    assert_eq!(nodes[1].reload(&[]).await.0, Some(0));
    assert_eq!(push(&site, &edited, &edited, &[]).await, None);
}

#[tokio::test]
async fn application_is_removed_only_if_its_record_is_not_left_to_shrink() {
    let site = Site::new().on_lan();
    let dns = Server::start(Kind::Embedded).await;
    let website = Website::start(|_| Answer::Good).await;
    let token = site.write_private("token", powerdns::KEY);
    let handler = |name: &str, app: &str, record: &str| {
        format!(
            "name = '{name}'\nprovider = 'powerdns'\napps = ['{app}']\napi = '{}'\nzone = 'example.org'\n\
             record = '{record}'\ntoken_file = {token:?}\nallow_private = ['127.0.0.0/8']",
            dns.origin()
        )
    };
    let seed = free_address("127.0.0.1");
    let bare = site.setup("n1", seed).app_called("other", &website, "192.0.2.1", APP);
    let with_app = |app: &str| bare.clone().app_called(app, &website, "192.0.2.1", APP);

    let running = with_app("www").short_handler(&handler("dns", "www", "www"));
    let n1 = site.start(&running);
    let second = site.setup("n2", "127.0.0.1:0").seed(seed).app(&website, "192.0.2.2", APP);
    let _n2 = site.start(&second.short_handler(&handler("dns", "www", "www")));
    holds(&n1, &["n1", "n2"]).await;
    // Only a server that has had the source's applications loses one.
    assert_eq!(push(&site, &running, &running, &["--dry-run"]).await, None);

    for (edit, new, is_refused) in [
        ("both are removed", bare.clone(), true),
        ("the handler is left idle", bare.clone().short_handler(&handler("dns", "www", "www")), true),
        ("the record changes too", with_app("shop").short_handler(&handler("dns", "shop", "shop")), true),
        ("only the handler is removed", with_app("www"), false),
        ("both are renamed", with_app("shop").short_handler(&handler("dns-shop", "shop", "www")), false),
    ] {
        let error = push(&site, &new, &running, &["--dry-run"]).await;
        assert_eq!(error.is_some(), is_refused, "{edit}: {error:?}");
        assert!(error.iter().all(|error| error.contains("first remove only the handler dns")), "{edit}: {error:?}");
    }

    let on_the_source = push(&site, &bare, &bare, &["--dry-run"]).await.unwrap();
    assert!(on_the_source.contains("Use two pushes"), "{on_the_source}");

    // n2 misses the first push.
    let without_handler = with_app("www");
    assert_eq!(push(&site, &without_handler, &running, &[]).await, None);
    let refusal = async || push(&site, &bare, &without_handler, &["--dry-run"]).await;
    let error = site.until("the second push is refused", found(refusal)).await;
    assert!(error.contains("the handler dns still runs on n2"), "{error}");
}
