//! `check` of an `[[app]]` by a command: `exec`, with `user` and `env`.
//!
//! The result can be passed to the system as it is: an absolute path, no zero bytes, and valid names of variables.
//! Whether the program and the user exist is checked when the check runs. Called by `app_check`.

use std::collections::BTreeMap;

use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, as_text};
use super::super::{Command, ExecCheck};
use super::at_most;
use super::command::{account, command, problem};
use crate::permissions::policy::quoted;

/// The maximum number of environment variables.
const MAX_VARIABLES: usize = 64;
/// The maximum length of a variable's name, in bytes.
const MAX_VARIABLE_NAME: usize = 128;

pub(super) fn exec(table: &Table<'_>, findings: &mut Findings) -> Result<ExecCheck, Reported> {
    let command = command(table, "exec", findings);
    let user = account(table, "user", findings);
    let env = environment(table, findings);
    let Command { program, arguments } = command?.expect("`exec` makes it a check of this kind");
    Ok(ExecCheck { program, arguments, user: user?, env: env? })
}

/// Reads the environment variables. Messages do not repeat the values, which may be passwords.
fn environment(table: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<String, String>, Reported> {
    let Some(table) = table.table("env", "`env`", None, findings)? else { return Ok(BTreeMap::new()) };
    let entries: Vec<_> = table.entries().collect();
    at_most(MAX_VARIABLES, "variables in `env`", entries.iter().map(|(name, _)| name.span()), findings)?;
    let variables = all(entries.iter().map(|(name, value)| {
        let written = *name.get_ref();
        let is_sound = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let begins_well = written.bytes().next().is_some_and(|first| !first.is_ascii_digit());
        if !begins_well || !written.bytes().all(is_sound) || written.len() > MAX_VARIABLE_NAME {
            let message = format!("`env` has an invalid variable name: \"{}\"", quoted(written));
            let help = format!("names are 1 to {MAX_VARIABLE_NAME} letters, digits and `_`, and begin with no digit");
            return Err(findings.report(name.span(), message, help));
        }
        let text = as_text(written, value, findings)?;
        match problem(text.get_ref()) {
            None => Ok((written.to_owned(), (*text.get_ref()).to_owned())),
            Some((what, help)) => {
                Err(findings.report(text.span(), format!("`env` has a value at `{written}` {what}"), help))
            }
        }
    }))?;
    Ok(variables.into_iter().collect())
}
