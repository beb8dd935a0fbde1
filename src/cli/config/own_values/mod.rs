//! Keeps a receiver's own values, by pinning them in its `local.toml`.
//!
//! `init` writes a server's name and addresses into the main file, and that file travels byte for byte. Without a pin, web2
//! would start as web1, or check web1's site for ever. `config::shared` says which keys are a server's own. Nothing here touches
//! the disk.

pub(super) mod addresses;
mod local_file;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;
use picored_core::config::{Config, ConfigFile, Seed, shared};
use toml_edit::Value;

use self::local_file::{Key, LocalFile, Settings, is_same, settings};
use super::named::file_of_secret;
use super::server::{Instance, Server};

/// The files of a config, apart from `local.toml`.
#[derive(Clone, Default)]
pub(super) struct Files {
    /// The main file first.
    pub(super) shared: Vec<ConfigFile>,
    pub(super) own: Vec<ConfigFile>,
}

/// A receiver that gets new shared files.
pub(super) struct Receiver<'a> {
    /// Its config so far.
    pub(super) before: &'a Config,
    pub(super) here: &'a Server,
    pub(super) source: &'a Server,
    pub(super) old: &'a Files,
    pub(super) new: &'a Files,
    /// Values with an address that the shared files have had before.
    pub(super) earlier_values: &'a [addresses::Addressed],
    /// Merges and validates a list of files.
    pub(super) parse: &'a dyn Fn(Vec<ConfigFile>) -> anyhow::Result<Config>,
    /// Whether a named file is the receiver's own.
    pub(super) is_own_file: &'a dyn Fn(&Path) -> bool,
    /// Whether a seed leads to the receiver.
    pub(super) is_own_seed: &'a dyn Fn(&Seed) -> bool,
}

impl Files {
    pub(super) fn with(&self, local: &ConfigFile) -> Vec<ConfigFile> {
        let mut files: Vec<_> = self.shared.iter().chain(&self.own).chain([local]).cloned().collect();
        files[1..].sort_by(|one, other| one.name.cmp(&other.name));
        files
    }

    /// `local` without the sections of applications that no file checks or observes.
    pub(super) fn without_orphans(&self, local: &ConfigFile) -> anyhow::Result<ConfigFile> {
        let mut edited = LocalFile::parse(local)?;
        let others = settings(self.shared.iter().chain(&self.own));
        edited.remove_orphans(&others, &settings([local]));
        Ok(edited.file())
    }
}

/// The new `local.toml` of `receiver`, whose present one is `local`.
///
/// # Errors
/// If that file cannot keep a value, or if the resulting config is invalid.
pub(super) fn pin(receiver: &Receiver<'_>, local: &ConfigFile) -> anyhow::Result<ConfigFile> {
    let mut pins = Pins {
        receiver,
        old: settings(&receiver.old.with(local)),
        old_shared: settings(&receiver.old.shared),
        shared: settings(&receiver.new.shared),
        own: settings(&receiver.new.own),
        local: LocalFile::parse(local)?,
    };

    pins.update_addresses_in_values();
    pins.local = LocalFile::parse(&receiver.new.without_orphans(&pins.local.file())?)?;
    pins.keep_own_keys()?;
    pins.publish_own_addresses()?;
    pins.keep_addresses_in_values()?;
    pins.keep_seeds()?;
    pins.keep_own_secrets()?;
    pins.keep_priorities()?;
    Ok(pins.local.file())
}

struct Pins<'a> {
    receiver: &'a Receiver<'a>,
    /// The settings of all old files.
    old: Settings,
    old_shared: Settings,
    /// The settings of the new shared files.
    shared: Settings,
    /// The settings of the own drop-ins, apart from `local.toml`.
    own: Settings,
    local: LocalFile,
}

impl Pins<'_> {
    fn keep_own_keys(&mut self) -> anyhow::Result<()> {
        let mut keys: Vec<_> = self.old.keys().chain(self.shared.keys()).cloned().collect();
        keys.retain(|key| shared::is_own_key(key) && *key != key_of(&["cluster", "seeds"]));

        for key in keys {
            let is_of_other_app = key[0] == "app" && !self.stays(&key[1]);
            if is_of_other_app || self.is_overridden(&key) {
                continue;
            }
            let Some(value) = self.old.get(&key).map(|old| old.value.clone()).or_else(|| self.default_of(&key)) else {
                let local = shared::LOCAL_DROP_IN;
                bail!(
                    "{} would give this server the tag `{}`. Tags are each server's own: move that line to {local}, or \
                     give this server the tag in its own {local}",
                    self.shared[&key].place(),
                    key[key.len() - 1]
                );
            };
            self.set(&key, value)?;
        }
        Ok(())
    }

    /// The value that an own key has on the receiver, although no file sets it.
    fn default_of(&self, key: &[String]) -> Option<Value> {
        let node = &self.receiver.before.node;
        let instance = |app: &str| self.receiver.here.apps.get(app);
        let key: Vec<_> = key.iter().map(String::as_str).collect();
        Some(match key[..] {
            ["node", "name"] => node.name.as_str().into(),
            ["node", "bind" | "advertise"] => node.bind.to_string().into(),
            ["node", "state_dir"] => node.state_dir.to_str()?.into(),
            ["node", "admin_socket"] => node.admin_socket.to_str()?.into(),
            ["app", app, "publish"] => Value::from_iter(&instance(app)?.publish),
            ["app", app, "priority"] => i64::from(instance(app)?.priority).into(),
            _ => return None,
        })
    }

    /// Gives a new application this server's addresses in place of the source's.
    fn publish_own_addresses(&mut self) -> anyhow::Result<()> {
        let Receiver { here, source, .. } = self.receiver;
        let apps = super::role::applications(&self.receiver.new.shared);
        let publish = |app: &str| key_of(&["app", app, "publish"]);

        for app in apps.iter().filter(|app| !here.apps.contains_key(*app)) {
            let key = publish(app);
            let Some(setting) = self.shared.get(&key).filter(|_| !self.is_overridden(&key)) else { continue };
            if addresses::find(&setting.value).is_empty() {
                continue;
            }
            let Some(own) = here.common_publish().filter(|_| source.common_publish().is_some()) else {
                bail!(
                    "{} has the addresses of {} for {app}. Add this server's to its {}: [[app]] with name = \"{app}\" and \
                     `publish`",
                    setting.place(),
                    source.name,
                    shared::LOCAL_DROP_IN
                );
            };
            self.set(&key, Value::from_iter(own))?;
        }

        // The source may have its addresses in a file of its own, under an application that has just got another name.
        let has_addresses = |key: &Key| key.len() == 3 && key[0] == "app" && key[2] == "publish";
        let is_named = self.shared.keys().chain(self.own.keys()).chain(self.local.settings().keys()).any(has_addresses);
        match (apps.first(), here.common_publish()) {
            (Some(app), Some(own)) if !is_named => self.set(&publish(app), Value::from_iter(own)),
            _ => Ok(()),
        }
    }

    /// One list of all servers is the same everywhere. Any other list was written for its own server.
    fn keep_seeds(&mut self) -> anyhow::Result<()> {
        let key = key_of(&["cluster", "seeds"]);
        if self.own.contains_key(&key) {
            return Ok(());
        }

        let kept = self.local.clone();
        self.local.remove(&key);
        let incoming = self.config()?.cluster.seeds;
        let own_count = incoming.iter().filter(|seed| (self.receiver.is_own_seed)(seed)).count();
        let lists_all = own_count > 0 && own_count < incoming.len();
        if lists_all {
            return Ok(());
        }

        self.local = kept;
        if self.is_overridden(&key) || incoming == self.receiver.before.cluster.seeds {
            return Ok(());
        }
        // The first server has no seeds, and its `expect` may be about to go. It must not start alone after a lost disk.
        let source = Value::from_iter([self.receiver.source.gossip.to_string()]);
        let old = self.old.get(&key).filter(|_| !self.receiver.before.cluster.seeds.is_empty());
        self.set(&key, old.map_or(source, |old| old.value.clone()))
    }

    /// An own secret is not replaced by the source's.
    fn keep_own_secrets(&mut self) -> anyhow::Result<()> {
        let is_own = |source| file_of_secret(source).is_some_and(|path| (self.receiver.is_own_file)(path));
        let after = self.config()?.secrets;

        for (name, source) in self.receiver.before.secrets.iter().filter(|(_, source)| is_own(source)) {
            if after.get(name).is_none_or(is_own) {
                continue;
            }
            let key = key_of(&["secrets", name.as_str(), "file"]);
            match self.old.get(&key).filter(|_| self.shared.contains_key(&key)) {
                Some(old) => self.set(&key, old.value.clone())?,
                None => bail!(
                    "this server's own secret {name}, {source}, would be replaced by that of {}. To keep it, make the path that \
                     the new config names a symlink to it",
                    self.receiver.source.name
                ),
            }
        }
        Ok(())
    }

    /// A backup server stays one, also for a new application.
    fn keep_priorities(&mut self) -> anyhow::Result<()> {
        let Receiver { here, source, .. } = self.receiver;
        let rank = here.common_priority().filter(|own| *own != source.common_priority().unwrap_or(1));

        let mut wrong = BTreeMap::new();
        for app in &self.config()?.apps {
            let key = key_of(&["app", app.name.as_str(), "priority"]);
            let wanted = here.apps.get(app.name.as_str()).map(|old| old.priority).or(rank);
            if let Some(wanted) =
                wanted.filter(|wanted| *wanted != Instance::of(app).priority && !self.is_overridden(&key))
            {
                wrong.insert(key, wanted);
            }
        }
        wrong.into_iter().try_for_each(|(key, priority)| self.set(&key, i64::from(priority).into()))
    }

    /// Makes `value` the receiver's value of `key`.
    fn set(&mut self, key: &Key, value: Value) -> anyhow::Result<()> {
        let is_shared = self.shared.get(key).is_some_and(|incoming| is_same(&incoming.value, &value));
        if is_shared { Ok(()) } else { self.local.set(key, value) }
    }

    /// Whether the receiver checks `app` before and after the import.
    fn stays(&self, app: &str) -> bool {
        let is_check = |key: &Key| key.len() > 2 && key[0] == "app" && key[1] == app && key[2] == "check";
        let is_checked = self.shared.keys().chain(self.own.keys()).chain(self.local.settings().keys()).any(is_check);
        is_checked && self.receiver.here.apps.contains_key(app)
    }

    fn is_overridden(&self, key: &Key) -> bool {
        self.own.contains_key(key) || self.local.settings().contains_key(key)
    }

    /// The config with the pins so far.
    fn config(&self) -> anyhow::Result<Config> {
        (self.receiver.parse)(self.receiver.new.with(&self.local.file()))
    }
}

fn key_of(parts: &[&str]) -> Key {
    parts.iter().map(|part| (*part).to_owned()).collect()
}
