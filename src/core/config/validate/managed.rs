//! `[file.NAME]` and `[action.NAME]`: paths, shapes, permissions and commands.
//!
//! The privileged part relies on these rules, so whatever is ambiguous is refused. It checks the file system itself.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use toml::de::DeValue;

use super::super::advice::did_you_mean;
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, as_text, wrong_type};
use super::super::{Action, Content, MAX_ACTIONS, MAX_FILES, ManagedFile};
use super::at_most;
use super::command::{account, action_environment, command};
use super::secret::Secrets;
use super::value::{MAX_PATH, duration, parse_name, parse_path};
use crate::permissions::policy::{Cidr, GrantError, quoted};
use crate::permissions::shape::{Shape, SyntaxError};
use crate::types::name::{ActionName, FileName, NameError};

pub(super) const FILE_KEYS: [&str; 14] = [
    "path",
    "lines",
    "any_text",
    "addresses",
    "allow_empty",
    "block",
    "comment",
    "user",
    "owner",
    "group",
    "mode",
    "check",
    "reload",
    "timeout",
];
pub(super) const ACTION_KEYS: [&str; 9] =
    ["command", "arguments", "addresses", "user", "directory", "env", "timeout", "rolling", "share_output"];

/// The maximum number of shapes in `lines` or `arguments`.
const MAX_SHAPES: usize = 64;
/// The maximum number of ranges in `addresses`.
const MAX_RANGES: usize = 64;
/// The maximum length of `comment`, in bytes.
const MAX_COMMENT_LEN: usize = 16;
/// The minimum of `timeout`.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);

/// The sections of one kind, and their names, which are known even if a section is wrong.
pub(super) struct Sections<'t, N, T> {
    pub(super) read: Result<BTreeMap<N, T>, Reported>,
    /// `None` if not even the names could be read.
    pub(super) names: Option<Vec<&'t str>>,
}

/// Reads all managed files.
pub(super) fn files<'t>(root: &Table<'t>, findings: &mut Findings) -> Sections<'t, FileName, ManagedFile> {
    let mut paths: Vec<(FileName, PathBuf, bool)> = Vec::new();
    sections(root, ("file", "[file.NAME]"), &FILE_KEYS, MAX_FILES, findings, |name: &FileName, table, findings| {
        let file = file(table, findings)?;
        let is_block = file.block.is_some();
        if let Some((other, ..)) = paths.iter().find(|(_, path, block)| *path == file.path && !(*block && is_block)) {
            let message = format!("the files `{other}` and `{name}` have the same path");
            let help = "give each its own path, or set block = true in both";
            return Err(findings.report(table.place_of("path"), message, help));
        }
        paths.push((name.clone(), file.path.clone(), is_block));
        Ok(file)
    })
}

/// Reads all actions.
pub(super) fn actions<'t>(
    root: &Table<'t>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Sections<'t, ActionName, Action> {
    let kind = ("action", "[action.NAME]");
    sections(root, kind, &ACTION_KEYS, MAX_ACTIONS, findings, |_, table, findings| action(table, secrets, findings))
}

fn sections<'t, N: FromStr<Err = NameError> + Ord, T>(
    root: &Table<'t>,
    (kind, title): (&str, &'static str),
    keys: &[&str],
    limit: usize,
    findings: &mut Findings,
    mut read: impl FnMut(&N, &Table<'t>, &mut Findings) -> Result<T, Reported>,
) -> Sections<'t, N, T> {
    let (parent, names) = match parent(root, kind, title, findings) {
        Ok(Some(found)) => found,
        Ok(None) => return Sections { read: Ok(BTreeMap::new()), names: Some(Vec::new()) },
        Err(reported) => return Sections { read: Err(reported), names: None },
    };
    let sections = at_most(limit, title, names.iter().map(Text::span), findings).and_then(|()| {
        all(names.iter().map(|text| {
            let name = parse_name(kind, text, findings)?;
            let table = parent.table(text.get_ref(), title, Some(keys), findings)?.expect("its key was just read");
            let section = read(&name, &table, findings)?;
            Ok((name, section))
        }))
    });
    let names = names.iter().map(|name| *name.get_ref()).collect();
    Sections { read: sections.map(BTreeMap::from_iter), names: Some(names) }
}

/// The table that holds the sections of `kind`, and their names in the order of the text.
fn parent<'t>(
    root: &Table<'t>,
    kind: &str,
    title: &str,
    findings: &mut Findings,
) -> Result<Option<(Table<'t>, Vec<Text<'t>>)>, Reported> {
    let Some(value) = root.get(kind) else { return Ok(None) };
    if !value.get_ref().as_table().is_some_and(|table| table.values().all(|section| section.get_ref().is_table())) {
        let help = format!("begin each {kind} with {title}, in single brackets; NAME is what handlers call it");
        return Err(findings.report(value.span(), format!("each {kind} needs a section with its name"), help));
    }
    let table = root.table(kind, "the config", None, findings)?.expect("its key was just read");
    let mut names: Vec<Text<'t>> = table.entries().map(|(name, _)| name).collect();
    names.sort_by_key(|name| name.span().start);
    Ok(Some((table, names)))
}

fn file(table: &Table<'_>, findings: &mut Findings) -> Result<ManagedFile, Reported> {
    let path = table.required("path", "\"/PATH/TO/FILE\"", findings).and_then(|text| file_path(&text, findings));
    let content = content(table, findings);
    let shapes = content.as_ref().ok().map(|content| match content {
        Content::Lines(shapes) => &shapes[..],
        Content::AnyText => &[],
    });
    let addresses = addresses(table, "lines", shapes, findings);
    let allow_empty = table.truth("allow_empty", findings);
    let block = block(table, findings);
    let (owner, group) = (account(table, "owner", findings), account(table, "group", findings));
    let user = account(table, "user", findings);
    if let (Ok(Some(user)), Ok(Some(owner))) = (&user, &owner)
        && user != owner
    {
        let message = format!("the file is written as {user}, who cannot give it to another `owner`");
        findings.report(table.place_of("owner"), message, "leave `owner` out");
    }
    let mode = mode(table, findings);
    let (check, reload) = (command(table, "check", findings), command(table, "reload", findings));
    let timeout = duration(table, "timeout", Duration::from_secs(30), MIN_TIMEOUT..=Duration::from_secs(600), findings);
    Ok(ManagedFile {
        path: path?,
        content: content?,
        addresses: addresses?,
        allow_empty: allow_empty?.unwrap_or(false),
        block: block?,
        user: user?,
        owner: owner?,
        group: group?,
        mode: mode?,
        check: check?,
        reload: reload?,
        timeout: timeout?,
    })
}

fn action(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<Action, Reported> {
    let command = command(table, "command", findings)
        .and_then(|command| command.ok_or_else(|| table.missing("command", "[\"/PATH/TO/PROGRAM\"]", findings)));
    let arguments = argument_shapes(table, "arguments", findings).map(Option::unwrap_or_default);
    let shapes = arguments.as_ref().ok().map(|arguments| arguments.concat());
    let addresses = addresses(table, "arguments", shapes.as_deref(), findings);
    let (user, env) = (account(table, "user", findings), action_environment(table, secrets, findings));
    let directory = directory(table, findings);
    let timeout =
        duration(table, "timeout", Duration::from_secs(60), MIN_TIMEOUT..=Duration::from_secs(3600), findings);
    let is_rolling = table.truth("rolling", findings);
    let shares_output = table.truth("share_output", findings);
    if matches!((&is_rolling, &shares_output), (Ok(Some(true)), Ok(Some(true)))) {
        // A repeated call of a rolling action is skipped, and then has no output.
        let help = "put the command that answers into an action of its own, without `rolling`";
        return Err(findings.report(table.place(), "a rolling action cannot have `share_output`", help));
    }

    let (env, secret_env) = env?;
    Ok(Action {
        command: command?,
        arguments: arguments?,
        addresses: addresses?,
        user: user?,
        directory: directory?,
        env,
        secret_env,
        is_rolling: is_rolling?.unwrap_or(false),
        shares_output: shares_output?.unwrap_or(false),
        timeout: timeout?,
    })
}

fn directory(table: &Table<'_>, findings: &mut Findings) -> Result<Option<PathBuf>, Reported> {
    let Some(text) = table.text("directory", findings)? else { return Ok(None) };
    let written = *text.get_ref();
    let path = parse_path("directory", &text, written, MAX_PATH, findings)?;
    if written.starts_with('/') && written.split('/').all(|part| part != "..") {
        return Ok(Some(path));
    }
    let message = format!("`directory` is not a full path: \"{}\"", quoted(written));
    Err(findings.report(text.span(), message, "write a path that starts with / and has no `..`"))
}

fn file_path(text: &Text<'_>, findings: &mut Findings) -> Result<PathBuf, Reported> {
    let written = *text.get_ref();
    let path = parse_path("path", text, written, MAX_PATH, findings)?;
    let (what, help) = if !written.starts_with('/') {
        ("is relative", "write the file's full path, starting with /")
    } else if written.split('/').any(|part| part == "..") {
        ("has `..`", "write the file's full path without `..`")
    } else if written.ends_with('/') || written.ends_with("/.") {
        ("names a directory", "add the name of the file")
    } else {
        return Ok(path.components().collect());
    };
    Err(findings.report(text.span(), format!("`path` {what}: \"{}\"", quoted(written)), help))
}

fn content(table: &Table<'_>, findings: &mut Findings) -> Result<Content, Reported> {
    const LIST: &str = "list the shapes that a line may have, such as lines = [\"server {endpoint};\"]";
    let (lines, any_text) = (shapes(table, "lines", findings), table.truth("any_text", findings));
    match (lines?, any_text?.unwrap_or(false)) {
        (None, true) => Ok(Content::AnyText),
        (Some(_), true) => {
            let message = "`any_text` allows every line, so `lines` has no effect";
            Err(findings.report(table.place_of("any_text"), message, "remove `any_text`: `lines` is the safe one"))
        }
        (Some(shapes), false) if !shapes.is_empty() => Ok(Content::Lines(shapes)),
        (Some(_), false) => Err(findings.report(table.place_of("lines"), "`lines` has no shape", LIST)),
        (None, false) if !table.all_known() => Err(findings.reported_before()),
        (None, false) => Err(findings.report(table.place(), "this file has neither `lines` nor `any_text`", LIST)),
    }
}

/// The list of shapes at `key`.
pub fn shapes(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Option<Vec<Shape>>, Reported> {
    table.phrases(key, findings)?.map(|texts| parse_shapes(key, &texts, findings)).transpose()
}

/// Reads a list with an entry for each argument: a shape, or a list of shapes.
pub fn argument_shapes(
    table: &Table<'_>,
    key: &str,
    findings: &mut Findings,
) -> Result<Option<Vec<Vec<Shape>>>, Reported> {
    let Some(entries) = table.get(key).and_then(|value| value.get_ref().as_array()) else {
        // This reports any other type.
        return table.phrases(key, findings).map(|_| None);
    };
    at_most(MAX_SHAPES, &format!("shapes in `{key}`"), entries.iter().map(|entry| entry.span()), findings)?;
    let arguments = entries.iter().map(|entry| {
        let written = entry.get_ref().as_array().map_or(std::slice::from_ref(entry), |list| &list[..]);
        if written.is_empty() {
            let help = "list the shapes that it may have, such as [\"start\", \"stop\"]";
            return Err(findings.report(entry.span(), format!("an argument in `{key}` has no shape"), help));
        }
        let texts = all(written.iter().map(|value| as_text(key, value, findings)))?;
        parse_shapes(key, &texts, findings)
    });
    all(arguments).map(Some)
}

fn parse_shapes(key: &str, texts: &[Text<'_>], findings: &mut Findings) -> Result<Vec<Shape>, Reported> {
    at_most(MAX_SHAPES, &format!("shapes in `{key}`"), texts.iter().map(Text::span), findings)?;
    let shapes = texts.iter().map(|text| {
        Shape::parse(text.get_ref()).map_err(|error| {
            let help = match &error {
                SyntaxError::UnknownPlaceholder(name) => {
                    let advice = did_you_mean(name, &Shape::placeholders());
                    format!("{advice} (for literal braces, write {{lbrace}}{})", quoted(&name[1..]))
                }
                SyntaxError::Empty if key == "lines" => "leave it out: empty lines are always allowed".to_owned(),
                SyntaxError::Empty => "leave it out, or move it to `command`".to_owned(),
                SyntaxError::Control(_) => "write each shape as its own entry, without a line break".to_owned(),
                SyntaxError::TooLong(_) | SyntaxError::TooManyPlaceholders(_) => "write a shorter one".to_owned(),
            };
            findings.report(text.span(), format!("a shape in `{key}` {}", quoted(&error.to_string())), help)
        })
    });
    all(shapes)
}

/// The ranges that restrict the `shapes` at `shapes_key`. `shapes` is `None` if they have a mistake.
fn addresses(
    table: &Table<'_>,
    shapes_key: &str,
    shapes: Option<&[Shape]>,
    findings: &mut Findings,
) -> Result<Vec<Cidr>, Reported> {
    let Some(texts) = table.texts("addresses", findings)? else {
        if shapes.is_some_and(|shapes| shapes.iter().any(Shape::needs_ranges)) {
            let help = "name the ranges that it may match, such as addresses = [\"10.8.0.0/24\"]";
            return Err(findings.report(table.place_of(shapes_key), "{any_ip} needs `addresses`", help));
        }
        return Ok(Vec::new());
    };
    let place = table.place_of("addresses");
    if texts.is_empty() {
        let help = "name the ranges, or leave `addresses` out to allow the addresses of all servers";
        return Err(findings.report(place, "`addresses` has no range", help));
    }
    if shapes.is_some_and(|shapes| !shapes.iter().any(Shape::has_address)) {
        let message =
            "`addresses` has no effect: it restricts only {ip}, {ipv4}, {ipv6}, {ips}, {any_ip} and {endpoint}";
        return Err(findings.report(place, message, format!("use one of these in `{shapes_key}`, or leave it out")));
    }
    at_most(MAX_RANGES, "ranges in `addresses`", texts.iter().map(Text::span), findings)?;
    all(texts.iter().map(|text| {
        text.get_ref().parse().map_err(|error: GrantError| findings.report(text.span(), error.message, error.help))
    }))
}

/// The comment prefix of the marker lines, in block mode.
fn block(table: &Table<'_>, findings: &mut Findings) -> Result<Option<String>, Reported> {
    let (is_block, comment) = (table.truth("block", findings), table.text("comment", findings));
    let is_block = is_block?.unwrap_or(false);
    let Some(text) = comment? else { return Ok(is_block.then(|| "#".to_owned())) };
    if !is_block {
        let help = "set block = true to manage only a marked part of the file, or leave `comment` out";
        return Err(findings.report(text.span(), "`comment` has no effect without `block`", help));
    }
    let comment = text.get_ref().trim_matches(' ');
    if !(1..=MAX_COMMENT_LEN).contains(&comment.len()) || !comment.bytes().all(|byte| byte.is_ascii_graphic()) {
        let help =
            format!("write the 1 to {MAX_COMMENT_LEN} characters that begin a comment in this file, such as \";\"");
        return Err(findings.report(text.span(), "`comment` is not a comment prefix", help));
    }
    Ok(Some(comment.to_owned()))
}

/// Reads `"0644"`, `"644"` or `0o644`. A plain `644` is refused, because TOML reads it as decimal.
fn mode(table: &Table<'_>, findings: &mut Findings) -> Result<Option<u32>, Reported> {
    const FORM: &str = "write three or four octal digits in quotes, as for chmod";
    let Some(value) = table.get("mode") else { return Ok(None) };
    let (digits, is_decimal) = match value.get_ref() {
        DeValue::String(text) => (text.as_ref(), false),
        DeValue::Integer(number) if matches!(number.radix(), 8 | 10) => (number.as_str(), number.radix() == 10),
        _ => return Err(wrong_type("mode", value, "octal digits", FORM, findings)),
    };
    let is_octal = (3..=5).contains(&digits.len()) && !digits.starts_with('+');
    let Some(mode) = u32::from_str_radix(digits, 8).ok().filter(|mode| is_octal && *mode <= 0o7777) else {
        return Err(findings.report(value.span(), format!("`mode` is not a file mode: {}", quoted(digits)), FORM));
    };
    let message = if mode > 0o777 {
        "`mode` has the setuid, setgid or sticky bit, which a managed file cannot have"
    } else if mode & 0o002 != 0 {
        "`mode` lets every user write the file, which would bypass its shapes"
    } else if is_decimal {
        "`mode` is a decimal number, but file modes are octal"
    } else {
        return Ok(Some(mode));
    };
    Err(findings.report(value.span(), message, format!("write mode = \"{:04o}\"", mode & 0o775)))
}
