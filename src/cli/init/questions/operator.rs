//! The operator's public key, with which `--cluster` changes handlers on all servers.
//!
//! `init` runs on a server, so it never makes the private key. Only a flag gives the public one, because a newcomer has
//! none and needs none.

use data_encoding::HEXLOWER;
use picored_core::permissions::signature::OperatorKey;

use super::Questions;
use super::prompt::Question;
use crate::cli::init::files::answers::{Answers, NONE};
use crate::cli::init::files::operator::{OperatorAnswers, delegations};
use crate::storage::state_dir;

impl Questions<'_> {
    /// Comes last, because it delegates the grants of all other answers.
    pub(crate) fn operator(&self, answers: Answers) -> anyhow::Result<Answers> {
        if self.args.operator_key.is_none() {
            return Ok(answers);
        }
        let question = Question {
            flag: "--operator-key",
            text: "The operator's public key",
            default: None,
            given: self.args.operator_key.clone(),
        };
        let read = |text: &str| match text {
            "" | NONE => Ok(None),
            _ => match text.parse::<OperatorKey>() {
                Ok(_) => Ok(Some(text.to_owned())),
                Err(error) => Err(format!("{error}: take the last line of the `.pub` file")),
            },
        };
        let Some(key) = self.ask.ask(question, read, |_| Ok(()))? else { return Ok(answers) };
        let delegations = delegations(&answers.config().map_err(anyhow::Error::msg)?);
        let with_id = |id: &str| {
            let cluster_id = Some(id.to_owned()).filter(|id| !matches!(id.as_str(), "" | NONE));
            let operator = OperatorAnswers { key: key.clone(), cluster_id, delegations: delegations.clone() };
            answers.with(|it| it.operator = Some(operator))
        };
        let is_first = answers.seeds.is_empty();
        let given = self.args.cluster_id.clone().or_else(|| is_first.then(new_cluster_id));
        // A guess would make this server refuse every order, so a script has to say it.
        let default = self.ask.talks().then(String::new);
        let question =
            Question { flag: "--cluster-id", text: "The `cluster_id` in the other servers' config", default, given };
        self.ask.ask(question, with_id, |_| Ok(()))
    }
}

fn new_cluster_id() -> String {
    HEXLOWER.encode(&state_dir::new_key()[..4])
}
