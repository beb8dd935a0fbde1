//! `[[handler.dns]]` and `[[operator.dns]]`: the names that may be changed by dynamic update, and with which key.

use super::super::MAX_GRANTS;
use super::super::advice;
use super::super::error::{Findings, Reported, all};
use super::super::raw::Table;
use super::at_most;
use super::handler::{list, part};
use super::secret::{Secrets, secret};
use crate::permissions::policy::{Cidr, DnsGrant, DnsName, Host, MAX_DNS_NAMES, closed_range};

pub(super) const KEYS: [&str; 5] = ["server", "zone", "names", "secret", "allow_private"];

/// Reads the tables at `dns` in `parent`, which are called `title` in messages.
pub(super) fn grants(
    parent: &Table<'_>,
    title: &'static str,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<Vec<DnsGrant>, Reported> {
    let tables = parent.tables("dns", title, &KEYS, findings)?;
    at_most(MAX_GRANTS, title, tables.iter().map(Table::place), findings)?;
    all(tables.iter().map(|table| grant(table, secrets, findings)))
}

fn grant(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<DnsGrant, Reported> {
    let server = table.required("server", "\"ns1.example.org\"", findings).and_then(|it| part("server", &it, findings));
    let zone = table.required("zone", "\"example.org\"", findings).and_then(|it| part("zone", &it, findings));
    let secret = secret(table, secrets, findings);
    let allow_private =
        list(table, "allow_private", usize::MAX, findings, |text, findings| part("allow_private", text, findings));
    let zone: DnsName = zone?;
    let names = list(table, "names", MAX_DNS_NAMES, findings, |text, findings| {
        DnsName::in_zone(text.get_ref(), &zone).map_err(|error| findings.report(text.span(), error.message, error.help))
    })?;
    if table.get("names").is_none() {
        return Err(table.missing("names", "[\"@\", \"www\"]", findings));
    }
    if names.is_empty() {
        let help = "name some, such as [\"@\", \"www\"]";
        return Err(findings.report(table.place_of("names"), "this grant can never match: `names` is empty", help));
    }
    let grant =
        DnsGrant { secret: Some(secret?), allow_private: allow_private?, ..DnsGrant::new(server?, zone, names) };
    if let Host::Address(address) = grant.server.host
        && let Some(range) = closed_range(address)
        && grant.allowed_addresses(&[address]).is_err()
    {
        let message = format!("this grant can never match: {address} ({range}) is closed to handlers");
        let ranges: Vec<String> =
            grant.allow_private.iter().chain([&Cidr::single(address)]).map(Cidr::to_string).collect();
        let help =
            format!("open it for this grant: allow_private = {}", advice::list(ranges.iter().map(String::as_str)));
        return Err(findings.report(table.place_of("server"), message, help));
    }
    Ok(grant)
}
