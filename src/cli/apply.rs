//! `picored apply`: serves one request to write a managed file or to run an action.

use std::path::PathBuf;
use std::process::ExitCode;

use super::common::output;
use crate::apply::{self, Settings};
use crate::handler::read_action_secrets;
use crate::storage::config_file;

/// Serve one request of the daemon on standard input and output
///
/// You do not run this command yourself. systemd starts it as root for each connection to picored-apply.socket. Without
/// systemd, the daemon starts it as the daemon's own user.
#[derive(clap::Args)]
pub(super) struct Args {
    /// The config that defines the files and actions
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
    /// The daemon's user, which may send requests besides root
    #[arg(long, value_name = "NAME", default_value = "picored")]
    user: String,
    /// The directory for the locks that all requests share
    #[arg(long, value_name = "DIR", default_value = "/run/picored-apply")]
    lock_dir: PathBuf,
}

/// A request that fails is reported in the response and not by the exit code, so that systemd sees no failed unit.
pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let settings = Settings {
        config_file: args.config.clone(),
        daemon_user: args.user.clone(),
        lock_dir: args.lock_dir.clone(),
        read_secrets: read_action_secrets,
    };
    output::print(&apply::serve(&settings))?;
    Ok(ExitCode::SUCCESS)
}
