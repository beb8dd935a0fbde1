//! `picored handler describe`: stores a description in the file of a plain program.
//!
//! It compiles nothing. It exists because most toolchains cannot write a custom section.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use picored_core::config::MAX_TEXT_LEN;
use picored_core::config::Source;
use serde_json::Value;

use super::component::Component;
use crate::cli::common::output;
use crate::handler::{anatomy, check_description, with_description};
use crate::storage::config_file;
use crate::sys::replace::replace;

/// The files that `{"sdk": NAME}` stands for. They come from this program, so an upgrade brings their fixes to a project.
const SDK_FILES: [(&str, &str); 2] = [
    ("prelude.py", include_str!("starters/python-script/prelude.py")),
    ("picored_dns.py", include_str!("starters/python-script/dns/picored_dns.py")),
];

/// Store a description in a plain WASI program
///
/// The description is a JSON file with the program's name, its version, its settings and what it asks for. `picored
/// help other` has an example.
///
/// The command stores the description in the program's custom section `picored:description`, and replaces an earlier
/// one. Run it after each build, before you test, sign or publish the program.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler describe alert.wasm description.json")]
pub(super) struct Args {
    /// The program, which is changed in place
    program: PathBuf,
    /// The file with its description
    description: PathBuf,
    /// Write the result to this file instead
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn run(Args { program, description, out }: &Args) -> anyhow::Result<ExitCode> {
    let (source, shown) = (Source::File(program.clone()), program.display());
    ensure!(
        anatomy(&source)?.is_plain(),
        "{shown} is not a plain program: a script or a component for the contract describes itself in its code"
    );
    let json = read_with_files(description)?;
    let described = with_description(&Component::get(source, None, None)?.read()?, &json)
        .map_err(anyhow::Error::msg)
        .with_context(|| format!("cannot store {} in {shown}", description.display()))?;
    output::warn(&check_description(&json).unwrap_or_default());

    let out = out.as_ref().unwrap_or(program);
    let shown = out.display();
    // A daemon that watches the file must never see half of it.
    let written = replace(out, 0o600, |file| {
        file.write_all(&described)?;
        file.set_permissions(fs::metadata(program)?.permissions())
    });
    written.with_context(|| format!("cannot write {shown}"))?;
    output::print(&format!("wrote the description into {shown}\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// The files that the `args` of a description name.
pub(super) fn named_files(description: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let fields: Value = serde_json::from_str(&config_file::read_named("description", description, MAX_TEXT_LEN)?)?;
    let names = fields["args"].as_array().into_iter().flatten().filter_map(|argument| argument["file"].as_str());
    Ok(names.map(|name| description.with_file_name("").join(name)).collect())
}

/// Reads a description, and replaces each `{"file": PATH}` and `{"sdk": NAME}` in its `args` with the text of that file.
fn read_with_files(description: &Path) -> anyhow::Result<String> {
    let json = config_file::read_named("description", description, MAX_TEXT_LEN)?;
    // The check of the description reports malformed JSON, with its line.
    let Ok(mut fields) = serde_json::from_str::<Value>(&json) else { return Ok(json) };
    let Some(Value::Array(args)) = fields.get_mut("args") else { return Ok(json) };

    for argument in args.iter_mut().filter(|argument| !argument.is_string()) {
        if let Some(name) = argument["sdk"].as_str() {
            *argument = sdk_file(name).with_context(|| format!("cannot pack {}", description.display()))?.into();
            continue;
        }

        let name = argument["file"].as_str().with_context(|| {
            format!(r#"each of the `args` in {} must be a string, or {{"file": "PATH"}}"#, description.display())
        })?;
        let path = description.with_file_name("").join(name);
        let text = config_file::read_named("script", &path, MAX_TEXT_LEN)?;
        ensure!(!text.trim().is_empty(), "{} is empty: put the script into it", path.display());
        *argument = text.into();
    }
    Ok(fields.to_string())
}

fn sdk_file(name: &str) -> anyhow::Result<&'static str> {
    let Some((_, text)) = SDK_FILES.iter().find(|(known, _)| *known == name) else {
        bail!("the SDK has no file {name:?}: write {}", SDK_FILES.map(|(known, _)| known).join(" or "));
    };
    Ok(text)
}
