//! `picored handler test`: runs test cases against a component, and shows where it behaves differently.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use picored_core::config::{Handler, Source};
use picored_core::types::text::printable;
use serde::Serialize;

use super::build;
use super::component::{Component, parse, rules};
use super::inspect::nothing_granted;
use crate::cli::common::host::with_host;
use crate::cli::common::output;
use crate::handler::case;
use crate::handler::case::{Case, Cases};
use crate::handler::{Difference, Verdict};
use crate::telemetry::log;

/// Test a component with test cases
///
/// A case gives an event, the state of the cluster and the answers of servers. It expects certain requests, files and
/// actions, a result and a stored state. The component runs as in the daemon, but its requests, files and actions are
/// only simulated, and no time passes. It may do only what its `describe` asks for.
///
/// A project's folder is built first.
/// A build runs the project's own code outside the sandbox. So at a terminal, the command asks before it builds a folder
/// that you have not created or built before. Without a terminal it does not ask. To test a stranger's handler, name its
/// .js or .wasm file instead of its folder, because a file is never built.
///
/// With --fields, each field in the servers' answers is also renamed, one at a time. Some case must fail then, unless the
/// file lists the field as `unread`. This shows that your cases cover every field that the handler reads.
///
/// The exit code is 1 if a case fails. Compiled code is cached in $XDG_CACHE_HOME/picored, or ~/.cache/picored.
/// `picored help cases` describes the files, and `picored help api` the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored handler test\n  picored handler test handler.wasm cases.toml\n  \
                        picored handler test builtin:dns-powerdns cases.toml --only ttl")]
pub(super) struct Args {
    /// The handler: a project's folder, which is built first, a script, a component, builtin:NAME, or oci://REGISTRY/REPOSITORY:TAG
    #[arg(default_value = ".")]
    component: String,
    /// Files with test cases [default: cases.toml in the handler's folder]
    #[arg(value_name = "CASES")]
    files: Vec<PathBuf>,
    #[arg(long, value_name = "FILE")]
    #[arg(help = format!("The config with the [[registry]] rules [default for oci: {}]", crate::storage::config_file::USUAL))]
    config: Option<PathBuf>,
    /// Run only cases whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Also check that the cases notice a renamed field in an answer
    #[arg(long, conflicts_with = "only")]
    fields: bool,
    /// Also print the handler's log and requests; with debug, its standard output and error too
    #[arg(long, value_name = "LEVEL", value_enum, conflicts_with = "json")]
    log_level: Option<log::MinLevel>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Report {
    passed: usize,
    failed: usize,
    cases: Vec<Tried>,
    /// Those of the handler's description. They go to standard error.
    #[serde(skip)]
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Tried {
    file: String,
    name: String,
    differences: Vec<Difference>,
    notes: Vec<String>,
    log: Vec<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let path = Path::new(&args.component);
    let folder = if path.is_dir() { path } else { path.parent().filter(|_| path.is_file()).unwrap_or(Path::new("")) };
    let default = [folder.join("cases.toml")];
    let mut files = read(if args.files.is_empty() { &default } else { &args.files })?;
    if let Some(only) = &args.only {
        for (_, cases) in &mut files {
            cases.cases.retain(|case| case.name.contains(only));
        }
        if files.iter().all(|(_, cases)| cases.cases.is_empty()) {
            bail!("no case has {only:?} in its name");
        }
    }
    if let Some(level) = args.log_level {
        log::init(log::Format::Text, level)?;
    }
    let config = rules(args.config.as_deref(), Some(&args.component))?;
    let built = path.is_dir().then(|| build::fresh(path)).transpose()?;
    let source = built.as_ref().map_or(args.component.as_str().into(), |built| built.to_string_lossy());
    let component = Component::get(parse(&source)?, config.as_ref(), None)?;
    let report = try_cases(component.source(), &files, args.fields)?;
    output::warn(&report.warnings);
    if args.json {
        output::print_json(&report)?;
    } else {
        output::print(&report.text())?;
    }
    Ok(if report.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the cases of `files`, and prints the report on standard error. Returns the cases if all pass.
pub(super) fn must_pass(source: &Source, files: &[PathBuf]) -> anyhow::Result<Vec<Case>> {
    let files = read(files)?;
    let report = try_cases(source, &files, false)?;
    output::note(&report.text());
    anyhow::ensure!(report.failed == 0, "a case has failed");
    Ok(files.into_iter().flat_map(|(_, cases)| cases.cases).collect())
}

fn read(files: &[PathBuf]) -> anyhow::Result<Vec<(&PathBuf, Cases)>> {
    files.iter().map(|path| Ok((path, case::file::read(path)?))).collect()
}

fn try_cases(source: &Source, files: &[(&PathBuf, Cases)], with_fields: bool) -> anyhow::Result<Report> {
    let handler = Handler { source: source.clone(), ..nothing_granted() };
    let (cases, warnings) = with_host(async |host| {
        let loaded = host.load(&handler).await?;
        let mut tried = Vec::new();
        for (path, cases) in files {
            for case in &cases.cases {
                tracing::info!(target: "picored::cli::handler::test", "case: {}", case.name);
                let Verdict { differences, notes, mut log } = loaded.judge(case).await;
                log.retain(|_| !differences.is_empty());
                tried.push(Tried {
                    file: path.display().to_string(),
                    name: case.name.clone(),
                    differences,
                    notes,
                    log,
                });
            }
            if with_fields {
                let (file, name) = (path.display().to_string(), "the fields of the answers".to_owned());
                tried.push(Tried {
                    file,
                    name,
                    differences: loaded.test_fields(cases).await,
                    notes: Vec::new(),
                    log: Vec::new(),
                });
            }
        }
        Ok((tried, loaded.description().warnings.clone()))
    })?;
    let passed = cases.iter().filter(|tried| tried.differences.is_empty()).count();
    Ok(Report { passed, failed: cases.len() - passed, cases, warnings })
}

impl Report {
    fn text(&self) -> String {
        let mut text = String::new();
        for Tried { file, name, differences, notes, log } in &self.cases {
            if differences.is_empty() && notes.is_empty() {
                continue;
            }
            let verdict = if differences.is_empty() { "passed" } else { "failed" };
            text += &format!("{verdict}: {} ({})\n", printable(name), printable(file));
            text.extend(notes.iter().map(|note| format!("  note: {}\n", printable(note))));
            text.extend(log.iter().map(|line| format!("  log {}\n", printable(line))));
            for Difference { place, expected, found } in differences {
                let [place, expected, found] = [place, expected, found].map(|part| printable(part));
                text += &format!("  {place}\n    expected  {expected}\n    found     {found}\n");
            }
        }
        text + &format!("{} passed, {} failed\n", self.passed, self.failed)
    }
}
