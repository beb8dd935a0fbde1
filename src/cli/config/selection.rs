//! Chooses, for each shared file of the config, between the receiver's version and the source's. `role` has the rule.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context;
use picored_core::config::{Config, ConfigFile};
use picored_core::types::name::AppName;

use super::bundle::Bundle;
use super::layout::Layout;
use super::own_values::Files;
use super::role::{self, Applications, Role};

pub(super) struct Selection<'a> {
    bundle: &'a Bundle,
    role: Role,
    applications: Applications,
    incoming: BTreeMap<PathBuf, ConfigFile>,
    /// The shared files as they will be.
    result: BTreeMap<PathBuf, ConfigFile>,
    /// The files that will be as on the source.
    pub(super) synced: BTreeSet<PathBuf>,
    /// The source's files that this server would have taken with another role, or if they were not its own.
    pub(super) left_out: Vec<PathBuf>,
    pub(super) notes: Vec<String>,
}

impl<'a> Selection<'a> {
    /// The operator has `added` applications to this server.
    pub(super) fn new(
        bundle: &'a Bundle,
        layout: &Layout,
        role: Role,
        old: &Files,
        before: &Config,
        added: &[AppName],
    ) -> anyhow::Result<Self> {
        let mut incoming = BTreeMap::new();
        for (path, content) in bundle.files.iter().filter(|(path, _)| layout.is_config(path)) {
            let text = content.text().with_context(|| format!("the exported {} is not text", path.display()))?;
            incoming.insert(path.clone(), ConfigFile { name: path.display().to_string(), text: text.to_owned() });
        }

        let added = added.iter().filter(|_| role == Role::Overlapping);
        let applications = Applications {
            checked: before.apps.iter().map(|app| &app.name).chain(added).map(ToString::to_string).collect(),
            observed: before.observed.iter().map(|app| app.name.to_string()).collect(),
            incoming: role::applications(incoming.values()),
        };

        let mut notes = Vec::new();
        let mut left_out = Vec::new();
        incoming.retain(|path, file| {
            let is_own = layout.is_own(file) || old.own.iter().any(|own| own.name == file.name);
            let is_equal = old.shared.iter().chain(&old.own).any(|present| present == file);
            if is_own && !is_equal {
                left_out.push(path.clone());
                notes.push(format!("{} stays as it is, because it is this server's own", path.display()));
            }
            !is_own && (role != Role::Unrelated || *path != layout.main)
        });
        if role == Role::Unrelated {
            let source = &bundle.source.name;
            notes.push(format!("this server has none of the applications of {source}, so it keeps its main file, and gets no new drop-in"));
        }

        let result = old.shared.iter().map(|file| (PathBuf::from(&file.name), file.clone())).collect();
        Ok(Self { bundle, role, applications, incoming, result, synced: BTreeSet::new(), left_out, notes })
    }

    pub(super) fn select(&mut self, old: &Files) {
        let paths: BTreeSet<_> = self.incoming.keys().chain(self.result.keys()).cloned().collect();
        for path in paths {
            let present = self.result.get(&path);
            let new = self.incoming.get(&path);
            let is_main = old.shared[0].name == path.display().to_string();
            if new.is_none() && (is_main || !self.was_deleted(&path)) {
                if !is_main && self.role != Role::Unrelated {
                    self.notes.push(format!(
                        "{} stays, although {} does not share it",
                        path.display(),
                        self.bundle.source.name
                    ));
                }
                continue;
            }
            if present.is_none() && self.role == Role::Unrelated {
                continue;
            }
            if let Some(reason) = self.obstacle(present, new) {
                self.notes.push(format!("{} is left out, because {reason}", path.display()));
                self.left_out.push(path);
                continue;
            }

            match new {
                Some(new) => self.result.insert(path.clone(), new.clone()),
                None => self.result.remove(&path),
            };
            self.synced.insert(path);
        }
    }

    fn was_deleted(&self, path: &Path) -> bool {
        self.bundle.history.deleted().any(|deleted| deleted == path)
    }

    /// Why this server's role forbids the step from the `present` file to the `new` one.
    fn obstacle(&self, present: Option<&ConfigFile>, new: Option<&ConfigFile>) -> Option<String> {
        if self.role == Role::Same || present == new {
            return None;
        }
        if let Some(app) = new.and_then(|new| self.applications.added_by(new)) {
            let remedy =
                if self.role == Role::Overlapping { format!(". To add it, use --add {app}") } else { String::new() };
            return Some(format!("this server does not have the application {app}{remedy}"));
        }
        let app = self.applications.removed_with(present?)?;
        Some(format!("this server would lose the application {app}"))
    }

    /// The main file first.
    pub(super) fn shared(&self, main: &Path) -> Vec<ConfigFile> {
        let mut files: Vec<_> = self.result.values().cloned().collect();
        files.sort_by_key(|file| Path::new(&file.name) != main);
        files
    }
}
