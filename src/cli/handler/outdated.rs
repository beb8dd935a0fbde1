//! `picored handler outdated`: compares the installed handlers with the tags of their repositories.
//!
//! The daemon only says what is installed. This process asks the registries, and fetches no component.

use std::cmp::Ordering;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use picored_core::config::{Config, Reference, Registry};
use picored_core::permissions::lock::{compare_versions, is_older};
use picored_core::types::status::HandlerStatus;
use serde::Serialize;

use super::upgrade::loaded_handlers;
use crate::cli::common::client::Daemon;
use crate::cli::common::interrupts::unless_interrupted;
use crate::cli::common::output;
use crate::registry;
use crate::sys::shell::shell_word;
use crate::terminal::View;

/// The text names this many of the newer versions.
const MAX_LISTED: usize = 5;

/// List the newer versions that registries have of this server's handlers
///
/// The command changes nothing, and prints the command for each upgrade. It compares tags such as 1.2.0 and v1.2, and
/// skips pre-releases unless one is installed. The exit code is 1 if a handler could not be compared.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler outdated")]
pub(super) struct Args {
    /// Ask the registries on this machine without TLS
    #[arg(long)]
    plain_http: bool,
    /// Trust the certificates in this file, instead of the system's roots
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    daemon: Daemon,
}

/// One handler that comes from a registry.
#[derive(Default, Serialize)]
struct Compared {
    handler: String,
    reference: String,
    semver: Option<String>,
    /// Tags, the newest first.
    newer: Vec<String>,
    command: Option<String>,
    error: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let config = args.daemon.config()?;
    let handlers = loaded_handlers(&args.daemon, |_| true)?;
    let all = unless_interrupted(async {
        let mut all = Vec::new();
        for handler in &handlers {
            all.extend(compare(handler, config.as_ref(), args).await);
        }
        Ok(all)
    })?;

    if args.daemon.json {
        output::print_json(&all)?;
    } else {
        output::show(&view(&all))?;
    }

    ensure!(all.iter().all(|it| it.error.is_none()), "not all handlers could be compared");
    Ok(ExitCode::SUCCESS)
}

/// `None` unless the component that runs was fetched from a registry.
async fn compare(handler: &HandlerStatus, config: Option<&Config>, args: &Args) -> Option<Compared> {
    let reference: Reference = handler.pinned.as_ref()?.reference.as_ref().unwrap_or(&handler.source).parse().ok()?;
    let mut rules = config.map_or_else(Registry::unlisted, |config| config.registry(&reference));
    rules.plain_http |= args.plain_http && reference.is_on_loopback();
    rules.ca_file = args.ca_file.clone().or(rules.ca_file);

    let installed = installed_version(reference.tag(), handler.lock.semver.as_deref());
    let mut compared = Compared {
        handler: handler.name.clone(),
        reference: reference.to_string(),
        semver: installed.map(str::to_owned),
        ..Compared::default()
    };
    match find_newer(&reference, installed, &rules).await {
        Ok(newer) => compared.newer = newer,
        Err(error) => compared.error = Some(error.to_string()),
    }

    compared.command = compared.newer.first().map(|tag| command(handler, &tagged(&reference, tag), &rules));
    Some(compared)
}

async fn find_newer(reference: &Reference, installed: Option<&str>, rules: &Registry) -> anyhow::Result<Vec<String>> {
    let installed = installed.context("neither its tag nor its description has a version such as 1.2.0")?;
    let mut tags = registry::tags(reference, rules).await?;

    // The registry's text becomes part of a command.
    tags.retain(|tag| tagged(reference, tag).parse::<Reference>().is_ok());
    Ok(newer(installed, tags))
}

fn tagged(reference: &Reference, tag: &str) -> String {
    format!("oci://{}/{}:{tag}", reference.registry(), reference.repository())
}

fn number(tag: &str) -> &str {
    tag.strip_prefix('v').unwrap_or(tag)
}

/// The tag, or the `described` version if the tag is no version or only its start, such as `latest` or `1`.
fn installed_version<'a>(tag: Option<&'a str>, described: Option<&'a str>) -> Option<&'a str> {
    let is_version = |text: &&str| compare_versions(text, text).is_some();
    match [tag, described].map(|text| text.map(number).filter(is_version)) {
        [Some(tag), Some(described)] if described.starts_with(&format!("{tag}.")) && is_older(tag, described) => {
            Some(described)
        }
        [tag, described] => tag.or(described),
    }
}

/// The tags that are later versions than `installed`, the newest first.
fn newer(installed: &str, mut tags: Vec<String>) -> Vec<String> {
    tags.retain(|tag| is_older(installed, number(tag)));
    tags.retain(|tag| !tag.contains('-') || installed.contains('-'));
    // A bare number among dotted versions is a date, a build or a tag that moves.
    tags.retain(|tag| tag.contains('.') || !installed.contains('.'));

    // Of `1.2` and `1.2.0`, the longer one does not move.
    tags.sort_by(|a, b| compare_versions(number(b), number(a)).unwrap_or(Ordering::Equal).then(b.len().cmp(&a.len())));
    tags
}

fn command(handler: &HandlerStatus, newest: &str, rules: &Registry) -> String {
    let command = format!("picored handler upgrade {} {newest}", handler.name);
    match &rules.ca_file {
        _ if handler.signed.is_none() => command,
        _ if rules.plain_http => format!("{command} --cluster --plain-http"),
        Some(path) => format!("{command} --cluster --ca-file {}", shell_word(path)),
        None => format!("{command} --cluster"),
    }
}

fn view(all: &[Compared]) -> View {
    let mut view = View::default();
    if all.is_empty() {
        view.paragraph("no handler of this server comes from a registry");
    }

    for Compared { handler, semver, newer, command, error, .. } in all {
        let (label, installed) = (format!("{handler}: "), semver.as_deref().unwrap_or_default());
        match (error, command) {
            (Some(error), _) => view.item(label, error),
            (None, None) => view.item(label, format!("{installed} is the newest version")),
            (None, Some(command)) => {
                let newer = picored_core::types::text::list(newer, MAX_LISTED);
                view.item(label, format!("{installed} is installed, and the registry has {newer}"));
                view.code(2, command);
            }
        }
    }
    view
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_releases_are_newer() {
        let tags = "latest 1.2 1.9.0 v1.10.0 1.10 2.0.0-rc.1 20260131 sha256-ab.minisig 0.9.0";
        let newer = |installed| newer(installed, tags.split(' ').map(str::to_owned).collect()).join(" ");
        assert_eq!(newer("1.2.0"), "v1.10.0 1.10 1.9.0");
        assert_eq!(newer("1.10"), "");
        assert_eq!(newer("2.0.0-beta"), "2.0.0-rc.1");
    }

    #[test]
    fn description_stands_in_for_a_tag_that_moves() {
        for (tag, expected) in [("latest", "1.2.3"), ("v1", "1.2.3"), ("1.2", "1.2.3"), ("1.4.0", "1.4.0")] {
            assert_eq!(installed_version(Some(tag), Some("1.2.3")), Some(expected));
        }
        assert_eq!(installed_version(Some("latest"), None), None);
    }
}
