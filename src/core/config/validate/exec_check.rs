//! `check` of an `[[app]]` by a command: `exec`, with `user` and `env`.
//!
//! The result can be passed to the system as it is: an absolute path, no zero bytes, and valid names of variables.
//! Whether the program and the user exist is checked when the check runs. Called by `app_check`.

use super::super::error::{Findings, Reported};
use super::super::raw::Table;
use super::super::{Command, ExecCheck};
use super::command::{account, command, environment};

pub(super) fn exec(table: &Table<'_>, findings: &mut Findings) -> Result<ExecCheck, Reported> {
    let command = command(table, "exec", findings);
    let user = account(table, "user", findings);
    let env = environment(table, findings);
    let Command { program, arguments } = command?.expect("`exec` makes it a check of this kind");
    Ok(ExecCheck { program, arguments, user: user?, env: env? })
}
