//! The parts of a case for handlers that send dynamic DNS updates: `[[case.dns]]`, and the `dns` lines of `grants`.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::reader::{self, Findings, Reported, Table, Text, all};
use picored_core::permissions::policy::{DnsGrant, quoted};
use picored_core::permissions::wants;

use super::MAX_DELAY;
use super::local::stub_error;
use crate::handler::case::{DnsExchange, DnsRecord};

pub(super) const KEYS: [&str; 6] = ["request", "changes", "records", "error", "reason", "delay"];
/// The start of a line of `grants` that is about DNS.
pub(super) const GRANT: &str = "dns ";

/// The errors of the interface `picored:dns/update`.
const ERRORS: [&str; 14] = [
    "conflict",
    "key",
    "clock",
    "zone",
    "refused",
    "server",
    "denied",
    "invalid",
    "resolve",
    "connect",
    "timeout",
    "too-large",
    "protocol",
    "limit",
];

/// The grant of a line of `grants` that is `dns SERVER ZONE NAME...`.
pub(super) fn grant(
    text: &Text<'_>,
    config: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<DnsGrant, Reported> {
    let grant = DnsGrant::wanted(text.get_ref().trim_start_matches(GRANT), config);
    grant.map_err(|error| findings.report(text.span(), error.message, error.help))
}

/// An expected call and its answer.
pub(super) fn exchange(
    table: &Table<'_>,
    config: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<DnsExchange, Reported> {
    let request = table.required("request", "\"QUERY ns1.example.org example.org. www.example.org.\"", findings);
    let changes = table.phrases("changes", findings);
    let records = table.phrases("records", findings).map(Option::unwrap_or_default);
    let records = records.and_then(|texts| all(texts.iter().map(|text| record(text, findings))));
    let error = stub_error(table, &ERRORS, findings);
    let delay = reader::duration(table, "delay", Duration::ZERO, Duration::ZERO..=MAX_DELAY, findings);
    let request = request?;
    let unused = match request.get_ref().split_once(' ') {
        Some(("QUERY", _)) => "changes",
        Some(("UPDATE", _)) => "records",
        _ => {
            let message = format!("`request` is not a DNS call: \"{}\"", quoted(request.get_ref()));
            let help = "write \"QUERY SERVER ZONE NAME\" or \"UPDATE SERVER ZONE\"";
            return Err(findings.report(request.span(), message, help));
        }
    };
    if table.get(unused).is_some() {
        let help = "a QUERY has `records`, and an UPDATE has `changes`";
        return Err(findings.report(table.place_of(unused), format!("`{unused}` has no effect here"), help));
    }
    if table.get("records").is_some() && table.get("error").is_some() {
        let message = "`error` replaces the answer, so `records` cannot be set as well";
        return Err(findings.report(table.place_of("error"), message, "leave one of them out"));
    }
    Ok(DnsExchange {
        request: wants::filled(request.get_ref(), config),
        changes: changes?.map(|texts| texts.into_iter().map(|text| text.into_inner().to_owned()).collect()),
        answer: error?.map_or(Ok(records?), Err),
        delay: delay?,
    })
}

fn record(text: &Text<'_>, findings: &mut Findings) -> Result<DnsRecord, Reported> {
    if let [ttl, kind @ ("A" | "AAAA" | "CNAME"), value] = text.get_ref().split_whitespace().collect::<Vec<_>>()[..]
        && let Ok(ttl) = ttl.parse()
    {
        return Ok(DnsRecord { ttl, kind: kind.to_owned(), value: value.to_owned() });
    }
    let message = format!("\"{}\" is not TTL TYPE VALUE", quoted(text.get_ref()));
    Err(findings.report(text.span(), message, "write an A, AAAA or CNAME record, such as \"60 A 192.0.2.1\""))
}
