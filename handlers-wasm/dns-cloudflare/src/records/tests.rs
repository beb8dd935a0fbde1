//! Records as Cloudflare lists them, and the batch that must follow.

use picored_handler::bindings::picored::handler::cluster::{Endpoint, EndpointSet};
use serde_json::{Value, json};

use super::*;

const AUTOMATIC: u32 = 1;

fn wanted(published: &[&str], claimed: &[&str]) -> Wanted {
    let endpoint = |address: &&str| Endpoint {
        member: "web".to_string(),
        address: address.to_string(),
        port: 80,
        attributes: Vec::new(),
    };
    Wanted::from_endpoints(&EndpointSet {
        revision: "1".to_string(),
        endpoints: published.iter().map(endpoint).collect(),
        attributes: claimed.iter().map(|address| ("claimed".to_string(), address.to_string())).collect(),
    })
    .unwrap()
}

fn entry(id: &str, kind: &str, content: &str, ttl: u32, proxied: bool) -> Entry {
    serde_json::from_value(json!({
        "id": id, "name": "www.example.org", "type": kind, "content": content, "ttl": ttl, "proxied": proxied,
        "proxiable": true, "comment": null, "tags": [], "meta": {}, "settings": {},
    }))
    .unwrap()
}

/// The batch (null if there is none) and its description.
fn update(found: &[Entry], wanted: &Wanted, proxied: Option<bool>) -> (Value, String) {
    update_for(Extent::Whole, found, wanted, proxied)
}

fn update_for(extent: Extent, found: &[Entry], wanted: &Wanted, proxied: Option<bool>) -> (Value, String) {
    let update = compare("www.example.org.", found, wanted, Settings { ttl: 60, proxied }, extent).unwrap();
    (update.change.map_or(Value::Null, |batch| serde_json::to_value(batch).unwrap()), update.text)
}

fn post(kind: &str, content: &str, ttl: u32, proxied: bool) -> Value {
    json!({ "name": "www.example.org", "type": kind, "content": content, "ttl": ttl, "proxied": proxied })
}

#[test]
fn missing_name_is_created() {
    let (batch, text) = update(&[], &wanted(&["192.0.2.1", "2001:db8::1"], &[]), None);
    let posts = json!([post("A", "192.0.2.1", 60, false), post("AAAA", "2001:db8::1", 60, false)]);
    assert_eq!(batch, json!({ "posts": posts }));
    assert_eq!(text, "www.example.org A: 192.0.2.1 (added 192.0.2.1), AAAA: 2001:db8::1 (added 2001:db8::1)");
}

#[test]
fn correct_record_needs_no_request() {
    let found = [entry("a", "A", "192.0.2.1", 60, false), entry("b", "AAAA", "2001:DB8:0::1", 60, false)];
    let (batch, text) = update(&found, &wanted(&["192.0.2.1", "2001:db8::1"], &[]), None);
    assert_eq!(batch, Value::Null);
    assert_eq!(text, "www.example.org A: 192.0.2.1 (unchanged), AAAA: 2001:db8::1 (unchanged)");
}

#[test]
fn dead_address_is_removed_and_foreign_address_stays() {
    let found = [
        entry("a", "A", "192.0.2.1", 60, false),
        entry("b", "A", "192.0.2.3", 60, false),
        entry("c", "A", "198.51.100.9", 300, false),
        entry("d", "AAAA", "2001:db8::9", 300, false),
        entry("e", "TXT", "\"192.0.2.3\"", 300, false),
    ];
    let (batch, text) = update(&found, &wanted(&["192.0.2.1"], &["192.0.2.1", "192.0.2.3"]), None);
    assert_eq!(batch, json!({ "deletes": [{ "id": "b" }], "patches": [{ "id": "a", "ttl": 60 }] }));
    assert_eq!(text, "www.example.org A: 192.0.2.1 (removed 192.0.2.3; kept foreign 198.51.100.9)");
}

#[test]
fn removed_record_is_reused_for_an_added_address() {
    let found = [entry("a", "A", "192.0.2.1", 60, false), entry("b", "A", "192.0.2.2", 60, false)];
    let claimed = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    let (batch, text) = update(&found, &wanted(&["192.0.2.3"], &claimed), None);
    let patch = json!({ "id": "a", "content": "192.0.2.3", "ttl": 60, "proxied": false });
    assert_eq!(batch, json!({ "deletes": [{ "id": "b" }], "patches": [patch] }));
    assert_eq!(text, "www.example.org A: 192.0.2.3 (added 192.0.2.3; removed 192.0.2.1 192.0.2.2)");

    let (batch, _) = update(&found[..1], &wanted(&["192.0.2.2", "192.0.2.3"], &claimed), None);
    let patch = json!({ "id": "a", "content": "192.0.2.2", "ttl": 60, "proxied": false });
    assert_eq!(batch, json!({ "patches": [patch], "posts": [post("A", "192.0.2.3", 60, false)] }));
}

#[test]
fn last_address_of_one_family_is_removed() {
    let found = [entry("a", "A", "192.0.2.1", 60, false), entry("b", "AAAA", "2001:db8::1", 60, false)];
    let (batch, text) = update(&found, &wanted(&["192.0.2.1"], &["192.0.2.1", "2001:db8::1"]), None);
    assert_eq!(batch, json!({ "deletes": [{ "id": "b" }] }));
    assert_eq!(text, "www.example.org A: 192.0.2.1 (unchanged), AAAA: none (removed 2001:db8::1)");
}

#[test]
fn ttl_and_proxying_are_set_only_on_own_records() {
    let found = [entry("a", "A", "192.0.2.1", 300, false), entry("b", "A", "198.51.100.9", 300, false)];
    let ours = wanted(&["192.0.2.1"], &["192.0.2.1"]);
    let (batch, text) = update(&found, &ours, None);
    assert_eq!(batch, json!({ "patches": [{ "id": "a", "ttl": 60, "proxied": false }] }));
    let words = "A: 192.0.2.1 (kept foreign 198.51.100.9; set ttl or proxying of 192.0.2.1)";
    assert_eq!(text, format!("www.example.org {words}"));
    let (batch, _) = update(&found, &ours, Some(true));
    assert_eq!(batch, json!({ "patches": [{ "id": "a", "ttl": AUTOMATIC, "proxied": true }] }));
}

#[test]
fn proxied_record_stays_proxied_and_new_records_follow_it() {
    let found = [entry("a", "A", "192.0.2.1", AUTOMATIC, true), entry("b", "A", "192.0.2.2", AUTOMATIC, true)];
    let claimed = ["192.0.2.1", "192.0.2.2", "192.0.2.3", "2001:db8::1"];
    assert_eq!(update(&found, &wanted(&["192.0.2.1", "192.0.2.2"], &claimed), None).0, Value::Null);
    let (batch, _) = update(&found, &wanted(&["192.0.2.1", "192.0.2.3", "2001:db8::1"], &claimed), None);
    let patch = json!({ "id": "b", "content": "192.0.2.3", "ttl": AUTOMATIC, "proxied": true });
    assert_eq!(batch, json!({ "patches": [patch], "posts": [post("AAAA", "2001:db8::1", AUTOMATIC, true)] }));
    let (batch, _) = update(&found[..1], &wanted(&["192.0.2.1"], &claimed), Some(false));
    assert_eq!(batch, json!({ "patches": [{ "id": "a", "ttl": 60, "proxied": false }] }));
}

#[test]
fn cname_prevents_writes() {
    let found = [entry("a", "CNAME", "site.example.net", 300, true)];
    let settings = Settings { ttl: 60, proxied: None };
    let failure =
        compare("www.example.org.", &found, &wanted(&["192.0.2.1"], &[]), settings, Extent::Whole).unwrap_err();
    let Failure::Permanent(reason) = failure else { panic!("retried") };
    let words = "`www.example.org` is a CNAME for `site.example.net`, so it cannot have addresses";
    assert_eq!(reason, format!("{words}: publish its target instead, or replace it at Cloudflare in one step"));
}

#[test]
fn unparsable_record_is_not_overwritten() {
    let found = [entry("a", "A", "nonsense", 300, true)];
    let settings = Settings { ttl: 60, proxied: None };
    let failure =
        compare("www.example.org.", &found, &wanted(&["192.0.2.1"], &[]), settings, Extent::Whole).unwrap_err();
    let Failure::Permanent(reason) = failure else { panic!("retried") };
    assert_eq!(reason, "`nonsense` is not a valid address for type A: fix the record first");
}

#[test]
fn batch_lists_the_addresses_that_it_writes() {
    let found = [entry("a", "A", "192.0.2.1", 60, false), entry("b", "A", "192.0.2.9", 300, false)];
    let wanted = wanted(&["192.0.2.2", "192.0.2.9", "2001:db8::1"], &["192.0.2.1"]);
    let settings = Settings { ttl: 60, proxied: None };
    let batch = compare("www.example.org.", &found, &wanted, settings, Extent::Whole).unwrap().change;
    let addresses: Vec<_> = batch.unwrap().addresses().map(|address| address.to_string()).collect();
    assert_eq!(addresses, ["192.0.2.2", "2001:db8::1"]);
}

#[test]
fn address_only_change_keeps_all_settings() {
    let found = [entry("a", "A", "192.0.2.1", 300, true), entry("b", "A", "192.0.2.2", 300, true)];
    let claimed = ["192.0.2.1", "192.0.2.2"];
    let addresses = |wanted: &Wanted| update_for(Extent::Addresses, &found, wanted, Some(false)).0;
    assert_eq!(
        addresses(&wanted(&["192.0.2.1"], &claimed)),
        json!({ "deletes": [{ "id": "b" }], "patches": [{ "id": "a", "ttl": 300 }] })
    );
    let patch = json!({ "id": "b", "content": "192.0.2.3" });
    let posts = [post("AAAA", "2001:db8::1", 300, true)];
    let moved = wanted(&["192.0.2.1", "192.0.2.3", "2001:db8::1"], &claimed);
    assert_eq!(addresses(&moved), json!({ "patches": [patch], "posts": posts }));
    assert_eq!(addresses(&wanted(&claimed, &claimed)), Value::Null);
}

#[test]
fn new_record_gets_only_the_details_that_all_others_share() {
    let detailed = |id: &str, content| Entry {
        comment: Some(id.to_string()),
        tags: Some(vec![format!("host:{id}"), "team:web".to_string()]),
        settings: Some(json!({ "ipv4_only": id == "a" })),
        ..entry(id, "A", content, 60, false)
    };
    let found = [entry("t", "TXT", "text", 60, false), detailed("a", "192.0.2.1"), detailed("b", "192.0.2.2")];
    let wanted = wanted(&["192.0.2.1", "192.0.2.2", "192.0.2.3"], &[]);

    let mut expected = post("A", "192.0.2.3", 60, false);
    let after_refusal = update_for(Extent::Addresses, &found, &wanted, None).0;
    assert_eq!(after_refusal, json!({ "posts": [expected] }));

    expected["tags"] = json!(["team:web"]);
    assert_eq!(update(&found, &wanted, None).0, json!({ "posts": [expected] }));
}
