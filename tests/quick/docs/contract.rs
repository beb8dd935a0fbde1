//! The manual and `wit/handler.wit` name the same events, incidents, attributes and kinds of wants as the code.

use std::collections::BTreeSet;

use picored::handler::want_status;
use picored_core::permissions::wants::WantStatus;
use picored_core::types::event::{EventKind, INCIDENT_KINDS};

use super::assert_same;
use super::pages::{first_cells, page, sections, spans};
use crate::surface::config_with;

const WIT: &str = "wit/handler.wit";

/// The names in the first column of the tables under this heading.
fn table(name: &str, title: &str) -> BTreeSet<String> {
    first_cells(&sections(&page(name)).iter().find(|it| it.title == title).expect(title).text)
}

/// The comment of a field in the contract's interface `guest`, as one line.
fn comment(record: &str, field: &str) -> String {
    let wit = page(WIT);
    let guest = wit.split_once("interface guest {").unwrap().1;
    let before =
        guest.split_once(&format!("record {record} {{")).unwrap().1.split_once(&format!("\n    {field}:")).unwrap().0;
    let mut lines = Vec::from_iter(before.lines().rev().map_while(|line| line.trim().strip_prefix("///")));
    lines.reverse();
    lines.concat()
}

fn names(text: &str) -> BTreeSet<String> {
    spans(text).into_iter().map(ToOwned::to_owned).collect()
}

#[test]
fn the_events_of_handlers_are_those_of_the_code() {
    let real = EventKind::ALL.iter().map(|kind| kind.as_str().to_owned()).collect();
    assert_same("docs/handler-runs.md", "events", &table("docs/handler-runs.md", "The events"), &real);
    assert_same(WIT, "events", &names(&comment("event", "kind")), &real);
}

#[test]
fn the_incidents_are_those_of_the_code() {
    let kinds = table("docs/problems.md", "Incidents").into_iter().map(|it| it.split('/').next().unwrap().to_owned());
    assert_same("docs/problems.md", "incidents", &kinds.collect(), &INCIDENT_KINDS.map(ToOwned::to_owned).into());
}

#[test]
fn the_kinds_of_wants_are_the_same_everywhere() {
    let documented = table("docs/handler-contract.md", "What it may ask for");
    assert_same(WIT, "kinds of wants", &names(&comment("want", "kind")), &documented);
    let section = config_with("handler", "").unwrap().handlers.remove(0);
    let is_known = |kind: &str| !matches!(want_status(kind, "default", &section), WantStatus::Unknown(why) if why.contains("of this kind"));
    assert_eq!(documented.iter().find(|kind| !is_known(kind)), None);
    assert!(!is_known("socket"));
}

#[test]
fn the_attributes_of_the_manual_are_in_the_contract() {
    let description = names(&comment("description", "attributes"));
    let documented = table("docs/handler-contract.md", "Attributes");
    assert_eq!(documented.difference(&description).next(), None);
    let mut event = names(&comment("event", "attributes"));
    event.extend(["id", "kind", "app", "member", "time", "attempt", "attributes"].map(ToOwned::to_owned));
    assert_eq!(table("docs/handler-runs.md", "The fields of an event").difference(&event).next(), None);
}
