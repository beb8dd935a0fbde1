//! Roles in real daemons: how a handler becomes a publisher, and a section with `dry_run = true`.

use picored::storage::journal::Journal;
use picored_testkit::components::version;
use picored_testkit::handler_command::runs;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::node::has_ended;
use picored_testkit::script_engine::NODE_KEY;
use picored_testkit::site::Site;

use super::scripts::setup;
use super::upgrade::stop;

const PLAIN: &[u8] = b"export default () => 'old';";
const GRANT: &str = "http = [{ allow = 'https://api.example', methods = ['PUT'] }]";

fn writer(text: &str) -> Vec<u8> {
    format!("export const description = {{ attributes: {{ writes: 'dns' }} }};\nexport default () => {text:?};").into()
}

#[tokio::test]
async fn version_that_newly_declares_writes_waits_for_approval_unless_its_section_publishes() {
    for section in [GRANT, "publishes = true"] {
        let site = Site::cold();
        let setup = setup(&site, PLAIN, section);
        let node = site.start(&setup);
        let upgrade = async |text| {
            std::fs::write(site.path("new.js"), writer(text)).unwrap();
            let (code, output, error) =
                node.told(&["handler", "upgrade", "told", site.path("new.js").to_str().unwrap()]).await;
            (code, output + &error)
        };
        runs(&node, PLAIN).await;
        let (code, output) = upgrade("new").await;
        if section == GRANT {
            assert!(code == Some(1) && output.contains("new: cluster publishes"), "{output}");
            node.shows_handler("told", "what waits", |shown| shown.held.is_some() && !shown.role.publishes).await;
            assert_eq!(node.told(&["handler", "approve", "told", &version(&writer("new"))]).await.0, Some(0));
        }
        runs(&node, &writer("new")).await;
        node.shows_handler("told", "that it publishes", |shown| shown.role.publishes).await;
        assert_eq!(upgrade("newer").await.0, Some(0));
        stop(node).await;
    }
}

#[tokio::test]
async fn writes_without_a_grant_that_writes_gives_no_role() {
    for section in ["", "http = [{ allow = 'https://api.example', methods = ['POST'], access = 'read' }]"] {
        let site = Site::cold();
        let node = site.start(&setup(&site, &writer("new"), section));
        runs(&node, &writer("new")).await;
        let publishes = node.shows("the handler", |status| Some(status.handlers.first()?.role.publishes)).await;
        assert!(!publishes, "{section}");
        stop(node).await;
    }
}

#[tokio::test]
async fn first_approval_shows_a_role_that_a_setting_gives() {
    let script = b"export const description = { wants: [{ kind: 'config', value: 'record', reason: '' }, \
                   { kind: 'http', value: 'PUT https://api.example/', reason: '' }] };\nexport default () => '';";
    let site = Site::cold();
    let setup = setup(&site, script, "");
    site.write(&setup);
    let text = std::fs::read_to_string(site.path("n1.toml")).unwrap();
    let short = text.replace("source = ", "record = 'www.example.org'\nprovider = ");
    let node = site.start(&setup);
    runs(&node, script).await;
    std::fs::write(site.path("n1.toml"), short.replace("\"told\"", "\"short\"")).unwrap();
    node.reload(&[]).await;
    node.shows_handler("short", "what waits", |shown| shown.held.is_some()).await;
    let (_, list, _) = node.told(&["handler", "list"]).await;
    assert!(list.contains("new: cluster publishes") && list.contains("can delay a drain"), "{list}");
    stop(node).await;
}

/// The entry is as 0.5.0 wrote it. The host shows that it knows the role by retrying a run whose write was refused.
#[tokio::test]
async fn role_that_was_earned_under_0_5_0_counts_for_the_node_and_the_host() {
    for has_reported in [true, false] {
        let (site, api) = (Site::cold(), Recorder::start(|_| response(403, "", "")));
        let origin = api.origin();
        let script = format!("export default async () => {{ await fetch('{origin}/', {{ method: 'PUT' }}); }};");
        let grant = format!("http = [{{ allow = '{origin}', methods = ['PUT'], allow_private = ['127.0.0.1/32'] }}]");
        let setup = setup(&site, script.as_bytes(), &grant);
        let entry = serde_json::json!({
            "first": version(script.as_bytes()), "has_reported": has_reported, "is_refused": false, "written_with": null
        });
        let (journal, _) = Journal::open(&setup.state_dir.join("journal"), &NODE_KEY).unwrap();
        journal.write("role/told".into(), Some(entry.to_string().into())).wait().await;
        drop(journal);
        let node = site.start(&setup);
        let ended = node.logs("a run", 1, |line| has_ended(line, "told")).await;
        assert_eq!(ended[0]["ended_as"], if has_reported { "retry" } else { "done" });
        let (_, status, _) = node.told(&["status"]).await;
        assert_eq!(status.contains("told is a publisher only because of its reports"), has_reported, "{status}");
        stop(node).await;
    }
}

#[tokio::test]
async fn section_with_dry_run_sends_only_declared_reads_and_status_names_the_rest() {
    let (site, api) = (Site::cold(), Recorder::start(|_| response(200, "", "")));
    let origin = api.origin();
    let script =
        format!("export default async () => {{ await fetch('{origin}/list'); await fetch('{origin}/set'); }};");
    let grant = format!("allow = '{origin}', methods = ['GET'], allow_private = ['127.0.0.1/32']");
    let section = format!(
        "dry_run = true\nhttp = [{{ {grant}, paths = ['/list'], access = 'read' }}, {{ {grant}, paths = ['/set'] }}]"
    );
    let setup = setup(&site, script.as_bytes(), &section);
    let node = site.start(&setup);
    node.shows_handler("told", "a run", |shown| shown.last.is_some()).await;
    let (_, status, _) = node.told(&["status"]).await;
    assert!(status.contains("told writes nothing") && status.contains(&format!("GET {origin}/set")), "{status}");
    assert_eq!(node.told(&["handler", "run", "told"]).await.0, Some(0));
    let seen = api.seen();
    assert!(seen.len() > 1 && seen.iter().all(|request| path(request) == "/list"), "{seen:?}");
    let (_, _, warnings) = node.told(&["maintenance", "run", "--timeout", "1s", "--", "true"]).await;
    assert!(warnings.contains("told has `dry_run = true`"), "{warnings}");
    stop(node).await;
}

#[tokio::test]
async fn text_of_a_handler_with_dry_run_hides_no_write() {
    let site = Site::cold();
    let script = b"export const description = { attributes: { incidents: 'true' } };
        export default async () => {
          await fetch('http://127.0.0.1:1/' + 'a'.repeat(900), { method: 'POST' });
          await fetch('http://127.0.0.1:1/zone', { method: 'DELETE' });
          return 'nothing' + ' '.repeat(1100) + '.';
        };";
    let lines = "dry_run = true\n\
                 http = [{ allow = 'http://127.0.0.1:1', methods = ['POST', 'DELETE'], allow_private = ['127.0.0.1/32'] }]";
    let writes =
        |text: &str| text.contains("would write 2 times: POST ") && text.contains("DELETE http://127.0.0.1:1/zone;");
    let node = site.start(&setup(&site, script, lines));
    runs(&node, script).await;
    let (code, output, _) = node.told(&["notify", "test", "told"]).await;
    assert!(code == Some(1) && output.contains("not sent: it has `dry_run = true`") && writes(&output), "{output}");
    stop(node).await;

    let (site, script) = (Site::cold(), script.splitn(2, |byte| *byte == b'\n').last().unwrap());
    let node = site.start(&setup(&site, script, &format!("publishes = true\n{lines}")));
    node.shows_handler("told", "a run", |shown| shown.last.is_some()).await;
    let (_, status, _) = node.told(&["status"]).await;
    assert!(status.lines().any(|line| line.contains("told writes nothing") && writes(line)), "{status}");
    stop(node).await;
}
