//! `picored handler new`: creates a project for a new handler, which works without changes.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::builder::PossibleValuesParser;
use picored_core::types::name::HandlerName;

use super::language::Language;
use crate::cli::common::output;
use crate::sys::shell::shell_word;

/// Create a project for your own handler
///
/// The project has a small working handler and its test cases. The folder's name becomes the handler's name. A script
/// needs nothing else. A project in another language also gets picored's handler contract and an SDK. The command never
/// overwrites a file.
///
/// With --example, you get a finished script instead. `restart` restarts a failed service, `reboot` resets a dead server at
/// Hetzner Cloud, `status-page` writes a page for visitors, and `ticket` opens an issue in Gitea for each incident. The
/// other examples are DNS handlers. Neither those nor `reboot` have run against the live service.
///
/// `picored help write-a-handler` shows the next steps.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler new alert
  picored handler test alert/alert.js alert/cases.toml
  picored handler new --example restart
  picored handler new --lang python tell-us
  picored handler new --dns --lang python-script dns-acme
  picored handler new --dns --example ionos dns-ionos")]
pub(super) struct Args {
    /// The language
    #[arg(long, value_enum, default_value = "script")]
    lang: Language,
    /// Start a DNS handler, as `picored help write-a-dns-handler` describes
    #[arg(long)]
    dns: bool,
    /// Start from this finished script
    #[arg(long, value_name = "NAME", ignore_case = true, value_parser = examples())]
    example: Option<String>,
    /// The new folder. With --example, the default is the example's name
    #[arg(required_unless_present = "example")]
    folder: Option<PathBuf>,
}

fn examples() -> PossibleValuesParser {
    PossibleValuesParser::new(Language::ALL.iter().flat_map(|language| language.examples()))
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let Args { lang, dns, example, folder } = args;
    if *dns && !lang.has_dns() {
        let names: Vec<_> = Language::ALL.iter().filter(|it| it.has_dns()).map(|it| it.name).collect();
        bail!("there is no DNS template for {}: use --lang {}", lang.name, names.join(" or --lang "));
    }

    let example = example.as_deref().map(str::to_lowercase);
    if example.as_deref().is_some_and(|example| !lang.examples().contains(example)) {
        bail!("there is no such example for {}: leave out --lang", lang.name);
    }

    let is_dns_example = example.as_deref().is_some_and(|example| lang.is_dns_example(example));
    if let Some(example) = example.as_deref().filter(|_| *dns && !is_dns_example) {
        bail!("the example {example} is not a DNS handler: leave out --dns");
    }

    let folder = folder.as_deref().or(example.as_deref().map(Path::new)).context("name the new folder")?;
    let shown = folder.display();
    let name = name_of(folder).with_context(|| format!("{shown} cannot name a handler"))?;
    let is_empty = match fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        Err(error) => return Err(error).with_context(|| format!("cannot read {shown}")),
    };
    if !is_empty {
        bail!("{shown} exists already and is not empty: name another folder");
    }

    let files = match &example {
        Some(example) => lang.example_files(example, name),
        None if *dns => lang.dns_files(name),
        None => lang.files(name),
    };
    for (path, text) in files {
        let path = folder.join(path);
        let parent = path.parent().unwrap_or(folder);
        fs::create_dir_all(parent)
            .and_then(|()| fs::write(&path, text))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    if !lang.needs_no_build() {
        super::build::trust::remember(folder);
    }

    let (source, handler) = (lang.source(name), lang.handler(name));
    let steps = if lang.needs_no_build() { &[][..] } else { &[lang.setup, "picored handler build"] };
    let steps: String = steps.iter().filter(|step| !step.is_empty()).map(|step| format!("  {step}\n")).collect();
    output::print(&format!(
        "{shown} has a working handler: its code is in {source}, its test cases are in cases.toml. Next:\n  \
         cd {}\n{steps}  picored handler test {handler} cases.toml\n",
        shell_word(folder)
    ))?;
    if is_dns_example {
        output::print(
            "The script has never run against the live service. README.md has its section for the config.\n",
        )?;
    } else if example.is_some() {
        output::print("README.md names the page of the manual that has its section and its limits.\n")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The last part of the path. It must be a valid name for a handler, and for a package in every language.
fn name_of(folder: &Path) -> anyhow::Result<&str> {
    let name = folder.file_name().and_then(|name| name.to_str()).context("the path must end with a name")?;
    HandlerName::new(name)?;
    let is_allowed = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    if !name.starts_with(|letter: char| letter.is_ascii_lowercase()) || !name.chars().all(is_allowed) {
        bail!("`{name}` is not a package name: use lower-case letters, digits and `-`, and start with a letter");
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_must_be_valid_in_every_language() {
        for folder in ["tell-us", "a/b/notify2", "./x/"] {
            assert!(name_of(Path::new(folder)).is_ok(), "{folder}");
        }
        for folder in ["", ".", "..", "/", "Notify", "2nd", "tell_us", "a.b", "-x", "x-", "über", &"x".repeat(64)] {
            assert!(name_of(Path::new(folder)).is_err(), "{folder}");
        }
    }
}
