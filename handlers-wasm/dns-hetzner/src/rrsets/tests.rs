//! Sets as Hetzner lists them, and the requests that must follow.

use picored_handler::record::Wanted;
use serde_json::{Value, json};

use super::*;

/// The paths and bodies of the requests that update `found`. The cluster has two addresses, one of them down.
fn sent(published: &[&str], found: &Value) -> Vec<(String, Value)> {
    let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    let wanted = Wanted::new(addresses(published), addresses(&["192.0.2.1", "192.0.2.2", "2001:db8::1"]));
    let target = Target { zone: "example.org.".into(), record: "www.example.org.".into(), ttl: 60, wanted };
    let found: Vec<Rrset> = serde_json::from_value(found.clone()).unwrap();
    let update = target.compare(&read(&target, &found).unwrap());
    let writes = update.changes.iter().flat_map(|plan| writes(&target, &found, plan));
    writes.map(|write| (write.path, serde_json::to_value(write.body).unwrap())).collect()
}

fn set(kind: &str, ttl: Option<u32>, records: &Value) -> Value {
    json!({ "id": format!("www/{kind}"), "name": "www", "type": kind, "ttl": ttl, "labels": {}, "records": records,
        "protection": { "change": false }, "zone": 42 })
}

#[test]
fn missing_set_is_created() {
    let body = json!({ "name": "www", "type": "A", "ttl": 60, "records": [{ "value": "192.0.2.1" }] });
    assert_eq!(sent(&["192.0.2.1"], &json!([])), [(String::new(), body)]);
}

#[test]
fn remaining_value_keeps_its_comment() {
    let records = json!([
        { "value": "192.0.2.1", "comment": "rack 1" }, { "value": "192.0.2.2", "comment": "rack 2" },
        { "value": "198.51.100.9", "comment": null },
    ]);
    let kept = json!([{ "value": "192.0.2.1", "comment": "rack 1" }, { "value": "198.51.100.9" }]);
    let expected = ("/www/A/actions/set_records".to_string(), json!({ "records": kept }));
    assert_eq!(sent(&["192.0.2.1"], &json!([set("A", Some(60), &records)])), [expected]);
}

#[test]
fn ttl_is_set_in_a_separate_request_after_the_values() {
    let change = ("/www/A/actions/change_ttl".to_string(), json!({ "ttl": 60 }));
    let found = json!([set("A", None, &json!([{ "value": "192.0.2.1" }]))]);
    assert_eq!(sent(&["192.0.2.1"], &found), std::slice::from_ref(&change), "the set had the zone's TTL");
    let set_records = ("/www/A/actions/set_records".to_string(), json!({ "records": [{ "value": "192.0.2.2" }] }));
    let found = json!([set("A", Some(300), &json!([{ "value": "192.0.2.1" }]))]);
    assert_eq!(sent(&["192.0.2.2"], &found), [set_records, change]);
}

#[test]
fn obsolete_set_loses_only_the_values_that_were_read() {
    let found = json!([
        set("A", Some(60), &json!([{ "value": "192.0.2.1" }])),
        set("AAAA", Some(60), &json!([{ "value": "2001:db8::1", "comment": "rack 1" }])),
    ]);
    let records = json!({ "records": [{ "value": "2001:db8::1" }] });
    assert_eq!(sent(&["192.0.2.1"], &found), [("/www/AAAA/actions/remove_records".to_string(), records)]);
}

#[test]
fn apex_and_wildcard_have_relative_names() {
    let named = |record: &str| {
        let wanted = Wanted::new(Default::default(), Default::default());
        relative(&Target { zone: "example.org.".into(), record: record.into(), ttl: 60, wanted }).to_string()
    };
    assert_eq!([named("example.org."), named("*.example.org.")], ["@", "*"]);
}
