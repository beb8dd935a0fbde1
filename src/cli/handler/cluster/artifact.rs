//! The component of a new order: fetched and described on the operator's machine, with its author's signatures.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use picored_core::config::{Config, Derived, Handler, Reference, Registry, Reviewed, Source};
use picored_core::types::digest::Digest;

use super::super::component::{Component, registry_rules};
use super::super::inspect;
use crate::cli::common::folder::temporary_folder;
use crate::cli::common::interrupts::unless_interrupted;
use crate::handler::{Description, MAX_COMPONENT_BYTES};
use crate::operator::{Evidence, Target};
use crate::registry;
use crate::sys::small_file;

/// The maximum size of a `.minisig` file.
const MAX_SIGNATURE_BYTES: usize = 4 << 10;

/// How to reach a registry from a machine without a config.
#[derive(Debug, Default, clap::Args)]
pub(super) struct RegistryArgs {
    /// Fetch the component without TLS. This works only for a registry on this machine
    #[arg(long, requires = "signed")]
    plain_http: bool,
    /// Trust the certificates in this file for the registry, instead of the system's roots
    #[arg(long, value_name = "FILE", requires = "signed", conflicts_with = "plain_http")]
    ca_file: Option<PathBuf>,
}

/// A component as it is shown, signed and sent.
pub(super) struct Artifact {
    /// The `source` of its signed section.
    pub(super) source: Source,
    pub(super) description: Description,
    /// Its author, if this machine's config requires one.
    pub(super) signer: Option<String>,
    /// `None` for a built-in handler.
    bytes: Option<Vec<u8>>,
    reference: Option<String>,
    evidence: Evidence,
}

impl Artifact {
    /// Reads the component once, so that the bytes that are described are the ones that are signed.
    pub(super) fn fetch(source: &Source, config: Option<&Config>, flags: &RegistryArgs) -> anyhow::Result<Self> {
        let folder = temporary_folder()?;
        let copy = folder.path().join(match source {
            Source::File(path) => path.file_name().unwrap_or("component".as_ref()),
            _ => "component".as_ref(),
        });
        let describe = |source: Source| -> anyhow::Result<Description> {
            let (_, described) =
                inspect::look(&inspect::nothing_granted(), &Component::get(source, None, None)?, None)?;
            described
                .map_err(|error| anyhow::Error::msg(error.replace(&format!("file:{}/", folder.path().display()), "")))
        };
        let (source, signer, bytes, reference, evidence) = match source {
            Source::Builtin(_) => (source.clone(), None, None, None, Evidence::default()),
            Source::File(path) => {
                let bytes = Component::get(source.clone(), None, None)?.read()?;
                fs::write(&copy, &bytes).with_context(|| format!("cannot write {}", copy.display()))?;
                // The operator's folders mean nothing on the servers.
                let name = format!("file:{}", copy.file_name().unwrap_or_default().display());
                (Target::file_source(Digest::of(&bytes)), None, Some(bytes), Some(name), beside(path)?)
            }
            Source::Oci(reference) => {
                let rules = rules(reference, config, flags)?;
                let (fetched, evidence) = unless_interrupted(async {
                    let fetched = registry::fetch(reference, &rules, MAX_COMPONENT_BYTES, &copy).await?;
                    let evidence = Evidence::collect(&fetched.reference, &rules).await?;
                    Ok((fetched, evidence))
                })?;
                (Source::Oci(fetched.reference), fetched.signer, Some(fs::read(&copy)?), None, evidence)
            }
        };
        let description = describe(if bytes.is_some() { Source::File(copy) } else { source.clone() })?;
        Ok(Self { source, description, signer, bytes, reference, evidence })
    }

    /// The target that runs this component with `section`.
    pub(super) fn target(&self, section: &Handler) -> Target {
        // The operator signs the timeout too, so servers of every release use the same one.
        let timeout = section.timeout_with(self.description.defaults);
        let Description { defaults, is_notifier, .. } = self.description;
        // A built-in handler is the one of each server's release.
        let reviewed =
            self.bytes.is_some().then_some(Reviewed { writes: defaults.is_failover, incidents: is_notifier });
        Target {
            section: Handler { timeout, derived: Derived { reviewed, ..Derived::default() }, ..section.clone() }
                .to_section(),
            digest: self.bytes.as_deref().map(Digest::of),
            size: self.bytes.as_ref().map_or(0, |bytes| bytes.len() as u64),
            version: self.description.version.clone(),
            reference: self.reference.clone(),
            evidence: Box::new(self.evidence.clone()),
        }
    }

    /// The bytes to send; none for a built-in handler.
    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes.as_deref().unwrap_or_default()
    }
}

/// The target for a component that only the server has. The operator has typed its digest. The server reports the rest:
/// its size, the name and version that it `says` it has, and its `origin`.
pub(super) fn held(
    section: Handler,
    digest: Digest,
    size: u64,
    says: &str,
    origin: Option<&str>,
    config: Option<&Config>,
) -> anyhow::Result<Target> {
    let (source, reference, evidence) = match origin.and_then(|origin| origin.parse::<Reference>().ok()) {
        Some(reference) => {
            let rules = rules(&reference, config, &RegistryArgs::default())?;
            let evidence = unless_interrupted(async { Ok(Evidence::collect(&reference, &rules).await?) })?;
            (Source::Oci(reference), None, evidence)
        }
        None => {
            // The path is the server's, so the signature is only found if this command runs there.
            let evidence = origin.and_then(|origin| beside(Path::new(origin.strip_prefix("file:")?)).ok());
            (Target::file_source(digest), origin.map(str::to_owned), evidence.unwrap_or_default())
        }
    };
    let (section, version) = (Handler { source, ..section }.to_section(), says.rsplit(' ').next().unwrap_or_default());
    Ok(Target { section, digest: Some(digest), size, version: version.into(), reference, evidence: Box::new(evidence) })
}

fn rules(reference: &Reference, config: Option<&Config>, flags: &RegistryArgs) -> anyhow::Result<Registry> {
    if flags.plain_http && !reference.is_on_loopback() {
        bail!("--plain-http is only for registries on this machine: on a network, others could answer");
    }
    let rules = registry_rules(config, reference);
    let ca_file = flags.ca_file.clone().or_else(|| rules.ca_file.clone());
    Ok(Registry { plain_http: rules.plain_http || flags.plain_http, ca_file, ..rules })
}

/// The signature that `minisign -S` wrote beside the file, if there is one.
fn beside(component: &Path) -> anyhow::Result<Evidence> {
    let path = component.with_added_extension("minisig");
    match small_file::read_text(&path, MAX_SIGNATURE_BYTES) {
        Ok(text) => Ok(Evidence::minisign(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Evidence::default()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}
