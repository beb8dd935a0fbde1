//! `picored handler publish`: builds a handler, runs its cases, signs it and pushes it to a registry.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::config::{Arguments, Reference, Registry, Source};
use picored_core::types::name::HandlerName;
use serde::Serialize;

use super::cluster::Instructions;
use super::component::Component;
use super::{build, inspect, packed, section, test};
use crate::cli::common::folder::temporary_folder;
use crate::cli::common::interrupts::unless_interrupted;
use crate::cli::common::output;
use crate::cli::common::signing_key::SigningKey;
use crate::handler::case::Case;
use crate::handler::{Anatomy, Description, anatomy, is_script, with_arguments};
use crate::registry::{self, Artifact, Content, Minisig, Pushed};
use crate::storage::config_file;
use crate::sys::clock;

/// Test a handler, sign it and push it to a registry
///
/// If PATH is a project, the command builds it first. It pushes nothing unless all test cases pass. The registry stores
/// the component in the Wasm OCI layout, with its minisign signature beside it. To log in, the command uses what
/// `docker login` or `podman login` has saved, or PICORED_REGISTRY_AUTH.
///
/// A build runs the project's own code outside the sandbox. So at a terminal, the command asks before it builds a folder
/// that you have not created or built before.
///
/// Before it pushes, it names each file that it packs. At a terminal, it asks if there is more than the script.
///
/// It then prints what operators need to install the handler: the pinned reference, and the sections for their config.
/// For operators who use --cluster, it also prints the command and the delegations.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored keygen --signing --out ~/acme.key
  picored handler publish oci://ghcr.io/acme/dns:1.0 --key ~/acme.key
  picored handler publish oci://ghcr.io/acme/hook:1.0 hook.js --key ~/acme.key")]
pub(super) struct Args {
    /// Where to push the handler: oci://REGISTRY/REPOSITORY:TAG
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
    /// Do not ask before other files than the script are pushed
    #[arg(long)]
    yes: bool,
    /// Move the tag if it already names other content
    #[arg(long)]
    force: bool,
    /// Use HTTP without TLS. This works only for a registry on this machine
    #[arg(long)]
    plain_http: bool,
    /// Trust the certificates in this file for the registry, instead of the system's roots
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
    cluster_command: String,
    delegations: String,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (reference, rules) = (&args.reference, rules(args)?);
    if reference.digest().is_some() {
        bail!("the registry computes the digest: name only a tag, without @sha256:...");
    }
    let path = build::fresh(&args.path)?;
    let file_name = path.file_name().context("the handler's path names no file")?.to_string_lossy().into_owned();
    // What is tested, signed and pushed is one copy, even if the file is rebuilt meanwhile.
    let mut bytes = Component::get(Source::File(path.clone()), None, None)?.read()?;
    let folder = temporary_folder()?;
    let copy = folder.path().join(&file_name);
    fs::write(&copy, &bytes).with_context(|| format!("cannot write {}", copy.display()))?;
    let component = Component::get(Source::File(copy.clone()), None, None)?;
    let description = inspect::look(&inspect::nothing_granted(), &component, None)?.1.map_err(anyhow::Error::msg)?;
    output::warn(&description.warnings);

    let found = anatomy(component.source())?;
    let mut files = packed::described_files(&path, &description.args);
    if files.is_empty() && !description.args.is_empty() {
        output::note("note: the file has `args` packed into it: `picored handler inspect FILE --script` shows them\n");
    }

    let mut keys = String::new();
    if !args.untested {
        let cases = test::must_pass(component.source(), &case_files(args, &path)?).context("nothing was pushed")?;
        keys = tested_keys(&cases);
        if found.is_plain()
            && let Some(script) = script_to_add(&cases, &description)?
        {
            bytes = with_arguments(&bytes, &Vec::from_iter(script.texts())).map_err(anyhow::Error::msg)?;
            fs::write(&copy, &bytes).with_context(|| format!("cannot write {}", copy.display()))?;
            output::note("note: the `args` of the cases become part of the published file\n");
            files.extend(script.files().cloned());
        }
    }
    packed::review(&path, &files, args.yes)?;

    let key = args.key.as_deref().map(SigningKey::open).transpose()?;
    let now = clock::now();
    let comment = format!("timestamp:{} {reference}", now.0 / 1000);
    let sign = |key: &SigningKey| key.sign(&bytes, &comment).map(|text| Minisig { text, public_key: key.public() });
    let Anatomy { imports, exports, .. } = found;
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
    let name = handler_name(&pinned, &description);
    let handler = section::granting(&name, &pinned.to_string(), &description, &inspect::empty_config());
    let source_line = format!("source = \"{pinned}\"\n");
    let section = registry_section(&name, &pinned, public_key.as_deref(), &access(&rules, redirect))
        + &handler.replacen(&source_line, &format!("{source_line}{keys}"), 1);
    let instructions =
        Instructions::new(&name, &format!("{pinned}{}", fetch_flags(&rules)), &description, !keys.is_empty());
    let comments = instructions.comments();
    let Instructions { command: cluster_command, delegations } = instructions;
    let (reference, sha256) = (pinned.to_string(), component.digest()?.to_string());
    let published = Published { reference, sha256, public_key, section, cluster_command, delegations };
    if args.json {
        output::print_json(&published)?;
    } else {
        let Published { reference, section, .. } = published;
        let then = format!("# Then push the config, or run `picored reload` and `picored handler add {name}`.");
        output::print(&format!("# published {reference}\n\n{section}\n{then}\n\n{comments}"))?;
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

/// The flags without which a fetch for `--cluster` fails.
const fn fetch_flags(rules: &Registry) -> &'static str {
    match rules.ca_file {
        _ if rules.plain_http => " --plain-http",
        Some(_) => " --ca-file FILE",
        None => "",
    }
}

/// The lines of a section that no description has, but that the cases have needed.
fn tested_keys(cases: &[Case]) -> String {
    let memory = cases.iter().filter_map(|case| case.memory_limit).max();
    memory.map(|limit| format!("memory_limit = \"{limit}\"\n")).unwrap_or_default()
}

/// The arguments that all cases have given a plain program, unless its description has them already.
fn script_to_add<'c>(cases: &'c [Case], description: &Description) -> anyhow::Result<Option<&'c Arguments>> {
    let Some(first) = cases.first() else { return Ok(None) };
    let tests_defaults = |case: &Case| case.args.is_empty() || case.args.texts().eq(&description.args);
    if cases.iter().any(tests_defaults) {
        return Ok(None);
    }
    if !description.args.is_empty() {
        bail!(
            "the `args` of the cases hide those in the description, so nothing was pushed: remove them from the cases"
        );
    }

    // Arguments that differ between cases are part of the test.
    let is_shared = cases.iter().all(|case| case.args == first.args);
    Ok(is_shared.then_some(&first.args))
}

fn handler_name(pinned: &Reference, description: &Description) -> HandlerName {
    let last_part = pinned.repository().rsplit('/').next().unwrap_or_default();
    let name = [last_part, &description.name, "handler"].into_iter().find_map(|name| HandlerName::new(name).ok());
    name.expect("`handler` is a valid name")
}

/// The `[[registry]]` that an operator's config needs for the handler, if any.
fn registry_section(name: &HandlerName, pinned: &Reference, public_key: Option<&str>, access: &str) -> String {
    let prefix = format!("{}/{}", pinned.registry(), pinned.repository());
    match public_key {
        Some(key) => format!(
            "# echo {key} >/etc/picored/{name}.pub\n[[registry]]\nprefix = \"{prefix}\"\nrequire = \"minisign\"\n\
             keys = [\"/etc/picored/{name}.pub\"]\n{access}\n"
        ),
        None if access.is_empty() => String::new(),
        None => format!("[[registry]]\nprefix = \"{prefix}\"\n{access}\n"),
    }
}
