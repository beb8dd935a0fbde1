//! `picored handler verify`: whether a component is intact, and has the signature that the config requires.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail};
use data_encoding::HEXLOWER;
use picored_core::config::{Config, SignatureScheme, Signers, Source};
use picored_core::types::text::printable;
use serde::Serialize;

use super::component::{Component, parse};
use crate::cli::common::output;
use crate::handler::anatomy;

/// Check the digest and the signature of a component, without installing it
///
/// A component from a registry must match its digest, and must have the signature that [[registry]] in the config
/// requires. If the config requires no signature, the command checks none.
///
/// A file must be signed with a minisign key that one of the [[registry]] sections names. Put the signature beside the
/// file, as FILE.minisig.
///
/// You need no running daemon. The exit code is 1 if picored would refuse the component.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler verify oci://ghcr.io/acme/dns:1.0
  picored handler verify ./dns.wasm")]
pub(super) struct Args {
    /// The component: oci://REGISTRY/REPOSITORY:TAG, or a file
    #[arg(value_name = "REFERENCE|FILE")]
    source: String,
    #[arg(long, value_name = "FILE")]
    #[arg(help = format!("The config with the [[registry]] rules [default: {}]", crate::storage::config_file::USUAL))]
    config: Option<PathBuf>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Verdict {
    source: String,
    size: usize,
    sha256: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    signer: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let config = match &args.config {
        Some(path) => Some(crate::storage::config_file::read(path)?),
        None => crate::storage::config_file::usual()?,
    };
    let source = parse(&args.source)?;
    let demanded = match &source {
        Source::File(_) => Some(minisign_keys(config.as_ref())?),
        _ => None,
    };
    let component =
        Component::get(source, config.as_ref(), demanded.as_ref()).context("this component would be refused")?;
    let signer = component.provenance().signer.clone();
    let anatomy = anatomy(component.source())?;
    let sha256 = HEXLOWER.encode(&anatomy.digest);
    let verdict = Verdict { source: component.shown().to_owned(), size: anatomy.size, sha256, signer };
    if args.json {
        output::print_json(&verdict)?;
    } else {
        let Verdict { source, size, sha256, signer } = &verdict;
        let signer = signer.as_deref().unwrap_or("not checked: no [[registry]] in the config requires a signature");
        let text = format!("source     {source}\nsize       {size} bytes\nsha256     {sha256}\nsigned by  {signer}\n");
        output::print(&text.lines().map(|line| format!("{}\n", printable(line))).collect::<String>())?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The signers of all registries in the config.
pub(super) fn minisign_keys(config: Option<&Config>) -> anyhow::Result<Signers> {
    let demands = config.iter().flat_map(|config| &config.registries).filter_map(|registry| registry.require.as_ref());
    let keys = demands.filter(|signers| signers.scheme == SignatureScheme::Minisign).flat_map(|signers| &signers.keys);
    let signers = Signers { scheme: SignatureScheme::Minisign, keys: keys.cloned().collect() };
    if signers.keys.is_empty() {
        bail!(
            "the config has no minisign key: add a [[registry]] section with require = \"minisign\" and the signer's key"
        );
    }
    Ok(signers)
}
