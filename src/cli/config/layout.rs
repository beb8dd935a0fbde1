//! Where a config's files are, and which of them may travel. The source and the receiver each apply these rules.
//!
//! The receiver takes no path on trust, so an export cannot write `/etc/sudoers` or replace a program.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use anyhow::bail;
use picored_core::config::{Config, ConfigFile, shared};

use super::content::Content;
use super::named;
use super::server::Server;
use crate::storage::config_file::{self, DropIns};
use crate::sys::shell::shell_word;

const SCRIPTS: &str = "/usr/local";
/// The standby's scripts have steps of their own for an upgrade.
const OWN_SCRIPTS: [&str; 2] = ["standby", "standby-pages"];
const STICKY: u32 = 0o1000;

/// The paths of one config.
pub(in crate::cli) struct Layout {
    /// The main file, such as `/etc/picored.toml`.
    pub(super) main: PathBuf,
}

impl Layout {
    pub(in crate::cli) fn of(config: &Path) -> anyhow::Result<Self> {
        Ok(Self { main: std::path::absolute(config)? })
    }

    /// The directory of the named files, such as `/etc/picored`.
    pub(super) fn folder(&self) -> PathBuf {
        self.main.with_extension("")
    }

    pub(super) fn history(&self) -> PathBuf {
        // The program itself may lie beside `picored.toml`.
        if self.folder().is_file() { self.main.with_extension("history") } else { self.folder().join(".history") }
    }

    pub(super) fn local_drop_in(&self) -> PathBuf {
        DropIns::directory_of(&self.main).join(shared::LOCAL_DROP_IN)
    }

    /// Whether `path` is the main file or the place of a drop-in.
    pub(super) fn is_config(&self, path: &Path) -> bool {
        config_file::part_of(&self.main, path).is_some_and(|place| place == path)
    }

    /// Whether this file of the config belongs to one server.
    pub(super) fn is_own(&self, file: &ConfigFile) -> bool {
        let path = Path::new(&file.name);
        path.is_symlink() || (path != self.main && shared::is_own_drop_in(file))
    }

    /// The paths that `config`, which consists of `files`, names and shares with other servers, if their content
    /// [may travel](Self::may_travel). A token that only `local.toml` names is the server's own, wherever it is.
    pub(super) fn shared_paths(&self, config: &Config, files: &[ConfigFile]) -> BTreeSet<PathBuf> {
        let mut paths = named::files(config);
        paths.extend(named::in_commands(config));
        paths.retain(|path| self.is_named_by_shared(path, files) || Some(path) == config.cluster.key_file.as_ref());
        paths.retain(|path| self.is_shared_place(path) && !path.is_symlink() && (path.is_file() || !path.exists()));
        paths
    }

    /// The secrets that shared files name, and that are not declared as this server's own.
    pub(super) fn shared_secrets(&self, config: &Config, files: &[ConfigFile]) -> BTreeSet<PathBuf> {
        let mut paths = named::secrets(config);
        paths.extend(config.cluster.key_file.clone());
        paths.retain(|path| self.is_named_by_shared(path, files) && !shared::is_own_path(&self.main, path));
        paths
    }

    fn is_named_by_shared(&self, path: &Path, files: &[ConfigFile]) -> bool {
        files.iter().any(|file| !self.is_own(file) && file.text.contains(&*path.to_string_lossy()))
    }

    /// The files that the commands of a `new` server's config name, and that may be copied from this server, which has the
    /// config `here`. A file with this server's address gets a warning instead.
    pub(in crate::cli) fn scripts(&self, new: &Config, here: &Config, warnings: &mut Vec<String>) -> BTreeSet<PathBuf> {
        let here = Server::here(here);
        let mut paths = BTreeSet::new();
        for path in named::in_commands(new).into_iter().filter(|path| path.is_file()) {
            let Ok(Some(content)) = self.read_shared(&path) else { continue };
            if content.text().is_some_and(|text| here.is_named_in(text)) {
                let path = path.display();
                warnings
                    .push(format!("{path} has this server's address, and is not copied: provide it on the new server"));
            } else {
                paths.insert(path);
            }
        }
        paths
    }

    /// A named file, if it exists and may travel.
    pub(super) fn read_shared(&self, path: &Path) -> anyhow::Result<Option<Content>> {
        // A compiled program may be too large to read.
        let mut start = [0; 2];
        let has_start = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
        if !path.starts_with(self.folder()) && has_start && start != *b"#!" {
            return Ok(None);
        }
        Ok(Content::read(path)?.filter(|content| self.may_travel(path, content)))
    }

    /// Whether a named file with this content may be copied.
    pub(super) fn may_travel(&self, path: &Path, content: &Content) -> bool {
        self.is_shared_place(path) && (path.starts_with(self.folder()) || content.is_script())
    }

    fn is_shared_place(&self, path: &Path) -> bool {
        if !is_plain(path) || shared::is_own_path(&self.main, path) || path.starts_with(self.history()) {
            return false;
        }
        let is_own_script = path.file_name().is_some_and(|name| OWN_SCRIPTS.iter().any(|own| name == *own));
        path.starts_with(self.folder()) || (path.starts_with(SCRIPTS) && !is_own_script)
    }
}

/// Whether `path` is absolute, and has no `..`.
fn is_plain(path: &Path) -> bool {
    path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
}

/// Fails if the daemon's user could change `path`. Somebody who has taken over one daemon could otherwise edit an action's
/// script, and the next push would have root run it on every server.
pub(super) fn verify_protected(path: &Path, config: &Config) -> anyhow::Result<()> {
    let Ok(daemon) = fs::metadata(&config.node.state_dir) else { return Ok(()) };
    if [0, rustix::process::geteuid().as_raw()].contains(&daemon.uid()) {
        return Ok(());
    }

    let real = path.ancestors().find_map(|step| step.canonicalize().ok()).unwrap_or_default();
    for step in path.ancestors().chain(real.ancestors()) {
        let Ok(found) = fs::metadata(step) else { continue };
        let word = shell_word(step);
        let writers = if found.gid() == daemon.gid() { 0o022 } else { 0o002 };
        let remedy = if found.uid() == daemon.uid() {
            let rights = if found.is_dir() { "g=rx" } else { "g+r,g-w" };
            format!("chown root:{} {word} && chmod {rights} {word}", daemon.gid())
        } else if found.mode() & writers != 0 && found.mode() & STICKY == 0 {
            format!("chmod go-w {word}")
        } else {
            continue;
        };
        bail!("the daemon's user can change {}, so it is not safe to copy: run `{remedy}`", path.display());
    }
    Ok(())
}
