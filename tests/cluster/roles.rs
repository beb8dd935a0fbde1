//! Roles in real daemons: the approval of a publisher, and a section with `dry_run = true`.

use picored_testkit::components::version;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::site::Site;

use super::scripts::setup;
use super::upgrade::{runs, stop};

const PLAIN: &[u8] = b"export default () => 'old';";

fn writer(text: &str) -> Vec<u8> {
    format!("export const description = {{ attributes: {{ writes: 'dns' }} }};\nexport default () => {text:?};").into()
}

#[tokio::test]
async fn version_that_newly_declares_writes_waits_for_approval_unless_its_section_publishes() {
    for section in ["", "publishes = true"] {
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
        if section.is_empty() {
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
