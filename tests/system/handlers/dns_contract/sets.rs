//! Imitations of the APIs that replace record sets.

use serde_json::{Value, json};

use super::Writes::{OneForAll, OneForEachName};
use super::http::{Answer, Request, decoded, fulfils, items, seconds, text};
use super::zone::{Refused, Zone, full, relative};

#[tokio::test]
async fn desec() {
    fulfils("dns-desec", &[], OneForAll, desec_api).await;
}

#[tokio::test]
async fn plain_program() {
    fulfils("fixtures/plain-dns", &[], OneForEachName, desec_api).await;
}

fn desec_api(zone: &mut Zone, request: &Request) -> Answer {
    match (request.method.as_str(), &request.below("/domains/example.org/rrsets/")[..]) {
        ("GET", []) => {
            let names = zone.names().into_iter().filter(|name| request.query("subname").is_none_or(|it| it == *name));
            let sets = names.flat_map(|name| {
                let show =
                    move |(kind, ttl, values)| json!({ "subname": name, "type": kind, "ttl": ttl, "records": values });
                zone.sets(name).into_iter().map(show)
            });
            Ok(sets.collect())
        }
        ("PATCH", []) => {
            for set in items(&request.json) {
                let values: Vec<_> = items(&set["records"]).map(text).collect();
                zone.replace(text(&set["subname"]), text(&set["type"]), seconds(&set["ttl"]).unwrap(), &values)?;
            }
            Ok(json!([]))
        }
        _ => request.unknown(),
    }
}

#[tokio::test]
async fn gandi() {
    fulfils("dns-gandi", &[], OneForEachName, |zone, request| {
        match (request.method.as_str(), &request.below("/domains/example.org/records")[..]) {
            ("GET", []) => {
                let sets = zone.names().into_iter().flat_map(|name| {
                    zone.sets(name).into_iter().map(move |(kind, ttl, values)| {
                        json!({ "rrset_name": with_at(name), "rrset_type": kind, "rrset_ttl": ttl, "rrset_values": values })
                    })
                });
                Ok(sets.collect())
            }
            ("PUT" | "DELETE", [name, kind]) => {
                let values: Vec<_> = items(&request.json["rrset_values"]).map(text).collect();
                assert_eq!(values.is_empty(), request.method == "DELETE");
                if values.is_empty() && set(zone, without_at(&decoded(name)), kind).is_none() {
                    return Err(Refused::Missing);
                }
                let ttl = seconds(&request.json["rrset_ttl"]).unwrap_or_default();
                zone.replace(without_at(&decoded(name)), kind, ttl, &values).map(|()| Value::Null)
            }
            _ => request.unknown(),
        }
    })
    .await;
}

/// A change is atomic, and a deletion must repeat the set exactly. A page has one set.
#[tokio::test]
async fn google() {
    let config = [("project", "p1"), ("managed_zone", "example-org")];
    fulfils("examples/dns-google/handler.js", &config, OneForAll, |zone, request| {
        match (request.method.as_str(), &request.below("/dns/v1/projects/p1/managedZones/example-org")[..]) {
            ("GET", ["rrsets"]) => {
                let name = request.query("name").unwrap();
                let sets = zone.sets(relative(name));
                let index = request.query("pageToken").map_or(0, |token| token.parse().unwrap());
                let page = sets
                    .get(index)
                    .map(|(kind, ttl, values)| json!([{ "name": name, "type": kind, "ttl": ttl, "rrdatas": values }]));
                let next = (index + 1 < sets.len()).then(|| (index + 1).to_string());
                Ok(json!({ "rrsets": page, "nextPageToken": next }))
            }
            ("POST", ["changes"]) => {
                for (key, is_deletion) in [("deletions", true), ("additions", false)] {
                    for sent in items(&request.json[key]) {
                        let (name, kind) = (relative(text(&sent["name"])), text(&sent["type"]));
                        let (ttl, values): (_, Vec<_>) =
                            (seconds(&sent["ttl"]).unwrap(), items(&sent["rrdatas"]).map(text).collect());
                        let whole = (ttl, values.iter().map(ToString::to_string).collect());
                        require(zone, name, kind, is_deletion.then_some(whole))?;
                        zone.replace(name, kind, ttl, if is_deletion { &[] } else { &values })?;
                    }
                }
                Ok(json!({ "status": "pending" }))
            }
            _ => request.unknown(),
        }
    })
    .await;
}

/// Its actions finish at once. It does not decode the name in a path.
#[tokio::test]
async fn hetzner() {
    fulfils("dns-hetzner", &[], OneForEachName, |zone, request| {
        let sent: Vec<_> = items(&request.json["records"]).map(|record| text(&record["value"])).collect();
        let ttl = seconds(&request.json["ttl"]);
        match (request.method.as_str(), &request.below("/zones/example.org/rrsets")[..]) {
            ("GET", []) => {
                let name = request.query("name").unwrap();
                let sets = zone.sets(without_at(name)).into_iter().map(|(kind, ttl, values)| {
                    let records: Value = values.iter().map(|value| json!({ "value": value })).collect();
                    json!({ "name": name, "type": kind, "ttl": ttl, "records": records })
                });
                let (page, next) = request.page("page", sets);
                return Ok(json!({ "rrsets": page, "meta": { "pagination": { "next_page": next } } }));
            }
            ("POST", []) => {
                let (name, kind) = (without_at(text(&request.json["name"])), text(&request.json["type"]));
                require(zone, name, kind, None)?;
                zone.replace(name, kind, ttl.unwrap(), &sent)?;
            }
            ("POST", [name, kind, "actions", action]) => {
                let name = without_at(name);
                let (old_ttl, old) = set(zone, name, kind).ok_or(Refused::Missing)?;
                let values = match *action {
                    "set_records" => sent,
                    "remove_records" => old.iter().map(String::as_str).filter(|it| !sent.contains(it)).collect(),
                    "change_ttl" => old.iter().map(String::as_str).collect(),
                    _ => request.unknown(),
                };
                zone.replace(name, kind, ttl.unwrap_or(old_ttl), &values)?;
            }
            _ => request.unknown(),
        }
        Ok(json!({ "action": { "id": 1, "status": "success" } }))
    })
    .await;
}

#[tokio::test]
async fn powerdns() {
    fulfils("dns-powerdns", &[], OneForAll, powerdns_api).await;
}

pub(super) fn powerdns_api(zone: &mut Zone, request: &Request) -> Answer {
    match (request.method.as_str(), &request.below("/api/v1/servers/localhost/zones/example.org.")[..]) {
        ("GET", []) => {
            let sets = zone.names().into_iter().flat_map(|name| {
                zone.sets(name).into_iter().map(move |(kind, ttl, values)| {
                    let records: Value = values.iter().map(|value| json!({ "content": value })).collect();
                    json!({ "name": full(name) + ".", "type": kind, "ttl": ttl, "records": records })
                })
            });
            Ok(json!({ "name": "example.org.", "rrsets": sets.collect::<Value>() }))
        }
        ("PATCH", []) => {
            for set in items(&request.json["rrsets"]) {
                let values: Vec<_> = items(&set["records"]).map(|record| text(&record["content"])).collect();
                let ttl = seconds(&set["ttl"]).unwrap_or_default();
                zone.replace(relative(text(&set["name"])), text(&set["type"]), ttl, &values)?;
            }
            Ok(Value::Null)
        }
        _ => request.unknown(),
    }
}

/// A deletion must repeat the set exactly, and the listing escapes the wildcard.
#[tokio::test]
async fn route53() {
    fulfils("dns-route53", &[("zone_id", "Z1")], OneForAll, |zone, request| {
        match (request.method.as_str(), &request.below("/2013-04-01/hostedzone/Z1/rrset")[..]) {
            ("GET", []) => {
                let name = request.query("name").unwrap();
                let sets = zone.sets(relative(name)).into_iter().map(|(kind, ttl, values)| {
                    let records = values.iter().map(|value| element("ResourceRecord", &element("Value", value)));
                    let parts = [
                        element("Name", &name.replace('*', "\\052")),
                        element("Type", kind),
                        element("TTL", &ttl.to_string()),
                        element("ResourceRecords", &records.collect::<String>()),
                    ];
                    element("ResourceRecordSet", &parts.concat())
                });
                let page = element("ResourceRecordSets", &sets.collect::<String>()) + &element("IsTruncated", "false");
                Ok(element("ListResourceRecordSetsResponse", &page).into())
            }
            ("POST", []) => {
                for change in contents(&request.text, "Change") {
                    let [action, name, kind, ttl] = ["Action", "Name", "Type", "TTL"].map(|it| contents(change, it)[0]);
                    let (name, ttl, values) = (relative(name), ttl.parse().unwrap(), contents(change, "Value"));
                    let sent = (ttl, values.iter().map(ToString::to_string).collect());
                    require(zone, name, kind, (action == "DELETE").then_some(sent))?;
                    zone.replace(name, kind, ttl, if action == "DELETE" { &[] } else { &values })?;
                }
                Ok(element("ChangeResourceRecordSetsResponse", "").into())
            }
            _ => request.unknown(),
        }
    })
    .await;
}

/// The TTL and the values of a set.
fn set(zone: &Zone, name: &str, kind: &str) -> Option<(u32, Vec<String>)> {
    let (_, ttl, values) = zone.sets(name).into_iter().find(|set| set.0 == kind)?;
    Some((ttl, values.iter().map(ToString::to_string).collect()))
}

/// The precondition that a set is as `expected`, where `None` means that it does not exist.
fn require(zone: &Zone, name: &str, kind: &str, expected: Option<(u32, Vec<String>)>) -> Result<(), Refused> {
    match (set(zone, name, kind), expected) {
        (found, expected) if found == expected => Ok(()),
        (None, _) => Err(Refused::Missing),
        (_, None) => Err(Refused::Exists),
        _ => Err(Refused::Changed),
    }
}

fn with_at(name: &str) -> &str {
    if name.is_empty() { "@" } else { name }
}

fn without_at(name: &str) -> &str {
    if name == "@" { "" } else { name }
}

fn element(name: &str, content: &str) -> String {
    format!("<{name}>{content}</{name}>")
}

/// The contents of all XML elements of that name.
fn contents<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&start).skip(1).map(|rest| rest.split_once(&end).unwrap().0).collect()
}
