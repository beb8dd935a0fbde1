//! The notes of `picored check` about rights that a handler has although its operator may not have meant them.
//!
//! Each of these configs works and can be intended, so `--strict` accepts the notes.

use std::path::PathBuf;

use picored_core::config::{Config, Defaults, Handler, SecretSource, Source};
use picored_core::permissions::lock::Pin;

use super::{inspect, running};
use crate::cli::common::host::with_host;
use crate::cli::common::output;
use crate::diagnostics::config_lint::role;
use crate::handler::Description;

/// One line for each note.
pub(in crate::cli) fn notes(config: &Config) -> String {
    let mut text = String::new();
    for handler in &config.handlers {
        let pin = running::locked(config, handler).pinned;
        let found = [
            shared_token(handler, pin.as_ref()),
            hidden_token(handler, config),
            secret_in_args(handler, config),
            implied_role(handler, pin.as_ref()),
            missing_role(handler, config),
        ];
        for note in found.into_iter().flatten() {
            output::add_line(&mut text, &format!("note: handler {} {note}", handler.name));
        }
    }
    text
}

fn shared_token(handler: &Handler, pin: Option<&Pin>) -> Option<String> {
    let origins = Vec::from_iter(pin?.token_origins(handler));
    if origins.len() < 2 {
        return None;
    }

    Some(format!(
        "was approved to send its token to {}. To keep the token from one of them, grant those requests in a \
         [[handler.http]] without `auth`",
        origins.join(" and ")
    ))
}

fn hidden_token(handler: &Handler, config: &Config) -> Option<String> {
    if !handler.derived.is_short || handler.http.iter().all(|grant| !grant.auth.is_empty()) {
        return None;
    }

    let section = with_derived_grants(handler, config)?;
    let (grant, line) = section.grant_that_hides_token()?;
    Some(format!(
        "sends some requests to {} without its token, because a [[handler.http]] without `auth` comes before the grants \
         of `provider`. If they need the token, add `{line}` to that grant",
        grant.origin
    ))
}

fn missing_role(handler: &Handler, config: &Config) -> Option<String> {
    if !role::is_open(handler) {
        return None;
    }

    let said = description(handler, config)?;
    role::advice(&handler.described(&said.wants, said.defaults).ok()?, &said).map(str::to_owned)
}

fn with_derived_grants(handler: &Handler, config: &Config) -> Option<Handler> {
    if matches!(handler.source, Source::Builtin(_)) {
        return Some(handler.clone());
    }

    let said = description(handler, config)?;
    handler.described(&said.wants, said.defaults).ok()
}

/// `None` if the component is not here, or does not load.
fn description(handler: &Handler, config: &Config) -> Option<Description> {
    let source = match &handler.source {
        Source::Builtin(_) | Source::File(_) => handler.source.clone(),
        Source::Oci(_) => running::find(config, &handler.name)?.0.source,
    };
    inspect::describe(&Handler { source, ..handler.clone() }, &handler.source).ok()?.ok()
}

fn secret_in_args(handler: &Handler, config: &Config) -> Option<String> {
    let files = config.secrets.values().filter_map(|source| match source {
        SecretSource::File(path) => Some(path),
        SecretSource::Env(_) | SecretSource::Credential(_) => None,
    });
    let secret: Vec<PathBuf> = files.chain(&config.cluster.key_file).flat_map(|path| path.canonicalize()).collect();
    let named = handler.args.files().find(|path| path.canonicalize().is_ok_and(|path| secret.contains(&path)))?;

    Some(format!(
        "can read the secret in {}, because its `args` name that file. To hide a token from a handler, send it with `auth` \
         in a [[handler.http]]",
        named.display()
    ))
}

fn implied_role(handler: &Handler, pin: Option<&Pin>) -> Option<String> {
    let setting = handler.config.keys().find(|key| is_only_reason_to_publish(handler, key))?;
    if !is_described_without_role(handler, pin) {
        return None;
    }

    Some(format!(
        "is a publisher only because it has a setting named `{setting}`, so it can delay a drain. Write `publishes = true` \
         or `publishes = false` in its section"
    ))
}

fn is_only_reason_to_publish(handler: &Handler, setting: &str) -> bool {
    let mut without = handler.clone();
    without.config.remove(setting);
    handler.publishes_by_section() == Some(true) && without.publishes_by_section().is_none()
}

/// Whether the component says what it needs, but neither claims the role nor asks for DNS updates.
fn is_described_without_role(handler: &Handler, pin: Option<&Pin>) -> bool {
    if let Some(pin) = pin {
        let has_role = pin.is_failover || pin.asks.iter().any(|ask| ask.starts_with("dns "));
        return !pin.asks.is_empty() && !has_role && !pin.has_incidents();
    }
    if matches!(handler.source, Source::Oci(_)) || Defaults::of_stock(&handler.source).is_some_and(|it| it.is_failover)
    {
        return false;
    }

    // A component that does not load has its own warning.
    let Ok(said) = with_host(async |host| Ok(host.load(handler).await?.description().clone())) else { return false };
    let has_role = said.defaults.is_failover || said.wants.iter().any(|want| want.kind == "dns");
    !said.wants.is_empty() && !has_role && !said.is_notifier
}
