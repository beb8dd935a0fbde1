//! `picored handler publish`: builds a handler, runs its cases, signs it and pushes it to a registry.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::config::{Reference, Registry, Source};
use picored_core::types::name::HandlerName;
use serde::Serialize;

use super::component::{Component, Folder, unless_interrupted};
use super::{build, inspect, section, test};
use crate::cli::signing_key::SigningKey;
use crate::handler::{Anatomy, Description, anatomy, is_script};
use crate::registry::{self, Artifact, Content, Minisig, Pushed};
use crate::storage::config_file;
use crate::telemetry::log;

/// Test a handler, sign it and push it to a registry
///
/// A project is built first. Nothing is pushed unless all cases pass. A component is stored in the Wasm OCI layout, and
/// its minisign signature beside it. The login is that of `docker login` or `podman login`, or PICORED_REGISTRY_AUTH.
///
/// The output is what operators need: the pinned reference, and the sections for their config. With --json: an object with
/// `reference`, `sha256`, `public_key` and `section`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored keygen --signing --out ~/acme.key\n  picored handler publish \
                        oci://ghcr.io/acme/dns:1.0 --key ~/acme.key\n  picored handler publish \
                        oci://ghcr.io/acme/hook:1.0 hook.js --key ~/acme.key")]
pub(super) struct Args {
    /// Where to push it: oci://REGISTRY/REPOSITORY:TAG
    reference: Reference,
    /// A project's folder, a component or a script
    #[arg(default_value = ".")]
    path: PathBuf,
    /// The private signing key
    #[arg(long, value_name = "FILE", required_unless_present = "unsigned")]
    key: Option<PathBuf>,
    /// Push no signature
    #[arg(long, conflicts_with = "key")]
    unsigned: bool,
    /// A file with test cases; may be repeated [default: cases.toml beside the handler]
    #[arg(long, value_name = "FILE")]
    cases: Vec<PathBuf>,
    /// Run no cases
    #[arg(long, conflicts_with = "cases")]
    untested: bool,
    /// Move the tag if it names other content
    #[arg(long)]
    force: bool,
    /// Use HTTP without TLS, for a registry on this machine
    #[arg(long)]
    plain_http: bool,
    /// The certificates to trust for the registry, instead of the system's
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http")]
    ca_file: Option<PathBuf>,
    /// A config whose [[registry]] section says how to reach the registry
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Published {
    reference: String,
    sha256: String,
    public_key: Option<String>,
    section: String,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (reference, rules) = (&args.reference, rules(args)?);
    if reference.digest().is_some() {
        bail!("the registry computes the digest: name only a tag, without @sha256:...");
    }
    let path = build::fresh(&args.path)?;
    let file_name = path.file_name().context("the handler's path names no file")?.to_string_lossy().into_owned();
    // What is tested, signed and pushed is one copy, even if the file is rebuilt meanwhile.
    let bytes = Component::get(Source::File(path.clone()), None, None)?.read()?;
    let folder = Folder::new()?;
    let copy = folder.path().join(&file_name);
    fs::write(&copy, &bytes).with_context(|| format!("cannot write {}", copy.display()))?;
    let component = Component::get(Source::File(copy), None, None)?;
    let description = inspect::look(&inspect::nothing_granted(), &component, false)?.1.map_err(anyhow::Error::msg)?;
    if !args.untested {
        test::must_pass(component.source(), &case_files(args, &path)?).context("nothing was pushed")?;
    }

    let key = args.key.as_deref().map(SigningKey::open).transpose()?;
    let now = log::now();
    let comment = format!("timestamp:{} {reference}", now.0 / 1000);
    let sign = |key: &SigningKey| key.sign(&bytes, &comment).map(|text| Minisig { text, public_key: key.public() });
    let Anatomy { imports, exports, .. } = anatomy(component.source())?;
    let content = if is_script(&bytes) {
        Content::Script
    } else if wasmparser::Parser::is_core_wasm(&bytes) {
        Content::Module
    } else {
        Content::Component { imports, exports }
    };
    let artifact = Artifact {
        file_name,
        content,
        version: description.version.clone(),
        summary: description.summary.clone(),
        created: now.rfc3339(),
        signature: key.as_ref().map(sign).transpose()?,
        bytes: bytes.into(),
    };
    let Pushed { pinned, redirect } =
        unless_interrupted(async { Ok(registry::push(reference, &rules, artifact, args.force).await?) })?;

    let public_key = key.as_ref().map(SigningKey::public);
    let section = sections(&pinned, &description, public_key.as_deref(), &access(&rules, redirect));
    let published =
        Published { reference: pinned.to_string(), sha256: component.digest()?.to_string(), public_key, section };
    if args.json {
        crate::cli::print_json(&published)?;
    } else {
        crate::cli::print(&format!("# published {}\n\n{}", published.reference, published.section))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// How to reach the registry.
fn rules(Args { reference, plain_http, ca_file, config, .. }: &Args) -> anyhow::Result<Registry> {
    if *plain_http && !reference.is_on_loopback() {
        bail!("--plain-http would send the login unencrypted to {}: it is only for this machine", reference.registry());
    }
    let config = config.as_deref().map(config_file::read).transpose()?;
    let rules = config.map_or_else(Registry::unlisted, |config| config.registry(reference));
    Ok(Registry { plain_http: rules.plain_http || *plain_http, ca_file: ca_file.clone().or(rules.ca_file), ..rules })
}

fn case_files(args: &Args, handler: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let usual = handler.with_file_name("cases.toml");
    match &args.cases[..] {
        [] if usual.exists() => Ok(vec![usual]),
        [] => bail!("there is no {}: name the cases with --cases, or use --untested", usual.display()),
        named => Ok(named.to_vec()),
    }
}

/// The lines of `[[registry]]` without which a fetch fails.
fn access(rules: &Registry, redirect: Option<String>) -> String {
    let redirects: Vec<_> = rules.redirects.iter().map(ToString::to_string).chain(redirect).collect();
    let lines = [
        rules.plain_http.then(|| "plain_http = true\n".to_owned()),
        rules.ca_file.as_ref().map(|_| "# Add ca_file, with the certificate of the registry's authority.\n".to_owned()),
        (!redirects.is_empty()).then(|| format!("redirects = {redirects:?}\n")),
    ];
    lines.into_iter().flatten().collect()
}

/// The sections that an operator's config needs for the handler.
fn sections(pinned: &Reference, description: &Description, public_key: Option<&str>, access: &str) -> String {
    let last_part = pinned.repository().rsplit('/').next().unwrap_or_default();
    let name = [last_part, &description.name, "handler"].into_iter().find_map(|name| HandlerName::new(name).ok());
    let name = name.expect("`handler` is a valid name");
    let prefix = format!("{}/{}", pinned.registry(), pinned.repository());
    let registry = match public_key {
        Some(key) => format!(
            "# echo {key} >/etc/picored/{name}.pub\n[[registry]]\nprefix = \"{prefix}\"\nrequire = \"minisign\"\n\
             keys = [\"/etc/picored/{name}.pub\"]\n{access}\n"
        ),
        None if access.is_empty() => String::new(),
        None => format!("[[registry]]\nprefix = \"{prefix}\"\n{access}\n"),
    };
    registry + &section::granting(&name, &pinned.to_string(), description, &inspect::empty_config())
}
