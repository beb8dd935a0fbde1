//! The two ends of the pipe in the script of `join-script`.
//!
//! A new server has no config that could say which files it needs, so the script lists them, and the operator can read that list.
//! The import only creates files. It records their versions, so that the first push knows whether they were edited.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};

use super::access::AccessRules;
use super::bundle::{self, Bundle};
use super::content::{self, Change, Content};
use super::history::Store;
use super::layout::Layout;
use super::server::Server;
use super::{drafts, export};
use crate::storage::config_file::Sources;

/// Write these files to standard output, for a new server
#[derive(Debug, clap::Args)]
pub(super) struct ExportArgs {
    /// This server's config
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The files
    files: Vec<PathBuf>,
}

/// Create these files from standard input, unless one exists with other content
#[derive(Debug, clap::Args)]
pub(super) struct ImportArgs {
    /// The new server's config
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The files
    files: Vec<PathBuf>,
}

pub(super) fn export(args: &ExportArgs) -> anyhow::Result<()> {
    let layout = Layout::of(&args.config)?;
    let sources = Sources::read(&layout.main)?;
    let config = sources.config_without_templates()?;

    bundle::verify_size(&args.files)?;
    let mut bundle = Bundle::new(Server::here(&config));
    for path in &args.files {
        let content =
            Content::read(path)?.with_context(|| format!("{} is gone: save the script again", path.display()))?;
        bundle.add(path, content)?;
    }

    // The new server has no config yet that could say which files its daemon reads, and that daemon has the user of this one.
    let rules = AccessRules::new(&layout, &bundle.directories, &config, &config)?;
    for (path, content) in &mut bundle.files {
        content.access = rules.of_new_file(path, &content.access);
    }
    let directories = rules.of_directories(bundle.files.iter().map(|(path, it)| (path.as_path(), &it.access)));
    bundle.directories = directories;

    export::record(&mut bundle, &layout, &config, &sources.files)?;
    bundle.print()
}

pub(super) fn import(args: &ImportArgs) -> anyhow::Result<()> {
    let layout = Layout::of(&args.config)?;
    let bundle = Bundle::read()?;
    drafts::remove(&layout, &bundle)?;

    let mut changes = Vec::new();
    for path in &args.files {
        let new = bundle.files.get(path).with_context(|| format!("the export lacks {}", path.display()))?;
        ensure!(!path.is_symlink() || path.exists(), "{} is a broken symlink: remove it", path.display());
        match Content::read(path)? {
            None => changes.push(Change { path: path.clone(), old: None, new: Some(new.clone()) }),
            Some(old) if old.bytes == new.bytes => {}
            Some(_) => bail!(
                "nothing was copied, because the new server has a different {}. Remove that file, or to start over, see \
                 Uninstall in: picored help install",
                path.display()
            ),
        }
    }
    content::write(&changes, &bundle.directories)?;

    let store = Store::lock(&layout)?;
    let mut history = store.read()?;
    for path in &args.files {
        history.inherit(&bundle.history, path);
    }
    history.inherit_content(&bundle.history);
    store.write(&history)
}
