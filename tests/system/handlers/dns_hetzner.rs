//! The built `dns-hetzner` across the tries of one delivery. Its first tries are in `handlers-wasm/dns-hetzner/cases.toml`.

use std::sync::{Arc, Mutex};

use picored::handler::Limits;
use picored_core::config::Handler;
use picored_core::types::event::RunEnd;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::support::{cluster, event, grant, guest, handler, host};
use serde_json::{Value, json};

/// Runs a second try against a zone that already lists the right address, while action 7 is still applying it and later
/// ends with `status`. Returns the end of the run and the actions that it polled.
async fn second_try(status: &'static str) -> (RunEnd, Vec<u64>) {
    let polled = Arc::<Mutex<Vec<u64>>>::default();
    let seen = polled.clone();
    let api = Recorder::start(move |request| {
        response(200, "", &answer(path(request), status, &mut seen.lock().unwrap()).to_string())
    });
    let origin = api.origin();
    let config = [("api", origin.as_str()), ("zone", "example.org"), ("record", "www")];
    let config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let http = vec![grant(&origin, &["GET"], &["/zones/example.org/rrsets", "/zones/actions"], &["127.0.0.1/32"])];
    let loaded =
        host(Limits::default()).load(&Handler { config, http, ..handler(guest("dns-hetzner")) }).await.unwrap();
    let end = loaded.run(event(), 2, cluster(&["192.0.2.1"], &["192.0.2.2"])).await;
    (end, polled.lock().unwrap().clone())
}

fn answer(path: &str, status: &str, polled: &mut Vec<u64>) -> Value {
    let running =
        |id: u64, zone: u64| json!({ "id": id, "status": "running", "resources": [{ "id": zone, "type": "zone" }] });
    match path.rsplit('/').next().unwrap() {
        "rrsets" => {
            let set =
                json!({ "name": "www", "type": "A", "ttl": 60, "zone": 42, "records": [{ "value": "192.0.2.1" }] });
            json!({ "rrsets": [set], "meta": { "pagination": { "next_page": null } } })
        }
        "actions" => json!({ "actions": [running(8, 43), running(7, 42)] }),
        id => {
            let id = id.parse().unwrap();
            polled.push(id);
            json!({ "action": { "id": id, "status": if polled.len() < 2 { "running" } else { status } } })
        }
    }
}

#[tokio::test]
async fn retry_confirms_the_record_only_after_the_running_action_of_its_zone() {
    let (end, polled) = second_try("success").await;
    assert!(matches!(end, RunEnd::Done { changed: false, .. }), "{end:?}");
    assert_eq!(polled, [7, 7]);
    let (end, _) = second_try("error").await;
    assert_eq!(end, RunEnd::Retry("Hetzner did not carry out the change: status error".into()));
}
