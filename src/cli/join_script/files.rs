//! The files that a new server needs because the config names them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use picored_core::config::{Config, Handler, SecretSource, Source};

use crate::cli::config::named;

/// Where systemd puts a unit's credentials. They exist only while it runs.
const CREDENTIALS: &str = "/run/credentials";

/// The keys, secrets, certificates, templates and handlers that `config` names. Whatever cannot be copied gets a
/// warning.
pub(super) fn named_by(config: &Config, warnings: &mut Vec<String>) -> BTreeSet<PathBuf> {
    for (name, source) in config.secrets.iter().filter(|(_, source)| !matches!(source, SecretSource::File(_))) {
        warnings.push(format!("the secret {name} comes from {source}: provide it on the new server"));
    }
    let must_wait = |handler: &&Handler| matches!(handler.source, Source::Oci(_)) || handler.derived.deferred.is_some();
    for Handler { name, .. } in config.handlers.iter().filter(must_wait) {
        warnings.push(format!(
            "the handler {name} runs on the new server only after your approval. Once that has joined, push the config: see \
             `picored help push`"
        ));
    }

    let is_copied = |path: &PathBuf| {
        let obstacle = match path {
            _ if path.is_relative() || path.iter().any(|part| part == "..") => "is a relative path",
            _ if path.starts_with(CREDENTIALS) => "is a credential of the service",
            _ if matches!(path.try_exists(), Ok(false)) => "does not exist",
            _ => return true,
        };
        warnings.push(format!("{} {obstacle}, and is not copied: provide it on the new server", path.display()));
        false
    };
    named::files(config).into_iter().filter(is_copied).collect()
}
