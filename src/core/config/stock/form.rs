//! What the `provider` of a short section stands for: the source, and the wants that apply with the section's settings.
//!
//! The wants may be a stranger's. They never turn a key of the section itself, such as `token_file`, into a setting.

use std::collections::BTreeMap;

use toml::de::DeTable;

use super::super::advice::did_you_mean;
use super::super::error::{Findings, Reported};
use super::super::raw::{as_scalar, as_text};
use super::super::validate::HANDLER_KEYS;
use super::expand::PASTED_KEYS;
use super::grants::{AUTH_KEYS, ROUTE_KEYS};
use super::{Provider, names, wants};
use crate::permissions::policy::{Origin, quoted};
use crate::permissions::wants::{Condition, Need, Want};
use crate::types::quoting::is_bare_key;

/// The handler of one short section.
pub(super) struct Form {
    /// The value of `provider`.
    pub(super) name: String,
    /// The value of `source` in the long form.
    pub(super) source: String,
    /// The setting that `provider` stands for, if it names one service of a handler.
    pub(super) selector: Option<&'static str>,
    /// Whether the description is not known yet. Until then, the section may have any setting.
    pub(super) is_deferred: bool,
    /// The origins that get the token. `None` for a stock handler, all of whose requests get it.
    pub(super) token_origins: Option<Vec<Origin>>,
    /// The wants that apply, each with whether it is required.
    wants: Vec<(Want, bool)>,
    /// The keys that decide which wants apply.
    conditions: Vec<String>,
}

impl Form {
    /// The form of a section with these `entries`. `described` has the wants of a component that is not built in.
    pub(super) fn of(
        entries: &DeTable<'_>,
        described: Option<&[Want]>,
        findings: &mut Findings,
    ) -> Result<Self, Reported> {
        let value = &entries["provider"];
        let name = *as_text("provider", value, findings)?.get_ref();
        let nested = entries.get("config").and_then(|config| config.get_ref().as_table());
        let written = || entries.iter().chain(nested.into_iter().flat_map(DeTable::iter));
        let mut config: BTreeMap<String, String> = written()
            .filter_map(|(key, value)| Some((key.get_ref().to_string(), as_scalar(value.get_ref())?)))
            .collect();
        let (source, selector, all) = match (Provider::find(name), name.split_once(':')) {
            (Some(Provider { builtin, selector, .. }), _) => {
                (format!("builtin:{builtin}"), selector, Some(wants(builtin)))
            }
            (None, Some(("builtin", builtin))) if names().any(|own| own == builtin) => {
                (name.to_owned(), None, Some(wants(builtin)))
            }
            (None, Some(("file" | "oci", _))) => (name.to_owned(), None, described.map(<[Want]>::to_vec)),
            (None, _) => {
                return Err(findings.report(
                    value.span(),
                    format!("there is no `provider` \"{}\"", quoted(name)),
                    help(name),
                ));
            }
        };
        config.extend(selector.map(|key| (key.to_owned(), name.to_owned())));
        let is_deferred = all.is_none();
        let all = all.unwrap_or_else(|| {
            let settings = written().map(|(key, _)| Want::new("config", key.get_ref(), "Optional"));
            settings.chain([Want::new("secret", "bearer", "Optional")]).collect()
        });
        let conditions = all.iter().filter_map(|want| Some(Condition::of(&want.applies)?.key.to_owned())).collect();
        let mut wants = Vec::new();
        for want in all {
            let is_reserved = want.kind == "config" && !is_setting(&want.value);
            match want.need_with(&config) {
                Need::Required if is_reserved => {
                    let message =
                        format!("a section with `provider` cannot have the setting `{}`", quoted(&want.value));
                    let help = format!("the handler needs it, so {}", long_form_help(name, entries));
                    return Err(findings.report(value.span(), message, help));
                }
                need if is_reserved || need == Need::Unused => {}
                need => wants.push((want, need == Need::Required)),
            }
        }
        Ok(Self { name: name.to_owned(), source, selector, is_deferred, token_origins: None, wants, conditions })
    }

    /// The wants of one kind, each with whether it is required.
    pub(super) fn wants(&self, kind: &'static str) -> impl Iterator<Item = (&Want, bool)> {
        self.wants.iter().filter(move |(want, _)| want.kind == kind).map(|(want, is_required)| (want, *is_required))
    }

    /// The settings that the section can have.
    pub(super) fn settings(&self) -> impl Iterator<Item = (&Want, bool)> {
        self.wants("config").filter(|(want, _)| Some(want.value.as_str()) != self.selector)
    }

    /// The required settings that decide which other settings there are.
    pub(super) fn selecting_settings(&self) -> impl Iterator<Item = &Want> {
        let selects = |(want, is_required): &(&Want, bool)| *is_required && self.conditions.contains(&want.value);
        self.settings().filter(selects).map(|(want, _)| want)
    }
}

/// Whether `key` can be a setting in a short section.
fn is_setting(key: &str) -> bool {
    let is_own = [&HANDLER_KEYS[..], &ROUTE_KEYS, &AUTH_KEYS, &PASTED_KEYS].iter().any(|own| own.contains(&key));
    // Released short sections can have a setting `args`, so only the long form has that key.
    is_bare_key(key) && (!is_own || key == "args")
}

/// Whether only a section with `source` can have the setting `key`, because a short section uses that key itself, or takes it
/// for a pasted secret.
pub fn is_reserved_setting(key: &str) -> bool {
    is_bare_key(key) && !is_setting(key)
}

/// How to get a section with `source` in place of the one with these `entries`, whose component is at `provider`.
pub(super) fn long_form_help(provider: &str, entries: &DeTable<'_>) -> String {
    let name = entries.get("name").and_then(|name| name.get_ref().as_str());
    format!(
        "write `source`, [handler.config] and the grants instead. Remove this section, and `picored handler add {} {}` prints \
         such a one",
        quoted(name.unwrap_or(default_name(provider))),
        quoted(provider)
    )
}

/// The remedy for an unknown `provider`.
fn help(name: &str) -> String {
    if let Some(builtin) = name.strip_prefix("builtin:") {
        return did_you_mean(builtin, &names().collect::<Vec<_>>());
    }
    if name.contains('/') {
        return "start a path with file:, and an artifact in a registry with oci://".to_owned();
    }
    let names: Vec<&str> = Provider::all().iter().map(|provider| provider.name).collect();
    did_you_mean(name.trim_start_matches("dns-"), &names)
}

/// The name of a handler whose short section sets none: the first word in the name of its component, file or repository.
pub(in crate::config) fn default_name(provider: &str) -> &str {
    let name = match Provider::find(provider) {
        Some(provider) => provider.builtin,
        None => provider.split_once(':').map_or(provider, |(_, rest)| rest.rsplit('/').next().unwrap_or(rest)),
    };
    name.split(['-', '_', '.', ':', '@']).next().unwrap_or(name)
}
