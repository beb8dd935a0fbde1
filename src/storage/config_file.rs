//! Reads a config with its drop-in files, for CLI commands and for a reload. The core merges and validates the texts.
//! Relative paths in them are resolved against the current directory, whichever file has them.
//!
//! The drop-ins of `NAME.toml` are the files `NAME.d/*.toml`. A drop-in or a directory that exists but cannot be read is
//! an error: a partial config could be valid, and mean something else.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use picored_core::config::shared::Comparison;
use picored_core::config::{
    Arguments, Config, ConfigErrors, ConfigFile, DEFAULT_ADMIN_SOCKET, MAX_ARGUMENT_BYTES, MAX_CONFIG_VALUE_LEN,
    MAX_TEXT_LEN, TEMPLATE_KEY,
};

use super::own_files;
use crate::sys::small_file;

/// The default for `--config`, and where `picored init` writes the config.
pub(crate) const USUAL: &str = "/etc/picored.toml";
/// The maximum number of drop-ins.
const MAX_DROP_INS: usize = 256;
/// The maximum number of other files in their directory that are remembered. Ansible leaves a backup with each change.
const MAX_IGNORED: usize = 256;

/// The config at the usual path, if there is one, without its templates and scripts.
pub(crate) fn usual() -> anyhow::Result<Option<Config>> {
    let path = Path::new(USUAL);
    if path.exists() { Sources::read(path)?.config_without_templates().map(Some) } else { Ok(None) }
}

/// Returns the validated config, or all of its errors.
pub(crate) fn read(path: &Path) -> anyhow::Result<Config> {
    Sources::read(path)?.config()
}

/// Like [`read`], with the digests by which the daemon compares the config with those of other servers.
pub(crate) fn read_compared(path: &Path) -> anyhow::Result<(Config, Comparison)> {
    let sources = Sources::read(path)?;
    let config = sources.config()?;
    let comparison = sources.comparison(&config);
    Ok((config, comparison))
}

/// Reads the text that is to become a file of a config. `-` is standard input.
pub(crate) fn read_candidate(path: &Path) -> anyhow::Result<String> {
    if path == "-" { read_from("file", path, Ok(io::stdin())) } else { read_text("file", path) }
}

/// `path` as [`Sources`] would name it, if it is the config at `main` or a place for one of its drop-ins.
pub(crate) fn part_of(main: &Path, path: &Path) -> Option<PathBuf> {
    let drop_in = DropIns::directory_of(main).join(path.file_name()?);
    let path = std::path::absolute(path).ok()?;
    let mut places = [main.to_owned()].into_iter().chain(is_drop_in(&drop_in).then_some(drop_in));
    places.find(|place| std::path::absolute(place).is_ok_and(|place| place == path))
}

/// The texts of one config.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    /// The main file, then the drop-ins.
    pub(crate) paths: Vec<PathBuf>,
    /// Their texts, in the same order.
    pub(crate) files: Vec<ConfigFile>,
    /// The entries of the drop-in directory that are not read.
    pub(crate) ignored: Vec<PathBuf>,
}

impl Sources {
    /// A config that consists of these texts, with the main file first.
    pub(crate) fn of(files: Vec<ConfigFile>) -> Self {
        Self { paths: files.iter().map(|file| file.name.clone().into()).collect(), files, ignored: Vec::new() }
    }

    /// Reads the config at `path` and its drop-ins.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        Self::read_with(path, DropIns::of(path)?)
    }

    /// Reads the config at `path` as if `replaced`, which [`part_of`] has returned, existed and had `text`.
    pub(crate) fn read_replacing(path: &Path, replaced: &Path, text: &str) -> anyhow::Result<Self> {
        let mut drop_ins = DropIns::of(path)?;
        if replaced != path
            && let Err(index) = drop_ins.paths.binary_search(&replaced.to_owned())
        {
            drop_ins.paths.insert(index, replaced.to_owned());
        }
        Self::collect(path, drop_ins, &|what, file| {
            if file == replaced { Ok(text.to_owned()) } else { read_text(what, file) }
        })
    }

    /// Reads the config at `path` and exactly these drop-ins.
    pub(crate) fn read_with(path: &Path, drop_ins: DropIns) -> anyhow::Result<Self> {
        Self::collect(path, drop_ins, &read_text)
    }

    fn collect(
        path: &Path,
        DropIns { paths, ignored }: DropIns,
        read_text: &dyn Fn(&str, &Path) -> anyhow::Result<String>,
    ) -> anyhow::Result<Self> {
        let file = |path: &Path, text| ConfigFile { name: path.display().to_string(), text };
        let mut files = vec![file(path, read_text("config", path)?)];
        for drop_in in &paths {
            // Opening a FIFO would block.
            let is_other = fs::metadata(drop_in).is_ok_and(|found| !found.is_file());
            ensure!(!is_other, "the drop-in {} is not a regular file: rename or remove it", drop_in.display());
            files.push(file(drop_in, read_text("drop-in", drop_in)?));
            ensure!(
                files.iter().map(|file| file.text.len()).sum::<usize>() <= MAX_TEXT_LEN,
                "the config {} and its drop-ins up to {} are larger than {} KiB together",
                path.display(),
                drop_in.display(),
                MAX_TEXT_LEN / 1024
            );
        }
        Ok(Self { paths: [path.to_owned()].into_iter().chain(paths).collect(), files, ignored })
    }

    /// Merges and validates the texts, for this machine.
    pub(crate) fn parse(&self) -> Result<Config, ConfigErrors> {
        Config::from_files(&self.files, &rustix::system::uname().nodename().to_string_lossy())
    }

    /// The config, with the text of each `template_file` in its handler's settings, and that of each argument's file.
    pub(crate) fn config(&self) -> anyhow::Result<Config> {
        let mut config = self.config_without_templates()?;
        let mut errors = Vec::new();
        for handler in &mut config.handlers {
            match handler.derived.template_file.as_deref().map(read_template) {
                Some(Ok(text)) => drop(handler.config.insert(TEMPLATE_KEY.to_owned(), text)),
                Some(Err(error)) => errors.push(format!("`template_file` of handler {}: {error:#}", handler.name)),
                None => {}
            }
            if let Err(error) = read_arguments(&mut handler.args) {
                errors.push(format!("`args` of handler {}: {error}", handler.name));
            }
        }
        ensure!(errors.is_empty(), "the config {} cannot be used\n{}", self.files[0].name, errors.join("\n"));
        Ok(config)
    }

    /// The digests of `config`, which [`Self::config`] has returned.
    pub(crate) fn comparison(&self, config: &Config) -> Comparison {
        let main = std::path::absolute(&self.paths[0]).unwrap_or_default();
        let mut shared = vec![self.files[0].clone()];
        let mut own = Vec::new();
        for file in &self.files[1..] {
            if own_files::is_own_drop_in(&main, file) { own.push(file.clone()) } else { shared.push(file.clone()) }
        }
        Comparison::new(config, &shared, &own, &|path| own_files::is_own_path(&main, path))
    }

    /// The admin socket, also if the config has a mistake: the daemon runs on with the last good one.
    pub(crate) fn admin_socket(&self) -> PathBuf {
        let written = || self.files.iter().rev().find_map(ConfigFile::admin_socket);
        self.parse()
            .map(|config| config.node.admin_socket)
            .ok()
            .or_else(written)
            .unwrap_or_else(|| DEFAULT_ADMIN_SOCKET.into())
    }

    /// Like [`Self::parse`], with an error that names the config. For callers that run no handler.
    pub(crate) fn config_without_templates(&self) -> anyhow::Result<Config> {
        self.parse().map_err(|errors| anyhow::anyhow!("the config {} cannot be used\n{errors}", self.files[0].name))
    }
}

/// The entries of a drop-in directory, sorted by name.
#[derive(Debug, Default)]
pub(crate) struct DropIns {
    /// The files to read.
    pub(crate) paths: Vec<PathBuf>,
    ignored: Vec<PathBuf>,
}

impl DropIns {
    fn of(config: &Path) -> anyhow::Result<Self> {
        Ok(Self::find_directory(config)?.map(|directory| Self::list(&directory)).transpose()?.unwrap_or_default())
    }

    /// Where the drop-ins of the config at `path` belong.
    pub(crate) fn directory_of(path: &Path) -> PathBuf {
        path.with_extension("d")
    }

    /// The drop-in directory of the config at `path`, if there is one.
    pub(crate) fn find_directory(path: &Path) -> anyhow::Result<Option<PathBuf>> {
        let directory = Self::directory_of(path);
        let entry = match fs::symlink_metadata(&directory) {
            Ok(entry) if entry.is_dir() || entry.is_symlink() => entry,
            Ok(_) => return Ok(None),
            // If the config itself is out of reach too, reading it gives the better message.
            Err(error) if error.kind() == io::ErrorKind::NotFound || !path.exists() => return Ok(None),
            Err(error) => return Err(error).with_context(|| unreadable(&directory)),
        };
        // In a shared directory such as /tmp, anybody could have created it.
        let parent = fs::metadata(directory.with_file_name(".")).with_context(|| unreadable(&directory))?;
        let owners = [0, rustix::process::geteuid().as_raw(), fs::metadata(path).map_or(0, |config| config.uid())];
        ensure!(
            parent.mode() & 0o002 == 0 || owners.contains(&entry.uid()),
            "the drop-in directory {} belongs to user id {}, who does not own the config: remove it, or move the config",
            directory.display(),
            entry.uid()
        );
        Ok(Some(directory))
    }

    /// Lists `directory`. Hidden files and other extensions are ignored, which covers what editors and package managers
    /// leave behind: `.a.toml.swp`, `.#a.toml`, `a.toml~`, `a.toml.dpkg-old`, `a.toml.rpmnew`.
    pub(crate) fn list(directory: &Path) -> anyhow::Result<Self> {
        let (mut paths, mut ignored) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(directory).with_context(|| unreadable(directory))? {
            let path = entry.with_context(|| unreadable(directory))?.path();
            if is_drop_in(&path) {
                paths.push(path);
            } else if ignored.len() < MAX_IGNORED {
                ignored.push(path);
            }
            ensure!(
                paths.len() <= MAX_DROP_INS,
                "the directory {} has more than {MAX_DROP_INS} drop-ins: merge some",
                directory.display()
            );
        }

        paths.sort();
        ignored.sort();
        Ok(Self { paths, ignored })
    }
}

fn is_drop_in(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    name.ends_with(b".toml") && !name.starts_with(b".")
}

/// Reads the files that `args` names.
pub(crate) fn read_arguments(args: &mut Arguments) -> Result<(), String> {
    args.read_files(|path| read_named("file", path, MAX_ARGUMENT_BYTES).map_err(|error| format!("{error:#}")))
}

/// The text of a regular file, which is the same whichever editor has saved it. Messages call it the `what`.
pub(crate) fn read_named(what: &str, path: &Path, limit: usize) -> anyhow::Result<String> {
    let unreadable = || format!("cannot read the {what} {}", path.display());
    // Opening a FIFO would block.
    let found = fs::metadata(path).with_context(unreadable)?;
    ensure!(found.is_file(), "{} is not a regular file: correct the path", path.display());

    // Neither carriage returns nor a byte order mark count towards the limit.
    let text = match small_file::read_text(path, 3 * limit).map(|text| text.replace("\r\n", "\n")) {
        Ok(text) if text.len() > limit => Err(small_file::too_large(limit)),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(small_file::too_large(limit)),
        other => other,
    };
    text.with_context(unreadable)
}

fn read_template(path: &Path) -> anyhow::Result<String> {
    read_named("template", path, MAX_CONFIG_VALUE_LEN)
}

fn unreadable(directory: &Path) -> String {
    format!("cannot read the drop-in directory {}", directory.display())
}

fn read_text(what: &str, path: &Path) -> anyhow::Result<String> {
    read_from(what, path, File::open(path))
}

fn read_from(what: &str, path: &Path, source: io::Result<impl Read>) -> anyhow::Result<String> {
    let shown = path.display();
    let unreadable = || match path == Path::new(USUAL) && !path.exists() {
        true => format!("cannot read {shown}: `picored init` writes it, or name another config with --config"),
        false => format!("cannot read the {what} {shown}"),
    };
    let bytes = source.and_then(|file| small_file::read_limited(file, MAX_TEXT_LEN)).with_context(unreadable)?;
    Ok(small_file::decode(&bytes).with_context(unreadable)?.to_owned())
}
