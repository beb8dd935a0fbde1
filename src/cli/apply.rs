//! `picored apply`: serves one request to write a managed file or to run an action.

use std::process::ExitCode;

/// Serve one request of the daemon on standard input and output
#[derive(clap::Args)]
pub(super) struct Args {}

pub(super) fn run(_: &Args) -> anyhow::Result<ExitCode> {
    anyhow::bail!("this build has no managed files or actions")
}
