//! The daemon's secrets: read where `[secrets]` says, read again when a file changes, wiped when they go.
//!
//! A value is asked for by the one that puts it into a request (`auth`) and by nobody else; all others only have it
//! taken out of what they show (`scrub`). Nothing here logs or returns a value, and none has a `Debug` that shows it.
//! A file that cannot be used for a moment changes nothing: the value that was good stays.

pub(crate) mod auth;
mod redact;
mod sigv4;
mod value;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use picored_core::config::{Handler, SecretSource};
use picored_core::permissions::policy::{Grant, Target};
use picored_core::types::name::SecretName;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::value::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError};

use self::redact::Needles;
use self::value::Value;
use crate::handler::capabilities::http::blocking;
use crate::sys::file_stamp::Stamp;

/// Between two log lines about a secret that cannot be read again.
const COMPLAINT_EVERY: Duration = Duration::from_secs(60);
/// How many values of a secret are scrubbed: the present one, and those that it had before.
const REMEMBERED: usize = 3;
/// What is longer takes the daemon's thread for too long to be looked through there.
const SHORT_BODY: usize = 64 << 10;

/// The secrets that a config's handlers use.
pub struct Secrets {
    entries: BTreeMap<SecretName, Mutex<Entry>>,
    /// One long body is looked through at a time.
    turn: Arc<Semaphore>,
}

/// Values to be taken out of a text.
#[derive(Clone, Default)]
pub(crate) struct Known(Vec<Arc<Needles>>);

/// One secret.
struct Entry {
    place: Place,
    value: Arc<Value>,
    /// The file that `value` was read from, if it was one and is older than the reading by so much that a change would
    /// show.
    stamp: Option<Stamp>,
    /// What is scrubbed: of the present value first.
    needles: Vec<Arc<Needles>>,
    complained: Option<Instant>,
}

/// Where a secret is, with the environment looked up.
#[derive(Clone)]
enum Place {
    File(PathBuf),
    Env(String),
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.entries.keys()).finish()
    }
}

impl Secrets {
    /// No secrets.
    pub fn none() -> Arc<Self> {
        Self::of(BTreeMap::new())
    }

    fn of(entries: BTreeMap<SecretName, Mutex<Entry>>) -> Arc<Self> {
        Arc::new(Self { entries, turn: Arc::new(Semaphore::new(1)) })
    }

    /// Reads each secret of `sources` that one of `handlers` uses.
    ///
    /// # Errors
    /// Every secret that cannot be used, each with its remedy; never empty.
    pub fn read(
        sources: &BTreeMap<SecretName, SecretSource>,
        handlers: &[Handler],
    ) -> Result<Arc<Self>, Vec<SecretError>> {
        let used: BTreeSet<&SecretName> =
            handlers.iter().flat_map(|handler| &handler.http).flat_map(Grant::secrets).collect();
        let (mut entries, mut errors) = (BTreeMap::new(), Vec::new());
        for name in used {
            // The config names no secret that it does not have.
            let Some(source) = sources.get(name) else { continue };
            match Entry::read(name, source) {
                Ok(entry) => drop(entries.insert(name.clone(), Mutex::new(entry))),
                Err(error) => errors.push(error),
            }
        }
        if errors.is_empty() { Ok(Self::of(entries)) } else { Err(errors) }
    }

    /// Those whose file every user of this machine may read, each as a line for the operator.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(name, entry): (&SecretName, &Mutex<Entry>)| {
            let Place::File(path) = &lock(entry).place else { return None };
            let mode = value::open_to_others(path)?;
            let path = path.display();
            Some(format!(
                "every user of this machine can read the secret {name} (mode {mode:04o} of {path}): `chmod o= {path}`"
            ))
        };
        self.entries.iter().filter_map(warning).collect()
    }

    /// The secret's value now. Looks whether its file has changed, which costs one system call.
    fn value(&self, name: &SecretName) -> Option<Arc<Value>> {
        let mut entry = lock(self.entries.get(name)?);
        entry.refresh(name);
        Some(entry.value.clone())
    }

    /// `text` without any secret in any form that is looked for. For people: a guest that saw it would learn which of
    /// the words that it tries are secrets.
    pub(crate) fn scrub<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.known(|_| true).scrub(text)
    }

    /// `bytes` without any secret, if there is one in them.
    pub(crate) fn scrub_bytes(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.known(|_| true).scrub_bytes(bytes)
    }

    /// `bytes`, the end of a longer text, without any secret, nor the end of one whose beginning was cut off.
    pub(crate) fn scrub_end(&self, bytes: &[u8]) -> Vec<u8> {
        let Known(needles) = self.known(|_| true);
        let rest = &bytes[redact::cut_at_start(bytes, &needles)..];
        redact::without(rest, &needles).unwrap_or_else(|| rest.to_vec())
    }

    /// Those that these grants send to a server: in its answers they can come back.
    pub(crate) fn sent_to(&self, target: &Target, grants: &[Grant]) -> Known {
        let sent = grants.iter().filter(|grant| grant.origin.matches(target));
        let sent: BTreeSet<_> = sent.flat_map(Grant::secrets).collect();
        self.known(|name| sent.contains(name))
    }

    /// As [`Known::scrub_bytes`], without taking the daemon's thread for long.
    pub(crate) async fn scrub_body(&self, known: &Known, body: &Bytes) -> io::Result<Option<Vec<u8>>> {
        if known.0.is_empty() || body.len() <= SHORT_BODY {
            return Ok(known.scrub_bytes(body));
        }
        let (known, body) = (known.clone(), body.clone());
        blocking(&self.turn, move || Ok(known.scrub_bytes(&body))).await
    }

    fn known(&self, is_one: impl Fn(&SecretName) -> bool) -> Known {
        let entries = self.entries.iter().filter(|(name, _)| is_one(name));
        Known(entries.flat_map(|(_, entry)| lock(entry).needles.clone()).collect())
    }
}

impl Known {
    /// `text` without any of them in any form that is looked for.
    pub(crate) fn scrub<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match self.scrub_bytes(text.as_bytes()) {
            None => Cow::Borrowed(text),
            Some(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
        }
    }

    /// `bytes` without them, if there is one in it.
    pub(crate) fn scrub_bytes(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.0.is_empty() || bytes.len() < MIN_SECRET_BYTES {
            return None;
        }
        redact::without(bytes, &self.0)
    }
}

fn lock(entry: &Mutex<Entry>) -> MutexGuard<'_, Entry> {
    entry.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Entry {
    fn read(name: &SecretName, source: &SecretSource) -> Result<Self, SecretError> {
        let place = match source {
            SecretSource::File(path) => Place::File(path.clone()),
            SecretSource::Env(variable) => Place::Env(variable.clone()),
            SecretSource::Credential(credential) => Place::File(credential_path(name, credential)?),
        };
        let (value, stamp) = match &place {
            Place::File(path) => value::from_file(name, path)?,
            Place::Env(variable) => (value::from_environment(name, variable)?, None),
        };
        let needles = vec![Arc::new(Needles::new(value.bytes()))];
        Ok(Self { place, value: Arc::new(value), stamp, needles, complained: None })
    }

    /// Takes the new value if the file has changed and is good.
    fn refresh(&mut self, name: &SecretName) {
        let Place::File(path) = &self.place else { return };
        if self.stamp.is_some() && self.stamp == Stamp::at(path) {
            return;
        }
        match value::from_file(name, path) {
            Ok((value, stamp)) => {
                self.stamp = stamp;
                self.complained = None;
                if value.bytes() != self.value.bytes() {
                    self.needles.insert(0, Arc::new(Needles::new(value.bytes())));
                    self.needles.truncate(REMEMBERED);
                    self.value = Arc::new(value);
                    tracing::info!(target: "picored::handler::secrets", secret = %name, "a secret was read again: its file has changed");
                }
            }
            Err(reason) if self.complained.is_none_or(|at| at.elapsed() >= COMPLAINT_EVERY) => {
                self.complained = Some(Instant::now());
                tracing::warn!(target: "picored::handler::secrets", secret = %name, %reason, "a secret cannot be read again: the value it had stays in use");
            }
            Err(_) => {}
        }
    }
}

/// Where systemd put the credential.
fn credential_path(name: &SecretName, credential: &str) -> Result<PathBuf, SecretError> {
    match std::env::var_os("CREDENTIALS_DIRECTORY") {
        Some(directory) if !directory.is_empty() => Ok(Path::new(&directory).join(credential)),
        _ => Err(SecretError::NoCredentials { name: name.clone(), credential: credential.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_body_is_looked_through_beside_the_thread_in_its_turn() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "correct-horse").unwrap();
        let name = SecretName::new("key").unwrap();
        let entry = Entry::read(&name, &SecretSource::File(file.path().to_owned())).unwrap();
        let secrets = Secrets::of([(name, Mutex::new(entry))].into());
        let body = |before: usize| Bytes::from("x".repeat(before) + "correct-horse");
        let clean = |before: usize| Some(("x".repeat(before) + "[secret]").into_bytes());

        let turn = secrets.turn.clone().acquire_owned().await.unwrap();
        let known = secrets.known(|_| true);
        assert_eq!(secrets.scrub_body(&known, &body(1)).await.unwrap(), clean(1));
        let long = body(SHORT_BODY);
        assert!(tokio::time::timeout(Duration::from_millis(20), secrets.scrub_body(&known, &long)).await.is_err());
        drop(turn);
        assert_eq!(secrets.scrub_body(&known, &long).await.unwrap(), clean(SHORT_BODY));
    }
}
