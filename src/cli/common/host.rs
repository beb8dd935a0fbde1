//! The handler host of the verbs that load a component without a daemon.

use anyhow::Context;

use super::folder::temporary_folder;
use super::interrupts::unless_interrupted;
use crate::handler::{Host, HostConfig, Limits, Secrets};
use crate::storage::state_dir;
use crate::storage::user_cache::UserCache;
use crate::telemetry::metrics::Metrics;

/// Runs `work` with a host like the daemon's, but without secrets. Compiled code is kept in the user's cache, or in a
/// temporary folder if there is none.
pub(in crate::cli) fn with_host<T>(work: impl AsyncFnOnce(Host) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let (cache, _temporary) = match UserCache::open() {
        Ok(cache) => (cache, None),
        Err(error) => {
            tracing::info!(target: "picored::cli::handler", %error, "compiled code is not cached");
            let folder = temporary_folder()?;
            (UserCache { code_dir: folder.path().join("code"), key: state_dir::new_key() }, Some(folder))
        }
    };
    unless_interrupted(async {
        let host = Host::with_backtraces(HostConfig {
            cache_dir: cache.code_dir,
            compiler: std::env::current_exe().context("cannot find this program's own file")?,
            node_key: cache.key,
            limits: Limits::default(),
            metrics: Metrics::default(),
            secrets: Secrets::none(),
        })?;
        work(host).await
    })
}
