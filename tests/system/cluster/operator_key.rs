//! `--cluster` and `--sign`, typed on a computer that has nothing but the operator's key.

use std::fs;

use picored_testkit::components::marked;
use picored_testkit::handler_command::{handler, refused, runs};
use picored_testkit::laptop::Laptop;
use picored_testkit::node::{Node, has_ended};
use picored_testkit::site::{Site, fixture};
use picored_testkit::website::{Answer, Website};

use crate::cli::terminal::Terminal;

/// Two nodes with the handler `own` in their configs, and with more lines of `[operator]` on each.
async fn cluster<'s>(site: &'s Site, laptop: &Laptop, more: [&str; 2]) -> [Node<'s>; 2] {
    let setup = |name: &str, more: &str| {
        let rest = format!(
            "run_on = \"every\"\nvalues = [\"release\"]\n[action.deploy]\ncommand = [\"/bin/true\"]\n{}{more}",
            laptop.section()
        );
        site.setup(name, "127.0.0.1:0").handler("own", &fixture("ok"), &rest)
    };
    let web1 = site.start(&setup("web1", more[0]));
    let web2 = site.start(&setup("web2", more[1]).seed(web1.address().await));
    for node in [&web1, &web2] {
        node.sees(&["web1", "web2"]).await;
        node.shows("a quorum", |status| status.quorum.then_some(())).await;
        node.shows_handler("own", "that it is ready", |it| it.state == "ready").await;
    }
    [web1, web2]
}

#[tokio::test]
async fn handler_is_changed_on_all_servers_from_a_laptop() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let [web1, web2] = cluster(&site, &laptop, ["actions = [\"deploy\"]", ""]).await;
    let component = marked("done");
    fs::write(laptop.path("told.wasm"), &component).unwrap();

    let mut terminal = Terminal::start(&mut laptop.through(&web1, "handler add told told.wasm --cluster --set a=1"));
    terminal.answer("Sign this", "");
    let declined = terminal.end();
    assert!(declined.code == Some(1) && declined.shown.contains("+ a = \"1\""), "{}", declined.shown);
    assert_eq!(web1.status().await.handlers.len(), 1);

    let add = "add told told.wasm --set a=1 --on app-up";
    assert_eq!(laptop.changes(&site, &web1, add)["changed"], true);
    runs(&web2, &component).await;
    assert_eq!(laptop.changes(&site, &web2, add)["changed"], false);
    let changed = laptop.changes(&site, &web2, "upgrade told --value release");
    assert_eq!(changed["gains"], serde_json::json!(["value release"]));

    let stranger = Laptop::new(&site, "stranger");
    let unnamed = laptop.through(&web1, "handler remove told --cluster --yes").output().unwrap();
    let misnamed = laptop.through(&web1, "handler remove told --cluster=test --yes").output().unwrap();
    for (output, part) in [
        (unnamed, "--cluster=test/prod"),
        (misnamed, "not in test:"),
        (stranger.handler(&web1, "remove told"), "which is not in `keys`"),
        (laptop.handler(&web1, "upgrade own told.wasm"), "--yes cannot check the section"),
        (
            laptop.handler(&web2, "upgrade told --action deploy"),
            "nothing was signed: the action `deploy` is not delegated",
        ),
        // web1 delegates it, and web2 decides for itself.
        (laptop.handler(&web1, "upgrade told --action deploy"), "the old version still runs"),
    ] {
        assert!(refused(&output).contains(part), "{part}: {output:?}");
    }

    laptop.changes(&site, &web1, "remove own");
    web2.shows("only told", |status| (status.handlers.len() == 1).then_some(())).await;
    let synced = handler(&site.path("web2.toml"), &["sync"]).await;
    assert_eq!((synced.status.code(), &synced.stdout[..]), (Some(0), &b"unchanged\n"[..]), "{synced:?}");
    laptop.changes(&site, &web1, "rollback own --to-config");
    web2.shows_handler("own", "that it is back", |it| it.state == "ready").await;
}

#[tokio::test]
async fn rollback_skips_an_unproven_version_and_a_fix_has_no_fallback() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let [web1, web2] = cluster(&site, &laptop, ["actions = [\"deploy\"]", ""]).await;
    for (file, mark) in [("old.wasm", "old."), ("new.wasm", "new."), ("next.wasm", "next")] {
        fs::write(laptop.path(file), marked(mark)).unwrap();
    }
    laptop.changes(&site, &web1, "add told old.wasm --no-fallback");
    laptop.changes(&site, &web1, "upgrade told new.wasm");
    laptop.changes(&site, &web1, "upgrade told next.wasm");
    laptop.changes(&site, &web1, "rollback told");
    runs(&web2, &marked("old.")).await;

    assert_eq!(laptop.changes(&site, &web1, "upgrade told new.wasm --no-fallback")["rollout"]["phase"], "confirmed");
    assert!(refused(&laptop.handler(&web1, "rollback told")).contains("--to-config"));

    // A refused order is revoked once.
    assert!(refused(&laptop.handler(&web1, "upgrade told --action deploy")).contains("the old version still runs"));
    for is_signed in [true, false] {
        assert_eq!(laptop.changes(&site, &web1, "upgrade told --no-fallback")["changed"], is_signed);
    }
    runs(&web2, &marked("new.")).await;
}

#[tokio::test]
async fn new_right_to_incidents_is_shown_and_needs_consent() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let chat = Website::start(|_| Answer::Good).await;
    let url = format!("http://{}", chat.address());
    let grant = format!("http = [{{ allow = {url:?}, methods = [\"POST\"], allow_private = [\"127.0.0.1/32\"] }}]\n");
    let [web1, web2] = cluster(&site, &laptop, [&grant, &grant]).await;
    let inspected = laptop.command(&["handler", "inspect", "builtin:notify"]).output().unwrap();
    assert!(String::from_utf8_lossy(&inspected.stdout).contains("\n- read incidents, which quote"), "{inspected:?}");

    let head = "[[handler]]\nname = \"own\"\nsource = \"builtin:notify\"\non = [\"app-down\"]\n";
    let settings = format!("config = {{ service = \"slack\", url = \"{url}/hook\" }}\n");
    fs::write(laptop.path("own.toml"), format!("{head}{settings}{grant}")).unwrap();
    let upgrade = format!("upgrade own --section own.toml --config {}", site.path("web1.toml").display());
    for flags in ["", " --rights current"] {
        let error = refused(&laptop.handler(&web1, &format!("{upgrade}{flags}")));
        assert!(error.contains("cannot run without them:\n  cluster incidents\n"), "{error}");
    }
    let changed = laptop.changes(&site, &web1, &format!("{upgrade} --rights asked"));
    assert_eq!(changed["gains"][1], "cluster incidents", "{changed}");

    web2.shows_handler("own", "that it gets incidents", |it| it.notifier).await;
    let again = laptop.handler(&web2, "upgrade own builtin:notify --rights current --set a=1");
    let review = String::from_utf8_lossy(&again.stderr);
    assert!(again.status.success() && review.contains("also gets    cluster incidents\n"), "{again:?}");
    assert!(!review.contains("new rights") && review.contains("asked for, and granted:\n  http POST"), "{review}");
    assert!(!review.contains("not asked for"), "{review}");
    let wider = laptop.handler(&web2, "upgrade own builtin:notify --rights current --value spare");
    assert!(String::from_utf8_lossy(&wider.stderr).contains("removes a grant):\n  value spare\n"), "{wider:?}");
}

#[tokio::test]
async fn order_fixes_the_role_and_the_incidents_that_were_reviewed() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let [web1, _web2] = cluster(&site, &laptop, ["", ""]).await;
    // The description is random at each load, so a server that relied on it would rarely match all six reviews.
    let script = "const draw = (it) => (Math.random() < 0.5 ? it : {});
        export const describe = () => ({ attributes: { ...draw({ writes: 'dns' }), ...draw({ incidents: 'true' }) } });
        export default () => {};";
    fs::write(laptop.path("fickle.js"), script).unwrap();
    for name in ["a", "b", "c", "d", "e", "f"] {
        let http = "http = [{ allow = 'https://api.example', methods = ['POST'] }]";
        let section = format!("[[handler]]\nname = '{name}'\nsource = 'file:fickle.js'\non = ['member-left']\n{http}");
        fs::write(laptop.path("fickle.toml"), section).unwrap();
        let added = laptop.handler(&web1, &format!("add {name} fickle.js --section fickle.toml"));
        assert!(added.status.success(), "{added:?}");
        let review = String::from_utf8_lossy(&added.stderr);
        let reviewed = (review.contains("publisher: it can"), review.contains("also gets    cluster incidents"));
        // A change of the settings loads it again.
        laptop.changes(&site, &web1, &format!("upgrade {name} --set a=1"));
        let handlers = web1.status().await.handlers;
        let shown = handlers.iter().find(|it| it.name == name).unwrap();
        assert_eq!((shown.role.publishes, shown.notifier), reviewed, "{review}");
        let (_, list, _) = web1.told(&["handler", "list"]).await;
        let own = list.split("\n\n").find(|part| part.starts_with(&format!("{name} ("))).expect(&list);
        assert_eq!(own.contains("\n  directs visitors, "), reviewed.0, "{list}");
    }
}

#[tokio::test]
async fn server_acts_only_on_signed_values() {
    let site = Site::new();
    let laptop = Laptop::new(&site, "laptop");
    let [web1, web2] = cluster(&site, &laptop, ["", "signed_values = [\"release\"]"]).await;
    let signed = laptop.through(&web1, "set release v1 --sign=test/prod --wait").output().unwrap();
    assert!(signed.status.success(), "{signed:?}");
    web2.logs("a run", 1, |line| has_ended(line, "own")).await;

    let (code, _, error) = web2.told(&["set", "release", "v2"]).await;
    assert!(code == Some(1) && error.contains("add --sign"), "{error}");
    let (code, _, error) = web1.told(&["set", "release", "v2", "--wait"]).await;
    assert!(code == Some(1) && error.contains("failed on web2"), "{error}");
    let (_, listed, warning) = web2.told(&["get"]).await;
    assert!(listed.lines().count() == 2 && warning.contains("handlers ignore release"), "{listed}{warning}");
    let elsewhere = laptop.through(&web1, "unset release --sign=test").output().unwrap();
    assert!(refused(&elsewhere).contains("the cluster test/prod"), "{elsewhere:?}");

    // The number stands for the time, so these are signatures from a clock that is ahead and from one that is behind.
    for (sequence, reason) in [("99999999999999", "correct the wrong clock"), ("1", "is not later")] {
        let set = |sequence: &str| {
            let words = format!("set release v3 --sign=test/prod --wait --sequence {sequence}");
            laptop.through(&web2, &words).output().unwrap()
        };
        let error = refused(&set(sequence));
        assert!(error.contains(reason), "{error}");
        let advice = error.split_once("--sequence ").unwrap().1.split([',', '\n']).next().unwrap();
        let advised = set(advice);
        assert!(advised.status.success(), "{advised:?}");
    }
}
