//! Plain programs on real nodes: a script in their arguments is replaced, and their description is approved.

use std::fs;

use picored::handler::with_description;
use picored_testkit::components::{ECHO_ARGUMENT, version};
use picored_testkit::handler_command::{handler, refused, runs};
use picored_testkit::laptop::Laptop;
use picored_testkit::site::Site;

use crate::cluster::upgrade::{said, setup};

pub(super) fn interpreter() -> Vec<u8> {
    wat::parse_str(format!("(module {ECHO_ARGUMENT})")).unwrap()
}

#[tokio::test]
async fn reload_replaces_the_script_unless_its_file_is_unusable() {
    let site = Site::new();
    let script = site.path("alert.txt");
    fs::write(&script, "same\nfirst\n").unwrap();
    let setup = setup(&site, &interpreter(), &format!("args = ['-c', {{ file = {script:?} }}]"));
    let (node, config) = (site.start(&setup), site.write(&setup));
    said(&node, "first").await;

    fs::write(&script, "same\nsecond\n").unwrap();
    let diff = String::from_utf8(handler(&config, &["inspect", "--handler=told", "--diff"]).await.stdout).unwrap();
    assert!(diff.ends_with(" | same\n-| first\n+| second\n"), "{diff}");
    assert!(!diff.contains("interpreter"), "{diff}");

    let other = site.path("other.wasm");
    fs::write(&other, wat::parse_str(format!("(module {ECHO_ARGUMENT} (func))")).unwrap()).unwrap();
    let diff = handler(&config, &["inspect", other.to_str().unwrap(), "--handler=told", "--diff"]).await;
    assert!(diff.stdout.starts_with(b"other code runs the script: the interpreter "), "{diff:?}");

    let (code, text, _) = node.reload(&[]).await;
    assert!(code == Some(0) && text.contains("args"), "{text}");
    said(&node, "second").await;

    fs::write(&script, "").unwrap();
    let (code, _, error) = node.reload(&[]).await;
    assert!(code == Some(1) && error.contains("`args` of handler told") && error.contains("is empty"), "{error}");
    let (_, text, _) = node.told(&["handler", "run", "told", "--dry-run", "--write-case", "-"]).await;
    assert!(text.contains("args = [\"-c\", ") && text.contains("second"), "{text}");
}

#[tokio::test]
async fn order_carries_the_script_and_a_failing_one_is_refused() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let node = site.start(&site.setup("web1", "127.0.0.1:0").in_cluster(&laptop.section()));
    node.shows("a quorum", |status| status.quorum.then_some(())).await;
    fs::write(laptop.path("echo.wasm"), interpreter()).unwrap();
    let section = "[[handler]]\nname = 'told'\nsource = 'file:echo.wasm'\nargs = [{ file = 'alert.txt' }]";
    fs::write(laptop.path("told.toml"), section).unwrap();
    let order = |verb: &str, script: &str| {
        fs::write(laptop.path("alert.txt"), script).unwrap();
        laptop.handler(&node, &format!("{verb} told --section told.toml"))
    };

    assert!(order("add", "first\n").status.success());
    said(&node, "first").await;
    let changed = order("upgrade", "second\n");
    assert!(String::from_utf8_lossy(&changed.stderr).contains("- | first\n+ | second\n"), "{changed:?}");
    said(&node, "second").await;
    assert!(refused(&order("upgrade", "{no call}\n")).contains("not a valid call"));

    fs::remove_file(laptop.path("alert.txt")).unwrap();
    laptop.changes(&site, &node, "upgrade told --set a=1");
    let (_, text, _) = node.told(&["handler", "run", "told", "--dry-run"]).await;
    assert!(text.contains("second"), "{text}");

    fs::write(laptop.path("packed.wasm"), packed("third")).unwrap();
    let review = String::from_utf8(laptop.handler(&node, "upgrade told packed.wasm").stderr).unwrap();
    assert!(review.contains("`args` hide the new script"), "{review}");
}

fn packed(script: &str) -> Vec<u8> {
    with_description(&interpreter(), &format!(r#"{{"args": ["-c", "{script}"]}}"#)).unwrap()
}

#[tokio::test]
async fn upgrade_replaces_a_packed_script_unless_the_section_hides_it() {
    for (args, expected) in [("", "second"), ("args = ['own']", "own")] {
        let site = Site::new();
        let setup = setup(&site, &packed("first"), args);
        let node = site.start(&setup);
        runs(&node, &packed("first")).await;

        fs::write(site.path("new.wasm"), packed("second")).unwrap();
        let (_, _, warnings) =
            node.told(&["handler", "upgrade", "told", site.path("new.wasm").to_str().unwrap()]).await;
        assert_eq!(warnings.contains("hide the new script"), !args.is_empty(), "{warnings}");
        runs(&node, &packed("second")).await;
        said(&node, expected).await;

        let compiled = crate::cli::names(&setup.state_dir.join("cache"));
        let has_code = |bytes: &[u8]| compiled.iter().any(|name| name.to_string_lossy().starts_with(&version(bytes)));
        assert!(has_code(&interpreter()) && !has_code(&packed("second")), "{compiled:?}");
    }
}

#[tokio::test]
async fn described_program_gets_derived_grants_and_incidents_only_after_approval() {
    let site = Site::new();
    let described = |version: &str, more: &str| {
        let wants = r#"[{"kind": "config", "value": "url"}, {"kind": "http", "value": "POST {url}"}]"#;
        with_description(&interpreter(), &format!(r#"{{"version": "{version}", "wants": {wants}{more}}}"#)).unwrap()
    };
    let (old, new) = (described("1.0.0", ""), described("1.1.0", r#", "attributes": {"incidents": "true"}"#));
    let file = site.path("told.wasm");
    fs::write(&file, &old).unwrap();
    let section = format!("provider = 'file:{}'\nurl = 'https://chat.example.org/hook'", file.display());
    let setup = site.setup("web1", "127.0.0.1:0").short_handler(&section);
    let (node, config) = (site.start(&setup), site.write(&setup));
    node.shows_handler("told", "that it waits", |shown| shown.held.is_some()).await;
    assert!(handler(&config, &["approve", "told", &version(&old)]).await.status.success());
    runs(&node, &old).await;
    let shown = String::from_utf8(handler(&config, &["inspect", "--handler=told"]).await.stdout).unwrap();
    assert!(shown.contains("methods = [\"POST\"]\n  paths = [\"/hook\"]"), "{shown}");

    fs::write(&file, &new).unwrap();
    node.reload(&[]).await;
    node.shows_handler("told", "that the incidents wait", |shown| {
        !shown.notifier && shown.held.iter().flat_map(|held| &held.gains).any(|gain| gain.right.contains("incidents"))
    })
    .await;
    assert!(handler(&config, &["approve", "told", &version(&new)]).await.status.success());
    node.shows_handler("told", "a notifier", |shown| shown.notifier).await;
}
