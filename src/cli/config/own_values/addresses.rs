//! A server's own address inside a shared value, such as the URL of a check.
//!
//! The pin is the shared value with the receiver's address in it. Each import recomputes it, or it would hide a later
//! change of the URL's path.

use std::net::{IpAddr, SocketAddr};

use anyhow::Context;
use picored_core::config::ConfigFile;
use picored_core::config::shared::{self, is_address_key};
use toml_edit::Value;

use super::Pins;
use super::local_file::{Key, is_same, settings};

/// A key, and the text of a value with an address that a shared file has had for it.
pub(in crate::cli::config) type Addressed = (Key, String);

/// The values in the shared `files` that a server may have pinned with its own address.
pub(in crate::cli::config) fn addressed<'f>(files: impl IntoIterator<Item = &'f ConfigFile>) -> Vec<Addressed> {
    let has_address = |value: &Value| find(value).iter().any(|address| !address.is_loopback());
    let found = settings(files).into_iter().filter(|(key, setting)| is_address_key(key) && has_address(&setting.value));
    found.map(|(key, setting)| (key, setting.value.to_string())).collect()
}

impl Pins<'_> {
    /// Removes the pins that differ only in their address from a shared value that has since changed. On the source, the
    /// shared file is edited already, so only the history has that value.
    pub(super) fn update_addresses_in_values(&mut self) {
        let mut earlier = addressed(&self.receiver.old.shared);
        earlier.extend_from_slice(self.receiver.earlier_values);

        for (key, pin) in self.local.settings() {
            let is_current = self.is_current(&key, &pin.value);
            let mut values = earlier.iter().filter(|(of, _)| *of == key).filter_map(|(_, text)| text.parse().ok());
            if !is_current && values.any(|value| is_derived(&pin.value, &value)) {
                self.local.remove(&key);
            }
        }
    }

    /// Whether `pin` is the new shared value with this server's address in place of another server's. If the operator has
    /// moved the status page to 127.0.0.1, a pin must not keep it on the public address.
    fn is_current(&self, key: &Key, pin: &Value) -> bool {
        let Some(new) = self.shared.get(key).filter(|new| is_derived(pin, &new.value)) else { return false };
        let is_of_a_server = |address: &IpAddr| {
            self.receiver.source.addresses.contains(address) || self.old_shared_addresses(key).contains(address)
        };
        first_difference(&new.value, pin).is_some_and(|(theirs, _)| is_of_a_server(&theirs))
    }

    pub(super) fn keep_addresses_in_values(&mut self) -> anyhow::Result<()> {
        let keys: Vec<_> =
            self.shared.keys().filter(|key| is_address_key(key) && !self.is_overridden(key)).cloned().collect();
        for key in keys {
            let setting = &self.shared[&key];
            let mut value = setting.value.clone();
            for theirs in find(&setting.value).into_iter().filter(|address| self.is_foreign(&key, *address)) {
                let own = self.own_address(&key, theirs).with_context(|| {
                    format!(
                        "{} has {theirs}, an address of another server. Write 127.0.0.1 there, or set `{}` in this server's {}",
                        setting.place(),
                        key.join("."),
                        shared::LOCAL_DROP_IN
                    )
                })?;
                value = moved(&value, theirs, own);
            }
            self.set(&key, value)?;
        }
        Ok(())
    }

    /// Whether `address` stands for "this server" in the new value of `key`, and is another server's.
    fn is_foreign(&self, key: &Key, address: IpAddr) -> bool {
        // All servers may check the database on web1 on purpose.
        let was_used = self.old_addresses(key).contains(&address);
        if was_used || self.receiver.here.addresses.contains(&address) {
            return false;
        }
        let was_replaced = self.old_shared_addresses(key).contains(&address);
        was_replaced || self.receiver.source.addresses.contains(&address)
    }

    /// The receiver's address that takes the place of `theirs`.
    fn own_address(&self, key: &Key, theirs: IpAddr) -> Option<IpAddr> {
        let here = self.receiver.here;
        let source = self.receiver.source;
        let is_same_family = |own: &IpAddr| own.is_ipv4() == theirs.is_ipv4();

        let earlier = self.old_addresses(key).into_iter().filter(|address| here.addresses.contains(address));

        let is_published = source.apps.values().any(|app| app.publish.contains(&theirs.to_string()));
        let publish = here.apps.get(&key[1]).map(|app| &app.publish).or_else(|| here.common_publish());
        let published = publish.filter(|_| is_published).into_iter().flatten().filter_map(|entry| entry.parse().ok());

        let gossip = (theirs == source.gossip.ip()).then(|| here.gossip.ip());
        earlier.chain(published).chain(gossip).find(is_same_family)
    }

    /// The other server's address in the old shared value of `key`, and the receiver's that has overridden it.
    fn pinned_pair(&self, key: &Key) -> Option<(IpAddr, IpAddr)> {
        first_difference(&self.old_shared.get(key)?.value, &self.old.get(key)?.value)
    }

    /// The addresses that the receiver has used for `key`. A check may have had another kind.
    fn old_addresses(&self, key: &Key) -> Vec<IpAddr> {
        let related = self.old.iter().filter(|(old, _)| is_related(old, key));
        related.flat_map(|(_, old)| find(&old.value)).collect()
    }

    fn old_shared_addresses(&self, key: &Key) -> Vec<IpAddr> {
        let related = self.old_shared.keys().filter(|old| is_related(old, key));
        let pairs = related.filter_map(|old| self.pinned_pair(old));
        pairs.map(|(theirs, _)| theirs).filter(|theirs| !theirs.is_loopback() && !theirs.is_unspecified()).collect()
    }
}

/// Whether `pin` is the `shared` value with another address.
fn is_derived(pin: &Value, shared: &Value) -> bool {
    first_difference(shared, pin).is_some_and(|(theirs, own)| is_same(&moved(shared, theirs, own), pin))
}

fn first_difference(one: &Value, other: &Value) -> Option<(IpAddr, IpAddr)> {
    find(one).into_iter().zip(find(other)).find(|(one, other)| one != other)
}

fn is_related(one: &Key, other: &Key) -> bool {
    is_address_key(one) && one[..one.len() - 1] == other[..other.len() - 1]
}

/// The IP addresses in a text, or in a list of texts.
pub(super) fn find(value: &Value) -> Vec<IpAddr> {
    match value {
        Value::Array(items) => items.iter().flat_map(find).collect(),
        Value::String(text) => in_text(text.value()),
        _ => Vec::new(),
    }
}

/// The IP addresses in `text`.
pub(in crate::cli) fn in_text(text: &str) -> Vec<IpAddr> {
    words(text).filter_map(|word| Some(address_in(word)?.0)).collect()
}

/// `value` with the address `new` in place of `old`.
fn moved(value: &Value, old: IpAddr, new: IpAddr) -> Value {
    let replace = |word: &str| match address_in(word) {
        Some((address, rest)) if address == old => format!("{new}{rest}"),
        _ => word.to_owned(),
    };
    match value {
        Value::Array(items) => items.iter().map(|item| moved(item, old, new)).collect(),
        Value::String(text) => words(text.value()).map(replace).collect::<String>().into(),
        other => other.clone(),
    }
}

/// Splits `text` after each character that cannot be part of an address or its port.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(is_delimiter)
}

fn is_delimiter(character: char) -> bool {
    !character.is_ascii_alphanumeric() && !matches!(character, '.' | ':')
}

/// The address with which `word` begins, and the rest of the word.
fn address_in(word: &str) -> Option<(IpAddr, &str)> {
    let bare = word.trim_end_matches(is_delimiter);
    let host = if bare.parse::<SocketAddr>().is_ok() { bare.rsplit_once(':')?.0 } else { bare };
    Some((host.parse().ok()?, &word[host.len()..]))
}
