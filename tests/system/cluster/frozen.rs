//! The frozen handlers for PowerDNS are publishers in a real daemon, and fail over. `tests/system/handlers/frozen.rs` has
//! the roles and the cases of all frozen handlers.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

use picored::demo::zone::absolute;
use picored::handler::Limits;
use picored_testkit::script_engine::NODE_KEY;
use picored_testkit::site::Site;
use picored_testkit::support::{handler, host_with};
use picored_testkit::website::Website;
use picored_testkit::{paths, warm_cache};

use super::record::{APP, KEY, provider};

const FROZEN: [&str; 3] = [
    "tests/fixtures/contracts/0.1.0/rust.wasm",
    "tests/fixtures/contracts/0.1.2/javascript.wasm",
    "wit/frozen/0.1.4/dns-powerdns-js.wasm",
];

#[tokio::test]
async fn frozen_dns_handlers_are_publishers_and_fail_over() {
    let (site, (zone, api), cache) = (Site::cold(), provider().await, paths::cache().join("frozen-cluster-code"));
    let host = host_with(&cache, paths::picored(), NODE_KEY, Limits::default());
    let ((first, _), (second, is_up)) = (Website::switched().await, Website::switched().await);
    let mut setup = site.setup("n1", "127.0.0.1:0").app(&first, "192.0.2.1", APP);
    let mut records = Vec::new();
    for (number, frozen) in FROZEN.iter().enumerate() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(frozen);
        host.load(&handler(file.clone())).await.unwrap();
        let name = format!("frozen{number}");
        let record = format!("{name}.example.org.");
        let mut keys = format!(
            "config = {{ api = '{api}', zone = 'example.org.', record = '{record}' }}\n[[handler.http]]\nallow = '{api}'\n\
             methods = ['GET', 'PATCH']\nallow_private = ['127.0.0.1/32']\nauth = {{ header = 'X-API-Key', secret = 'pdns' }}"
        );
        if records.is_empty() {
            keys += &format!("\n[secrets]\npdns = {{ file = {:?} }}", site.write_private("pdns.key", KEY));
        }
        setup = setup.handler(&name, &file, &keys);
        records.push(absolute(&record).unwrap());
    }
    warm_cache::create_empty_state_dir(&setup.state_dir);
    for entry in fs::read_dir(&cache).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_file()) {
        fs::copy(entry.path(), setup.state_dir.join("cache").join(entry.file_name())).unwrap();
    }
    let node = site.start(&setup);
    let _other = site.start(&site.setup("n2", "127.0.0.1:0").seed(node.address().await).app(&second, "192.0.2.2", APP));
    let all_hold = async |what: &str, addresses: &[&str]| {
        let wanted: BTreeSet<_> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let mut contents = zone.subscribe();
        let reached = contents.wait_for(|contents| records.iter().all(|name| contents.addresses(name) == wanted));
        site.until(what, reached).await.unwrap();
    };
    all_hold("both are published", &["192.0.2.1", "192.0.2.2"]).await;
    is_up.store(false, Ordering::SeqCst);
    all_hold("the failed one is out", &["192.0.2.1"]).await;
    let roles =
        node.shows("the roles", |it| Some(Vec::from_iter(it.handlers.iter().map(|it| it.role.publishes)))).await;
    assert_eq!(roles, vec![true; records.len()]);
}
