//! Rewrites each short section of a config into a long one with `source`, `config` and grants, and adds its token to
//! `[secrets]`.
//!
//! Only a node's own config is expanded. A signed section is not, because a token's source is a file of this machine.

use std::collections::{BTreeMap, BTreeSet};

use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue};

use super::super::advice::did_you_mean;
use super::super::error::{Findings, Reported, all};
use super::super::files::name_of;
use super::super::raw::{Table, as_scalar, as_text, wrong_type};
use super::Provider;
use super::form::{Form, default_name, is_reserved_setting, long_form_help};
use super::grants::{self, Token};
use super::section::{Section, Value, insert, lower, missing};
use crate::permissions::policy::{Origin, quoted};
use crate::permissions::wants::Want;
use crate::types::name::HandlerName;

/// The keys that name the token's source, each with the key of a secret that it stands for.
const TOKEN_KEYS: [(&str, &str); 3] =
    [("token_file", "file"), ("token_env", "env"), ("token_credential", "credential")];
/// The keys that mean the same in both forms.
const COMMON_KEYS: [&str; 14] = [
    "name",
    "on",
    "apps",
    "run_on",
    "reconcile_every",
    "timeout",
    "memory_limit",
    "tags",
    "http",
    "dns",
    "publishes",
    "dry_run",
    "notify_after",
    "notify_ignore",
];
/// The keys under which people paste a token.
pub(super) const PASTED_KEYS: [&str; 5] = ["token", "secret", "api_token", "key", "password"];

/// A `token_file` of this length without a slash is taken for the token itself.
const MIN_PASTED_LEN: usize = 24;

/// A short section whose grants cannot be derived yet. The last `[[handler.http]]` of its long form is its route.
pub(in crate::config) struct DeferredSection {
    /// The values of its keys that go into `auth`.
    pub(in crate::config) auth: Vec<Option<String>>,
    /// Its keys that cannot be settings.
    pub(in crate::config) own_keys: BTreeSet<String>,
}

/// Expands the short sections of `document`, and returns their handlers' names. A section with a mistake is reported
/// and removed.
pub(in crate::config) fn expand(
    document: &mut DeTable<'_>,
    findings: &mut Findings,
) -> BTreeMap<String, Option<DeferredSection>> {
    let (mut secrets, mut short) = (Vec::new(), BTreeMap::new());
    let Some(DeValue::Array(sections)) = document.get_mut("handler").map(Spanned::get_mut) else { return short };
    for written in std::mem::replace(sections, DeArray::new()) {
        let Some(entries) = written.get_ref().as_table().filter(|entries| entries.contains_key("provider")) else {
            sections.push(written);
            continue;
        };
        let Ok(form) = Form::of(entries, None, findings) else { continue };
        let Ok(long) = expand_section(&form, entries, &written, &mut secrets, findings) else { continue };
        let auth = grants::AUTH_KEYS.iter().map(|key| as_scalar(entries.get(*key)?.get_ref())).collect();
        let own_keys =
            entries.keys().map(|key| key.get_ref().to_string()).filter(|key| is_reserved_setting(key)).collect();
        let name = name_of(&written).unwrap_or_default().to_owned();
        short.insert(name, form.is_deferred.then_some(DeferredSection { auth, own_keys }));
        sections.push(Spanned::new(written.span(), DeValue::Table(long)));
    }
    for (name, source) in secrets {
        add_secret(document, &name, source, findings);
    }
    short
}

/// The long form of the deferred section `name` in `document`, for a component with these `wants`.
pub(in crate::config) fn expand_deferred<'t>(
    document: &DeTable<'t>,
    name: &str,
    wants: &[Want],
    token_origins: Vec<Origin>,
    findings: &mut Findings,
) -> Result<Spanned<DeTable<'t>>, Reported> {
    let sections = document.get("handler").and_then(|sections| sections.get_ref().as_array());
    let written = sections.and_then(|sections| sections.iter().find(|section| name_of(section) == Some(name)));
    let Some((written, entries)) = written.and_then(|written| Some((written, written.get_ref().as_table()?))) else {
        return Err(findings.report(0..0, format!("the config has no handler {name}"), "add its section"));
    };
    let mut form = Form::of(entries, Some(wants), findings)?;
    form.token_origins = Some(token_origins);
    Ok(Spanned::new(written.span(), expand_section(&form, entries, written, &mut Vec::new(), findings)?))
}

fn expand_section<'t>(
    form: &Form,
    entries: &DeTable<'t>,
    written: &Value<'t>,
    secrets: &mut Vec<(String, Value<'t>)>,
    findings: &mut Findings,
) -> Result<DeTable<'t>, Reported> {
    let nested = entries.get("config").and_then(|config| config.get_ref().as_table());
    let has = |key: &str| entries.contains_key(key) || nested.is_some_and(|nested| nested.contains_key(key));
    // Without such a setting, most other ones would be reported as unknown.
    if let Some(want) = form.selecting_settings().find(|want| !has(&want.value)) {
        return Err(missing(form, entries["provider"].span(), &want.value, want.explanation(), findings));
    }
    let has_token = TOKEN_KEYS.iter().any(|(key, _)| entries.contains_key(*key));
    let needs_token = form.wants("secret").next().is_some_and(|(_, is_required)| is_required);
    if let Some(message) = grants::unsupported_auth(form).filter(|_| has_token || needs_token) {
        return Err(findings.report(entries["provider"].span(), message, long_form_help(&form.name, entries)));
    }
    let entries = flattened(form, entries, findings)?;
    long_form(&open(form, &entries, written, findings)?, secrets, findings)
}

/// Reports the keys of the short form in a section that was not expanded.
pub(in crate::config) fn refuse_short_keys(table: &Table<'_>, findings: &mut Findings) -> Result<(), Reported> {
    if table.get("provider").is_some() {
        let help = "write `source` and [[handler.http]], with a secret that the servers delegate in [[operator.http]]";
        return Err(findings.report(table.place_of("provider"), "a signed section cannot have `provider`", help));
    }
    let Some((key, _)) = TOKEN_KEYS.iter().find(|(key, _)| table.get(key).is_some()) else { return Ok(()) };
    let written = table.get("source").and_then(|source| source.get_ref().as_str());
    let source = written.and_then(|source| source.strip_prefix("builtin:"));
    let service =
        table.get("config").and_then(|config| config.get_ref().as_table()?.get("service")?.get_ref().as_str());
    let is_meant = |it: &&Provider| Some(it.builtin) == source && service.is_none_or(|service| service == it.name);
    let help = match Provider::all().iter().find(is_meant) {
        Some(Provider { name, .. }) => {
            format!("write provider = \"{name}\" instead of `source`{}", service.map_or("", |_| " and `service`"))
        }
        None => format!(
            "write provider = \"{}\" instead of `source`, or name the token in [secrets] and send it with `auth` in a \
             [[handler.http]]",
            quoted(written.unwrap_or("..."))
        ),
    };
    Err(findings.report(table.place_of(key), format!("`{key}` is only for a section with `provider`"), help))
}

/// The section with the settings of its `[handler.config]` beside the others. Remedies suggest that table, because they
/// do not know a section's form.
fn flattened<'t>(provider: &Form, entries: &DeTable<'t>, findings: &mut Findings) -> Result<DeTable<'t>, Reported> {
    let mut flat = entries.clone();
    let Some(config) = flat.remove("config") else { return Ok(flat) };
    let Some(nested) = config.get_ref().as_table() else {
        return Err(wrong_type(
            "config",
            &config,
            "a section",
            "write the settings directly below `provider`",
            findings,
        ));
    };
    let known: Vec<&str> = provider.settings().map(|(want, _)| want.value.as_str()).collect();
    let mut outcome = Ok(());
    for (key, value) in nested.iter() {
        let name: &str = key.get_ref();
        if provider.is_deferred && is_reserved_setting(name) {
            let message = format!("a section with `provider` cannot have the setting `{name}`");
            outcome = Err(match PASTED_KEYS.contains(&name) {
                true => findings.report_secret(value.span(), message, pasted_help(provider, entries)),
                false => findings.report(key.span(), message, long_form_help(&provider.name, entries)),
            });
        } else if !known.contains(&name) {
            let message = format!("`{}` is not a setting of the provider {}", quoted(name), quoted(&provider.name));
            outcome = Err(findings.report(key.span(), message, did_you_mean(name, &known)));
        } else if flat.insert(key.clone(), value.clone()).is_some() {
            let message = format!("`{name}` is both in [[handler]] and in [handler.config]");
            outcome = Err(findings.report(key.span(), message, "leave one of them out"));
        }
    }
    outcome.map(|()| flat)
}

/// Checks that the section has only the keys of its provider.
fn open<'s, 't>(
    provider: &'s Form,
    entries: &'s DeTable<'t>,
    written: &Value<'t>,
    findings: &mut Findings,
) -> Result<Section<'s, 't>, Reported> {
    let mut keys: Vec<&str> = provider.settings().map(|(want, _)| want.value.as_str()).collect();
    keys.extend(TOKEN_KEYS.map(|(key, _)| key).into_iter().chain(["provider"]).chain(COMMON_KEYS));
    keys.extend(grants::keys(provider));
    keys.dedup();
    let mut outcome = Ok(());
    for (key, value) in entries.iter().filter(|(key, _)| !keys.contains(&key.get_ref().as_ref())) {
        let name: &str = key.get_ref();
        let message =
            format!("`{}` is not a key of a [[handler]] with provider = \"{}\"", quoted(name), quoted(&provider.name));
        outcome = Err(match name {
            "source" => findings.report(key.span(), message, "leave it out: `provider` selects the handler"),
            "actions" | "files" | "values" => {
                findings.report(key.span(), message, "write `source` and its grants instead of `provider`")
            }
            "watch" => {
                let help =
                    "a watched file runs without approval, so write `source` and its grants instead of `provider`";
                findings.report(key.span(), message, help)
            }
            _ if PASTED_KEYS.contains(&name) => {
                findings.report_secret(value.span(), message, pasted_help(provider, entries))
            }
            _ if provider.wants("http").any(|(want, _)| want.value.contains(&format!("{{{name}}}"))) => {
                let help = format!("add {{ kind: \"config\", value: \"{}\" }} to the handler's `wants`", quoted(name));
                findings.report(key.span(), message, help)
            }
            _ => findings.report(key.span(), message, did_you_mean(name, &keys)),
        });
    }
    outcome.map(|()| Section {
        provider,
        entries,
        table: Table::open("[[handler]]", entries, written.span(), &keys, findings),
    })
}

/// The remedy for one of the [`PASTED_KEYS`]. A stranger's handler may have an ordinary setting of that name, such as the `key`
/// of a project.
fn pasted_help(provider: &Form, entries: &DeTable<'_>) -> String {
    let help = "a config must not contain secrets: put the token into a file, and name that in `token_file`";
    if !provider.is_deferred {
        return help.to_owned();
    }
    format!("{help}. If this is an ordinary setting of the handler, {}", long_form_help(&provider.name, entries))
}

/// The long form of `section`. Its token is added to `secrets`.
fn long_form<'t>(
    section: &Section<'_, 't>,
    secrets: &mut Vec<(String, Value<'t>)>,
    findings: &mut Findings,
) -> Result<DeTable<'t>, Reported> {
    let provider = section.provider;
    let default = default_name(&provider.name);
    let name = section.table.text("name", findings)?.map_or(default, |name| *name.get_ref());
    if let Err(error) = HandlerName::new(name) {
        let help = match HandlerName::new(default) {
            Ok(_) => format!("write a name such as \"{default}\", or leave `name` out"),
            Err(_) => "add a name, such as name = \"dns\"".to_owned(),
        };
        return Err(findings.report(section.place_of("name"), format!("`name` is not a valid name: {error}"), help));
    }
    let secret = super::token_name(name);
    let token = token_source(section, findings);
    // The validation reports two handlers with one name.
    if let Ok(Some(source)) = &token
        && secrets.iter().all(|(other, _)| *other != secret)
    {
        secrets.push((secret.clone(), source.clone()));
    }
    let absent = provider.settings().filter(|(want, is_required)| {
        !section.entries.contains_key(want.value.as_str())
            && (*is_required || grants::needs_setting(provider, &want.value))
    });
    // What follows a semicolon in a reason is about the long form, in which the setting may be left out.
    let report = |(want, _): (&Want, _)| {
        Err::<(), _>(section.missing(&want.value, want.explanation().split(';').next().unwrap_or_default(), findings))
    };
    all(absent.map(report))?;
    let token =
        token?.and(provider.wants("secret").next()).map(|(want, _)| Token { secret: &secret, scheme: &want.value });

    let mut config = DeTable::new();
    section.copy(provider.settings().map(|(want, _)| want.value.as_str()), &mut config);
    if let Some(key) = provider.selector {
        insert(&mut config, key, section.text("provider", &provider.name));
    }
    let mut long = DeTable::new();
    insert(&mut long, "name", section.text("provider", name));
    section.copy(COMMON_KEYS, &mut long);
    insert(&mut long, "source", section.text("provider", &provider.source));
    insert(&mut long, "config", section.nested("provider", config));
    let http = match provider.is_deferred {
        true => vec![grants::route(section, token)],
        false => grants::http(section, token, findings)?,
    };
    for (key, derived) in [("http", http), ("dns", grants::dns(section, token))] {
        // The first grant that fits a request is used, so the operator's own ones come first.
        match long.get_mut(key).map(Spanned::get_mut) {
            Some(DeValue::Array(explicit)) => derived.into_iter().for_each(|grant| explicit.push(grant)),
            Some(_) => {}
            None => insert(&mut long, key, section.array("provider", derived)),
        }
    }
    Ok(long)
}

/// The token's source, as a value of `[secrets]`. `None` if the provider works without a token and there is none.
fn token_source<'t>(section: &Section<'_, 't>, findings: &mut Findings) -> Result<Option<Value<'t>>, Reported> {
    let mut given = TOKEN_KEYS.into_iter().filter(|(key, _)| section.entries.contains_key(*key));
    let Some((key, kind)) = given.next() else {
        let Some((want, true)) = section.provider.wants("secret").next() else { return Ok(None) };
        return Err(section.missing("token_file", &format!("a file with {}", lower(want.explanation())), findings));
    };
    if let Some((second, _)) = given.next() {
        let message = format!("the section has both `{key}` and `{second}`");
        return Err(findings.report(section.place_of(second), message, "leave one of them out"));
    }
    let text = as_text(key, &section.entries[key], findings)?;
    if kind == "file" && !text.get_ref().contains('/') && text.get_ref().len() >= MIN_PASTED_LEN {
        let help = "put the token into a file, and write that file's path, such as \"/etc/picored/token\"";
        return Err(findings.report_secret(text.span(), "`token_file` looks like a token".into(), help.into()));
    }
    let mut source = DeTable::new();
    insert(&mut source, kind, section.text(key, *text.get_ref()));
    Ok(Some(section.nested(key, source)))
}

fn add_secret<'t>(document: &mut DeTable<'t>, name: &str, source: Value<'t>, findings: &mut Findings) {
    if !document.contains_key("secrets") {
        insert(document, "secrets", Spanned::new(source.span(), DeValue::Table(DeTable::new())));
    }
    // The validation reports any other type.
    let Some(DeValue::Table(secrets)) = document.get_mut("secrets").map(Spanned::get_mut) else { return };
    if secrets.contains_key(name) {
        let message = format!("this token is the secret `{}`, and another secret has that name", quoted(name));
        findings.report(source.span(), message, "give the handler a `name` of its own, or rename the other secret");
    } else {
        insert(secrets, name, source);
    }
}
