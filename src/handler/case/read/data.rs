//! The values of a case that may be whatever a real run has seen: bytes, and pairs whose names repeat.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER_PERMISSIVE;
use picored_core::config::reader::{Findings, Reported, Table, all, as_scalar, as_text, wrong_type};
use picored_core::permissions::policy::quoted;
use toml::Spanned;
use toml::de::DeValue;

use crate::handler::case::ReadFile;

pub(super) const BYTES_KEYS: [&str; 1] = ["hex"];

/// The body that is written at `key`, or is in the file named at `file_key`.
pub(super) fn body(
    table: &Table<'_>,
    [key, file_key]: [&str; 2],
    read: &mut ReadFile<'_>,
    findings: &mut Findings,
) -> Result<Option<Vec<u8>>, Reported> {
    match (table.get(key), table.text(file_key, findings)?) {
        (Some(_), Some(name)) => {
            let message = format!("`{key}` and `{file_key}` cannot both be set");
            Err(findings.report(name.span(), message, "leave one of them out"))
        }
        (None, Some(name)) => read(name.get_ref()).map(Some).map_err(|reason| {
            findings.report(name.span(), reason, "write the path of a file, relative to the case file")
        }),
        (Some(value), None) if value.get_ref().is_table() => hex(table, key, findings).map(Some),
        (Some(value), None) => Ok(Some(as_text(key, value, findings)?.into_inner().into())),
        (None, None) => Ok(None),
    }
}

/// The data in `wasi:keyvalue` before the run.
pub(super) fn state(case: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<String, Vec<u8>>, Reported> {
    let Some(table) = case.table("state", "`state`", None, findings)? else { return Ok(BTreeMap::new()) };
    let entries = table.entries().map(|(key, value)| {
        let key = key.into_inner();
        let bytes = match as_scalar(value.get_ref()) {
            Some(text) => text.into_bytes(),
            None if value.get_ref().is_table() => hex(&table, key, findings)?,
            None => return Err(wrong_type(&quoted(key), value, "a single value", "write one text", findings)),
        };
        Ok((key.to_owned(), bytes))
    });
    all(entries).map(BTreeMap::from_iter)
}

/// The bytes of `key = { hex = "00ff" }`.
fn hex(parent: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Vec<u8>, Reported> {
    let table = parent.table(key, "a table of bytes", Some(&BYTES_KEYS), findings)?.expect("the caller has seen it");
    let text = table.required("hex", "\"00ff\"", findings)?;
    HEXLOWER_PERMISSIVE.decode(text.get_ref().as_bytes()).map_err(|_| {
        findings.report(text.span(), "`hex` is not hexadecimal", "write two of the digits 0-9 and a-f for each byte")
    })
}

/// The pairs at `key`, if they are written as a list: `[["name", "value"], ...]`.
pub(super) fn pair_list(
    table: &Table<'_>,
    key: &str,
    findings: &mut Findings,
) -> Option<Result<Vec<(String, String)>, Reported>> {
    let pair = |item: &Spanned<DeValue<'_>>| match item.get_ref().as_array().map(|parts| &parts[..]) {
        Some([name, value]) => {
            let [name, value] = [name, value].map(|part| as_text(key, part, findings));
            Ok((name?.into_inner().to_owned(), value?.into_inner().to_owned()))
        }
        _ => {
            Err(findings.report(item.span(), format!("an entry of `{key}` is no pair"), "write [\"NAME\", \"VALUE\"]"))
        }
    };
    Some(all(table.get(key)?.get_ref().as_array()?.iter().map(pair)))
}
