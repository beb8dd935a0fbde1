//! Where a config's files are, and which of them may travel. The source and the receiver each apply these rules.
//!
//! The receiver takes no path on trust, so an export cannot write `/etc/sudoers` or replace a program.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::bail;
use picored_core::config::{Config, ConfigFile, shared};

use super::content::Content;
use super::named;
use super::server::Server;
use crate::storage::config_file::{self, DropIns};
use crate::storage::own_files::{self, is_plain, is_within};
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
        if path == self.main { path.is_symlink() } else { own_files::is_own_drop_in(&self.main, file) }
    }

    /// Whether a named file belongs to one server by its place.
    pub(super) fn is_own_path(&self, path: &Path) -> bool {
        own_files::is_own_path(&self.main, path)
    }

    /// The paths that `config`, which consists of `files`, names and shares with other servers, if their content
    /// [may travel](Self::may_travel). A token that only `local.toml` names is the server's own, wherever it is.
    pub(super) fn shared_paths(&self, config: &Config, files: &[ConfigFile]) -> BTreeSet<PathBuf> {
        let mut paths = named::files(config);
        paths.extend(named::in_commands(config));
        let own = self.named_only_by_own(files);
        paths.retain(|path| !own.contains(path) || Some(path) == config.cluster.key_file.as_ref());
        paths.retain(|path| self.is_shared_place(path) && (path.is_file() || !path.exists()));
        paths
    }

    /// The secrets that shared files name, and that are not declared as this server's own.
    pub(super) fn shared_secrets(&self, config: &Config, files: &[ConfigFile]) -> BTreeSet<PathBuf> {
        let mut paths = named::secrets(config);
        paths.extend(config.cluster.key_file.clone());
        let own = self.named_only_by_own(files);
        paths.retain(|path| !own.contains(path) && !shared::is_own_path(&self.main, path));
        paths
    }

    fn named_only_by_own(&self, files: &[ConfigFile]) -> BTreeSet<PathBuf> {
        let (own, shared): (Vec<_>, Vec<_>) = files.iter().cloned().partition(|file| self.is_own(file));
        shared::named_only_by_own(&shared, &own)
    }

    /// The files that the commands of a `new` server's config name, and that may be copied from this server, which has the
    /// config `here`. A file with this server's address gets a warning instead.
    pub(in crate::cli) fn scripts(&self, new: &Config, here: &Config, warnings: &mut Vec<String>) -> BTreeSet<PathBuf> {
        let here = Server::here(here);
        let mut paths = BTreeSet::new();
        for path in named::in_commands(new).into_iter().filter(|path| path.is_file() && self.is_usual_place(path)) {
            let Ok(Some(content)) = self.read_unless_compiled(&path) else { continue };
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
        if self.is_shared_place(path) { self.read_unless_compiled(path) } else { Ok(None) }
    }

    fn read_unless_compiled(&self, path: &Path) -> anyhow::Result<Option<Content>> {
        if self.is_compiled_program(path) {
            return Ok(None);
        }
        Ok(Content::read(path)?.filter(|content| path.starts_with(self.folder()) || content.is_script()))
    }

    /// Whether a named file stays behind because it is no script. It may be too large to read.
    pub(super) fn is_compiled_program(&self, path: &Path) -> bool {
        let mut start = [0; 2];
        let has_start = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
        !path.starts_with(self.folder()) && has_start && start != *b"#!"
    }

    /// Whether a named file with this content may be copied.
    pub(super) fn may_travel(&self, path: &Path, content: &Content) -> bool {
        self.is_shared_place(path) && (path.starts_with(self.folder()) || content.is_script())
    }

    /// A push writes through no symlink that leads away from the shared files.
    fn is_shared_place(&self, path: &Path) -> bool {
        if !self.is_usual_place(path) || self.is_own_path(path) || is_within(path, &self.history()) {
            return false;
        }
        path.starts_with(self.folder()) || is_within(path, Path::new(SCRIPTS))
    }

    /// Whether `path`, as it is written, is in one of the directories of shared files.
    fn is_usual_place(&self, path: &Path) -> bool {
        if !is_plain(path) || shared::is_own_path(&self.main, path) || path.starts_with(self.history()) {
            return false;
        }
        let is_own_script = path.file_name().is_some_and(|name| OWN_SCRIPTS.iter().any(|own| name == *own));
        path.starts_with(self.folder()) || (path.starts_with(SCRIPTS) && !is_own_script)
    }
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
