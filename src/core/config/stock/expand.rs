//! Rewrites each short section of a config into a long one with `source`, `config` and grants, and adds its token to
//! `[secrets]`.
//!
//! Only a node's own config is expanded. A signed section is not, because a token's source is a file of this machine.

use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue};

use super::super::advice::did_you_mean;
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, as_text, wrong_type};
use super::Provider;
use super::grants::{self, Token};
use super::section::{Section, Value, insert, lower};
use crate::permissions::policy::quoted;
use crate::types::name::HandlerName;

/// The keys that name the token's source, each with the key of a secret that it stands for.
const TOKEN_KEYS: [(&str, &str); 3] =
    [("token_file", "file"), ("token_env", "env"), ("token_credential", "credential")];
/// The keys that mean the same in both forms.
const COMMON_KEYS: [&str; 9] = ["name", "on", "apps", "run_on", "reconcile_every", "timeout", "tags", "http", "dns"];
/// The keys under which people paste a token.
const PASTED_KEYS: [&str; 5] = ["token", "secret", "api_token", "key", "password"];

/// A `token_file` of this length without a slash is taken for the token itself.
const MIN_PASTED_LEN: usize = 24;

/// Expands the short sections of `document`. A section with a mistake is reported and removed.
pub(in crate::config) fn expand(document: &mut DeTable<'_>, findings: &mut Findings) {
    let Some(DeValue::Array(sections)) = document.get_mut("handler").map(Spanned::get_mut) else { return };
    let mut secrets = Vec::new();
    for written in std::mem::replace(sections, DeArray::new()) {
        let Some(entries) = written.get_ref().as_table().filter(|entries| entries.contains_key("provider")) else {
            sections.push(written);
            continue;
        };
        let long = provider(&entries["provider"], findings).and_then(|provider| {
            let entries = flattened(provider, entries, findings)?;
            let section = open(provider, &entries, &written, findings)?;
            long_form(&section, &mut secrets, findings)
        });
        if let Ok(long) = long {
            sections.push(Spanned::new(written.span(), DeValue::Table(long)));
        }
    }
    for (name, source) in secrets {
        add_secret(document, &name, source, findings);
    }
}

/// Reports the keys of the short form in a section that was not expanded.
pub(in crate::config) fn refuse_short_keys(table: &Table<'_>, findings: &mut Findings) -> Result<(), Reported> {
    if table.get("provider").is_some() {
        let help = "write `source` and [[handler.http]], with a secret that the servers delegate in [[operator.http]]";
        return Err(findings.report(table.place_of("provider"), "a signed section cannot have `provider`", help));
    }
    let Some((key, _)) = TOKEN_KEYS.iter().find(|(key, _)| table.get(key).is_some()) else { return Ok(()) };
    let source = table.get("source").and_then(|source| source.get_ref().as_str()?.strip_prefix("builtin:"));
    let service =
        table.get("config").and_then(|config| config.get_ref().as_table()?.get("service")?.get_ref().as_str());
    let is_meant = |it: &&Provider| Some(it.builtin) == source && service.is_none_or(|service| service == it.name);
    let help = match Provider::all().iter().find(is_meant) {
        Some(Provider { name, .. }) => {
            format!("write provider = \"{name}\" instead of `source`{}", service.map_or("", |_| " and `service`"))
        }
        None => "name the token in [secrets], and send it with `auth` in a [[handler.http]]".to_owned(),
    };
    Err(findings.report(table.place_of(key), format!("`{key}` is only for a section with `provider`"), help))
}

/// The section with the settings of its `[handler.config]` beside the others. Remedies suggest that table, because they
/// do not know a section's form.
fn flattened<'t>(provider: Provider, entries: &DeTable<'t>, findings: &mut Findings) -> Result<DeTable<'t>, Reported> {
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
    let known: Vec<&str> = provider.settings().map(|(want, _)| want.value).collect();
    let mut outcome = Ok(());
    for (key, value) in nested.iter() {
        let name: &str = key.get_ref();
        if !known.contains(&name) {
            let message = format!("`{}` is not a setting of the provider {}", quoted(name), provider.name);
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
    provider: Provider,
    entries: &'s DeTable<'t>,
    written: &Value<'t>,
    findings: &mut Findings,
) -> Result<Section<'s, 't>, Reported> {
    let mut keys: Vec<&str> = provider.settings().map(|(want, _)| want.value).collect();
    keys.extend(TOKEN_KEYS.map(|(key, _)| key).into_iter().chain(["provider"]).chain(COMMON_KEYS));
    keys.extend(grants::keys(provider));
    let mut outcome = Ok(());
    for (key, value) in entries.iter().filter(|(key, _)| !keys.contains(&key.get_ref().as_ref())) {
        let name: &str = key.get_ref();
        let message = format!("`{}` is not a key of a [[handler]] with provider = \"{}\"", quoted(name), provider.name);
        outcome = Err(match name {
            "source" => findings.report(key.span(), message, "leave it out: `provider` selects the handler"),
            _ if PASTED_KEYS.contains(&name) => {
                let help =
                    "a config must not contain secrets: put the token into a file, and name that in `token_file`";
                findings.report_secret(value.span(), message, help.to_owned())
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

fn provider(value: &Value<'_>, findings: &mut Findings) -> Result<Provider, Reported> {
    let name = *as_text("provider", value, findings)?.get_ref();
    Provider::find(name).ok_or_else(|| {
        let names: Vec<&str> = Provider::all().iter().map(|provider| provider.name).collect();
        let help = did_you_mean(name.trim_start_matches("builtin:").trim_start_matches("dns-"), &names);
        findings.report(value.span(), format!("there is no `provider` \"{}\"", quoted(name)), help)
    })
}

/// The long form of `section`. Its token is added to `secrets`.
fn long_form<'t>(
    section: &Section<'_, 't>,
    secrets: &mut Vec<(String, Value<'t>)>,
    findings: &mut Findings,
) -> Result<DeTable<'t>, Reported> {
    let provider = section.provider;
    let name = section.table.text("name", findings)?.map_or(provider.default_name(), |name| *name.get_ref());
    if let Err(error) = HandlerName::new(name) {
        let help = format!("write a name such as \"{}\", or leave `name` out", provider.default_name());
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
        !section.entries.contains_key(want.value) && (*is_required || grants::needs_setting(provider, want.value))
    });
    // What follows a semicolon in a reason is about the long form, in which the setting may be left out.
    let report = |(want, _): (super::Want, _)| {
        Err::<(), _>(section.missing(want.value, want.explanation().split(';').next().unwrap_or_default(), findings))
    };
    all(absent.map(report))?;
    let token =
        token?.and(provider.wants("secret").next()).map(|(want, _)| Token { secret: &secret, scheme: want.value });

    let mut config = DeTable::new();
    section.copy(provider.settings().map(|(want, _)| want.value), &mut config);
    if let Some(key) = provider.selector {
        insert(&mut config, key, section.text("provider", provider.name));
    }
    let mut long = DeTable::new();
    insert(&mut long, "name", section.text("provider", name));
    section.copy(COMMON_KEYS, &mut long);
    insert(&mut long, "source", section.text("provider", format!("builtin:{}", provider.builtin)));
    insert(&mut long, "config", section.nested("provider", config));
    for (key, derived) in [("http", grants::http(section, token, findings)?), ("dns", grants::dns(section, token))] {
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
