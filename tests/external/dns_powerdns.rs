//! `dns-powerdns` against Debian's PowerDNS, and all tests of the component in Python. That one is too large to be
//! committed: `PICORED_PYTHON_GUEST` names its file.

use picored_testkit::powerdns::Kind;
use picored_testkit::powerdns_suite::{Component, Scene, component_tests, server_tests};
use serde_json::json;

component_tests!(python, Python);
server_tests!(python_at_embedded, Python, Embedded);

server_tests!(rust_at_debian, Rust, Debian);
server_tests!(javascript_at_debian, JavaScript, Debian);
server_tests!(c_at_debian, C, Debian);
server_tests!(python_at_debian, Python, Debian);

#[tokio::test]
async fn a_primary_whose_serial_stands_still_is_told_and_what_notifies_its_secondaries() {
    let scene = Scene::new((Component::Rust, Kind::Debian)).await;
    scene.server.set(&json!({ "kind": "Master", "soa_edit_api": "" })).await;
    let (changed, text) = scene.publish(&["192.0.2.1"], &[]).await;
    assert!(changed && text.contains("`pdnsutil set-meta example.org SOA-EDIT-API DEFAULT`"), "{text}");
    assert!(text.ends_with("add \"PUT\" to the methods of the handler's grant"), "{text}");
    scene.server.set(&json!({ "soa_edit_api": "DEFAULT" })).await;
    let (changed, text) = scene.publish(&["192.0.2.2"], &["192.0.2.1"]).await;
    assert!(changed && !text.contains("pdnsutil"), "{text}");
}
