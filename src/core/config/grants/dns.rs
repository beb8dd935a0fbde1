//! `[[handler.dns]]` and `[[operator.dns]]`: the names that may be changed by dynamic update, and with which key.

use super::{Access, Field, Kind, Parent, Syntax, Writes, field};
use crate::config::error::{Findings, Reported, all};
use crate::config::raw::Table;
use crate::config::validate::at_most;
use crate::config::validate::handler::{Defined, list, part};
use crate::config::validate::secret::{Secrets, secret};
use crate::config::{Handler, MAX_GRANTS, NotDelegated, Operator};
use crate::permissions::policy::{Cidr, DnsGrant, DnsName, Host, MAX_DNS_NAMES, check_dns, closed_range};
use crate::permissions::wants::{self, WantStatus};
use crate::types::quoting::toml_list;

pub(in crate::config) const KEYS: [&str; 5] = ["server", "zone", "names", "secret", "allow_private"];

pub(super) struct Dns;

impl Kind for Dns {
    type Grant = DnsGrant;

    const KEY: &str = "dns";
    const WANT: &str = "dns";
    const ACCESS: Access = Access::Network;
    const SYNTAX: Syntax = Syntax::Tables;
    const GRANTED: Field<Handler, DnsGrant> = field!(dns);
    const DELEGATED: Option<Field<Operator, DnsGrant>> = Some(field!(dns));

    fn parse(
        table: &Table<'_>,
        parent: Parent,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Vec<DnsGrant>, Reported> {
        let title = match parent {
            Parent::Handler => "[[handler.dns]]",
            Parent::Operator => "[[operator.dns]]",
        };
        let tables = table.tables(Self::KEY, title, &KEYS, findings)?;
        at_most(MAX_GRANTS, title, tables.iter().map(Table::place), findings)?;
        all(tables.iter().map(|table| parse_grant(table, defined.secrets, findings)))
    }

    fn print(grants: &[DnsGrant], parent: Parent) -> String {
        grants.iter().map(|grant| format!("\n[[{}.dns]]\n{}\n", parent.as_str(), grant.entries().join("\n"))).collect()
    }

    fn gains(old: &[DnsGrant], new: &[DnsGrant]) -> Vec<String> {
        let added = new.iter().filter(|grant| !old.iter().any(|present| present.delegates(grant)));
        added.map(DnsGrant::summary).collect()
    }

    fn admit(grant: &DnsGrant, delegated: &[DnsGrant]) -> Result<DnsGrant, NotDelegated> {
        match delegated.iter().find(|delegated| delegated.delegates(grant)) {
            Some(delegated) if grant.allow_private.is_empty() => {
                Ok(DnsGrant { allow_private: delegated.allow_private.clone(), ..grant.clone() })
            }
            Some(_) => Ok(grant.clone()),
            None => Err(NotDelegated::Dns(grant.to_want())),
        }
    }

    fn want_status(kind: &str, value: &str, section: &Handler) -> Option<WantStatus> {
        match (kind, value) {
            (Self::WANT, _) => Some(update_status(value, section)),
            ("secret", "tsig") if section.dns.is_empty() => {
                let lines = "# add to its [[handler.dns]]; NAME is a name in [secrets]\nsecret = \"NAME\"";
                Some(WantStatus::Unset(lines.to_owned()))
            }
            ("secret", "tsig") => Some(WantStatus::Granted),
            _ => None,
        }
    }

    fn writes(_: &DnsGrant) -> Writes {
        Writes::Yes
    }

    fn needs_credentials(_: &DnsGrant) -> bool {
        true
    }
}

impl DnsGrant {
    /// The grant in one line, for the operator.
    pub fn summary(&self) -> String {
        let secret = self.secret.as_ref().map(|secret| format!(" with the secret {secret}")).unwrap_or_default();
        let private: String = self.allow_private.iter().map(|range| format!(", also at {range}")).collect();
        format!("{}{secret}{private}", self.to_want())
    }
}

/// The status of a `dns` want.
fn update_status(value: &str, section: &Handler) -> WantStatus {
    if let Some(key) = wants::unfilled(&wants::filled(value, &section.config)) {
        return match wants::config_key(key, section) {
            WantStatus::Unset(lines) => WantStatus::Missing(lines),
            _ => WantStatus::Unknown(format!("`{}` needs a value", key.escape_debug())),
        };
    }
    match DnsGrant::wanted(value, &section.config) {
        Ok(wanted) if check_dns(&section.dns, &wanted).is_ok() => WantStatus::Granted,
        Ok(wanted) => WantStatus::Missing(format!("{wanted}\n# replace NAME with the TSIG key's name in [secrets]")),
        Err(error) => WantStatus::Unknown(error.to_string()),
    }
}

fn parse_grant(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<DnsGrant, Reported> {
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
        let help = format!("open it for this grant: allow_private = {}", toml_list(&ranges));
        return Err(findings.report(table.place_of("server"), message, help));
    }
    Ok(grant)
}
