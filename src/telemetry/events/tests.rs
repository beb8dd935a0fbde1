use picored_core::cluster::app_health::AppCondition;
use picored_core::governor::Gate;
use picored_core::types::name::{AppName, NodeName};

use super::*;

fn held(events: &Events, app: &str) {
    let (app, member) = (AppName::new(app).unwrap(), NodeName::new("web1").unwrap());
    let standing = AppCondition::CheckFailed;
    events.note(&Notice::Held { app, member, reason: Gate::NeverEmpty, standing }, Wall(1_700_000_000_000));
}

fn apps(text: &str) -> Vec<String> {
    let line = |line: &str| serde_json::from_str::<Happening>(line).unwrap().app.unwrap_or_default();
    text.lines().map(line).collect()
}

#[tokio::test]
async fn a_reader_gets_each_once_and_waits_for_the_next() {
    let events = Events::default();
    held(&events, "a");
    let mut reader = events.reader();
    assert_eq!(apps(&reader.wait().await), ["a"]);
    assert_eq!(reader.lines(), "");
    let mut later = events.reader();
    let (text, ()) = tokio::join!(reader.wait(), async { held(&events, "b") });
    assert_eq!(apps(&text), ["b"]);
    assert_eq!(apps(&later.lines()), ["a", "b"]);
    let first = events.reader().lines();
    assert!(first.starts_with("{\"number\":1,\"time\":\"2023-11-14T22:13:20.000Z\",\"kind\":\"held\",\"app\":\"a\","));
}

#[test]
fn a_slow_reader_is_told_how_much_it_lost() {
    let events = Events::default();
    let mut slow = events.reader();
    for number in 0..REMEMBERED + 7 {
        held(&events, &format!("a{number}"));
    }
    let text = slow.lines();
    let mut lines = text.lines();
    assert_eq!(serde_json::from_str::<Lost>(lines.next().unwrap()).unwrap(), Lost { lost: 7 });
    assert_eq!(serde_json::from_str::<Happening>(lines.next().unwrap()).unwrap().number, 8);
    assert_eq!(lines.count(), REMEMBERED - 1);
    assert_eq!(slow.lines(), "");
    assert_eq!(events.reader().lines().lines().count(), REMEMBERED);
}

#[test]
fn a_run_that_wrote_counts_as_a_change() {
    let done = |attributes| RunEnd::Done { changed: false, text: String::new(), attributes };
    assert!(has_changed(&done(vec![(WROTE.into(), "true".into())])));
    assert!(!has_changed(&done(Vec::new())));
}

#[test]
fn untrusted_text_is_truncated() {
    let events = Events::default();
    let note = |reason: String| {
        let app = AppName::new("www").unwrap();
        events.note(&Notice::Health { app, state: AppState::Down, reason }, Wall(0));
    };
    note("é".repeat(10_000));
    let happening: Happening = serde_json::from_str(&events.reader().lines()).unwrap();
    assert_eq!(happening.text.unwrap(), "é".repeat(510) + "…", "of a KiB, as the handler contract promises");
    assert_eq!((happening.kind.as_str(), happening.state.as_deref()), ("checked", Some("down")));

    // The buffer is limited in bytes as well as in events.
    (0..REMEMBERED).for_each(|_| note("é".repeat(10_000)));
    assert_eq!(events.reader().lines().lines().count(), REMEMBERED);
    (0..REMEMBERED).for_each(|_| note("\0".repeat(10_000)));
    let text = events.reader().lines();
    assert!(text.len() <= ROOM && text.len() > ROOM / 2, "{} bytes", text.len());
}
