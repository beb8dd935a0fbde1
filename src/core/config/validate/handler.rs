//! `[[handler]]`: the component, its events and settings, and the readers that its grants share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use toml::Spanned;
use toml::de::DeValue;

use super::super::advice::{all_meant, did_you_mean};
use super::super::described::DEFAULT_TIMEOUT;
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, as_scalar, wrong_type};
use super::super::{
    Access, Arguments, Defaults, Derived, EventsFrom, Handler, MAX_CONFIG_KEYS, MAX_CONFIG_VALUE_LEN, MemoryLimit,
    Pattern, ReferenceError, RunOn, Source, TEMPLATE_KEY,
};
use super::secret::Secrets;
use super::value::{duration, name, parse_path, path};
use super::{at_most, notify, record, remedy};
use crate::permissions::policy::{GrantError, quoted};
use crate::types::event::EventKind;
use crate::types::name::{AppName, HandlerName};
use crate::types::quoting::{toml_key, toml_string};

pub(in crate::config) const KEYS: [&str; 26] = [
    "name",
    "source",
    "provider",
    "token_file",
    "token_env",
    "token_credential",
    "watch",
    "on",
    "apps",
    "run_on",
    "reconcile_every",
    "timeout",
    "memory_limit",
    "args",
    "config",
    "template_file",
    "http",
    "dns",
    "tags",
    "values",
    "files",
    "actions",
    "publishes",
    "dry_run",
    "notify_after",
    "notify_ignore",
];

/// The maximum length of a key in `[handler.config]`, in bytes.
const MAX_CONFIG_KEY_LEN: usize = 128;
/// The maximum length of the path in a `file:` source, in bytes.
const MAX_SOURCE_PATH: usize = 4095;

/// What the rest of the config defines for handlers to refer to. A list of names is `None` if it could not be read.
pub(in crate::config) struct Defined<'a> {
    pub(in crate::config) secrets: &'a Secrets<'a>,
    pub(in crate::config) files: Option<&'a [&'a str]>,
    pub(in crate::config) actions: Option<&'a [&'a str]>,
}

impl<'a> Defined<'a> {
    /// For a section outside of a config, whose files and actions cannot be looked up.
    pub(super) const fn anything(secrets: &'a Secrets<'a>) -> Self {
        Self { secrets, files: None, actions: None }
    }
}

/// Reads one handler.
pub(super) fn handler(table: &Table<'_>, defined: &Defined<'_>, findings: &mut Findings) -> Result<Handler, Reported> {
    super::super::stock::refuse_short_keys(table, findings)?;
    let seconds = Duration::from_secs;
    let name = name(table, "name", "\"dns\"", findings);
    let source =
        table.required("source", "\"builtin:dns-powerdns\"", findings).and_then(|text| source(&text, findings));
    let watch = watch(table, source.as_ref().ok(), findings);
    let on = on(table, findings);
    // The apps need not run on this node.
    let apps = list(table, "apps", usize::MAX, findings, |text, findings| pattern("apps", text, findings));
    let granted = blank().parse_grants(table, defined, findings);
    // Files and actions belong to one machine, so each machine has to run the handler.
    let is_local = granted.as_ref().is_ok_and(|it| it.has_access(Access::Machine));
    let run_on = run_on(
        table,
        if is_local { RunOn::Every } else { RunOn::default() },
        on.as_deref().unwrap_or(&EventKind::ALL),
        findings,
    );
    let reconcile_every =
        duration(table, "reconcile_every", Handler::RECONCILE_EVERY, seconds(10)..=seconds(86_400), findings);
    let limits = Duration::from_millis(100)..=seconds(600);
    let stock_timeout = source.as_ref().ok().and_then(Defaults::of_stock).and_then(|defaults| defaults.timeout);
    let timeout = duration(table, "timeout", stock_timeout.unwrap_or(DEFAULT_TIMEOUT), limits, findings);
    let memory_limit = MemoryLimit::read(table, findings);
    let args = args(table, source.as_ref().ok(), findings);
    // No stock handler reads a list, so one is a mistake there.
    let is_stock = matches!(source, Ok(Source::Builtin(_)));
    let lists = if is_stock { Lists::Refused } else { Lists::AsJson };
    let config = pairs(table, "config", "[handler.config]", lists, findings);
    let template_file = template_file(table, config.as_ref().ok(), findings);
    let (publishes, dry_run) = (table.truth("publishes", findings), table.truth("dry_run", findings));
    let notify_after = notify::after(table, source.as_ref().ok(), findings);
    let notify_ignore = notify::ignore(table, source.as_ref().ok(), findings);
    Ok(Handler {
        name: name?,
        source: source?,
        watch: watch?,
        on: on?,
        apps: apps?,
        run_on: run_on?,
        reconcile_every: reconcile_every?,
        timeout: timeout?,
        memory_limit: memory_limit?,
        args: args?,
        config: config?,
        publishes: publishes?,
        dry_run: dry_run?.unwrap_or(false),
        notify_after: notify_after?,
        notify_ignore: notify_ignore?,
        derived: Derived {
            has_default_timeout: table.get("timeout").is_none(),
            events_from: if table.get("on").is_some() || is_stock { EventsFrom::Section } else { EventsFrom::Default },
            template_file: template_file?,
            ..Derived::default()
        },
        ..granted?
    })
}

/// Reads the arguments. Whether a file or an artifact is a plain program is only known when it is loaded.
fn args(table: &Table<'_>, source: Option<&Source>, findings: &mut Findings) -> Result<Arguments, Reported> {
    let args = Arguments::parse(table, findings)?;
    if !args.is_empty() && matches!(source, Some(Source::Builtin(_))) {
        let message = "`args` is only for a plain program, and a stock handler is none";
        return Err(findings.report(table.place_of("args"), message, "put its settings into [handler.config]"));
    }
    Ok(args)
}

/// The file that has the setting `template`.
fn template_file(
    table: &Table<'_>,
    config: Option<&BTreeMap<String, String>>,
    findings: &mut Findings,
) -> Result<Option<PathBuf>, Reported> {
    let file = path(table, "template_file", findings)?;
    if file.is_some() && config.is_some_and(|config| config.contains_key(TEMPLATE_KEY)) {
        let message = "the section has both `template_file` and `config.template`";
        return Err(findings.report(table.place_of("template_file"), message, "leave one of them out"));
    }
    Ok(file)
}

/// A handler without grants, whose other fields are placeholders.
fn blank() -> Handler {
    Handler::new(HandlerName::new("blank").expect("the name is valid"), Source::Builtin(String::new()))
}

fn source(text: &Text<'_>, findings: &mut Findings) -> Result<Source, Reported> {
    const FORM: &str = "write \"builtin:NAME\", \"file:/path/to/handler.wasm\" or \"oci://registry/repository:tag\"";
    let written = *text.get_ref();
    match written.split_once(':') {
        Some(("builtin", name)) if !name.is_empty() => Ok(Source::Builtin(name.to_owned())),
        Some(("builtin", _)) => Err(findings.report(text.span(), "`source` names no builtin handler", FORM)),
        Some(("file", path)) => parse_path("source", text, path, MAX_SOURCE_PATH, findings).map(Source::File),
        Some(("oci", _)) => {
            let reference = written.parse().map(Source::Oci);
            reference.map_err(|error: ReferenceError| findings.report(text.span(), error.message, error.help))
        }
        _ => {
            let message = format!("`source` must start with builtin:, file: or oci://, not \"{}\"", quoted(written));
            Err(findings.report(text.span(), message, remedy::source(written).unwrap_or_else(|| FORM.to_owned())))
        }
    }
}

/// Reads whether the component's file is watched.
fn watch(table: &Table<'_>, source: Option<&Source>, findings: &mut Findings) -> Result<bool, Reported> {
    match (table.truth("watch", findings)?, source) {
        (Some(true), Some(source @ (Source::Builtin(_) | Source::Oci(_)))) => {
            let place = if matches!(source, Source::Oci(_)) { "in a registry" } else { "inside the binary" };
            let message = format!("`watch` is for handlers from a file: this one is {place}");
            Err(findings.report(table.place_of("watch"), message, "leave `watch` out, or write source = \"file:...\""))
        }
        (watch, _) => Ok(watch.unwrap_or(false)),
    }
}

/// The events that the patterns match, each once, in the order of [`EventKind::ALL`].
fn on(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<EventKind>, Reported> {
    let Some(patterns) = table.texts("on", findings)? else { return Ok(EventKind::ALL.to_vec()) };
    if patterns.is_empty() {
        let help = "name some, or leave `on` out for all: on = [\"member-*\", \"app-*\", \"reconcile\"]";
        return Err(findings.report(table.place_of("on"), "`on` names no event, so the handler would never run", help));
    }
    let mut outcome = Ok(());
    for text in &patterns {
        if !EventKind::ALL.iter().any(|kind| kind.fits(text.get_ref())) {
            let message = format!("`on` has \"{}\", which matches no event", quoted(text.get_ref()));
            let help = match did_you_mean(text.get_ref(), &EventKind::ALL.map(EventKind::as_str)) {
                help if text.get_ref().contains('*') => format!("a `*` is only allowed at the end; {help}"),
                help => help,
            };
            outcome = Err(findings.report(text.span(), message, help));
        }
    }
    outcome?;
    let wanted = |kind: &EventKind| patterns.iter().any(|pattern| kind.fits(pattern.get_ref()));
    Ok(EventKind::ALL.into_iter().filter(wanted).collect())
}

/// The list at `key`, with at most `limit` entries and none of them twice.
pub(in crate::config) fn list<T>(
    table: &Table<'_>,
    key: &str,
    limit: usize,
    findings: &mut Findings,
    read: impl Fn(&Text<'_>, &mut Findings) -> Result<T, Reported>,
) -> Result<Vec<T>, Reported> {
    let texts = table.texts(key, findings)?.unwrap_or_default();
    at_most(limit, &format!("entries in `{key}`"), texts.iter().map(Text::span), findings)?;
    let entries = all(texts.iter().map(|text| read(text, findings)))?;
    let mut seen = BTreeSet::new();
    for text in texts.iter().filter(|text| !seen.insert(*text.get_ref())) {
        findings.report(text.span(), format!("`{key}` has `{}` twice", text.get_ref()), "leave one of them out");
    }
    Ok(entries)
}

/// A name, or the start of names with a `*`.
pub(in crate::config) fn pattern(key: &str, text: &Text<'_>, findings: &mut Findings) -> Result<Pattern, Reported> {
    let written = *text.get_ref();
    let wrong = match written.strip_suffix('*') {
        Some("") => None,
        // The text before the `*` must be the start of a valid name: with a letter after it, it is one.
        Some(front) => AppName::new(&format!("{front}x")).err(),
        None => AppName::new(written).err(),
    };
    match wrong {
        None => Ok(Pattern::new(written)),
        Some(error) => {
            let help =
                "write a name such as \"www\", or how names begin such as \"shop-*\"; a `*` is only allowed at the end";
            Err(findings.report(text.span(), format!("`{key}` is not a valid name: {error}"), help))
        }
    }
}

/// Reads which nodes run the handler.
fn run_on(table: &Table<'_>, default: RunOn, on: &[EventKind], findings: &mut Findings) -> Result<RunOn, Reported> {
    let Some(text) = table.text("run_on", findings)? else { return Ok(default) };
    let Some(run_on) = RunOn::ALL.into_iter().find(|known| known.as_str() == *text.get_ref()) else {
        let message = format!("there is no `run_on` \"{}\"", quoted(text.get_ref()));
        return Err(findings.report(
            text.span(),
            message,
            did_you_mean(text.get_ref(), &RunOn::ALL.map(RunOn::as_str)),
        ));
    };
    let is_of_members = |kind| matches!(kind, EventKind::MemberUp | EventKind::MemberDown | EventKind::MemberLeft);
    if run_on == RunOn::Subject && on.iter().copied().all(is_of_members) {
        let message = "`run_on` \"subject\" needs more than member events in `on`: no server sees its own start or end, \
                       so the handler would never run";
        let help = "add \"app-*\" or \"reconcile\" to `on`, or write run_on = \"every\"";
        return Err(findings.report(text.span(), message, help));
    }
    Ok(run_on)
}

/// What [`pairs`] does with a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lists {
    /// It is a mistake.
    Refused,
    /// It becomes the text of a JSON array of strings.
    AsJson,
}

/// `None` if an item is a list or a table.
fn json_array(items: &[Spanned<DeValue<'_>>]) -> Option<String> {
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\0'..' ' => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    let string = |text: String| format!("\"{}\"", text.chars().map(escaped).collect::<String>());
    let items: Option<Vec<String>> = items.iter().map(|item| as_scalar(item.get_ref()).map(string)).collect();
    Some(format!("[{}]", items?.join(",")))
}

/// The section at `key`, called `title` in messages: any keys, each with its value as text.
pub fn pairs(
    table: &Table<'_>,
    key: &str,
    title: &'static str,
    lists: Lists,
    findings: &mut Findings,
) -> Result<BTreeMap<String, String>, Reported> {
    let Some(table) = table.table(key, title, None, findings)? else { return Ok(BTreeMap::new()) };
    let count = table.entries().count();
    if count > MAX_CONFIG_KEYS {
        let message = format!("{} has {count} keys, the limit is {MAX_CONFIG_KEYS}", table.title());
        return Err(findings.report(table.place(), message, "leave some out"));
    }
    all(table.entries().map(|(key, value)| {
        let name = *key.get_ref();
        if name.is_empty() || name.len() > MAX_CONFIG_KEY_LEN {
            let message = format!("a key of {} has {} bytes", table.title(), name.len());
            return Err(findings.report(key.span(), message, format!("keys have 1 to {MAX_CONFIG_KEY_LEN} bytes")));
        }
        let text = match value.get_ref().as_array() {
            _ if name == "record" => record::names(value, findings)?,
            Some(items) if lists == Lists::AsJson => Some(json_array(items).ok_or_else(|| {
                let message = format!("`{}` has a list or a table in its list", quoted(name));
                findings.report(value.span(), message, "list single values, or write the whole value as a JSON text")
            })?),
            _ => as_scalar(value.get_ref()),
        };
        let Some(text) = text else {
            let setting = |text: &str| format!("write {} = {}", toml_key(&quoted(name)), toml_string(text));
            let help = match all_meant(value.get_ref()).as_deref() {
                Some([only]) => setting(only),
                Some([first, ..]) => format!("{}, and add a [[handler]] for each other value", setting(first)),
                _ => "write one value for each key, and put a key that has a `.` in quotes".to_owned(),
            };
            return Err(wrong_type(&quoted(name), value, "a single value", &help, findings));
        };
        if text.len() > MAX_CONFIG_VALUE_LEN {
            let message = format!("`{}` has {} bytes, the limit is {MAX_CONFIG_VALUE_LEN}", quoted(name), text.len());
            return Err(findings.report(value.span(), message, "shorten it"));
        }
        Ok((name.to_owned(), text))
    }))
    .map(|pairs| pairs.into_iter().collect())
}

/// A part of a grant, found at `key`.
pub(in crate::config) fn part<T: FromStr<Err = GrantError>>(
    key: &str,
    text: &Text<'_>,
    findings: &mut Findings,
) -> Result<T, Reported> {
    text.get_ref().parse().map_err(|error: GrantError| {
        findings.report(text.span(), error.message, remedy::grant_part(key, text.get_ref()).unwrap_or(error.help))
    })
}

#[cfg(test)]
mod tests {
    use crate::config::Handler;

    fn setting(value: &str) -> Result<String, String> {
        let text = format!("[[handler]]\nname = \"a\"\nsource = \"file:/a.js\"\nconfig.urls = {value}");
        Handler::parse_section(&text).map(|handler| handler.config["urls"].clone()).map_err(|it| it.to_string())
    }

    #[test]
    fn list_becomes_a_json_array_of_strings() {
        assert_eq!(setting(r#"["/a b", 80, true, "\"ä\\\n"]"#).unwrap(), r#"["/a b","80","true","\"ä\\\u000a"]"#);
        assert_eq!(setting("[]").unwrap(), "[]");
        assert!(setting("[[1]]").unwrap_err().contains("`urls` has a list or a table in its list"));
        assert!(setting(&format!("{:?}", ["x"; 3000])).unwrap_err().contains("the limit is 8192"));
    }
}
