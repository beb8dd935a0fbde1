//! Chooses the keys, tokens, templates and scripts that a receiver takes. It takes only those that its own new config names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use picored_core::config::{Config, ConfigFile};

use super::bundle::Bundle;
use super::content::Content;
use super::layout::Layout;
use super::named;
use super::role::Role;
use super::server::Server;
use crate::storage::own_files::resolve;

pub(super) struct NamedFiles<'a> {
    pub(super) bundle: &'a Bundle,
    pub(super) layout: &'a Layout,
    pub(super) here: &'a Server,
    /// The receiver's new config, and its texts.
    pub(super) after: &'a Config,
    pub(super) files: &'a [ConfigFile],
    pub(super) role: Role,
}

impl NamedFiles<'_> {
    /// The files that will be as on the source, or deleted as there.
    pub(super) fn taken(&self) -> anyhow::Result<Vec<PathBuf>> {
        let Self { bundle, layout, .. } = self;
        let mut paths = Vec::new();
        for path in layout.shared_paths(self.after, self.files) {
            let may_come = bundle.files.get(&path).is_some_and(|content| layout.may_travel(&path, content));
            // A script does not replace a program, such as picored itself.
            let has_room = !path.exists() || layout.read_shared(&path)?.is_some();
            if may_come && has_room && !self.is_needless_secret(&path) && !self.is_written_for_source(&path)? {
                paths.push(path);
            }
        }

        // An own token may be a symlink to a file that was shared once.
        let needed: BTreeSet<_> = self.needed().iter().filter_map(|path| resolve(path)).collect();
        let is_unused = |path: &Path| resolve(path).is_some_and(|real| !needed.contains(&real));
        for path in bundle.history.deleted().filter(|path| path.is_file() && is_unused(path)) {
            let content = layout.read_shared(path)?;
            if content.is_some_and(|content| bundle.history.has_had(path, Some(content.digest()))) {
                paths.push(path.clone());
            }
        }
        Ok(paths)
    }

    /// The files that are not `taken` although the source has another version, each with the reason. The operator may be about
    /// to revoke the old token.
    pub(super) fn left_out(&self, taken: &BTreeSet<PathBuf>) -> Vec<(PathBuf, String)> {
        let Bundle { files, outside, source, .. } = self.bundle;
        let mut found = Vec::new();
        for path in self.needed().into_iter().filter(|path| !taken.contains(path)) {
            let Some(theirs) = files.get(&path).map(Content::digest).or_else(|| outside.get(&path).copied()) else {
                continue;
            };
            let Ok(Some(own)) = Content::read(&path) else { continue };
            if own.digest() == theirs {
                continue;
            }

            let reason = if path.is_symlink() {
                "it is a symlink".to_owned()
            } else if outside.contains_key(&path) {
                format!("on {} it is a symlink or outside {}", source.name, self.layout.folder().display())
            } else if files[&path].text().is_some_and(|text| source.is_named_in(text)) {
                format!("the version of {0} has an address of {0}", source.name)
            } else {
                "it is this server's own".to_owned()
            };
            found.push((path, reason));
        }
        found
    }

    fn needed(&self) -> BTreeSet<PathBuf> {
        &named::files(self.after) | &named::in_commands(self.after)
    }

    /// A tiebreaker may share a drop-in whose `[secrets]` lists all tokens. It gets only those that its sections use.
    fn is_needless_secret(&self, path: &Path) -> bool {
        if self.role != Role::Unrelated || path.exists() {
            return false;
        }

        let mut used = named::daemon_secrets(self.after);
        used.extend(self.after.actions.values().flat_map(|action| action.secret_env.values()));

        let secrets =
            self.after.secrets.iter().filter(|(_, source)| named::file_of_secret(source).is_some_and(|it| it == path));
        let names: Vec<_> = secrets.map(|(name, _)| name).collect();
        !names.is_empty() && names.iter().all(|name| !used.contains(name))
    }

    /// Whether the source's version of a file is written for the source alone. With a copy of a script that asks web1's database
    /// whether it is the primary, web2 would pass for the primary too.
    ///
    /// # Errors
    /// If a check needs such a script, and this server has none of its own.
    fn is_written_for_source(&self, path: &Path) -> anyhow::Result<bool> {
        let source = &self.bundle.source;
        let Some(new) = self.bundle.files.get(path).and_then(Content::text) else { return Ok(false) };
        if !source.is_named_in(new) || self.here.is_named_in(new) {
            return Ok(false);
        }

        let is_of_check = self.after.apps.iter().any(|app| named::of_check(&app.check).contains(&path));
        let old = Content::read(path)?;
        let Some(old) = old.as_ref().and_then(Content::text) else {
            ensure!(
                !is_of_check,
                "{} has an address of {}, so this server would check that one. Pass the address as an argument in `exec`, or \
                 give this server its own version of the file",
                path.display(),
                source.name
            );
            return Ok(false);
        };
        Ok(!source.is_named_in(old) && (is_of_check || self.here.is_named_in(old)))
    }
}
