//! Finds settings that cannot work, for `picored check` and `init`. Handlers are compiled and tried as in a reload, but
//! without a daemon, and so without knowledge of the other nodes.

use std::time::Duration;

use picored_core::config::{Config, Source};

use super::running;
use crate::admin::client;
use crate::cli::common::host::with_host;
use crate::cli::common::runtime::runtime;
use crate::diagnostics::config_lint;
use crate::handler::Secrets;

/// How long all handlers together may take to be compiled and tried.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Warnings about a config that is well formed, each with a remedy.
pub(in crate::cli) fn doubts(config: &Config) -> Vec<String> {
    let failed = |error: anyhow::Error| vec![format!("not all of the config was looked at: {error:#}")];
    let mut found = runtime().map_or_else(failed, |runtime| {
        let found = runtime.block_on(async {
            // The cluster's size is unknown unless a daemon runs with this config.
            let asked = client::status(&config.node.admin_socket).await.ok().map(|node| node.status);
            let own = asked.filter(|status| status.cluster == config.cluster.name.as_str());
            config_lint::of_node(config, own.map(|status| status.known_size)).await
        });
        // Do not wait for a thread that is blocked on a silent resolver.
        runtime.shutdown_background();
        found
    });
    // A component from a registry may be fetched later.
    let mut here = config.handlers.iter().filter(|handler| !matches!(handler.source, Source::Oci(_))).peekable();
    if here.peek().is_none() {
        return found;
    }
    let tried = with_host(async |host| {
        // A warning can quote a handler, so it is redacted like the daemon's log.
        if let Ok(secrets) = Secrets::read(&config.secrets, &config.handlers) {
            host.replace_secrets(secrets);
        }
        let mut found = Vec::new();
        let all = async {
            for handler in here {
                let approved = running::locked(config, handler).with_approvals(handler.clone());
                match host.load(&approved).await {
                    Ok(loaded) => {
                        found.extend(config_lint::of_handler(&loaded, config, None).await);
                        found.extend(config_lint::template::warning(&loaded, config).await);
                    }
                    Err(error) => found.push(format!("handler {} would not start: {error}", handler.name)),
                }
            }
        };
        if tokio::time::timeout(TIMEOUT, all).await.is_err() {
            found.push(format!("not all handlers were tried: compiling them takes longer than {TIMEOUT:?} here"));
        }
        Ok(found)
    });
    found.extend(tried.unwrap_or_else(failed));
    found
}
