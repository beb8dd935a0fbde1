//! The parts of a case for handlers that manage servers: ports, tags and values, and the expected files and actions.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use picored_core::config::reader::{
    self, Findings, Reported, Table, TagReader, Text, all, argument_shapes, as_text, did_you_mean, one_of, shapes,
};
use picored_core::config::{Action, Command, Content, ManagedFile};
use picored_core::types::name::{NameError, NodeName, ValueKey};
use picored_core::types::snapshot::Value;
use picored_core::types::tag::{self, MAX_TEXT_LEN, Tags};

use super::instances::server_health;
use crate::handler::case::{ExpectedAction, ExpectedFile, FIRST_REVISION, Server, StubError};

pub(super) const SERVER_KEYS: [&str; 6] = ["port", "tags", "app", "health", "since", "reason"];
pub(super) const FILE_KEYS: [&str; 7] = ["name", "text", "lines", "allow_empty", "changed", "error", "reason"];
pub(super) const ACTION_KEYS: [&str; 6] = ["name", "arguments", "shapes", "output", "error", "reason"];
pub(super) const VALUE_KEYS: [&str; 2] = ["text", "revision"];

/// The errors of the contract's interface `local`.
const ERRORS: [&str; 6] = ["shape", "check", "failed", "timeout", "denied", "limit"];

/// The port at `port`, or `default`.
pub(super) fn port(table: &Table<'_>, default: u16, findings: &mut Findings) -> Result<u16, Reported> {
    let port = reader::count(table, "port", default.into(), 0..=u16::MAX.into(), findings)?;
    Ok(u16::try_from(port).expect("it is in range"))
}

/// The tables in `servers`, whose keys must be among the `known` names.
pub(super) fn servers(
    case: &Table<'_>,
    known: &[&str],
    default_port: u16,
    findings: &mut Findings,
) -> Result<BTreeMap<NodeName, Server>, Reported> {
    let Some(parent) = case.table("servers", "`servers`", None, findings)? else { return Ok(BTreeMap::new()) };
    let servers = parent.entries().map(|(key, _)| {
        let name: NodeName = reader::parse_name("servers", &key, findings)?;
        if !known.contains(&name.as_str()) {
            let help = format!("add an address to `wanted`, or {}", did_you_mean(name.as_str(), known));
            return Err(findings.report(key.span(), format!("this case has no server `{name}`"), help));
        }
        let table = parent.table(name.as_str(), "[case.servers.NAME]", Some(&SERVER_KEYS), findings)?;
        let table = table.expect("its key was just read");
        let (port, mut reader) = (port(&table, default_port, findings), TagReader::default());
        let tags = reader.read(&table, findings);
        let app = table.table("app", "`app`", Some(&["tags"]), findings);
        let app_tags = app.and_then(|app| app.map_or(Ok(Tags::new()), |app| reader.read(&app, findings)));
        let health = server_health(&table, findings);
        Ok((name, Server { port: port?, tags: tags?, app_tags: app_tags?, health: health? }))
    });
    all(servers).map(BTreeMap::from_iter)
}

/// Each value is a text, or a table with `text` and `revision`. An empty text means that the value is not set.
pub(super) fn values(case: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<ValueKey, Option<Value>>, Reported> {
    let Some(parent) = case.table("values", "`values`", None, findings)? else { return Ok(BTreeMap::new()) };
    let values = parent.entries().map(|(key, written)| {
        let key: ValueKey = reader::parse_name("values", &key, findings)?;
        let (text, revision) = if written.get_ref().is_table() {
            let table = parent.table(key.as_str(), "a value", Some(&VALUE_KEYS), findings)?;
            let table = table.expect("its key was just read");
            (table.required("text", "\"v2\"", findings)?, table.text("revision", findings)?)
        } else {
            (as_text(key.as_str(), written, findings)?, None)
        };
        if text.get_ref().is_empty() {
            return Ok((key, None));
        }
        let text = tag::Text::new(text.get_ref()).map_err(|error| {
            let help = format!("write 1 to {MAX_TEXT_LEN} letters, digits and `._:/+=@-`, with no `-` first");
            findings.report(text.span(), format!("the value `{key}` is not valid: {error}"), help)
        })?;
        Ok((key, Some(Value { text, revision: revision.map_or(FIRST_REVISION, Text::into_inner).to_owned() })))
    });
    all(values).map(BTreeMap::from_iter)
}

/// The list of names at `key`.
pub(super) fn names<N: FromStr<Err = NameError>>(
    table: &Table<'_>,
    key: &str,
    findings: &mut Findings,
) -> Result<Vec<N>, Reported> {
    let texts = table.texts(key, findings)?.unwrap_or_default();
    all(texts.iter().map(|text| reader::parse_name(key, text, findings)))
}

pub(super) fn file(table: &Table<'_>, findings: &mut Findings) -> Result<ExpectedFile, Reported> {
    let name = reader::name(table, "name", "\"backends\"", findings);
    let (text, lines) = (table.text("text", findings), shapes(table, "lines", findings));
    let (allow_empty, is_changed) = (table.truth("allow_empty", findings), table.truth("changed", findings));
    let error = stub_error(table, &ERRORS, findings);
    let rules = ManagedFile {
        path: PathBuf::new(),
        content: lines?.map_or(Content::AnyText, Content::Lines),
        addresses: Vec::new(),
        allow_empty: allow_empty?.unwrap_or(false),
        block: None,
        user: None,
        owner: None,
        group: None,
        mode: None,
        check: None,
        reload: None,
        timeout: Duration::ZERO,
    };
    let text = text?.map(|text| text.into_inner().to_owned());
    Ok(ExpectedFile { name: name?, text, rules, is_changed: is_changed?.unwrap_or(true), error: error? })
}

pub(super) fn action(table: &Table<'_>, findings: &mut Findings) -> Result<ExpectedAction, Reported> {
    let name = reader::name(table, "name", "\"deploy\"", findings);
    let (arguments, shapes) = (table.phrases("arguments", findings), argument_shapes(table, "shapes", findings));
    let error = stub_error(table, &ERRORS, findings);
    let output = table.text("output", findings);
    let rules = shapes?.map(|arguments| Action {
        is_rolling: false,
        shares_output: false,
        command: Command { program: PathBuf::new(), arguments: Vec::new() },
        arguments,
        addresses: Vec::new(),
        user: None,
        directory: None,
        env: BTreeMap::new(),
        secret_env: BTreeMap::new(),
        timeout: Duration::ZERO,
    });
    let arguments = arguments?.map(|texts| texts.into_iter().map(|text| text.into_inner().to_owned()).collect());
    let output = output?.map(|text| text.into_inner().trim_end().to_owned());
    Ok(ExpectedAction { name: name?, arguments, rules, output, error: error? })
}

/// The `error`, which is one of `kinds`, and its `reason`.
pub(super) fn stub_error<const N: usize>(
    table: &Table<'_>,
    kinds: &[&'static str; N],
    findings: &mut Findings,
) -> Result<Option<StubError>, Reported> {
    let (kind, reason) = (table.text("error", findings), table.text("reason", findings));
    match (kind?, reason?) {
        (Some(kind), reason) => Ok(Some(StubError {
            kind: one_of("error", &kind, &kinds.map(|kind| (kind, kind)), findings)?,
            reason: reason.map_or(super::DEFAULT_REASON, Text::into_inner).to_owned(),
        })),
        (None, Some(reason)) => {
            let help = "add error = \"timeout\", or the kind that you mean";
            Err(findings.report(reason.span(), "`reason` has no effect without `error`", help))
        }
        (None, None) => Ok(None),
    }
}
