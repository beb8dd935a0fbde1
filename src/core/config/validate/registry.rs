//! `[[registry]]`: the signatures that components from a registry need, and how to connect to it.

use std::path::PathBuf;

use super::super::advice::did_you_mean;
use super::super::error::{Findings, Reported, all};
use super::super::raw::Table;
use super::super::reference::{parse_prefix, prefix_is_on_loopback};
use super::super::{Registry, SignatureScheme, Signers};
use super::at_most;
use super::handler::part;
use super::value::{MAX_PATH, parse_path, path};
use crate::permissions::policy::{Origin, Scheme, quoted};

pub(super) const KEYS: [&str; 6] = ["prefix", "require", "keys", "ca_file", "plain_http", "redirects"];

/// The maximum number of sections.
const MAX_REGISTRIES: usize = 32;
/// The maximum number of keys, and of redirects, in one section.
const MAX_LISTED: usize = 16;

/// Reads all sections.
pub(super) fn registries(root: &Table<'_>, findings: &mut Findings) -> Result<Vec<Registry>, Reported> {
    let tables = root.tables("registry", "[[registry]]", &KEYS, findings)?;
    at_most(MAX_REGISTRIES, "[[registry]]", tables.iter().map(Table::place), findings)?;
    let registries = all(tables.iter().map(|table| registry(table, findings)))?;
    for (index, registry) in registries.iter().enumerate() {
        if registries[..index].iter().any(|other| other.prefix == registry.prefix) {
            let message = format!("two [[registry]] have the prefix \"{}\"", quoted(&registry.prefix));
            return Err(findings.report(tables[index].place_of("prefix"), message, "merge them into one"));
        }
    }
    Ok(registries)
}

fn registry(table: &Table<'_>, findings: &mut Findings) -> Result<Registry, Reported> {
    let prefix = match table.text("prefix", findings) {
        Ok(None) => Ok(String::new()),
        Ok(Some(text)) => {
            parse_prefix(text.get_ref()).map_err(|error| findings.report(text.span(), error.message, error.help))
        }
        Err(reported) => Err(reported),
    };
    let require = signers(table, findings);
    let ca_file = path(table, "ca_file", findings);
    let plain_http = table.truth("plain_http", findings).map(|truth| truth.unwrap_or(false));
    let redirects = redirects(table, findings);
    let registry = Registry {
        prefix: prefix?,
        require: require?,
        ca_file: ca_file?,
        plain_http: plain_http?,
        redirects: redirects?,
    };
    if registry.plain_http && !prefix_is_on_loopback(&registry.prefix) {
        let help = "leave it out, or write the prefix of a registry on this server, such as \"localhost:5000/\"";
        let message = "`plain_http` is only for registries on this machine: on a network, others could answer";
        return Err(findings.report(table.place_of("plain_http"), message, help));
    }
    if registry.plain_http && registry.ca_file.is_some() {
        let message = "`ca_file` is for TLS, which `plain_http` turns off";
        return Err(findings.report(table.place_of("ca_file"), message, "leave one of them out"));
    }
    Ok(registry)
}

/// Reads `require` and its `keys`.
fn signers(table: &Table<'_>, findings: &mut Findings) -> Result<Option<Signers>, Reported> {
    let keys = table.phrases("keys", findings)?;
    let keys: Option<Vec<PathBuf>> = keys
        .map(|texts| all(texts.iter().map(|text| parse_path("keys", text, text.get_ref(), MAX_PATH, findings))))
        .transpose()?;
    let Some(text) = table.text("require", findings)? else {
        return match keys {
            None => Ok(None),
            Some(_) => {
                let help = "add require = \"minisign\" or require = \"cosign\", whichever made the keys";
                Err(findings.report(table.place_of("keys"), "`keys` has no effect without `require`", help))
            }
        };
    };
    let Some(scheme) = SignatureScheme::ALL.into_iter().find(|known| known.as_str() == *text.get_ref()) else {
        let message = format!("there is no `require` \"{}\"", quoted(text.get_ref()));
        let help = did_you_mean(text.get_ref(), &SignatureScheme::ALL.map(SignatureScheme::as_str));
        return Err(findings.report(text.span(), message, help));
    };
    match keys {
        None => Err(table.missing("keys", "[\"/etc/picored/acme.pub\"]", findings)),
        Some(keys) if keys.is_empty() || keys.len() > MAX_LISTED => {
            let message = format!("`keys` names {} files", keys.len());
            let help = format!("name 1 to {MAX_LISTED} files with public keys: a signature by any of them is enough");
            Err(findings.report(table.place_of("keys"), message, help))
        }
        Some(keys) => Ok(Some(Signers { scheme, keys })),
    }
}

fn redirects(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<Origin>, Reported> {
    let texts = table.texts("redirects", findings)?.unwrap_or_default();
    at_most(MAX_LISTED, "`redirects`", texts.iter().map(|text| text.span()), findings)?;
    all(texts.iter().map(|text| {
        let origin: Origin = part("redirects", text, findings)?;
        if origin.scheme == Scheme::Http {
            let message = format!("`redirects` has {origin}, which is not encrypted");
            return Err(findings.report(text.span(), message, "write https://: redirects must stay encrypted"));
        }
        Ok(origin)
    }))
}
