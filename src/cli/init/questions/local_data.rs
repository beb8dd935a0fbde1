//! Whether the site keeps its data on one server, and what follows from that.
//!
//! The first server stores the answer in the standby's drop-in. A later server with such a site is refused until
//! `standby set-up` has given it the data.

use super::Questions;
use crate::cli::init::args::Choice;
use crate::cli::init::files::answers::Answers;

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
