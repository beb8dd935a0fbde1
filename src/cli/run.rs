//! `picored run`: the daemon in the foreground, its log on standard output.

use std::path::PathBuf;
use std::process::ExitCode;

use super::common::runtime::runtime;
use crate::storage::config_file;
use crate::telemetry::log;

/// Run the daemon in the foreground
///
/// The daemon logs to standard output. Relative paths in the config start at the current directory.
///
/// On SIGTERM or SIGINT (Ctrl-C), the daemon takes its addresses out of DNS and stops. The server keeps its vote.
///
/// On SIGUSR1, the daemon stops without changing DNS and without leaving the cluster. Use this signal if you start the
/// daemon again at once.
///
/// On SIGHUP, the daemon reads its config again, as it does for `picored reload`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored run
  picored run --config picored.toml --log-format json")]
pub(super) struct Args {
    /// The server's config
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
    /// The format of the log
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    log_format: log::Format,
    /// Log only lines of this level or a more severe one
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    log_level: log::MinLevel,
}

#[inline(never)]
pub(super) fn run(args: Args) -> anyhow::Result<ExitCode> {
    let (config, comparison) = config_file::read_compared(&args.config)?;
    log::init(args.log_format, args.log_level)?;
    crate::sys::memory::forbid_core_dumps();
    crate::sys::memory::prepare();
    let runtime = runtime()?;
    let ended = runtime.block_on(crate::daemon::run(config, comparison, args.config));
    // Do not wait for a name lookup whose resolver is slow.
    runtime.shutdown_background();
    if args.log_format == log::Format::Json {
        // A log collector may read standard output only.
        let _ = ended.as_ref().inspect_err(
            |error| tracing::error!(target: "picored::cli::run", error = format!("{error:#}"), "picored has failed"),
        );
    }
    ended.map(|()| ExitCode::SUCCESS)
}
