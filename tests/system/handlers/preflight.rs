//! The preflight of a script, which gives up after a second of real time.

use picored::handler::Limits;
use picored_core::types::event::{Event, EventKind};
use picored_testkit::script_engine;
use picored_testkit::support::{event, handler, snapshot};

#[tokio::test]
async fn preflight_tells_programming_errors_from_other_failures() {
    let (host, folder) = (script_engine::host(Limits::default()), tempfile::tempdir().unwrap());
    let file = folder.path().join("a.js");
    let scenes = [EventKind::AppUp, EventKind::AppDown].map(|kind| (Event { kind, ..event() }, snapshot()));
    for (body, is_certain) in [
        ("evnt.app", Some(true)),
        ("if (event.kind === 'app-down') evnt.app", Some(true)),
        ("event.kind.toUppercase()", Some(true)),
        ("const count = 0; count++", Some(true)),
        ("return 1", Some(true)),
        ("event.missing.length", Some(false)),
        ("if (event.kind === 'app-down') event.missing.length", None),
        ("try { evnt } catch {}", None),
        ("throw new Error('not yet')", None),
        ("throw { tag: 'retry', val: 'api: ReferenceError: in its answer' }", None),
        ("(await fetch('https://chat.example/').catch(() => ({}))).json()", None),
    ] {
        std::fs::write(&file, format!("export default async (event) => {{ {body} }}")).unwrap();
        let loaded = host.load(&handler(file.clone())).await.unwrap();
        assert_eq!(loaded.find_defect(&scenes).await.map(|defect| defect.is_certain), is_certain, "{body}");
        assert_eq!(loaded.defect().is_some(), is_certain == Some(true), "{body}");
    }
}
