//! Works out which files an import would write or delete on this server. Nothing is changed here.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use picored_core::config::shared::{self, Overrides};
use picored_core::config::{Config, ConfigFile, Seed};
use picored_core::types::name::AppName;
use picored_core::types::text::list;

use super::access::AccessRules;
use super::bundle::Bundle;
use super::content::{Access, Change, Content, Directories};
use super::history::History;
use super::layout::{Layout, verify_protected};
use super::named_files::NamedFiles;
use super::own_values::{self, Files, Receiver};
use super::role::{self, Role};
use super::selection::Selection;
use super::server::{Instance, Server};
use super::{handlers, named};
use crate::net::host;
use crate::storage::config_file::Sources;

/// How many files a message names.
const MAX_NAMES: usize = 10;

/// What the operator allows beyond the usual.
pub(super) struct Permissions<'a> {
    /// Replace files that were edited here.
    pub(super) overwrite: bool,
    /// Applications that this server may gain although its role differs.
    pub(super) added: &'a [AppName],
}

pub(super) struct Plan {
    pub(super) before: Config,
    pub(super) after: Config,
    /// The texts of `after`.
    pub(super) files: Vec<ConfigFile>,
    pub(super) role: Role,
    /// In the order in which they are made.
    pub(super) changes: Vec<Change>,
    /// How missing directories are created.
    pub(super) directories: Directories,
    /// The files that are as on the source afterwards.
    pub(super) synced: BTreeSet<PathBuf>,
    /// The files that this server uses or could use, and that stay different from the source's.
    pub(super) left_out: Vec<PathBuf>,
    /// The shared handlers whose sections stay different from the source's.
    pub(super) old_handlers: Vec<String>,
    /// What stays different, and why.
    pub(super) notes: Vec<String>,
}

impl Plan {
    pub(super) fn new(
        bundle: &Bundle,
        layout: &Layout,
        history: &History,
        permissions: &Permissions<'_>,
    ) -> anyhow::Result<Self> {
        let (old, local) = read_files(layout)?;
        let before = parse_present(&old, &local)?;
        let here = Server::here(&before);
        let source = &bundle.source;
        ensure!(
            here.cluster == source.cluster,
            "this server is in the cluster {}, and {} in {}. A new name needs an edit and a restart on each server",
            here.cluster,
            source.name,
            source.cluster
        );

        let role = Role::of(&here, &role::applications(&old.shared), source, &bundle.history);
        let mut selection = Selection::new(bundle, layout, role, &old, &before, permissions.added)?;
        selection.select(&old);
        let new = Files { shared: selection.shared(&layout.main), own: old.own.clone() };

        let is_own_seed = |seed: &Seed| leads_to(seed, &here);
        let receiver = Receiver {
            before: &before,
            here: &here,
            source,
            old: &old,
            new: &new,
            earlier_values: bundle.history.values(),
            parse: &parse,
            is_own_file: &|path| layout.is_own_path(path),
            is_own_seed: &is_own_seed,
        };
        let new_local = own_values::pin(&receiver, &local).map_err(|error| with_release_hint(error, bundle))?;
        let files = new.with(&new_local);
        let after = parse(files.clone())?;
        ensure!(
            role != Role::Unrelated || here.writes_dns || !Server::here(&after).writes_dns,
            "this server has none of the applications of {}, but would get a DNS handler and its token. Move that handler to \
             a file that this server lacks",
            source.name
        );

        let Selection { mut synced, mut notes, mut left_out, .. } = selection;
        let named = NamedFiles { bundle, layout, here: &here, after: &after, files: &files, role };
        synced.extend(named.taken()?);
        for (path, reason) in named.left_out(&synced) {
            notes.push(format!("{} differs, and is not copied, because {reason}", path.display()));
            left_out.push(path);
        }

        let mut old_handlers = Vec::new();
        for (name, file) in handlers::left_behind(bundle, layout, &files) {
            notes.push(format!(
                "the handler {name} stays different from that of {}, because this server keeps {file}. To push it, move its \
                 section to a drop-in of its own on each server",
                source.name
            ));
            old_handlers.push(name);
        }
        notes.extend(ignored_edits(&old.with(&local), &files));

        let rules = AccessRules::new(layout, &bundle.directories, &before, &after)?;
        let mut changes = changes(bundle, &synced, &rules)?;
        if !permissions.overwrite {
            refuse_edited(&changes, history, bundle)?;
            refuse_unknown_secrets(&changes, &before, bundle)?;
        }
        if new_local != local {
            changes.push(change_of_local(new_local, layout, &rules)?);
        }
        for change in &changes {
            verify_protected(&change.path, &before)?;
        }

        let written = changes.iter().filter_map(|change| Some((change.path.as_path(), &change.new.as_ref()?.access)));
        let directories = rules.of_directories(written);
        let changes = in_safe_order(changes, layout, old.with(&local), &before, &after);
        Ok(Self { before, after, files, role, changes, directories, synced, left_out, old_handlers, notes })
    }

    pub(super) fn changes(&self, path: &Path) -> bool {
        self.changes.iter().any(|change| change.path == path)
    }
}

fn parse(files: Vec<ConfigFile>) -> anyhow::Result<Config> {
    Sources::of(files).config_without_templates()
}

/// This server's files. Its `local.toml` is empty if there is none.
fn read_files(layout: &Layout) -> anyhow::Result<(Files, ConfigFile)> {
    let mut local = ConfigFile { name: layout.local_drop_in().display().to_string(), text: String::new() };
    let mut files = Files::default();
    for file in Sources::read(&layout.main)?.files {
        if file.name == local.name {
            local = file;
        } else if Path::new(&file.name) != layout.main && layout.is_own(&file) {
            files.own.push(file);
        } else {
            files.shared.push(file);
        }
    }
    Ok((files, local))
}

/// `local` may already have the addresses for a new application, from the operator or from an import that was cut short.
fn parse_present(files: &Files, local: &ConfigFile) -> anyhow::Result<Config> {
    let config = parse(files.with(local)).or_else(|error| {
        let trimmed = files.without_orphans(local).and_then(|local| parse(files.with(&local)));
        trimmed.map_err(|_| error)
    });
    config.context("this server's own values are unknown until you have corrected its present config")
}

/// An older release reports a key that it lacks as a mistake.
fn with_release_hint(error: anyhow::Error, bundle: &Bundle) -> anyhow::Error {
    let own = env!("CARGO_PKG_VERSION");
    if bundle.release == own {
        return error;
    }
    let Bundle { source, release, .. } = bundle;
    anyhow::anyhow!(
        "{error:#}\n{} runs picored {release}, and this server {own}: upgrade the older one first",
        source.name
    )
}

fn leads_to(seed: &Seed, here: &Server) -> bool {
    let addresses = match seed {
        Seed::Address(address) => vec![*address],
        Seed::Name(name, port) => {
            host::find_blocking(name).unwrap_or_default().into_iter().map(|ip| SocketAddr::new(ip, *port)).collect()
        }
    };
    let is_own = |address: &SocketAddr| address.port() == here.gossip.port() && here.addresses.contains(&address.ip());
    addresses.iter().any(|address| *address == here.gossip || is_own(address))
}

/// The pushed edits that a drop-in of this server overrides. Nobody expects a push to change the server's own keys.
fn ignored_edits(old: &[ConfigFile], new: &[ConfigFile]) -> Vec<String> {
    let edits = Overrides::new(new).ignored_edits(&Overrides::new(old));
    edits.iter().filter(|edit| !shared::is_own_key(&edit.key)).map(ToString::to_string).collect()
}

fn changes(bundle: &Bundle, synced: &BTreeSet<PathBuf>, rules: &AccessRules<'_>) -> anyhow::Result<Vec<Change>> {
    let mut changes = Vec::new();
    for path in synced {
        let old = Content::read(path)?;
        let new = bundle.files.get(path).map(|theirs| Content {
            bytes: theirs.bytes.clone(),
            access: rules.of_file(path, &theirs.access, old.as_ref().map(|old| &old.access)),
        });
        if old != new {
            changes.push(Change { path: path.clone(), old, new });
        }
    }
    Ok(changes)
}

fn refuse_edited(changes: &[Change], history: &History, bundle: &Bundle) -> anyhow::Result<()> {
    let is_edited = |change: &&Change| {
        !history.may_replace(&bundle.history, &change.path, change.old.as_ref().map(Content::digest))
    };
    let edited: Vec<_> = changes.iter().filter(is_edited).map(|change| change.path.to_string_lossy()).collect();
    if edited.is_empty() {
        return Ok(());
    }
    bail!(
        "this server has a change that {} lacks, in {}. To keep it, push from this server, or make it this server's own: see \
         `picored help push.what-a-server-keeps`. To see and drop it, add --overwrite",
        bundle.source.name,
        list(&edited, MAX_NAMES)
    )
}

/// Each server may have had its own token at one path, and a provider shows a token only once. The operator cannot see that
/// in the differences, so even a first import does not replace it on their answer alone.
fn refuse_unknown_secrets(changes: &[Change], before: &Config, bundle: &Bundle) -> anyhow::Result<()> {
    for Change { path, old, .. } in changes {
        let is_secret = named::secrets(before).contains(path);
        let is_unknown = old.as_ref().is_some_and(|old| !bundle.history.has_had(path, Some(old.digest())));
        ensure!(
            !is_secret || !is_unknown,
            "{} has a secret that {source} has never pushed. If you have replaced it on {source}, add --overwrite. If it is \
             this server's own, see `picored help push.what-a-server-keeps`",
            path.display(),
            source = bundle.source.name
        );
    }
    Ok(())
}

fn change_of_local(new: ConfigFile, layout: &Layout, rules: &AccessRules<'_>) -> anyhow::Result<Change> {
    let path = layout.local_drop_in();
    ensure!(!path.is_symlink(), "{} is a symlink, so this server's own values cannot be saved there", path.display());

    // The daemon must be able to read it, as it reads the main file.
    let old = Content::read(&path)?;
    let of_main = Access::of(&layout.main.metadata()?)?;
    let access = old.as_ref().map_or_else(|| rules.of_new_file(&path, &of_main), |old| old.access.clone());
    Ok(Change { path, old, new: Some(Content { bytes: new.text.into_bytes(), access }) })
}

/// Orders the changes so that a crash between two of them leaves a config that starts, with the server's own addresses. That
/// is impossible only where a new application needs a pin. `local.toml` then comes first, which the next import accepts.
fn in_safe_order(
    changes: Vec<Change>,
    layout: &Layout,
    mut files: Vec<ConfigFile>,
    before: &Config,
    after: &Config,
) -> Vec<Change> {
    let (mut pending, named): (Vec<_>, Vec<_>) = changes.into_iter().partition(|change| layout.is_config(&change.path));
    let (mut ordered, deleted): (Vec<_>, Vec<_>) = named.into_iter().partition(|change| change.new.is_some());
    pending.sort_by_key(|change| change.path != layout.local_drop_in());

    let is_safe = |files: Vec<ConfigFile>| parse(files).is_ok_and(|config| has_own_values(&config, before, after));
    while !pending.is_empty() {
        let next = pending.iter().position(|change| is_safe(with_change(&files, change))).unwrap_or(0);
        files = with_change(&files, &pending[next]);
        ordered.push(pending.remove(next));
    }
    ordered.extend(deleted);
    ordered
}

fn with_change(files: &[ConfigFile], change: &Change) -> Vec<ConfigFile> {
    let name = change.path.display().to_string();
    let new = change
        .new
        .as_ref()
        .and_then(Content::text)
        .map(|text| ConfigFile { name: name.clone(), text: text.to_owned() });

    let mut files = files.to_vec();
    match (files.iter().position(|file| file.name == name), new) {
        (Some(index), Some(new)) => files[index] = new,
        (Some(index), None) => drop(files.remove(index)),
        (None, new) => files.extend(new),
    }
    files
}

/// Whether `config` has the name, addresses and priorities that the server has before or after the import.
fn has_own_values(config: &Config, before: &Config, after: &Config) -> bool {
    let known = || before.apps.iter().chain(&after.apps);
    let is_known = |app| known().any(|known| Instance::of(known) == Instance::of(app) && known.name == app.name);
    let has_own_node = config.node.name == after.node.name && config.node.advertise == after.node.advertise;
    has_own_node && config.apps.iter().all(is_known)
}
