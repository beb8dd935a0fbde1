//! The demo's private temporary directory, which is removed at the end, also after a panic.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::Context;

/// The longest path of a Unix socket, in bytes; the shortest limit among today's systems.
const MAX_SOCKET_PATH_BYTES: usize = 103;

/// A folder that is removed when it is dropped.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
}

impl Scratch {
    /// Creates `picored-demo-ID` in `TMPDIR`, open only to this user. Falls back to `/tmp` if that path would need quotes
    /// in a shell, or is too long for a socket called `longest_socket`.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn new(id: &str, longest_socket: &str) -> anyhow::Result<Self> {
        let name = format!("picored-demo-{id}");
        let preferred = std::env::temp_dir().join(&name);
        let fits = preferred.join(longest_socket).to_str().is_some_and(is_usable);
        let path = if fits { preferred } else { Path::new("/tmp").join(name) };
        DirBuilder::new().mode(0o700).create(&path).with_context(|| {
            format!("cannot make the folder {}: set TMPDIR to a short path that you can write to", path.display())
        })?;
        Ok(Self { path })
    }

    /// Where it is. Always UTF-8.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A process that was just killed may still be writing its last file.
        for _ in 0..20 {
            match fs::remove_dir_all(&self.path) {
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => thread::sleep(Duration::from_millis(20)),
                Err(error) if error.kind() != ErrorKind::NotFound => return report_leftover(&self.path, &error),
                _ => return,
            }
        }
        report_leftover(&self.path, &ErrorKind::DirectoryNotEmpty.into());
    }
}

fn is_usable(socket: &str) -> bool {
    socket.len() <= MAX_SOCKET_PATH_BYTES && socket.chars().all(|c| c.is_alphanumeric() || "/._-+:@".contains(c))
}

fn report_leftover(path: &Path, error: &io::Error) {
    // Standard error may be closed already.
    let _ = writeln!(io::stderr(), "picored demo: {} is left behind: {error}", path.display());
}
