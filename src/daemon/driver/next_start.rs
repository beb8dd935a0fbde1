//! Finds out whether the daemon would start with the config that is on disk now. The status asks for that, and
//! whether it differs from the running one.
//!
//! Parsing costs time and memory, so a usable config is read again only when one of its files has changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use picored_core::config::{Check, Config, Trust};
use picored_core::types::digest::Digest;

use crate::checks::Prober;
use crate::handler::Secrets;
use crate::net::tls::Tls;
use crate::storage::config_file::{DropIns, Sources};
use crate::storage::state_dir::cluster_keys;
use crate::sys::file_stamp::Stamp;

pub(super) struct NextStart {
    path: PathBuf,
    /// The files of the last usable config, and their state then.
    files: Vec<(PathBuf, Option<Stamp>)>,
    /// The digest of all its values.
    digest: Digest,
}

impl NextStart {
    /// `config` has just been read from `path`.
    pub(super) fn new(path: PathBuf, config: &Config, digest: Digest) -> Self {
        Self { files: [own_files(&path), named_files(config)].concat(), path, digest }
    }

    /// The digest of the config on disk, unless a start would fail with it.
    pub(super) fn digest(&mut self, running: &Config) -> Option<Digest> {
        self.obstacle(running).is_none().then_some(self.digest)
    }

    /// Why a start would fail, in one line.
    pub(super) fn obstacle(&mut self, running: &Config) -> Option<String> {
        // A pipe cannot be read twice, and opening it would block.
        let is_pipe = self.path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir());
        if is_pipe || self.files.iter().all(|(path, stamp)| Stamp::at(path) == *stamp) {
            return None;
        }
        let own = own_files(&self.path);
        let result = try_start(&self.path, running).map(|(config, digest)| {
            self.files = [own, named_files(&config)].concat();
            self.digest = digest;
        });
        crate::sys::memory::release();
        result.err().map(|error| error.lines().collect::<Vec<_>>().join(": "))
    }
}

fn stamped(path: impl AsRef<Path>) -> (PathBuf, Option<Stamp>) {
    (path.as_ref().to_owned(), Stamp::at(path.as_ref()))
}

fn own_files(path: &Path) -> Vec<(PathBuf, Option<Stamp>)> {
    let directory = DropIns::directory_of(path);
    let drop_ins = DropIns::list(&directory).unwrap_or_default().paths;
    [path.to_owned(), directory].iter().chain(&drop_ins).map(stamped).collect()
}

/// The templates, scripts and certificates that a start reads.
fn named_files(config: &Config) -> Vec<(PathBuf, Option<Stamp>)> {
    let of_handlers = config.handlers.iter().flat_map(|handler| {
        let certificates = handler.routes().filter_map(|route| route.ca_file.as_ref());
        certificates.chain(&handler.derived.template_file).chain(handler.args.files())
    });
    let of_checks = config.apps.iter().filter_map(|app| match &app.check {
        Check::Http(check) => match &check.tls.as_ref()?.trust {
            Trust::CaFile(path) => Some(path),
            Trust::Platform | Trust::Anyone => None,
        },
        _ => None,
    });
    of_handlers.chain(of_checks).map(stamped).collect()
}

/// Reads what a start reads.
fn try_start(path: &Path, running: &Config) -> Result<(Config, Digest), String> {
    let sources = Sources::read(path).map_err(|error| format!("{error:#}"))?;
    // The status page has no password, so it gets the place of a mistake, but no text from the file.
    if let Some(first) = sources.parse().err().iter().flatten().next() {
        let file = first.file.clone().unwrap_or_else(|| path.display().to_string());
        return Err(format!("{file} has a mistake in line {}", first.line));
    }
    let config = sources.config().map_err(|error| format!("{error:#}"))?;
    let tls = Tls::for_handlers(&config.handlers).map_err(|errors| first(&errors))?;
    Prober::new(&config.apps, Arc::new(tls)).map_err(|errors| first(&errors))?;
    // The secrets and the key file in use have their own kinds of problem.
    if (&config.secrets, &config.handlers) != (&running.secrets, &running.handlers) {
        Secrets::read(&config.secrets, &config.handlers).map_err(|errors| first(&errors))?;
    }
    if config.cluster.key_file != running.cluster.key_file {
        cluster_keys(config.cluster.key_file.as_deref()).map_err(|error| error.to_string())?;
    }
    let digest = sources.comparison(&config).whole;
    Ok((config, digest))
}

fn first(errors: &[impl ToString]) -> String {
    errors.first().map(ToString::to_string).unwrap_or_default()
}
