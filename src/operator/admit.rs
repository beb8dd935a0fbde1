//! Whether this node's config allows the section and the component of a verified order.
//!
//! The origin in a section is only the operator's claim, since a node never asks a registry. So a claim never lowers
//! what `[[registry]]` requires: see [`component`].

use std::fs::File;
use std::io;
use std::path::Path;

use picored_core::config::{Config, ConfigErrors, Handler, NotDelegated, Signers, Source};
use picored_core::types::digest::Digest;

use super::Target;
use crate::registry::{Keys, Provenance};
use crate::sys::hash::sha256;

/// Why this node does not run a signed section. The messages have one line.
#[derive(Debug, thiserror::Error)]
pub enum AdmitError {
    /// The section is not valid for this release.
    #[error("the signed section is not valid: {}", .0.iter().next().map_or("", |error| &error.message))]
    Section(#[from] ConfigErrors),
    /// The section uses something that the config does not delegate.
    #[error(transparent)]
    NotDelegated(#[from] NotDelegated),
    /// The digest and the source contradict each other.
    #[error("the order must have a digest unless its source is `builtin:`, and none if it is")]
    Source,
    /// The component cannot be read.
    #[error("cannot read the component: {0}")]
    Read(#[from] io::Error),
    /// The component is not the signed one.
    #[error("the component was altered: the operator signed sha256:{signed}, and this is sha256:{found}")]
    Altered {
        /// The order's digest.
        signed: Digest,
        /// The file's digest.
        found: Digest,
    },
    /// The author's signature is missing or invalid.
    #[error("[[registry]] requires the author's signature of the component, but {0}")]
    Author(String),
    /// The same, for a component to whose claimed origin no rule applies.
    #[error(
        "with `require` in [[registry]], every component needs a signature by one of those keys, unless [operator] has \
         unsigned_components = true, but {0}"
    )]
    UnlistedOrigin(String),
}

/// Returns the handler of `target` as it runs on this node. Its source is `builtin:` or `oci://`.
///
/// # Errors
/// If the section is invalid, or uses anything that `[operator]` does not delegate.
pub fn section(target: &Target, config: &Config) -> Result<Handler, AdmitError> {
    let handler = config.operator.admit(Handler::parse_section(&target.section)?)?;
    if matches!(handler.source, Source::Builtin(_)) != target.digest.is_none() {
        return Err(AdmitError::Source);
    }
    Ok(handler)
}

/// Checks that `file` is the component of `target`, with the author's signature that the config requires. The file is
/// streamed, and must be one that only the daemon can write.
///
/// The required signers are those of the claimed origin, else those of the source in the config's section of the same
/// name. If neither has any, but some `[[registry]]` does, a signature by any of the listed authors is required.
///
/// # Errors
/// If the bytes differ, or the signature is missing or invalid.
pub fn component(target: &Target, config: &Config, file: &Path) -> Result<Provenance, AdmitError> {
    let handler = Handler::parse_section(&target.section)?;
    let signed = target.digest.ok_or(AdmitError::Source)?;
    let found = sha256(File::open(file)?, io::sink())?;
    if found != signed {
        return Err(AdmitError::Altered { signed, found });
    }
    let verify = |signers: &Signers| {
        let signer = Keys::read(signers).and_then(|keys| target.evidence.verify(&keys, file, &signed));
        signer.map_err(|error| error.to_string())
    };
    let required = |handler: &Handler| match &handler.source {
        Source::Oci(reference) => config.registry(reference).require,
        Source::Builtin(_) | Source::File(_) => None,
    };
    let replaced = config.handlers.iter().find(|own| own.name == handler.name);
    let signer = match required(&handler).or_else(|| replaced.and_then(required)) {
        Some(signers) => Some(verify(&signers).map_err(AdmitError::Author)?),
        None if config.operator.unsigned_components => None,
        None => {
            let verdicts = config.registries.iter().filter_map(|registry| registry.require.as_ref()).map(verify);
            verdicts.reduce(Result::or).transpose().map_err(AdmitError::UnlistedOrigin)?
        }
    };
    Ok(Provenance { reference: target.reference.clone().or_else(|| Some(handler.source.to_string())), signer })
}
