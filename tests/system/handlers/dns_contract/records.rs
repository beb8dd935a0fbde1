//! Imitations of the APIs that have one record with an id for each address.

use serde_json::{Value, json};

use super::Writes::{OneForAll, OneForEachName};
use super::http::{Answer, Request, fulfils_with_ids, items, seconds, text};
use super::zone::{Record, Zone, full, relative};

pub(super) const CLOUDFLARE_ZONE: &str = "023e105f4ecef8ad9ca31a8372d0c353";

#[tokio::test]
async fn cloudflare() {
    fulfils_with_ids("dns-cloudflare", &[("zone_id", CLOUDFLARE_ZONE)], OneForAll, cloudflare_api).await;
}

pub(super) fn cloudflare_api(zone: &mut Zone, request: &Request) -> Answer {
    let show = |it: &Record| json!({ "id": it.id.to_string(), "name": full(&it.name), "type": it.kind, "content": it.value, "ttl": it.ttl });
    match (request.method.as_str(), &request.below(&format!("/zones/{CLOUDFLARE_ZONE}/dns_records"))[..]) {
        ("GET", []) => {
            let own = zone.records.iter().filter(|it| it.name == relative(request.query("name.exact").unwrap()));
            let (total, (page, _)) = (own.clone().count(), request.page("page", own.map(show)));
            Ok(json!({ "success": true, "result": page, "result_info": { "total_count": total } }))
        }
        ("POST", ["batch"]) => {
            let (mut patches, mut posts) = (Vec::new(), Vec::new());
            items(&request.json["deletes"]).try_for_each(|it| zone.delete(id(text(&it["id"]))))?;
            for it in items(&request.json["patches"]) {
                patches.push(show(&zone.edit(id(text(&it["id"])), it["content"].as_str(), seconds(&it["ttl"]))?));
            }
            for it in items(&request.json["posts"]) {
                let (name, ttl) = (relative(text(&it["name"])), seconds(&it["ttl"]).unwrap());
                posts.push(show(&zone.add(name, text(&it["type"]), text(&it["content"]), ttl)?));
            }
            Ok(json!({ "success": true, "result": { "patches": patches, "posts": posts } }))
        }
        _ => request.unknown(),
    }
}

#[tokio::test]
async fn digitalocean() {
    const FIELDS: Fields = Fields { name: "name", kind: "type", value: "data", ttl: "ttl", apex: "@" };
    fulfils_with_ids("dns-digitalocean", &[], OneForEachName, |zone, request| {
        match (request.method.as_str(), &request.below("/domains/example.org/records")[..]) {
            ("GET", []) => {
                let found =
                    zone.records.iter().filter(|it| request.query("name").is_none_or(|name| it.name == relative(name)));
                let (page, next) = request.page("page", found.map(|it| FIELDS.show(it)));
                let links = next.map_or(json!({}), |next| json!({ "pages": { "next": format!("?page={next}") } }));
                Ok(json!({ "domain_records": page, "links": links }))
            }
            ("POST", []) => FIELDS.add(zone, request),
            ("PATCH", [record]) => FIELDS.edit(zone, record, request),
            ("DELETE", [record]) => delete(zone, record),
            _ => request.unknown(),
        }
    })
    .await;
}

#[tokio::test]
async fn linode() {
    const FIELDS: Fields = Fields { name: "name", kind: "type", value: "target", ttl: "ttl_sec", apex: "" };
    fulfils_with_ids("dns-linode", &[("zone_id", "7")], OneForEachName, |zone, request| {
        match (request.method.as_str(), &request.below("/domains/7")[..]) {
            ("GET", []) => Ok(json!({ "domain": "example.org", "ttl_sec": 0 })),
            ("GET", ["records"]) => {
                let (page, _) = request.page("page", zone.records.iter());
                let page: Value = page.into_iter().map(|it| FIELDS.show(it)).collect();
                let total = zone.records.len();
                Ok(json!({ "data": page, "pages": total.div_ceil(request.page_size(total)) }))
            }
            ("POST", ["records"]) => FIELDS.add(zone, request),
            ("PUT", ["records", record]) => FIELDS.edit(zone, record, request),
            ("DELETE", ["records", record]) => delete(zone, record),
            _ => request.unknown(),
        }
    })
    .await;
}

/// Its name servers change only with a refresh, and the filter for the apex matches every name.
#[tokio::test]
async fn ovh() {
    const FIELDS: Fields = Fields { name: "subDomain", kind: "fieldType", value: "target", ttl: "ttl", apex: "" };
    fulfils_with_ids("dns-ovh", &[], OneForEachName, |zone, request| {
        zone.deployed.get_or_insert_with(|| zone.records.clone());
        match (request.method.as_str(), &request.below("/domain/zone/example.org")[..]) {
            ("GET", ["record"]) => {
                let (name, kind) = (request.query("subDomain").unwrap(), request.query("fieldType"));
                let found = zone.records.iter().filter(|it| match name {
                    "" => true,
                    "_%" => !it.name.is_empty(),
                    _ => it.name == name,
                });
                let found = found.filter(|it| kind.is_none_or(|kind| it.kind == kind));
                Ok(found.map(|it| it.id).collect())
            }
            ("GET", ["record", record]) => Ok(FIELDS.show(zone.get(id(record))?)),
            ("POST", ["record"]) => FIELDS.add(zone, request),
            ("PUT", ["record", record]) => FIELDS.edit(zone, record, request),
            ("DELETE", ["record", record]) => delete(zone, record),
            ("POST", ["refresh"]) => {
                zone.deployed = Some(zone.records.clone());
                Ok(Value::Null)
            }
            _ => request.unknown(),
        }
    })
    .await;
}

#[tokio::test]
async fn porkbun() {
    const FIELDS: Fields = Fields { name: "name", kind: "type", value: "content", ttl: "ttl", apex: "" };
    let config = [("api_key", "pk1_example"), ("request_interval_ms", "0")];
    fulfils_with_ids("dns-porkbun", &config, OneForEachName, |zone, request| {
        let show = |it: &Record| {
            let (id, ttl) = (it.id.to_string(), it.ttl.to_string());
            json!({ "id": id, "name": full(&it.name), "type": it.kind, "content": it.value, "ttl": ttl })
        };
        match (request.method.as_str(), &request.below("/dns")[..]) {
            ("GET", ["retrieve", "example.org"]) => {
                return Ok(json!({ "status": "SUCCESS", "records": zone.records.iter().map(show).collect::<Value>() }));
            }
            ("POST", ["create", "example.org"]) => FIELDS.add(zone, request)?,
            ("POST", ["edit", "example.org", record]) => FIELDS.edit(zone, record, request)?,
            ("POST", ["delete", "example.org", record]) => delete(zone, record)?,
            _ => request.unknown(),
        };
        Ok(json!({ "status": "SUCCESS" }))
    })
    .await;
}

#[tokio::test]
async fn vultr() {
    const FIELDS: Fields = Fields { name: "name", kind: "type", value: "data", ttl: "ttl", apex: "" };
    fulfils_with_ids("dns-vultr", &[], OneForEachName, |zone, request| {
        let show = |it: &Record| {
            json!({ "id": it.id.to_string(), "name": it.name, "type": it.kind, "data": it.value, "ttl": it.ttl })
        };
        match (request.method.as_str(), &request.below("/domains/example.org/records")[..]) {
            ("GET", []) => {
                let (page, next) = request.page("cursor", zone.records.iter().map(show));
                let next = next.map(|next| next.to_string()).unwrap_or_default();
                Ok(json!({ "records": page, "meta": { "links": { "next": next } } }))
            }
            ("POST", []) => FIELDS.add(zone, request),
            ("PATCH", [record]) => FIELDS.edit(zone, record, request),
            ("DELETE", [record]) => delete(zone, record),
            _ => request.unknown(),
        }
    })
    .await;
}

/// What an API calls the fields of a record, and the apex.
pub(super) struct Fields {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    pub(super) value: &'static str,
    pub(super) ttl: &'static str,
    pub(super) apex: &'static str,
}

impl Fields {
    pub(super) fn show(&self, it: &Record) -> Value {
        let name = if it.name.is_empty() { self.apex } else { &it.name };
        json!({ "id": it.id, self.name: name, self.kind: it.kind, self.value: it.value, self.ttl: it.ttl })
    }

    pub(super) fn add(&self, zone: &mut Zone, Request { json, .. }: &Request) -> Answer {
        let name = Some(text(&json[self.name])).filter(|name| *name != self.apex).unwrap_or_default();
        let record = zone.add(name, text(&json[self.kind]), text(&json[self.value]), seconds(&json[self.ttl]).unwrap());
        Ok(self.show(&record?))
    }

    pub(super) fn edit(&self, zone: &mut Zone, record: &str, Request { json, .. }: &Request) -> Answer {
        let record = self.show(&zone.edit(id(record), json[self.value].as_str(), seconds(&json[self.ttl]))?);
        assert!(json.get(self.name).is_none_or(|name| *name == record[self.name]), "{json} renames {record}");
        Ok(record)
    }
}

pub(super) fn delete(zone: &mut Zone, record: &str) -> Answer {
    zone.delete(id(record)).map(|()| Value::Null)
}

pub(super) fn id(text: &str) -> u64 {
    text.parse().unwrap()
}
