//! A component named on the command line: its file, or the file that it was fetched to, and its signer.
//!
//! A component from a registry has passed the rules of the config's `[[registry]]` by the time this value exists. Its
//! folder belongs to this process and is removed with the value. Called by the verbs that take a component.

use std::fs;
use std::path::Path;

use anyhow::{Context, bail};
use picored_core::config::{Config, Reference, Registry, SignatureScheme, Signers, Source};
use picored_core::types::digest::Digest;
use tempfile::TempDir;

use crate::admin::Provenance;
use crate::cli::common::folder::temporary_folder;
use crate::cli::common::interrupts::unless_interrupted;
use crate::cli::common::output;
use crate::handler::MAX_COMPONENT_BYTES;
use crate::registry::{self, Keys};
use crate::storage::config_file;

/// The name of a component in its temporary folder.
const FILE_NAME: &str = "component.wasm";

/// A component on this machine.
pub(super) struct Component {
    /// Its name in messages.
    named: String,
    source: Source,
    provenance: Provenance,
    _folder: Option<TempDir>,
}

/// `builtin:NAME`, `oci://REGISTRY/REPOSITORY:TAG`, `file:PATH`, or a path.
pub(super) fn parse(text: &str) -> anyhow::Result<Source> {
    Ok(match text.split_once(':') {
        Some(("builtin", name)) => Source::Builtin(name.to_owned()),
        Some(("file", path)) => Source::File(path.into()),
        Some(("oci", _)) => Source::Oci(text.parse()?),
        _ if lacks_scheme(text) => bail!("there is no file {text}: for a component in a registry, write oci://{text}"),
        _ => Source::File(text.into()),
    })
}

/// Whether `text` is no file, but a reference without its `oci://`.
fn lacks_scheme(text: &str) -> bool {
    !Path::new(text).exists() && format!("oci://{text}").parse::<Reference>().is_ok()
}

/// The config whose `[[registry]]` rules apply to `component`: the one on the command line, else the usual one if the
/// component comes from a registry.
pub(super) fn rules(named: Option<&Path>, component: Option<&str>) -> anyhow::Result<Option<Config>> {
    match named {
        Some(path) => config_file::read(path).map(Some),
        None if component.is_some_and(|component| component.starts_with("oci:")) => config_file::usual(),
        None => Ok(None),
    }
}

/// The rules for `reference`. Warns if its registry has sections and none covers it, since the operator may believe that one does.
pub(super) fn registry_rules(config: Option<&Config>, reference: &Reference) -> Registry {
    let Some(config) = config else { return Registry::unlisted() };
    let is_of_registry = |section: &&Registry| section.prefix.split('/').next() == Some(reference.registry());
    let prefixes = Vec::from_iter(config.registries.iter().filter(is_of_registry).map(|it| it.prefix.as_str()));

    if !prefixes.is_empty() && !config.registries.iter().any(|section| section.covers(reference)) {
        output::warn(&[format!(
            "no [[registry]] covers {reference}, so none requires a signature for it. A `prefix` matches whole segments of \
             the name, and those of this registry are: {}",
            prefixes.join(", ")
        )]);
    }
    config.registry(reference)
}

impl Component {
    /// Fetches the component, and checks the signature that its registry's section in the config requires. If that
    /// requires none, or there is no registry, the signature must be one of `demanded`.
    pub(super) fn get(source: Source, config: Option<&Config>, demanded: Option<&Signers>) -> anyhow::Result<Self> {
        let named = source.to_string();
        let reference = match (&source, demanded) {
            (Source::Oci(reference), _) => reference,
            (Source::File(path), Some(signers)) => return Self::signed_file(path, named, signers),
            _ => {
                return Ok(Self {
                    named,
                    provenance: Provenance { reference: own_file(&source), signer: None },
                    source,
                    _folder: None,
                });
            }
        };
        let mut rules = registry_rules(config, reference);
        rules.require = rules.require.or_else(|| demanded.cloned());
        let folder = temporary_folder()?;
        let path = folder.path().join(FILE_NAME);
        let fetched =
            unless_interrupted(async { Ok(registry::fetch(reference, &rules, MAX_COMPONENT_BYTES, &path).await?) })?;
        let named = fetched.reference.to_string();
        let provenance = Provenance { reference: Some(named.clone()), signer: fetched.signer };
        Ok(Self { named, source: Source::File(path), provenance, _folder: Some(folder) })
    }

    /// A file that one of `signers` has signed. It is read once, and a copy is used from then on, because another process
    /// could replace the file.
    fn signed_file(path: &Path, named: String, signers: &Signers) -> anyhow::Result<Self> {
        let (bytes, folder) = (read(path, MAX_COMPONENT_BYTES)?, temporary_folder()?);
        let provenance = Provenance {
            reference: own_file(&Source::File(path.to_owned())),
            signer: Some(signer(path, &bytes, signers)?),
        };
        let copy = folder.path().join(FILE_NAME);
        fs::write(&copy, bytes).with_context(|| format!("cannot write {}", copy.display()))?;
        Ok(Self { named, source: Source::File(copy), provenance, _folder: Some(folder) })
    }

    /// Where it is now.
    pub(super) fn source(&self) -> &Source {
        &self.source
    }

    /// Its origin, as reported to the daemon.
    pub(super) fn provenance(&self) -> &Provenance {
        &self.provenance
    }

    /// Its name in messages.
    pub(super) fn shown(&self) -> &str {
        &self.named
    }

    /// The SHA-256 of its bytes.
    pub(super) fn digest(&self) -> anyhow::Result<Digest> {
        Ok(crate::handler::digest(&self.source)?)
    }

    /// Its bytes.
    pub(super) fn read(&self) -> anyhow::Result<Vec<u8>> {
        let Source::File(path) = &self.source else {
            bail!("{} is part of picored: name it as `source` in the config", self.source)
        };
        read(path, MAX_COMPONENT_BYTES)
    }
}

/// A file on this machine, as others can find it.
fn own_file(source: &Source) -> Option<String> {
    let Source::File(path) = source else { return None };
    Some(Source::File(std::path::absolute(path).ok()?).to_string())
}

/// The signer of a file with these `bytes`. The signature is beside the file, where `minisign -S` writes it.
fn signer(path: &Path, bytes: &[u8], signers: &Signers) -> anyhow::Result<String> {
    if signers.scheme == SignatureScheme::Cosign {
        bail!("cosign cannot sign a file, such as {}: name the reference that was signed", path.display());
    }
    let mut beside = path.as_os_str().to_owned();
    beside.push(".minisig");
    let signature = read(Path::new(&beside), MAX_COMPONENT_BYTES).context("the config requires a signature")?;
    let signed = Keys::read(signers)?.minisign(bytes, &String::from_utf8_lossy(&signature));
    signed.with_context(|| format!("{} is refused", path.display()))
}

fn read(path: &Path, limit: u64) -> anyhow::Result<Vec<u8>> {
    use std::io::Read;
    let mut bytes = Vec::new();
    let read = fs::File::open(path).and_then(|file| file.take(limit + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", path.display()))?;
    if bytes.len() as u64 > limit {
        bail!("{} is larger than {} MiB: is it the right file?", path.display(), limit >> 20);
    }
    Ok(bytes)
}
