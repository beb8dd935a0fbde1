//! Managed files and actions through a real node: a hostile guest, dry runs, reloads, recovery and approval.

use std::fs;

use picored_testkit::node::{Line, Node, has_ended};
use picored_testkit::site::{Setup, Site, fixture};
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;

/// The node n1 with the endpoint `192.0.2.1:8080`. `FOLDER` in `lines` stands for the site's folder.
fn setup(site: &Site, website: &Website, lines: &str) -> Setup {
    let lines = lines.replace("FOLDER/", site.path("").to_str().unwrap());
    let app = format!("port = 8080\ninterval = \"100ms\"\nrise = 1\n{lines}");
    site.setup("n1", "127.0.0.1:0").app(website, "192.0.2.1", &app)
}

/// The start of the section of the handler `h`, which is this fixture.
fn section(name: &str) -> String {
    format!("[[handler]]\nname = \"h\"\nsource = \"file:{}\"", fixture(name).display())
}

fn read(site: &Site, name: &str) -> String {
    fs::read_to_string(site.path(name)).unwrap_or_default()
}

async fn holds(site: &Site, name: &str, text: &str) {
    site.until(&format!("{name} holds {text:?}"), found(async || (read(site, name) == text).then_some(()))).await;
}

/// Waits for a run whose text has `words`, and returns the text.
async fn ends_with_text(node: &Node<'_>, words: &str) -> String {
    let text = |line: &Line| line["text"].as_str().unwrap_or_default().to_owned();
    text(&node.logs(words, 1, |line| has_ended(line, "h") && text(line).contains(words)).await[0])
}

#[tokio::test]
async fn nothing_outside_the_shapes_reaches_the_disk_or_a_command() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let lines = r#"
        files = ["backends"]
        actions = ["deploy"]
        config.endpoint = "192.0.2.1:8080"
        [file.backends]
        path = "FOLDER/backends"
        lines = ["server {endpoint};"]
        check = ["/bin/sh", "-c", "cat FOLDER/backends >>FOLDER/checked"]
        [action.deploy]
        command = ["/bin/sh", "-c", 'echo "$# $*" >>FOLDER/deployed', "sh"]
        arguments = ["{word}"]
        [file.secret]
        path = "FOLDER/secret"
        any_text = true
        [action.secret]
        command = ["/bin/touch", "FOLDER/secret"]
        arguments = ["{word}"]"#;
    let node = site.start(&setup(&site, &website, &(section("inject") + lines)));

    // In a run before the application is up, even the valid line names a foreign endpoint.
    let text = ends_with_text(&node, "ok=19").await;
    assert_eq!(text, "texts: shape=35; arguments: shape=23; names: denied=12; flood: limit=1981 ok=19");
    node.signal(Signal::TERM);
    node.end().await;
    for (name, allowed) in
        [("backends", "server 192.0.2.1:8080;"), ("checked", "server 192.0.2.1:8080;"), ("deployed", "1 v1")]
    {
        let text = read(&site, name);
        assert!(text.contains(allowed) && text.split('\n').all(|line| ["", allowed].contains(&line)), "{name}: {text}");
    }
    assert!(!site.path("secret").exists());
}

#[tokio::test]
async fn a_reload_corrects_the_shapes_and_a_dry_run_shows_the_diff() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let with_shape = |shape: &str| {
        let lines = format!(
            "tags.weight = 5\n{}\nfiles = [\"backends\"]\nactions = [\"deploy\"]\ntags = [\"weight\"]\n\
             config = {{ action = \"deploy\", arguments = \"v2\" }}\n\
             [file.backends]\npath = \"FOLDER/backends\"\nlines = [\"{shape}\"]\n\
             [action.deploy]\ncommand = [\"/bin/echo\", \"deployed\"]\narguments = [\"{{word}}\"]",
            section("local")
        );
        setup(&site, &website, &lines)
    };
    let node = site.start(&with_shape("server {endpoint};"));
    ends_with_text(&node, "file `backends`: shape: line 1").await;
    let (code, shown, _) = node.told(&["handler", "run", "h", "--dry-run"]).await;
    assert!(code == Some(1) && shown.starts_with("refused: file backends -> shape: line 1"), "{shown}");

    site.write(&with_shape("server {endpoint} weight={number};"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    ends_with_text(&node, "ran deploy; action `deploy`: deployed v2").await;
    assert_eq!(read(&site, "backends"), "server 192.0.2.1:8080 weight=5;\n");
    let (_, events, _) = node.told(&["events", "--kind", "ended"]).await;
    assert!(events.contains("deployed v2"), "{events}");

    fs::write(site.path("backends"), "edited\n").unwrap();
    let (code, shown, _) = node.told(&["handler", "run", "h", "--dry-run"]).await;
    let expected = "not written: file backends\n--- backends\n+++ backends\n@@ -1 +1 @@\n-edited\n\
                    +server 192.0.2.1:8080 weight=5;\nnot run: action deploy \"v2\"\ndry run of h";
    assert!(code == Some(0) && shown.starts_with(expected), "{shown}");
}

#[tokio::test]
async fn an_interrupted_reload_is_made_at_the_next_start() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let file = |reload: &str| {
        format!("[file.list]\npath = \"FOLDER/list\"\nany_text = true\nreload = [\"/bin/sh\", \"-c\", \"{reload}\"]")
    };
    // The command kills the `picored apply` that has started it.
    let lines = format!("{}\nfiles = [\"list\"]\nconfig.text = \"new\"\n{}", section("local"), file("kill -9 $PPID"));
    let node = site.start(&setup(&site, &website, &lines));
    ends_with_text(&node, "ended without an answer").await;
    node.signal(Signal::KILL);
    node.end().await;

    let _node = site.start(&setup(&site, &website, &file("cp FOLDER/list FOLDER/loaded")));
    holds(&site, "loaded", "new\n").await;
}

#[tokio::test]
async fn a_component_that_gains_files_or_values_waits_for_approval() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let node = site.start(&setup(&site, &website, &section("echo")));
    node.shows_handler("h", "that it is ready", |shown| shown.state == "ready").await;
    let (code, shown, _) = node.told(&["handler", "upgrade", "h", fixture("local").to_str().unwrap()]).await;
    assert!(code == Some(1) && shown.contains("waits for approval"), "{shown}");
    for gain in ["handler/local", "handler/values", "file {file}", "action {action}", "value {value}", "tag weight"] {
        assert!(shown.contains(gain), "{gain}: {shown}");
    }
    assert!(shown.contains("files = [\"NAME\"]"), "{shown}");
}

#[tokio::test]
async fn a_dry_reload_shows_the_file_of_a_changed_template_and_a_reload_writes_it() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let lines = r#"
        [file.backends]
        path = "FOLDER/backends"
        lines = ["server {endpoint};", "peer {endpoint};"]
        [action.absent]
        command = ["FOLDER/absent"]
        [[handler]]
        name = "h"
        source = "builtin:template"
        files = ["backends"]
        template_file = "FOLDER/backends.j2""#;
    let template = |line: &str| {
        let text = format!("{{% for e in endpoints(apps[0]) %}}\n{line}\n{{% endfor %}}\n");
        fs::write(site.path("backends.j2"), text).unwrap();
    };
    template("server {{ e }};");
    let node = site.start(&setup(&site, &website, lines));
    holds(&site, "backends", "server 192.0.2.1:8080;\n").await;

    template("# one\npeer {{ e }};\n# two");
    let (code, shown, warnings) = node.reload(&["--dry-run"]).await;
    let expected =
        "handler h would give the file backends this text:\n  | # one\n  | peer 192.0.2.1:8080;\n  | # two\n";
    assert!(code == Some(0) && shown.starts_with(expected) && shown.contains("config.template"), "{shown}");
    assert!(shown.contains("refused: line 1, ") && shown.contains("refused: line 3, "), "{shown}");
    assert!(warnings.contains("match no shape") && warnings.contains("action absent: cannot run"), "{warnings}");

    template("peer {{ e }};");
    assert!(!node.reload(&["--dry-run"]).await.1.contains("refused"));
    assert_eq!(read(&site, "backends"), "server 192.0.2.1:8080;\n");
    assert_eq!(node.reload(&[]).await.0, Some(0));
    holds(&site, "backends", "peer 192.0.2.1:8080;\n").await;
}
