//! References to components in a registry (`oci://registry/repository:tag@sha256:digest`), and the rules of
//! `[[registry]]` for what comes from there.
//!
//! There are no defaults: a reference always has the registry, and a tag or a digest. The config and the command line
//! read references, but only the command line fetches the components.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::advice::{UrlParts, respell};
use crate::permissions::policy::{Host, Origin, Target, quoted, url_help};
use crate::types::digest::Digest;
use crate::types::redact::has_password;

/// The maximum length of a repository's name, in bytes.
const MAX_REPOSITORY: usize = 255;
/// The maximum length of a tag, in bytes.
const MAX_TAG: usize = 128;
/// The help that shows the form of a reference.
const FORM: &str = "write \"oci://registry.example.org/team/handler:1.0\", and behind it @sha256:DIGEST to pin it";

/// An artifact in a registry, with a tag, a digest or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    registry: String,
    repository: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

/// Why a text is not a valid reference.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}: {help}")]
pub struct ReferenceError {
    /// What is wrong.
    pub message: String,
    /// What to write instead.
    pub help: String,
}

impl Reference {
    /// The registry as `host` or `host:port`, in lower case.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// The repository's name in the registry.
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// The tag, which may point to another artifact later.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// The SHA-256 of the artifact's manifest.
    pub fn digest(&self) -> Option<&Digest> {
        self.digest.as_ref()
    }

    /// The name to request from the registry: the tag, or the digest if there is no tag.
    pub fn asked(&self) -> String {
        match (&self.tag, &self.digest) {
            (Some(tag), _) => tag.clone(),
            (None, digest) => digest.iter().map(|digest| format!("sha256:{digest}")).collect(),
        }
    }

    /// Whether this reference fits the artifact `fetched`. Missing parts fit everything.
    pub fn names(&self, fetched: &Self) -> bool {
        let is_repository = self.registry == fetched.registry && self.repository == fetched.repository;
        let is_tag = self.tag.is_none() || self.tag == fetched.tag;
        is_repository && is_tag && (self.digest.is_none() || self.digest == fetched.digest)
    }

    /// Whether the registry is on this machine.
    pub fn is_on_loopback(&self) -> bool {
        is_loopback(&self.registry)
    }

    /// The same reference, pinned to the manifest with this digest.
    pub fn pinned(&self, digest: Digest) -> Self {
        Self { digest: Some(digest), ..self.clone() }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "oci://{}/{}", self.registry, self.repository)?;
        self.tag.iter().try_for_each(|tag| write!(f, ":{tag}"))?;
        self.digest.iter().try_for_each(|digest| write!(f, "@sha256:{digest}"))
    }
}

impl FromStr for Reference {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        let wrong = |message: String, help: &str| Err(ReferenceError { message, help: help.into() });
        let Some(rest) = text.strip_prefix("oci://") else {
            return wrong(format!("`{}` does not start with oci://", quoted(text)), FORM);
        };
        // The messages below quote parts of the text, in which a password could no longer be recognized.
        if has_password(text) {
            let help = "leave out the text up to `@`, and log in with `docker login`";
            return wrong(format!("`{}` has a user or a password", quoted(text)), help);
        }
        let (rest, digest) = match rest.split_once('@') {
            None => (rest, None),
            Some((rest, digest)) => match digest.strip_prefix("sha256:").map(Digest::from_str) {
                Some(Ok(digest)) => (rest, Some(digest)),
                _ => {
                    let message = format!("`{}` is not a digest of an artifact", quoted(digest));
                    return wrong(message, "write @sha256: and 64 hexadecimal digits in small letters");
                }
            },
        };
        let Some((registry, rest)) = rest.split_once('/') else {
            return wrong(format!("`{}` names no repository", quoted(text)), FORM);
        };
        if host(registry).is_none() {
            let help = url_help(text);
            let help = help.as_deref().unwrap_or("write a host, and a port if it is not 443; Docker's is docker.io");
            return wrong(format!("`{}` is not a registry", quoted(registry)), help);
        }
        let (repository, tag) = match rest.split_once(':') {
            None => (rest, None),
            Some((repository, tag)) if is_tag(tag) => (repository, Some(tag.to_owned())),
            Some((_, tag)) => {
                let help = "a tag has 1 to 128 letters, digits, `_`, `.` and `-`, and begins with neither `.` nor `-`";
                return wrong(format!("`{}` is not a valid tag", quoted(tag)), help);
            }
        };
        if repository.len() > MAX_REPOSITORY || !repository.split('/').all(is_path_part) {
            let help = "it has parts of small letters and digits, between which may stand `.`, `_`, `__` or `-`";
            return wrong(format!("`{}` is not a valid name of a repository", quoted(repository)), help);
        }
        if tag.is_none() && digest.is_none() {
            let help = "add the tag that is meant, such as :1.0, or @sha256:DIGEST";
            return wrong(format!("`{}` has neither tag nor digest", quoted(text)), help);
        }
        Ok(Self { registry: registry.to_ascii_lowercase(), repository: repository.to_owned(), tag, digest })
    }
}

/// The host in `host` or `host:port`, if it is valid and written in its only allowed form.
fn host(registry: &str) -> Option<Host> {
    let target = Target::canonical(&format!("https://{registry}")).ok()?;
    let written = registry.to_ascii_lowercase();
    let rest = written.strip_prefix(&target.host().to_string())?;
    // The default port and Docker's other names would be second spellings, which no `prefix` matches.
    let is_one = rest.is_empty() || (rest != ":443" && rest == format!(":{}", target.port()));
    let is_alias = ["index.docker.io", "registry-1.docker.io"].contains(&written.as_str());
    (is_one && !is_alias).then(|| target.host().clone())
}

fn is_loopback(registry: &str) -> bool {
    match host(registry) {
        Some(Host::Address(address)) => address.is_loopback(),
        Some(Host::Name(name)) => name == "localhost",
        None => false,
    }
}

fn is_tag(tag: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    (1..=MAX_TAG).contains(&tag.len()) && tag.bytes().all(fits) && !tag.starts_with(['.', '-'])
}

/// Whether `part` has only letters and digits with single separators between them.
fn is_path_part(part: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let separators = part.split(|c: char| c.is_ascii() && is_plain(c as u8)).filter(|between| !between.is_empty());
    let mut ends = part.bytes().next().into_iter().chain(part.bytes().last());
    !part.is_empty()
        && ends.all(is_plain)
        && separators
            .into_iter()
            .all(|between| matches!(between, "." | "_" | "__") || between.bytes().all(|byte| byte == b'-'))
}

/// `[[registry]]`: the rules for a registry and for the components that come from it. The daemon never connects to a
/// registry: it only uses `require`, for the components of signed sections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registry {
    /// The start of the references that it applies to. Empty: all. If several sections fit, the longest prefix counts.
    pub prefix: String,
    /// The required signers; `None` if no signature is required.
    pub require: Option<Signers>,
    /// The file of trusted certificates, instead of the platform's roots.
    pub ca_file: Option<PathBuf>,
    /// Whether the connection has no TLS. Only allowed on this machine.
    pub plain_http: bool,
    /// Other hosts to which it may redirect downloads.
    pub redirects: Vec<Origin>,
}

/// A required signature, valid by any of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signers {
    /// The kind of signature.
    pub scheme: SignatureScheme,
    /// The files of the public keys. There is at least one.
    pub keys: Vec<PathBuf>,
}

/// The program that makes the signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureScheme {
    /// `minisign`
    Minisign,
    /// `cosign sign --key`
    Cosign,
}

impl SignatureScheme {
    /// All schemes.
    pub const ALL: [Self; 2] = [Self::Minisign, Self::Cosign];

    /// The scheme as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Minisign => "minisign",
            Self::Cosign => "cosign",
        }
    }
}

impl Registry {
    /// The rules if no section fits: the platform's roots, and no signature.
    pub const fn unlisted() -> Self {
        Self { prefix: String::new(), require: None, ca_file: None, plain_http: false, redirects: Vec::new() }
    }

    /// Whether the section applies to `reference`.
    pub fn covers(&self, reference: &Reference) -> bool {
        let name = format!("{}/{}", reference.registry, reference.repository);
        self.prefix.is_empty()
            || name.strip_prefix(&self.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Reads a `prefix`: a registry, and optionally the first parts of its repositories' names.
pub(super) fn parse_prefix(text: &str) -> Result<String, ReferenceError> {
    let is_prefix = |plain: &str| {
        let (registry, repository) = plain.split_once('/').unwrap_or((plain, "any"));
        host(registry).is_some() && repository.split('/').all(is_path_part)
    };
    let plain = text.strip_suffix('/').unwrap_or(text);
    if is_prefix(plain) {
        return Ok(match plain.split_once('/') {
            Some((registry, repository)) => format!("{}/{repository}", registry.to_ascii_lowercase()),
            None => plain.to_ascii_lowercase(),
        });
    }
    let usual = "write the registry and how its repositories begin, without oci://, such as \"ghcr.io/acme/\"";
    let brackets = url_help(&format!("oci://{text}")).map(|help| help.replace("oci://", ""));
    let UrlParts { authority, path, .. } = UrlParts::of(text);
    let respelled =
        respell([format!("{authority}{}", path.trim_end_matches(['/', '*']).to_ascii_lowercase())], is_prefix);
    Err(ReferenceError {
        message: format!("`prefix` is not the start of a reference: \"{}\"", quoted(text)),
        help: brackets.or(respelled).unwrap_or_else(|| usual.into()),
    })
}

/// Whether the registry in `prefix` is on this machine.
pub(super) fn prefix_is_on_loopback(prefix: &str) -> bool {
    is_loopback(prefix.split('/').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn references_are_read_and_shown_as_they_are_written() {
        for text in [
            "oci://ghcr.io/acme/dns:1.0".to_owned(),
            "oci://localhost:5000/dns:latest".to_owned(),
            "oci://[::1]:5000/a/b__c/d--e.f:V_1".to_owned(),
            format!("oci://127.0.0.1:5000/dns@sha256:{DIGEST}"),
            format!("oci://ghcr.io/acme/dns:1.0@sha256:{DIGEST}"),
        ] {
            let reference: Reference = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(reference.to_string(), text);
        }
        let reference: Reference = "oci://GHCR.io/acme/dns:1".parse().unwrap();
        assert_eq!((reference.registry(), reference.repository(), reference.tag()), ("ghcr.io", "acme/dns", Some("1")));
    }

    #[test]
    fn an_invalid_reference_says_why() {
        for (text, part) in [
            ("ghcr.io/acme/dns:1", "oci://"),
            ("oci:ghcr.io/acme/dns:1", "oci://"),
            ("oci://ghcr.io", "names no repository"),
            ("oci://ghcr.io:1", "names no repository"),
            ("oci:///dns:1", "not a registry"),
            ("oci://user@ghcr.io/dns:1", "has a user or a password"),
            ("oci://gh cr/dns:1", "not a registry"),
            ("oci://0x7f.1/dns:1", "not a registry"),
            ("oci://ghcr.io:99999/dns:1", "not a registry"),
            ("oci://ghcr.io:443/acme/dns:1", "not a registry"),
            ("oci://registry-1.docker.io/acme/dns:1", "not a registry"),
            ("oci://ghcr.io/acme/dns", "neither tag nor digest"),
            ("oci://ghcr.io/acme/dns:", "not a valid tag"),
            ("oci://ghcr.io/acme/dns:-1", "not a valid tag"),
            ("oci://ghcr.io/acme/dns:1:2", "not a valid tag"),
            ("oci://ghcr.io/acme/../dns:1", "not a valid name of a repository"),
            ("oci://ghcr.io/acme//dns:1", "not a valid name of a repository"),
            ("oci://ghcr.io/Acme/dns:1", "not a valid name of a repository"),
            ("oci://ghcr.io/a___b:1", "not a valid name of a repository"),
            ("oci://ghcr.io/dns?x:1", "not a valid name of a repository"),
            ("oci://ghcr.io/acme/dns@sha256:12", "not a digest"),
            ("oci://ghcr.io/acme/dns@sha512:12", "not a digest"),
        ] {
            let error = text.parse::<Reference>().expect_err(text);
            assert!(error.message.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn an_ipv6_registry_gets_the_brackets_that_it_lacks() {
        let error = "oci://::1:5000/dns:1".parse::<Reference>().unwrap_err();
        let help = "write an IPv6 address in brackets: \"oci://[::1]:5000/dns:1\" or \"oci://[::1:5000]/dns:1\"";
        assert_eq!(error.help, help);
        let error = parse_prefix("2001:db8::5/acme").unwrap_err();
        assert_eq!(error.help, "write an IPv6 address in brackets: \"[2001:db8::5]/acme\"");
    }

    #[test]
    fn a_prefix_matches_whole_parts() {
        let covers = |prefix: &str, text: &str| {
            let registry = Registry { prefix: parse_prefix(prefix).unwrap(), ..Registry::unlisted() };
            registry.covers(&text.parse().unwrap())
        };
        assert!(covers("ghcr.io/acme/", "oci://ghcr.io/acme/dns:1"));
        assert!(covers("GHCR.io/acme/dns", "oci://ghcr.io/acme/dns:1"));
        assert!(covers("localhost:5000", "oci://localhost:5000/dns:1"));
        assert!(!covers("ghcr.io/acme", "oci://ghcr.io/acmes/dns:1"));
        assert!(!covers("localhost", "oci://localhost.example/dns:1"));
        assert!(!covers("localhost", "oci://localhost:5000/dns:1"));
        assert!(Registry::unlisted().covers(&"oci://ghcr.io/acme/dns:1".parse().unwrap()));
        for wrong in ["", "/", "oci://ghcr.io/acme", "ghcr.io//", "ghcr.io/acme:1", "*.example.org"] {
            assert!(parse_prefix(wrong).is_err(), "{wrong}");
        }
        assert!(["localhost:5000/a", "127.0.0.1", "[::1]:5000"].into_iter().all(prefix_is_on_loopback));
        assert!(!["localhost.example/a", "192.0.2.1"].into_iter().any(prefix_is_on_loopback));
    }
}
