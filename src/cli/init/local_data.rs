//! Whether the site keeps its data on one server, and what follows from that.
//!
//! The first server stores the answer in [the standby's drop-in](standby). A later server with such a site is refused until
//! `standby set-up` has given it the data.

use std::path::Path;

use anyhow::ensure;
use picored_core::config::ConfigFile;

use super::Choice;
use super::answers::Answers;
use super::files::{NewFiles, is_free};
use super::questions::Questions;
use crate::cli::common::standby;

const FLAG: &str = "--local-data";

impl Questions<'_> {
    /// Whether visitors change data that only the first server has.
    pub(super) fn has_local_data(&self, answers: &Answers) -> anyhow::Result<bool> {
        if answers.check.is_none() || answers.is_backend() {
            return Ok(false);
        }
        if let Some(choice) = self.args.local_data {
            return Ok(choice == Choice::Yes);
        }
        // A command whose flags answer all other questions may run unattended, also at a terminal.
        if !self.ask.needs_confirmation() {
            return Ok(false);
        }

        self.ask.say("SQLite counts as a database, and so do other files that visitors change.")?;
        if !answers.seeds.is_empty() {
            return self.ask.decide(FLAG, "Does the site keep uploads or a database on the first server? (yes or no)");
        }

        // A wrong yes costs a needless step, but a wrong no costs data.
        let has_it = self.ask.confirm(FLAG, "Does the site keep uploads or a database on this server?", true)?;
        if has_it {
            self.ask.say(
                "picored copies no data, so a second copy of the site in DNS would lose writes.\n\
                 The next steps will show a safe way.",
            )?;
        }
        Ok(has_it)
    }
}

/// Fails unless `standby set-up` has prepared this server, whose config will be at `main`.
pub(super) fn require_standby(main: &Path) -> anyhow::Result<()> {
    let path = standby::path(main);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let file = ConfigFile { name: path.display().to_string(), text };
    ensure!(
        !standby::is_placeholder(&file),
        "nothing was written, because this server would get visitors without having the site's data. Make it a standby \
         first: see `picored help standby`. If this is the server with the data, repeat this command with `--seed none`. \
         If all servers share the data, repeat it with {FLAG}=no"
    );
    Ok(())
}

/// Stores the first server's answer beside the config at `main`, and returns a line about it.
pub(super) fn write(main: &Path, files: &mut NewFiles) -> anyhow::Result<String> {
    let path = standby::path(main);
    if !is_free(&path) {
        return Ok(format!("{} is there already and stays as it is", path.display()));
    }

    files.drop_in(&path, standby::PLACEHOLDER)?;
    Ok(format!("wrote {}: no server is added before the standby is set up", path.display()))
}
