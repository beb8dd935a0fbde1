//! The daemon's secrets: read from the sources in `[secrets]`, reloaded when a file changes, and zeroed on drop.
//!
//! Only the code that authenticates a request or a health check reads a value. All other code can only redact values
//! from its output (`scrub`). Nothing here logs a value, and no `Debug` output shows one. If a file is temporarily
//! unusable, the last good value stays in use.

pub(crate) mod auth;
pub(crate) mod compressed;
#[cfg(test)]
mod fuzz;
mod hmac;
mod insert;
mod jwt;
pub(crate) mod oauth;
mod ovh;
mod redact;
mod service_key;
mod sigv4;
mod tokens;
pub(crate) mod tsig;
mod value;
mod written;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use picored_core::config::{AuthFormat, Check, CheckAuth, Config, Handler, SecretSource};
use picored_core::permissions::policy::{Auth, AuthScheme, Grant, JwtAlgorithm, Target};
use picored_core::protocol::config_digests::fingerprint;
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::name::SecretName;
use picored_core::types::redact::without_url_passwords;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use zeroize::Zeroizing;

pub use self::value::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError};

pub(crate) use self::redact::MARK;
pub(crate) use self::tokens::{MAX_TOKEN_BYTES, Token};
pub(crate) use self::written::without_credentials;

use self::redact::Needles;
use self::tokens::Tokens;
use self::value::{Format, Value};
use self::written::Written;
use crate::sys::file_stamp::Stamp;
use crate::sys::shell::shell_word;
use crate::sys::threads::blocking;

/// The minimum interval between warnings about a secret that cannot be reloaded.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How many values of a secret are redacted: the current one and its predecessors.
const MAX_REDACTED_VALUES: usize = 3;
/// Larger bodies are scanned on a blocking thread, because they would stall the daemon's thread.
const MAX_INLINE_SCAN_BYTES: usize = 64 << 10;

/// The secrets that a config's handlers use.
pub struct Secrets {
    entries: Entries,
    /// The secrets of health checks. They are only redacted here, because the prober has its own copy.
    of_checks: Entries,
    /// The other secrets of the config that this process can read. They are only redacted.
    unused: Entries,
    /// What looks like credentials in the config's own text. They are only redacted.
    written: Written,
    /// Allows only one large body to be scanned at a time.
    scan_permit: Arc<Semaphore>,
}

type Entries = BTreeMap<SecretName, Mutex<Entry>>;

/// A set of values to redact.
#[derive(Clone, Default)]
pub(crate) struct Known(Vec<Arc<Needles>>);

/// One secret.
struct Entry {
    place: Place,
    format: Format,
    value: Arc<Value>,
    /// The stamp of the file that `value` came from. `None` if there is no file, or if it was modified so shortly
    /// before the read that another change might not alter the stamp.
    stamp: Option<Stamp>,
    /// The patterns to redact, those of the current value first.
    needles: Vec<Arc<Needles>>,
    /// The access tokens that it was exchanged for.
    tokens: Arc<Tokens>,
    last_warning: Option<Instant>,
}

/// A secret's source, with systemd credentials resolved to paths.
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
        Self::of(Entries::new())
    }

    fn of(entries: Entries) -> Arc<Self> {
        Arc::new(Self::bare(entries))
    }

    fn bare(entries: Entries) -> Self {
        let (of_checks, unused, written) = Default::default();
        Self { entries, of_checks, unused, written, scan_permit: Arc::new(Semaphore::new(1)) }
    }

    /// The made-up keys of a test case, and the `auth` that uses them.
    pub(crate) fn made_up(keys: &[(AuthScheme, String)]) -> Result<(Self, Vec<Auth>), SecretError> {
        let mut entries = Entries::new();
        let mut auths = Vec::new();
        for (index, (scheme, key)) in keys.iter().enumerate() {
            let secret = SecretName::new(&format!("key{}", index + 1)).expect("this is a valid name");
            let format = format_in_grant(scheme);
            let value = Value::new(&secret, "the case's `auth`".to_owned(), key.as_bytes(), format)?;
            entries.insert(secret.clone(), Mutex::new(Entry::new(Place::Env(String::new()), format, value, None)));
            auths.push(Auth { scheme: scheme.clone(), secret });
        }
        Ok((Self::bare(entries), auths))
    }

    /// Reads each secret of `sources` that one of `handlers` uses.
    ///
    /// # Errors
    /// A non-empty list of all unusable secrets, each with advice.
    pub fn read(
        sources: &BTreeMap<SecretName, SecretSource>,
        handlers: &[Handler],
    ) -> Result<Arc<Self>, Vec<SecretError>> {
        read_entries(sources, formats(handlers)).map(Self::of)
    }

    /// Like [`Self::read`], and also redacts all other secrets of the config that can be read, and the settings that look
    /// like credentials. An application may log the password of its check, and an action may print that log for a handler.
    ///
    /// # Errors
    /// As for [`Self::read`]. A check's unusable secret is left to the prober, which refuses the config.
    pub fn read_for_daemon(config: &Config, handlers: &[Handler]) -> Result<Arc<Self>, Vec<SecretError>> {
        let entries = read_entries(&config.secrets, formats(handlers))?;

        let mut of_checks = Entries::new();
        for app in &config.apps {
            let Check::Http(check) = &app.check else { continue };
            for auth in &check.options.auth {
                if let Ok(entry) = Entry::read(&auth.secret, &auth.source, format_in_check(auth)) {
                    of_checks.insert(auth.secret.clone(), Mutex::new(entry));
                }
            }
        }

        let mut unused = Entries::new();
        for (name, source) in &config.secrets {
            if !entries.contains_key(name)
                && !of_checks.contains_key(name)
                && let Ok(entry) = Entry::read(name, source, Format::Any)
            {
                unused.insert(name.clone(), Mutex::new(entry));
            }
        }

        let written = Written::of_config(config, handlers);
        Ok(Arc::new(Self { of_checks, unused, written, ..Self::bare(entries) }))
    }

    /// Reads the secrets of a health check.
    pub(crate) fn read_for_check(auths: &[CheckAuth]) -> Result<Arc<Self>, Vec<SecretError>> {
        let sources = auths.iter().map(|auth| (auth.secret.clone(), auth.source.clone())).collect();
        read_entries(&sources, auths.iter().map(|auth| (&auth.secret, format_in_check(auth))).collect()).map(Self::of)
    }

    /// Reads the `used` secrets of `sources`, for actions.
    pub(crate) fn read_named(
        sources: &BTreeMap<SecretName, SecretSource>,
        used: BTreeSet<&SecretName>,
    ) -> Result<Arc<Self>, Vec<SecretError>> {
        read_entries(sources, used.into_iter().map(|name| (name, Format::Prefixed)).collect()).map(Self::of)
    }

    /// Returns a warning for each secret whose file is world-readable, and for each token that seems to be copied wrongly.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(name, entry): (&SecretName, &Mutex<Entry>)| {
            let Place::File(path) = &lock(entry).place else { return None };
            let mode = value::open_to_others(path)?;
            let word = shell_word(path);
            let path = path.display();
            Some(format!(
                "every user of this machine can read the secret {name} (mode {mode:04o} of {path}): `chmod o= {word}`"
            ))
        };
        let doubt = |(name, entry): (&SecretName, &Mutex<Entry>)| {
            let entry = lock(entry);
            let place = match &entry.place {
                Place::File(path) => path.display().to_string(),
                Place::Env(variable) => format!("the environment variable {variable}"),
            };
            Some(format!("the secret {name} in {place} {}: write only the token there", entry.value.doubt()?))
        };
        self.entries.iter().filter_map(warning).chain(self.entries.iter().filter_map(doubt)).collect()
    }

    /// Returns an error for each secret whose file cannot be read any more.
    pub(crate) fn unreadable(&self) -> Vec<SecretError> {
        let error = |(name, entry): (&SecretName, &Mutex<Entry>)| match &*lock(entry) {
            Entry { place: Place::File(path), format, .. } => value::from_file(name, path, *format).err(),
            Entry { place: Place::Env(_), .. } => None,
        };
        self.entries.iter().filter_map(error).collect()
    }

    /// The fingerprints of the current values, for those that are long enough to have one.
    pub(crate) fn fingerprints(&self) -> BTreeMap<SecretName, ShortDigest> {
        let mut fingerprints = BTreeMap::new();
        for (name, entry) in self.of_checks.iter().chain(&self.entries) {
            let mut entry = lock(entry);
            entry.refresh(name);
            fingerprints.extend(fingerprint(entry.value.bytes()).map(|digest| (name.clone(), digest)));
        }
        fingerprints
    }

    /// Returns the secret's current value. Checks whether its file changed, which costs one system call.
    fn value(&self, name: &SecretName) -> Option<Arc<Value>> {
        let mut entry = lock(self.entries.get(name)?);
        entry.refresh(name);
        Some(entry.value.clone())
    }

    fn tokens(&self, name: &SecretName) -> Arc<Tokens> {
        self.entries.get(name).map(|entry| lock(entry).tokens.clone()).unwrap_or_default()
    }

    /// Shares the access tokens of the `previous` config, which stay valid after a reload and so must stay redacted.
    pub(crate) fn inherit_tokens(&self, previous: &Self) {
        for (name, entry) in &self.entries {
            let tokens = previous.tokens(name);
            lock(entry).tokens = tokens;
        }
    }

    /// The current value of a secret, for a header of a health check.
    pub(crate) fn expose(&self, name: &SecretName) -> Option<Zeroizing<Vec<u8>>> {
        Some(self.value(name)?.bytes().to_vec().into())
    }

    /// Redacts all secrets from `text`, in every supported encoding. Only for output to operators: a guest that saw the
    /// result could test guesses against the secrets.
    pub(crate) fn scrub<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.written.scrub_short(self.all().scrub(text))
    }

    /// Redacts what a check or an application reports, which no guest has a part in.
    pub(crate) fn scrub_output(&self, printed: &str) -> String {
        self.written.scrub_short(self.absent_from(&[]).scrub_output(printed).into()).into_owned()
    }

    /// Redacts all secrets from `bytes`. Returns `None` if there are none.
    pub(crate) fn scrub_bytes(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.all().scrub_bytes(bytes)
    }

    /// Redacts the tail of a longer text, including the remainder of a secret whose start was truncated.
    pub(crate) fn scrub_end(&self, bytes: &[u8]) -> Vec<u8> {
        let Known(needles) = self.all();
        let rest = &bytes[redact::cut_at_start(bytes, &needles)..];
        redact::without(rest, &needles).unwrap_or_else(|| rest.to_vec())
    }

    /// The secrets to redact from what a command prints for a guest that gave it `input`. Those in the input are left
    /// out: a command may echo it, and a marker in its place would confirm a guess.
    pub(crate) fn absent_from(&self, input: &[&[u8]]) -> Known {
        // A command can print a new value before any request has used it.
        for (name, entry) in self.all_entries() {
            lock(entry).refresh(name);
        }

        Known(vec![Arc::new(redact::absent_from(input, &self.all().0))])
    }

    /// Returns the secrets that `grants` send to `target`, which its responses could echo.
    pub(crate) fn sent_to(&self, target: &Target, grants: &[Grant]) -> Known {
        let sent = grants.iter().filter(|grant| grant.origins().any(|origin| origin.matches(target)));
        let sent: BTreeSet<_> = sent.flat_map(Grant::secrets).collect();
        self.known(|name| sent.contains(name))
    }

    /// Like [`Known::scrub_bytes`], but does not block the daemon's thread on a large body.
    pub(crate) async fn scrub_body(&self, known: &Known, body: &Bytes) -> io::Result<Option<Vec<u8>>> {
        if known.0.is_empty() || body.len() <= MAX_INLINE_SCAN_BYTES {
            return Ok(known.scrub_bytes(body));
        }
        let (known, body) = (known.clone(), body.clone());
        blocking(&self.scan_permit, move || Ok(known.scrub_bytes(&body))).await
    }

    /// All secrets, and `more` values of at least [`MIN_SECRET_BYTES`]. Only for output to operators.
    pub(crate) fn known_with<'v>(&self, more: impl Iterator<Item = &'v [u8]>) -> Known {
        let Known(mut needles) = self.all();
        needles.extend(more.map(|value| Arc::new(Needles::new(value))));
        Known(needles)
    }

    fn all_entries(&self) -> impl Iterator<Item = (&SecretName, &Mutex<Entry>)> {
        self.entries.iter().chain(&self.of_checks).chain(&self.unused)
    }

    fn all(&self) -> Known {
        self.known(|_| true).with(self.written.long.clone())
    }

    fn known(&self, include: impl Fn(&SecretName) -> bool) -> Known {
        let mut needles = Vec::new();
        for (_, entry) in self.all_entries().filter(|(name, _)| include(name)) {
            let entry = lock(entry);
            needles.extend_from_slice(&entry.needles);
            entry.tokens.add_needles(&mut needles);
        }
        Known(needles)
    }
}

impl Known {
    /// These values and `more`.
    pub(crate) fn with(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    /// Redacts these values and the passwords in URLs from what a check or a command has printed. All such output passes
    /// through here before it is shortened, because a part of a secret would not be recognized.
    pub(crate) fn scrub_output(&self, printed: &str) -> String {
        without_url_passwords(&self.scrub(printed))
    }

    /// Redacts these values from `text`, in every supported encoding.
    pub(crate) fn scrub<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match self.scrub_bytes(text.as_bytes()) {
            None => Cow::Borrowed(text),
            Some(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
        }
    }

    /// Redacts these values from `bytes`. Returns `None` if there are none.
    pub(crate) fn scrub_bytes(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.0.is_empty() || bytes.len() < MIN_SECRET_BYTES {
            return None;
        }
        redact::without(bytes, &self.0)
    }
}

fn read_entries(
    sources: &BTreeMap<SecretName, SecretSource>,
    used: BTreeMap<&SecretName, Format>,
) -> Result<Entries, Vec<SecretError>> {
    let mut entries = Entries::new();
    let mut errors = Vec::new();
    for (name, format) in used {
        // Config validation ensures that every secret in use is defined.
        let Some(source) = sources.get(name) else { continue };
        match Entry::read(name, source, format) {
            Ok(entry) => drop(entries.insert(name.clone(), Mutex::new(entry))),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() { Ok(entries) } else { Err(errors) }
}

/// The secrets that `handlers` use, each with the structure that it must have.
fn formats(handlers: &[Handler]) -> BTreeMap<&SecretName, Format> {
    let grants = || handlers.iter().flat_map(Handler::routes);
    let plain = grants().flat_map(Grant::secrets).map(|name| (name, Format::Plain));
    let sent = grants().flat_map(|grant| &grant.auth).map(|auth| (&auth.secret, format_in_grant(&auth.scheme)));
    let tsig = handlers.iter().flat_map(|handler| &handler.dns).filter_map(|grant| grant.secret.as_ref());
    let deferred = handlers.iter().filter_map(|handler| handler.derived.deferred.as_ref()?.route.auth.first());
    let mut all = Vec::from_iter(plain.chain(sent).chain(deferred.map(|auth| (&auth.secret, Format::Any))));
    all.extend(tsig.map(|name| (name, Format::Tsig)));
    // A secret with several uses gets the last of their formats.
    all.sort();
    all.into_iter().collect()
}

fn format_in_grant(scheme: &AuthScheme) -> Format {
    match scheme {
        AuthScheme::Basic { .. } | AuthScheme::HmacSha256Header { .. } => Format::Plain,
        AuthScheme::Header { header } if header == "cookie" => Format::Prefixed,
        AuthScheme::Header { .. } => Format::Header,
        AuthScheme::Bearer | AuthScheme::Token => Format::Token,
        AuthScheme::Hmac(hmac) => hmac.secret_encoding.map_or(Format::Plain, Format::Encoded),
        AuthScheme::Jwt(jwt) if jwt.algorithm != JwtAlgorithm::Hs256 => Format::PrivateKey(jwt.algorithm),
        AuthScheme::Jwt(jwt) => jwt.secret_encoding.map_or(Format::Plain, Format::Encoded),
        AuthScheme::Ovh => Format::Ovh,
        AuthScheme::OAuth2Jwt { .. } => Format::ServiceKey,
        _ => Format::Bare,
    }
}

fn format_in_check(auth: &CheckAuth) -> Format {
    match auth.format {
        AuthFormat::Basic(_) => Format::Prefixed,
        AuthFormat::Prefixed("") if auth.header == "cookie" => Format::Prefixed,
        AuthFormat::Prefixed("") => Format::Header,
        AuthFormat::Prefixed(_) => Format::Token,
    }
}

fn lock(entry: &Mutex<Entry>) -> MutexGuard<'_, Entry> {
    entry.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Entry {
    fn read(name: &SecretName, source: &SecretSource, format: Format) -> Result<Self, SecretError> {
        let place = match source {
            SecretSource::File(path) => Place::File(path.clone()),
            SecretSource::Env(variable) => Place::Env(variable.clone()),
            SecretSource::Credential(credential) => Place::File(credential_path(name, credential)?),
        };
        let (value, stamp) = match &place {
            Place::File(path) => value::from_file(name, path, format)?,
            Place::Env(variable) => (value::from_environment(name, variable, format)?, None),
        };
        Ok(Self::new(place, format, value, stamp))
    }

    fn new(place: Place, format: Format, value: Value, stamp: Option<Stamp>) -> Self {
        let needles = vec![Arc::new(value.needles())];
        Self { place, format, value: Arc::new(value), stamp, needles, tokens: Arc::default(), last_warning: None }
    }

    /// Reloads the value if the file has changed and is valid.
    fn refresh(&mut self, name: &SecretName) {
        let Place::File(path) = &self.place else { return };
        if self.stamp.is_some() && self.stamp == Stamp::at(path) {
            return;
        }
        match value::from_file(name, path, self.format) {
            Ok((value, stamp)) => {
                self.stamp = stamp;
                self.last_warning = None;
                if value.bytes() != self.value.bytes() {
                    self.needles.insert(0, Arc::new(value.needles()));
                    self.needles.truncate(MAX_REDACTED_VALUES);
                    self.value = Arc::new(value);
                    tracing::info!(target: "picored::handler::secrets", secret = %name, "a secret was read again: its file has changed");
                }
            }
            Err(reason) if self.last_warning.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) => {
                self.last_warning = Some(Instant::now());
                tracing::warn!(target: "picored::handler::secrets", secret = %name, %reason, "a secret cannot be read again: the value it had stays in use");
            }
            Err(_) => {}
        }
    }
}

/// Returns the path of a systemd credential.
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
    async fn only_large_bodies_wait_for_the_scan_permit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "correct-horse").unwrap();
        let name = SecretName::new("key").unwrap();
        let entry = Entry::read(&name, &SecretSource::File(file.path().to_owned()), Format::Plain).unwrap();
        let secrets = Secrets::of([(name, Mutex::new(entry))].into());
        let body = |before: usize| Bytes::from("x".repeat(before) + "correct-horse");
        let clean = |before: usize| Some(("x".repeat(before) + "[secret]").into_bytes());

        let scan_permit = secrets.scan_permit.clone().acquire_owned().await.unwrap();
        let known = secrets.all();
        assert_eq!(secrets.scrub_body(&known, &body(1)).await.unwrap(), clean(1));
        let long = body(MAX_INLINE_SCAN_BYTES);
        assert!(tokio::time::timeout(Duration::from_millis(20), secrets.scrub_body(&known, &long)).await.is_err());
        drop(scan_permit);
        assert_eq!(secrets.scrub_body(&known, &long).await.unwrap(), clean(MAX_INLINE_SCAN_BYTES));
    }
}
