//! `picored keygen`: a new cluster key, or a new pair of signing keys.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;

use super::common::folder::make_folder_of;
use super::common::output;
use super::common::signing_key::{self, Password};
use crate::storage::state_dir;

/// Make a new cluster key or signing key
///
/// A cluster key is 32 random bytes, written as one line of base64. All servers of a cluster share the same key, so
/// make it once and copy it to each server.
///
/// A signing key signs the handlers that you publish, or your changes to a cluster. It has minisign's format. The
/// command asks for the key's password at the terminal, or takes it from PICORED_KEY_PASSWORD.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored keygen --out /etc/picored/key
  picored keygen | ssh web1 'umask 077; cat > /etc/picored/key'
  picored keygen --signing --out ~/acme.key")]
pub(super) struct Args {
    /// Write the key to this new file, with mode 0600. The command creates a missing folder, and never overwrites a
    /// file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Make a signing key. Its public key goes to FILE.pub
    #[arg(long, requires = "out")]
    signing: bool,
    /// Do not encrypt the signing key
    #[arg(long, requires = "signing")]
    no_password: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if let Some(path) = args.out.as_ref().filter(|_| args.signing) {
        let public = signing_key::create(path, if args.no_password { Password::None } else { Password::Ask })?;
        let public_path = signing_key::public_path(path);
        let (path, public_path) = (path.display(), public_path.display());
        output::print(&format!("private key  {path}\npublic key   {public_path}: {public}\n"))?;
        return Ok(ExitCode::SUCCESS);
    }
    let key = state_dir::new_key();
    let Some(path) = &args.out else {
        output::print(&(state_dir::encode_key(&key) + "\n"))?;
        return Ok(ExitCode::SUCCESS);
    };
    make_folder_of(path)?;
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
