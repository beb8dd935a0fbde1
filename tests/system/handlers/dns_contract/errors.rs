//! The answers with which the imitated HTTP APIs refuse a request.
//!
//! A handler must tell a conflict with another writer from a refusal that will last. Where it does so by the body, the
//! imitation sends the provider's own error. All others get a usual status.

use serde_json::json;

use super::examples::{CLOUDFLARE, NETCUP};
use super::zone::Refused::{self, Changed, Duplicate, Exists, Forbidden, Invalid, Missing};

/// The status and the body that the provider of the handler `name` sends.
pub(super) fn error(name: &str, refused: Refused) -> (u16, String) {
    match (name, refused) {
        ("dns-cloudflare" | CLOUDFLARE, Missing) => (404, cloudflare(81044, "Record does not exist.")),
        ("dns-cloudflare" | CLOUDFLARE, Duplicate) => (400, cloudflare(81058, "An identical record already exists.")),
        ("dns-hetzner", Missing) => (404, hetzner("not_found", "RRSet not found")),
        ("dns-hetzner", Exists) => (409, hetzner("uniqueness_error", "RRSet already exists")),
        ("dns-porkbun", Missing) => (400, porkbun("INVALID_RECORD_ID", "Invalid record ID.")),
        ("dns-porkbun", Duplicate) => (400, porkbun("DUPLICATE_RECORD", "The record exists.")),
        ("dns-route53", Missing) => (400, route53("delete", "it was not found")),
        ("dns-route53", Exists) => (400, route53("create", "it already exists")),
        ("dns-route53", Changed) => (400, route53("delete", "the values provided do not match the current values")),
        ("dns-vultr", Duplicate) => (400, json!({ "error": "Duplicate records are not allowed" }).to_string()),
        (NETCUP, Duplicate) => (200, netcup("The record already exists.")),
        (NETCUP, _) => (200, netcup("The records could not be updated.")),
        (_, Invalid) => (400, "refused".into()),
        (_, Duplicate) => (400, "the record already exists".into()),
        (_, Forbidden) => (403, "forbidden".into()),
        (_, Missing) => (404, "not found".into()),
        (_, Exists) => (409, "the set already exists".into()),
        (_, Changed) => (412, "precondition failed".into()),
    }
}

fn cloudflare(code: u32, message: &str) -> String {
    json!({ "success": false, "errors": [{ "code": code, "message": message }] }).to_string()
}

fn hetzner(code: &str, message: &str) -> String {
    json!({ "error": { "code": code, "message": message } }).to_string()
}

/// The form is netcup's, but the messages are made up.
fn netcup(message: &str) -> String {
    json!({ "status": "error", "longmessage": message }).to_string()
}

fn porkbun(code: &str, message: &str) -> String {
    json!({ "status": "ERROR", "code": code, "message": message }).to_string()
}

fn route53(action: &str, problem: &str) -> String {
    let message = format!("<Message>Tried to {action} resource record set but {problem}</Message>");
    format!("<InvalidChangeBatch><Messages>{message}</Messages></InvalidChangeBatch>")
}
