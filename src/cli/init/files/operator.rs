//! The section `[operator]`, with the public key that may change handlers on all servers.

use picored_core::config::{Config, Operator};
use picored_core::types::quoting::toml_string;

/// The answers for `[operator]`.
#[derive(Clone, Debug)]
pub(crate) struct OperatorAnswers {
    /// The public key.
    pub(crate) key: String,
    /// Tells this cluster from others with the same name and key.
    pub(crate) cluster_id: Option<String>,
    /// The `[[operator.http]]` and `[[operator.dns]]` for the grants of the handlers that `init` writes.
    pub(crate) delegations: String,
}

impl OperatorAnswers {
    pub(crate) fn section(&self) -> String {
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

/// Delegates exactly what the config's own handlers are granted, so that `--cluster` can replace them.
pub(crate) fn delegations(config: &Config) -> String {
    let grants = config.handlers.iter().flat_map(|handler| &handler.http);
    let http = grants.filter(|grant| !grant.auth.is_empty() || !grant.allow_private.is_empty()).cloned().collect();
    let dns = config.handlers.iter().flat_map(|handler| handler.dns.clone()).collect();
    Operator { http, dns, ..Operator::default() }.to_section().trim_start_matches("[operator]").trim_start().to_owned()
}
