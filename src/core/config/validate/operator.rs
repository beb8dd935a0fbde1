//! `[operator]`: the operators' public keys, and what their signed sections may use.

use super::super::Operator;
use super::super::error::{Findings, Reported};
use super::super::raw::{Table, Text};
use super::handler::{Defined, list, pattern};
use super::value::parse_name;
use crate::permissions::signature::OperatorKey;

pub(super) const KEYS: [&str; 8] =
    ["keys", "cluster_id", "http", "dns", "files", "actions", "unsigned_components", "signed_values"];

/// The maximum number of keys.
const MAX_KEYS: usize = 16;
/// The maximum number of patterns in `signed_values`.
const MAX_PATTERNS: usize = 64;

/// Reads the section. Without it, no signed change is accepted.
pub(super) fn operator(root: &Table<'_>, defined: &Defined<'_>, findings: &mut Findings) -> Result<Operator, Reported> {
    let Some(table) = root.table("operator", "[operator]", Some(&KEYS), findings)? else {
        return Ok(Operator::default());
    };
    let keys = match table.get("keys") {
        Some(_) => list(&table, "keys", MAX_KEYS, findings, key),
        None => Err(table.missing("keys", "[\"RW...\"]", findings)),
    };
    let cluster_id = table.text("cluster_id", findings);
    let cluster_id = cluster_id.and_then(|text| text.map(|text| parse_name("cluster_id", &text, findings)).transpose());
    let unsigned_components = table.truth("unsigned_components", findings);
    let signed_values = list(&table, "signed_values", MAX_PATTERNS, findings, |text, findings| {
        pattern("signed_values", text, findings)
    });
    let delegations = Operator::parse_delegations(&table, defined, findings);
    Ok(Operator {
        keys: keys?,
        cluster_id: cluster_id?,
        unsigned_components: unsigned_components?.unwrap_or(false),
        signed_values: signed_values?,
        ..delegations?
    })
}

fn key(text: &Text<'_>, findings: &mut Findings) -> Result<OperatorKey, Reported> {
    text.get_ref().parse().map_err(|error| {
        let help = "paste the last line of the `.pub` file that `picored keygen --signing` wrote".to_owned();
        // A private key also begins with RW, so the text is not shown.
        findings.report_secret(text.span(), format!("`keys` takes the public keys themselves: {error}"), help)
    })
}
