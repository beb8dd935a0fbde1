//! Prepares an action's command: its user, directory, environment and secrets.
//!
//! Secrets are read here and never come from the daemon, which could otherwise choose a variable of a root command. They
//! are redacted before the output of any command leaves this process. Called by `server` and `inspect`.

use std::collections::{BTreeMap, BTreeSet};

use picored_core::config::{Action, Config, SecretSource};
use picored_core::types::name::SecretName;

use super::Error;
use super::command::Runnable;
use super::trust::Trust;

/// Removes secrets from a command's output.
pub(crate) type Redact = Box<dyn Fn(&str) -> String + Send + Sync>;

/// The secrets for one run of an action.
pub(crate) struct ActionSecrets {
    pub(crate) values: BTreeMap<SecretName, String>,
    pub(crate) redact: Redact,
}

/// Reads the named secrets for a run with these arguments. A higher layer has the rules for secrets, and supplies this.
pub(crate) type ReadSecrets = fn(&Config, &BTreeSet<&SecretName>, &[String]) -> Result<ActionSecrets, String>;

/// Adds the action's directory and environment to its verified command.
pub(super) fn prepare<'c>(
    runnable: Runnable<'c>,
    config: &Config,
    action: &'c Action,
    arguments: &[String],
    read_secrets: ReadSecrets,
) -> Result<Runnable<'c>, Error> {
    let runnable = match &action.directory {
        Some(directory) => runnable.in_directory(directory)?,
        None => runnable,
    };
    let mut names: BTreeSet<_> = action.secret_env.values().collect();
    names.iter().try_for_each(|name| verify(config, name))?;
    names.extend(usable_secrets(config, read_secrets));
    let ActionSecrets { values, redact } = read_secrets(config, &names, arguments).map_err(Error::failed)?;
    let mut env = action.env.clone();
    env.extend(action.secret_env.iter().map(|(variable, name)| (variable.clone(), values[name].clone())));
    Ok(runnable.with_env(env, redact))
}

/// Removes all secrets from the error of a file's `check` or `reload`. `input` has the caller's text.
pub(super) fn redacted(error: Error, config: &Config, input: &[String], read_secrets: ReadSecrets) -> Error {
    let secrets = read_secrets(config, &usable_secrets(config, read_secrets), input);
    Error::new(error.kind, secrets.map_or_else(|reason| reason, |secrets| (secrets.redact)(&error.reason)))
}

/// The secrets that can be read here. Any command may print any of them, as from an application's log, so each output is
/// searched for all. A secret that cannot be read fails only its own action.
fn usable_secrets(config: &Config, read_secrets: ReadSecrets) -> BTreeSet<&SecretName> {
    let mut names: BTreeSet<_> = config.secrets.keys().collect();
    names.retain(|name| verify(config, name).is_ok() && read_secrets(config, &[*name].into(), &[]).is_ok());
    names
}

/// A user who could replace a secret's file by a symlink would have root read any other file.
fn verify(config: &Config, name: &SecretName) -> Result<(), Error> {
    let Some(SecretSource::File(path)) = config.secrets.get(name) else { return Ok(()) };
    Trust::own().verify_file(path).map_err(|error| error.context(&format!("cannot use the secret {name}")))
}

/// A line for each action whose arguments can name any file. These are not warnings, because most commands do not use
/// their argument as a path.
pub(crate) fn notes(config: &Config) -> String {
    let starts_path = |shape: &str| shape.split_once("{value}").is_some_and(|(before, _)| !before.contains('/'));
    let is_exposed = |action: &Action| {
        action.directory.is_none() && action.arguments.iter().flatten().any(|shape| starts_path(&shape.to_string()))
    };
    let note = |name| {
        format!(
            "note: action {name} runs in /, where its {{value}} can name any file, such as etc/shadow. If the command \
             uses it as a path, set `directory` in [action.{name}]\n"
        )
    };
    config.actions.iter().filter(|(_, action)| is_exposed(action)).map(|(name, _)| note(name)).collect()
}
