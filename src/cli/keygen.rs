//! `picored keygen`: a new cluster key, to standard output or to a new file.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;

use crate::storage::state_dir;

/// Make a new cluster key
///
/// The key is 32 random bytes as one line of base64. All servers of a cluster share one key: make it once and copy it to
/// each server.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored keygen --out /etc/picored/key\n  picored keygen | ssh web1 'umask 077; cat \
                        > /etc/picored/key'"
)]
pub(super) struct Args {
    /// Write the key to this new file with mode 0600, and create its folder; an existing file is never overwritten
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let key = state_dir::new_key();
    let Some(path) = &args.out else {
        super::print(&(state_dir::encode_key(&key) + "\n"))?;
        return Ok(ExitCode::SUCCESS);
    };
    super::make_folder_of(path)?;
    match state_dir::create_key_file(path, &key) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => bail!(
            "{} exists already and was not changed, because servers with different keys cannot talk to each other. Name \
             another file, or move this one away first",
            path.display()
        ),
        Err(error) => bail!("cannot write the key to {}: {error}", path.display()),
    }
}
