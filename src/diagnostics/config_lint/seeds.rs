//! Estimates the cluster's size from the seeds, for a config whose daemon is not running.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::{Config, Seed};
use tokio::task::JoinSet;

use crate::net::host;
use crate::net::interfaces::is_local;

/// The timeout for all lookups together.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The number of servers that the seeds stand for, with their names looked up.
pub(super) async fn count(config: &Config) -> usize {
    let mut lookups = JoinSet::new();
    for seed in &config.cluster.seeds {
        if let Seed::Name(name, port) = seed {
            let seed = (name.clone(), *port);
            lookups.spawn(async move {
                let addresses = host::find_with_port(seed.0.clone(), seed.1).await.ok()?;
                Some((seed, addresses))
            });
        }
    }
    let mut found = BTreeMap::new();
    let all = async {
        while let Some(answer) = lookups.join_next().await {
            found.extend(answer.ok().flatten());
        }
    };
    // A name without an answer counts as one other server.
    let _ = tokio::time::timeout(TIMEOUT, all).await;
    config.count_servers(|name, port| found.get(&(name.to_owned(), port)).cloned().unwrap_or_default(), is_local)
}

/// The same without lookups: each name counts as one other server.
pub(super) fn count_offline(config: &Config) -> usize {
    config.count_servers(|_, _| Vec::new(), is_local)
}
