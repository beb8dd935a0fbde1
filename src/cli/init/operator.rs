//! The operator's public key, with which `--cluster` changes handlers on all servers, and its section of the config.
//!
//! `init` runs on a server, so it never makes the private key. Only a flag gives the public one, because a newcomer has
//! none and needs none.

use data_encoding::HEXLOWER;
use picored_core::config::{Config, Operator};
use picored_core::permissions::signature::OperatorKey;
use picored_core::types::quoting::toml_string;

use super::answers::{Answers, NONE};
use super::prompt::Question;
use super::questions::Questions;
use crate::storage::state_dir;

/// The answers for `[operator]`.
#[derive(Clone, Debug)]
pub(super) struct OperatorAnswers {
    /// The public key.
    pub(super) key: String,
    /// Tells this cluster from others with the same name and key.
    pub(super) cluster_id: Option<String>,
    /// The `[[operator.http]]` and `[[operator.dns]]` for the grants of the handlers that `init` writes.
    delegations: String,
}

impl OperatorAnswers {
    pub(super) fn section(&self) -> String {
        let id = self.cluster_id.as_ref().map(|id| format!("cluster_id = {}\n", toml_string(id))).unwrap_or_default();
        let delegated = match self.delegations.as_str() {
            "" => "",
            _ => "# Signed sections may use secrets and private addresses only for these requests.\n",
        };
        format!(
            "\n# The private key can change handlers on all servers with --cluster. The same on every server.\n\
             [operator]\nkeys = [{}]\n{id}{delegated}{}",
            toml_string(&self.key),
            self.delegations
        )
    }
}

impl Questions<'_> {
    /// Comes last, because it delegates the grants of all other answers.
    pub(super) fn operator(&self, answers: Answers) -> anyhow::Result<Answers> {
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

/// Delegates exactly what the config's own handlers are granted, so that `--cluster` can replace them.
fn delegations(config: &Config) -> String {
    let grants = config.handlers.iter().flat_map(|handler| &handler.http);
    let http = grants.filter(|grant| !grant.auth.is_empty() || !grant.allow_private.is_empty()).cloned().collect();
    let dns = config.handlers.iter().flat_map(|handler| handler.dns.clone()).collect();
    Operator { http, dns, ..Operator::default() }.to_section().trim_start_matches("[operator]").trim_start().to_owned()
}
