//! Reads the files that a config names as the daemon would, for `picored check` and `picored config import`.

use std::sync::Arc;

use picored_core::config::Config;

use crate::checks::Prober;
use crate::diagnostics::config_lint::named_files::unusable_sources;
use crate::handler::Secrets;
use crate::net::tls::Tls;
use crate::storage::state_dir;

/// Each problem with a key, a secret, a certificate, a check's program or a component.
pub(in crate::cli) fn problems(config: &Config, warnings: &mut Vec<String>) -> Vec<String> {
    let mut problems = Vec::new();
    if let Err(error) = state_dir::cluster_keys(config.cluster.key_file.as_deref()) {
        problems.push(error.to_string());
    }
    match Secrets::read(&config.secrets, &config.handlers) {
        Ok(secrets) => warnings.extend(secrets.warnings().iter().map(ToString::to_string)),
        Err(errors) => problems.extend(errors.iter().map(ToString::to_string)),
    }
    if let Err(errors) = Prober::new(&config.apps, Arc::default()) {
        problems.extend(errors.iter().map(ToString::to_string));
    }
    if let Err(errors) = Tls::for_handlers(&config.handlers) {
        problems.extend(errors);
    }
    problems.extend(unusable_sources(config));
    problems
}
