//! Finds registry credentials in an environment variable or in the files written by `podman login` and `docker login`.
//!
//! Credentials are looked up only for the registry in the reference, so they never leak to another registry.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::types::text::printable;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::sudo;
use crate::sys::small_file;

/// `host=user:password`.
const VARIABLE: &str = "PICORED_REGISTRY_AUTH";
/// Maximum size of a credentials file.
const MAX_FILE_BYTES: usize = 1 << 20;
/// Timeout for a credential helper, which may have to contact a server.
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);
/// The user name that marks the secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// Credentials for a registry or its token server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Login {
    /// `user:password` in base64, as used by Basic authentication.
    pub(super) basic: Option<String>,
    /// The `identitytoken`, which a token server exchanges for an access token.
    pub(super) identity: Option<String>,
}

impl Login {
    fn of(user: &str, secret: &str) -> Self {
        if user == TOKEN_USER {
            return Self { identity: Some(secret.to_owned()), basic: None };
        }
        Self { basic: Some(BASE64_STANDARD.encode(format!("{user}:{secret}"))), identity: None }
    }

    fn is_empty(&self) -> bool {
        self.basic.is_none() && self.identity.is_none()
    }
}

/// The result of a lookup: the login, if any, and the problems with sources that could not be used.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) login: Login,
    /// The file or environment variable that the login came from.
    source: Option<String>,
    problems: Vec<String>,
}

impl Found {
    /// Returns advice to append to the error message when `registry` denies access.
    pub(super) fn advice(&self, registry: &str) -> String {
        let refused = self.source.iter().map(|source| format!("; it refused the login from {source}"));
        let details: String = refused.chain(self.problems.iter().map(|problem| format!("; {problem}"))).collect();
        let sudo = sudo::advice(&[VARIABLE], &[]).map(|advice| format!(" ({advice})")).unwrap_or_default();
        format!(
            "{details}: log in as this user with `podman login {registry}` or `docker login {registry}`, or set \
             {VARIABLE}={registry}=USER:PASSWORD{sudo}"
        )
    }
}

/// A credentials file in the format of podman and docker.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Logins {
    auths: BTreeMap<String, Entry>,
    #[serde(rename = "credHelpers")]
    helpers: BTreeMap<String, String>,
    #[serde(rename = "credsStore")]
    store: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    #[serde(rename = "identitytoken")]
    identity: String,
}

/// Where a credentials file says the login is stored.
#[derive(Debug, PartialEq, Eq)]
enum Place {
    Here(Login),
    /// In the helper `docker-credential-NAME`, under this key.
    Helper(String, String),
}

/// Looks for the login for `repository` of `registry`.
pub(super) async fn find(registry: &str, repository: &str) -> Found {
    let mut found = Found::default();
    match std::env::var(VARIABLE)
        .ok()
        .filter(|value| !value.is_empty())
        .map(|value| login_from_variable(&value, registry))
    {
        Some(Some(login)) => return Found { login, source: Some(VARIABLE.into()), ..found },
        Some(None) => found
            .problems
            .push(format!("{VARIABLE} has no login for {registry}: the format is {VARIABLE}={registry}=USER:PASSWORD")),
        None => {}
    }
    for path in files() {
        let text = match small_file::read_text(&path, MAX_FILE_BYTES) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => {
                found.problems.push(format!("{} cannot be read: {error}", path.display()));
                continue;
            }
        };
        let login = match place(&text, registry, repository) {
            Ok(None) => continue,
            Ok(Some(Place::Here(login))) => Ok(login),
            Ok(Some(Place::Helper(name, key))) => {
                let asked = run_helper(&name, &key).await;
                asked.map_err(|why| {
                    format!("{} names the credential helper docker-credential-{name}, which {why}", path.display())
                })
            }
            Err(error) => Err(format!("{} cannot be parsed: {error}", path.display())),
        };
        match login {
            Ok(login) if !login.is_empty() => {
                return Found { login, source: Some(path.display().to_string()), problems: Vec::new() };
            }
            Ok(_) => {}
            Err(problem) => found.problems.push(problem),
        }
    }
    found
}

/// Parses `HOST=USER:PASSWORD` and returns the login if the host is this registry. A login without a host is ignored,
/// because it would be sent to every registry.
fn login_from_variable(value: &str, registry: &str) -> Option<Login> {
    let (named, login) = value.split_once('=')?;
    let host = normalize_key(named).split('/').next();
    (host == Some(registry)).then(|| Login { basic: Some(BASE64_STANDARD.encode(login)), identity: None })
}

/// Returns the credentials files in search order: `REGISTRY_AUTH_FILE`, docker's, then podman's.
fn files() -> Vec<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let home = variable("HOME");
    let user = rustix::process::getuid().as_raw();
    let runtime = variable("XDG_RUNTIME_DIR").map(|runtime| runtime.join("containers"));
    let runtime = runtime.unwrap_or_else(|| format!("/run/containers/{user}").into());
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(home.as_ref()?.join(".config")));
    let docker = variable("DOCKER_CONFIG").or_else(|| Some(home.as_ref()?.join(".docker")));
    let files = [
        variable("REGISTRY_AUTH_FILE"),
        docker.map(|docker| docker.join("config.json")),
        Some(runtime.join("auth.json")),
        config.map(|config| config.join("containers/auth.json")),
    ];
    files.into_iter().flatten().collect()
}

/// Looks up the login in a credentials file. The entry with the longest matching prefix of the repository wins.
fn place(text: &str, registry: &str, repository: &str) -> Result<Option<Place>, serde_json::Error> {
    let file: Logins = serde_json::from_str(text)?;
    let whole = format!("{registry}/{repository}");
    let applies = |name: &str| {
        let rest = whole.strip_prefix(normalize_key(name));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let helpers = file.helpers.iter().filter(|(name, _)| applies(name));
    if let Some((name, helper)) = helpers.max_by_key(|(name, _)| normalize_key(name).len()) {
        return Ok(Some(Place::Helper(helper.clone(), name.clone())));
    }
    let mut entries: Vec<_> = file.auths.iter().filter(|(name, _)| applies(name)).collect();
    entries.sort_by_key(|(name, _)| std::cmp::Reverse(normalize_key(name).len()));
    let here = entries.iter().map(|(_, entry)| entry.login()).find(|login| !login.is_empty());
    if let Some(login) = here {
        return Ok(Some(Place::Here(login)));
    }
    if file.store.is_empty() {
        return Ok(None);
    }
    let hub = if registry == "docker.io" { "https://index.docker.io/v1/" } else { registry };
    let key = entries.first().map_or(hub, |(name, _)| name.as_str());
    Ok(Some(Place::Helper(file.store, key.to_owned())))
}

impl Entry {
    fn login(&self) -> Login {
        let plain = (!self.username.is_empty()).then(|| Login::of(&self.username, &self.password));
        let mut login = plain.unwrap_or_default();
        if !self.auth.is_empty() {
            login.basic = Some(self.auth.clone());
        }
        if !self.identity.is_empty() {
            login.identity = Some(self.identity.clone());
        }
        login
    }
}

/// Normalizes an entry's key to a registry with an optional namespace. Example keys: `ghcr.io`, `https://ghcr.io`,
/// `quay.io/acme`, `https://index.docker.io/v1/`.
fn normalize_key(name: &str) -> &str {
    let plain = match name.split_once("://") {
        Some((_, rest)) => rest.split('/').next().unwrap_or_default(),
        None => name.trim_end_matches('/'),
    };
    match plain {
        "index.docker.io" | "index.docker.io/v1" | "registry-1.docker.io" => "docker.io",
        other => other,
    }
}

/// Runs `docker-credential-NAME` to get the login for `key`. An error is phrased to follow the program's name.
async fn run_helper(name: &str, key: &str) -> Result<Login, String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Answer {
        username: String,
        secret: String,
    }
    if name.contains('/') {
        return Err("is not the name of a program".into());
    }
    let mut command = Command::new(format!("docker-credential-{name}"));
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => "is not installed, or not in PATH".to_owned(),
        _ => format!("cannot be started: {error}"),
    })?;
    if let Some(mut input) = child.stdin.take() {
        // Ignore write errors: a helper that does not read its input reports the problem itself.
        let _ = input.write_all(key.as_bytes()).await;
    }
    let output = timeout(HELPER_TIMEOUT, child.wait_with_output()).await;
    let output = output.map_err(|_| format!("did not answer within {HELPER_TIMEOUT:?}"))?;
    let output = output.map_err(|error| format!("produced no readable output: {error}"))?;
    if !output.status.success() {
        let stdout = String::from_utf8_lossy(&output.stdout);
        // Helpers print this when they have no login for the key.
        if stdout.contains("credentials not found") {
            return Ok(Login::default());
        }
        let stdout: String = stdout.trim().chars().take(200).collect();
        return Err(format!("failed: {}", printable(&stdout)));
    }
    let answer = serde_json::from_slice(&output.stdout);
    let Answer { username, secret } = answer.map_err(|_| "returned an invalid response".to_owned())?;
    Ok(Login::of(&username, &secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn basic(login: &str) -> Login {
        Login { basic: Some(login.into()), identity: None }
    }

    #[test]
    fn each_repository_gets_its_own_login() {
        let text = r#"{"auths": {"ghcr.io": {"auth": "YTpi"}, "https://index.docker.io/v1/": {"auth": "Yzpk"},
            "localhost:5000": {"auth": "ZTpm"}, "quay.io/acme": {"auth": "ZzpI"}, "quay.io": {"auth": "aTpq"},
            "named.example": {"username": "a", "password": "b"}, "kept.example": {}}}"#;
        for (registry, repository, auth) in [
            ("ghcr.io", "acme/dns", Some("YTpi")),
            ("docker.io", "acme/dns", Some("Yzpk")),
            ("localhost:5000", "acme/dns", Some("ZTpm")),
            ("quay.io", "acme/dns", Some("ZzpI")),
            ("quay.io", "acmeter/dns", Some("aTpq")),
            ("named.example", "dns", Some("YTpi")),
            ("localhost", "acme/dns", None),
            ("kept.example", "acme/dns", None),
            ("evil.example", "ghcr.io", None),
        ] {
            let found = place(text, registry, repository).unwrap();
            assert_eq!(found, auth.map(|auth| Place::Here(basic(auth))), "{registry}/{repository}");
        }
        assert_eq!(place("{}", "ghcr.io", "a").unwrap(), None);
        assert!(place("nonsense", "ghcr.io", "a").is_err());
    }

    #[test]
    fn identity_tokens_and_helpers_are_found() {
        let text = r#"{"auths": {"acr.example": {"auth": "MDo=", "identitytoken": "t"}, "https://kept.example": {}},
            "credHelpers": {"ecr.example": "ecr-login"}, "credsStore": "desktop"}"#;
        let helper = |name: &str, key: &str| Place::Helper(name.into(), key.into());
        for (registry, expected) in [
            ("acr.example", Place::Here(Login { identity: Some("t".into()), ..basic("MDo=") })),
            ("ecr.example", helper("ecr-login", "ecr.example")),
            ("kept.example", helper("desktop", "https://kept.example")),
            ("docker.io", helper("desktop", "https://index.docker.io/v1/")),
        ] {
            assert_eq!(place(text, registry, "a").unwrap(), Some(expected));
        }
    }

    #[test]
    fn variable_applies_only_to_the_named_registry() {
        for (value, registry, login) in [
            ("ghcr.io=me:secret", "ghcr.io", Some("me:secret")),
            ("localhost:5000=me:sec=ret", "localhost:5000", Some("me:sec=ret")),
            ("index.docker.io=me:secret", "docker.io", Some("me:secret")),
            ("ghcr.io=me:secret", "evil.example", None),
            ("https://ghcr.io=me:secret", "ghcr.io", Some("me:secret")),
            ("https://ghcr.io=me:secret", "evil.example", None),
            ("ghcr.io/acme=me:secret", "ghcr.io", Some("me:secret")),
            ("ghcr.io/acme=me:secret", "evil.example", None),
            ("ghcr.io=a-token", "evil.example", None),
            ("me:secret", "evil.example", None),
            ("me:sec=ret", "evil.example", None),
        ] {
            let expected = login.map(|login| basic(&BASE64_STANDARD.encode(login)));
            assert_eq!(login_from_variable(value, registry), expected, "{value}");
        }
    }
}
