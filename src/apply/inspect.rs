//! Finds the files and actions of a config that the privileged part would refuse, without writing or running anything.
//!
//! It uses the code of a real request, so the result is only right with the rights of the privileged part. Called by
//! `picored check` and `init`, and for a reload by `server`.

use std::path::Path;

use picored_core::config::{Command, Config};
use rustix::process::geteuid;

use super::action::{ReadSecrets, prepare};
use super::command::Runnable;
use super::file::{self, Target};
use super::trust::Trust;
use super::{Error, server};

/// Returns a warning for each problem. `config` was read from `config_file`, and `daemon_uid` is the daemon's user.
pub(crate) fn inspect(config_file: &Path, config: &Config, daemon_uid: u32, read_secrets: ReadSecrets) -> Vec<String> {
    let mut warnings = Vec::new();
    if geteuid().is_root()
        && config.has_files_or_actions()
        && let Err(errors) = server::trusted_drop_ins(config_file)
    {
        warnings.extend(errors.iter().map(|error| format!("all files and actions would fail: {error}")));
    }
    for (name, config) in &config.files {
        let programs = [&config.check, &config.reload].into_iter().zip(file::commands(config));
        let programs = programs.filter_map(|(command, runnable)| inspect_program(command.as_ref()?, runnable?));
        let mut errors: Vec<_> = Target::inspect(name, config, daemon_uid).err().into_iter().chain(programs).collect();
        errors.dedup();
        warnings.extend(errors.iter().map(|error| format!("file {name}: {error}")));
    }
    for (name, action) in &config.actions {
        let runnable = Runnable::verify(&action.command, action.user.as_deref(), action.timeout)
            .and_then(|runnable| prepare(runnable, config, action, &[], read_secrets));
        warnings.extend(inspect_program(&action.command, runnable).map(|error| format!("action {name}: {error}")));
    }
    warnings
}

/// Verifies that no other user can replace `program`, from which root starts the privileged part.
pub(crate) fn verify_own_program(program: &Path) -> Result<(), Error> {
    Trust::own().verify_file(program)
}

fn inspect_program(command: &Command, runnable: Result<Runnable<'_>, Error>) -> Option<Error> {
    let error = runnable.and_then(|runnable| runnable.inspect()).err()?;
    let program = command.program.to_string_lossy();
    if program.contains(' ') && !command.program.exists() {
        let remedy = "write each argument as its own entry of the list";
        return Some(Error::failed(format!("the program \"{program}\" does not exist: {remedy}")));
    }
    Some(error)
}
