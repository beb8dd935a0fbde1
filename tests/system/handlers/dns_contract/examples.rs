//! Checks the script template and the example handlers with two writers, against imitations of their APIs.
//!
//! The SDK for scripts corrects no TTL, so the rest of the contract does not apply. `sets` has the example for Google.

use serde_json::{Value, json};

use super::http::{Answer, Api, Request, against, items, seconds, text};
use super::records::{CLOUDFLARE_ZONE, Fields, cloudflare_api, delete, id};
use super::sets::powerdns_api;
use super::writer::{NAME, Writers};
use super::zone::{Record, Refused, Zone, full, relative};
use super::{TTL, anchor, two_writers};

pub(super) const CLOUDFLARE: &str = "examples/dns-cloudflare-ts/dns-cloudflare-ts.wasm";
pub(super) const NETCUP: &str = "examples/dns-netcup/dns-netcup.js";

#[tokio::test]
async fn script_template() {
    check_with_ids("handlers-wasm/starters/script/dns/notify.js", &[], template_api).await;
}

#[tokio::test]
async fn ionos() {
    check_with_ids("examples/dns-ionos/dns-ionos.js", &[("zone_id", "z1")], ionos_api).await;
}

#[tokio::test]
async fn netcup() {
    check_with_ids(NETCUP, &[("customer", "12345")], netcup_api).await;
}

#[tokio::test]
async fn godaddy() {
    against("examples/dns-godaddy/dns-godaddy.js", &[], godaddy_api, async |host, loaded, provider| {
        let mut writers = Writers::load(host, loaded, provider).await;
        two_writers::check_short_situations(&mut writers).await;

        if wants_all_situations() {
            two_writers::check(&mut writers).await;
        }
    })
    .await;
}

/// The committed components, or else the one that `.ci/long` has just built and names in `PICORED_EXAMPLE`.
#[tokio::test]
async fn components() {
    let Ok(path) = std::env::var("PICORED_EXAMPLE") else {
        for name in ["dns-powerdns-c", "dns-powerdns-js"] {
            check_component(&format!("examples/{name}/dist/{name}.wasm"), &[], powerdns_api).await;
        }
        return;
    };

    if path == CLOUDFLARE {
        check_component(&path, &[("zone_id", CLOUDFLARE_ZONE)], cloudflare_api).await;
    } else {
        check_component(&path, &[], powerdns_api).await;
    }
}

async fn check_component(path: &str, more: &[(&str, &str)], api: Api) {
    against(path, more, api, async |host, loaded, provider| {
        let mut writers = Writers::load_with_record(host, loaded, provider, &full(NAME)).await;
        two_writers::check(&mut writers).await;
    })
    .await;
}

async fn check_with_ids(script: &str, more: &[(&str, &str)], api: Api) {
    against(script, more, api, async |host, loaded, provider| {
        let mut writers = Writers::load(host, loaded, provider).await;
        two_writers::check_short_situations(&mut writers).await;

        // netcup has one command for all writes.
        let can_forbid_edits = script != NETCUP;
        anchor::check_failovers(&writers, can_forbid_edits).await;

        if wants_all_situations() {
            two_writers::check(&mut writers).await;
            two_writers::check_with_ids(&mut writers).await;
        }
    })
    .await;
}

/// A script lists after each write, so the longer situations take far more runs. `.ci/long js` sets this.
fn wants_all_situations() -> bool {
    std::env::var_os("PICORED_ALL_SITUATIONS").is_some()
}

fn template_api(zone: &mut Zone, request: &Request) -> Answer {
    const FIELDS: Fields = Fields { name: "name", kind: "type", value: "content", ttl: "ttl", apex: "@" };
    match (request.method.as_str(), &request.below("/zones/example.org/records")[..]) {
        ("GET", []) => Ok(json!({ "records": zone.records.iter().map(|it| FIELDS.show(it)).collect::<Value>() })),
        ("POST", []) => FIELDS.add(zone, request),
        ("PATCH", [record]) => FIELDS.edit(zone, record, request),
        ("DELETE", [record]) => delete(zone, record),
        _ => request.unknown(),
    }
}

fn ionos_api(zone: &mut Zone, request: &Request) -> Answer {
    let show = |it: &Record| json!({ "id": it.id.to_string(), "name": full(&it.name), "type": it.kind, "content": it.value, "ttl": it.ttl });
    let body = &request.json;
    match (request.method.as_str(), &request.below("/v1/zones/z1")[..]) {
        ("GET", []) => {
            let name = relative(request.query("recordName").unwrap());
            Ok(json!({ "records": zone.records.iter().filter(|it| it.name == name).map(show).collect::<Value>() }))
        }
        ("POST", ["records"]) => {
            for it in items(body) {
                zone.add(
                    relative(text(&it["name"])),
                    text(&it["type"]),
                    text(&it["content"]),
                    seconds(&it["ttl"]).unwrap(),
                )?;
            }
            Ok(Value::Null)
        }
        ("PUT", ["records", record]) => {
            Ok(show(&zone.edit(id(record), body["content"].as_str(), seconds(&body["ttl"]))?))
        }
        ("DELETE", ["records", record]) => delete(zone, record),
        _ => request.unknown(),
    }
}

fn netcup_api(zone: &mut Zone, request: &Request) -> Answer {
    let show =
        |it: &Record| json!({ "id": it.id.to_string(), "hostname": it.name, "type": it.kind, "destination": it.value });
    let data = match text(&request.json["action"]) {
        "login" => json!({ "apisessionid": "session" }),
        "infoDnsZone" => json!({ "ttl": TTL.to_string() }),
        "infoDnsRecords" => json!({ "dnsrecords": zone.records.iter().map(show).collect::<Value>() }),
        "updateDnsRecords" => {
            for record in items(&request.json["param"]["dnsrecordset"]["dnsrecords"]) {
                netcup_update(zone, record)?;
            }
            Value::Null
        }
        _ => request.unknown(),
    };
    Ok(json!({ "status": "success", "responsedata": data }))
}

fn netcup_update(zone: &mut Zone, record: &Value) -> Result<(), Refused> {
    let address = text(&record["destination"]);
    match record["id"].as_str().map(id) {
        None => zone.add(text(&record["hostname"]), text(&record["type"]), address, TTL).map(drop),
        Some(id) if record["deleterecord"] == true => zone.delete(id),
        Some(id) => zone.edit(id, Some(address), None).map(drop),
    }
}

fn godaddy_api(zone: &mut Zone, request: &Request) -> Answer {
    match (request.method.as_str(), &request.below("/v1/domains/example.org/records")[..]) {
        ("GET", [kind, name]) => {
            let set = zone.records.iter().filter(|it| it.name == *name && it.kind == *kind);
            return Ok(set.map(|it| json!({ "name": it.name, "data": it.value, "ttl": it.ttl })).collect());
        }
        ("PATCH", []) => {
            for it in items(&request.json) {
                zone.add(text(&it["name"]), text(&it["type"]), text(&it["data"]), seconds(&it["ttl"]).unwrap())?;
            }
        }
        ("PUT", [kind, name]) => {
            let values: Vec<_> = items(&request.json).map(|it| text(&it["data"])).collect();
            zone.replace(name, kind, seconds(&request.json[0]["ttl"]).unwrap(), &values)?;
        }
        ("DELETE", [kind, name]) => {
            if !zone.records.iter().any(|it| it.name == *name && it.kind == *kind) {
                return Err(Refused::Missing);
            }
            zone.replace(name, kind, TTL, &[])?;
        }
        _ => request.unknown(),
    }
    Ok(Value::Null)
}
