//! Checks, actions and requests that fail, and quote every secret that they can find. Each kind of secret has a marker, and no
//! output, handler or stored file may have one afterwards.

use std::fs;

use picored_testkit::http::{Recorder, response};
use picored_testkit::node::has_ended;
use picored_testkit::site::Site;
use picored_testkit::wait::found;

use super::scripts::setup;
use super::secrets::files;

/// The secrets of a grant, an HMAC, a check and an action, one that nothing uses, a setting, and the password of a URL.
const KINDS: [&str; 7] = ["grant", "signing", "check", "action", "unused", "setting", "url"];
/// All markers begin with this, so that the first half of one is found too.
const MARKER: &str = "q7Zr9x";

/// Tells `spy` all that it learns, and fails with its own setting.
const SCRIPT: &str = "
    import { config, instances, output, permanent, run } from 'picored';
    const attempt = async (work) => { try { return await work(); } catch (error) { return error.val ?? error.message; } };
    export default async function () {
      const seen = [
        ...['www', 'command', 'page'].map((app) => instances(app)[0].reason),
        await attempt(() => run('private')),
        await attempt(() => run('shared')),
        await attempt(() => output('prints')),
        await attempt(async () => (await fetch(config.api)).text()),
      ];
      await fetch(config.spy, { method: 'POST', body: seen.join('\\n') });
      throw permanent(`with ${config.api_key}: ${seen[3]}, ${config.password} ${config.db}`);
    }";

const SECTIONS: &str = r#"
    actions = ["private", "shared", "prints"]
    config = { api = "API/", spy = "SPY/", api_key = "q7Zr9x-of-setting", password = "q7Zr9x!", db = "mysql://me:q7Zr9x-in-url@db" }
    [[handler.http]]
    allow = "API"
    allow_private = ["127.0.0.1/32"]
    auth = [{ scheme = "bearer", secret = "grant" }, { scheme = "hmac", message = "", query = "sign", secret = "signing" }]
    [[handler.http]]
    allow = "SPY"
    methods = ["POST"]
    allow_private = ["127.0.0.1/32"]
    [action.private]
    command = ["/bin/sh", "-c", "echo customer-data; cat FOLDER/printed; exit 3"]
    env.KEY = { secret = "action" }
    [action.shared]
    command = ["/bin/sh", "-c", "echo shared-data; cat FOLDER/printed; exit 4"]
    share_output = true
    [action.prints]
    command = ["/bin/cat", "FOLDER/printed"]
    share_output = true
    [[app]]
    name = "command"
    publish = ["192.0.2.1"]
    interval = "200ms"
    check = { exec = ["/bin/sh", "-c", "printf '%060d' 0; cat FOLDER/printed FOLDER/printed; exit 1"] }
    [[app]]
    name = "page"
    publish = ["192.0.2.1"]
    interval = "200ms"
    check = { http = "API/page", auth = { scheme = "bearer", secret = "check" } }
    [secrets]
    grant.file = "FOLDER/grant"
    signing.file = "FOLDER/signing"
    check.file = "FOLDER/check"
    action.file = "FOLDER/action"
    unused.file = "FOLDER/unused""#;

#[tokio::test]
async fn no_failure_shows_a_secret() {
    let site = Site::cold();
    let [secrets @ .., password] = KINDS.map(|kind| format!("{MARKER}-of-{kind}"));
    for (kind, marker) in KINDS.iter().zip(&secrets) {
        site.write_private(kind, marker);
    }
    let printed = format!("refused: postgres://me:{password}@db/shop {}", secrets.join(" "));
    fs::write(site.path("printed"), &printed).unwrap();

    let api = Recorder::start(|request| response(500, "", &format!("{request} {MARKER}-of-signing")));
    let spy = Recorder::start(|_| response(200, "", ""));
    let sections = SECTIONS.replace("API", &api.origin()).replace("SPY", &spy.origin());
    let sections = sections.replace("FOLDER/", site.path("").to_str().unwrap());
    let setup = setup(&site, SCRIPT.as_bytes(), &sections).app_checked("{ ttl = '1h' }", "");
    let node = site.start(&setup);
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;
    node.told(&["beat", "www", "--fail", "--reason", &printed]).await;

    let has_all_reasons = async || {
        node.told(&["handler", "run", "told"]).await;
        let last = spy.seen().pop()?;
        (last.matches("refused: postgres://me:***@db/shop").count() == 4 && last.contains("500")).then_some(last)
    };
    let seen = site.until("the handler sees all failures", found(has_all_reasons)).await;
    assert!(seen.contains("exited with 3") && !seen.contains("customer-data"), "{seen}");
    assert!(seen.contains("exited with 4: shared-data"), "{seen}");

    let ends = node.logs("the run's end", 1, |line| has_ended(line, "told")).await;
    let text = ends[0]["text"].as_str().unwrap();
    assert!(text.starts_with("with [secret]: ") && text.contains("exited with 3: customer-data"), "{text}");

    let mut places = vec![("the log".to_owned(), format!("{:?}", node.logged(|_| true)))];
    places.push(("the handler".to_owned(), spy.seen().concat()));
    for command in
        ["status", "status --json", "members --json", "events --verbose", "handler list", "deliveries --dead"]
    {
        let (_, output, error) = node.told(&Vec::from_iter(command.split(' '))).await;
        places.push((command.to_owned(), output + &error));
    }
    let case = site.path("failure.toml");
    node.told(&["handler", "run", "told", "--last-failure", "--write-case", case.to_str().unwrap()]).await;
    let recording = fs::read_to_string(case).unwrap();
    assert!(recording.contains("api_key"), "{recording}");
    files(&setup.state_dir, &mut places);
    for (place, text) in places {
        assert!(!text.contains(MARKER), "{place} has a secret: {text}");
    }

    let recordings = setup.state_dir.join("recordings");
    assert_eq!(fs::read_dir(&recordings).unwrap().count(), 1);
    site.write(&site.setup("n1", "127.0.0.1:0").app_checked("{ ttl = '1h' }", ""));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let is_gone = async || fs::read_dir(&recordings).unwrap().next().is_none().then_some(());
    site.until("the recording goes with its handler", found(is_gone)).await;
}

#[tokio::test]
async fn trial_of_a_new_config_shows_no_setting_that_is_a_key() {
    let site = Site::cold();
    let script = b"import { config, permanent } from 'picored';
        export default () => { if (config.api_key) throw permanent(`bad key ${config.api_key}`); };";
    let first = setup(&site, script, "").app_checked("{ ttl = '1h' }", "");
    let node = site.start(&first);
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;

    site.write(&first.handler("new", &site.path("hook.js"), &format!("config.api_key = '{MARKER}-of-setting'")));
    let (_, output, error) = node.reload(&["--dry-run"]).await;
    let said = output + &error;
    assert!(said.contains("bad key [secret]") && !said.contains(MARKER), "{said}");
}
