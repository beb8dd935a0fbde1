//! `picored handler dev`: builds and tests a handler whenever a file is saved.
//!
//! Each round runs `handler build` and `handler test` as child processes, so no failure ends the loop, and the output is
//! the same as theirs.

mod watch;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use picored_core::types::text::printable;

use self::watch::{Outputs, Stamps};
use super::build;
use super::language::Language;
use crate::cli::common::output::print;
use crate::handler::case;

/// How often the files are checked. A save counts once two checks agree, because editors write in several steps.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Build and test a handler on every save
///
/// The command builds the project and runs its test cases. It shows what the handler logs, requests, writes and runs.
/// Then it waits for a file to change, and starts again. Press Ctrl-C to end it.
///
/// If you change only the cases, it skips the build. It does not watch hidden files, or files that .gitignore lists.
///
/// A build runs the project's own code outside the sandbox. So at a terminal, the command asks before it builds a folder
/// that you have not created or built before.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler dev
  picored handler dev hook.js failure.toml")]
pub(super) struct Args {
    /// The project's folder, a script, or a component that another tool builds
    #[arg(value_name = "PATH", default_value = ".")]
    path: PathBuf,
    /// Files with test cases [default: cases.toml in the handler's folder]
    #[arg(value_name = "CASES")]
    files: Vec<PathBuf>,
    /// Run only cases whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut session = Session::new(args)?;
    if session.file.is_none() {
        build::require_trust(&session.folder)?;
    }

    let (mut seen, mut needs_build, mut is_built) = (session.scan()?, true, false);
    loop {
        let started = Instant::now();
        if needs_build || !is_built {
            is_built = session.build()?;
        }
        let after_build = session.scan()?;
        let mut changed = watch::changed(&seen, &after_build);
        session.outputs.retain_saved(&mut changed);
        seen = after_build;
        if is_built {
            // The cases are read now, so they are not outdated by an earlier change.
            session.list_case_inputs();
            seen.extend(watch::stamps(&session.case_inputs));
            changed.retain(|path| !session.case_inputs.contains(path));
            session.test()?;
        } else {
            print("the build failed\n")?;
        }
        if changed.is_empty() {
            print(&format!("took {:.1} s; waiting for a change\n", started.elapsed().as_secs_f64()))?;
            let saved = session.wait_for_save(&seen)?;
            changed = watch::changed(&seen, &saved);
            session.outputs.add_sources(changed.iter().cloned());
            seen = saved;
        }
        needs_build = !changed.is_subset(&session.case_inputs);
        print(&format!("\nchanged: {}\n", session.names(&changed)))?;
    }
}

struct Session<'a> {
    args: &'a Args,
    program: PathBuf,
    /// The folder of the handler and, by default, of its cases.
    folder: PathBuf,
    /// The script or component, unless `folder` is a project that has to be built.
    file: Option<PathBuf>,
    case_files: Vec<PathBuf>,
    /// The case files and the bodies that they name.
    case_inputs: BTreeSet<PathBuf>,
    outputs: Outputs,
}

impl<'a> Session<'a> {
    fn new(args: &'a Args) -> anyhow::Result<Self> {
        let path = args.path.canonicalize().with_context(|| format!("cannot open {}", args.path.display()))?;
        let handler = if path.is_dir() { build::output(&path)? } else { path.clone() };
        let language = Language::detect(Language::ALL, &path).filter(|it| path.is_dir() && !it.needs_no_build());
        let folder = if path.is_dir() { path } else { path.with_file_name("") };
        let case_files = match &args.files[..] {
            [] => vec![folder.join("cases.toml")],
            files => files.iter().map(std::path::absolute).collect::<Result<_, _>>()?,
        };
        let mut outputs = Outputs::default();
        let name = handler.file_stem().unwrap_or_default().to_string_lossy();
        outputs.add_sources(language.map(|language| folder.join(language.source(&name))));
        outputs.add_sources(case_files.iter().cloned());
        let file = language.is_none().then_some(handler);
        outputs.add_sources(file.clone());
        let program = std::env::current_exe().context("cannot find this program's own file")?;
        let case_inputs = case_files.iter().cloned().collect();
        Ok(Self { args, program, folder, file, case_files, case_inputs, outputs })
    }

    fn scan(&self) -> anyhow::Result<Stamps> {
        let mut stamps = watch::stamps(self.case_inputs.iter().chain(&self.file));
        if self.file.is_none() {
            stamps.append(&mut watch::scan(&self.folder)?);
        }
        Ok(stamps)
    }

    /// Returns the state of the files once it differs from `seen` and has settled.
    fn wait_for_save(&self, seen: &Stamps) -> anyhow::Result<Stamps> {
        let mut previous = None;
        loop {
            let now = self.scan()?;
            if now != *seen && previous.as_ref() == Some(&now) {
                return Ok(now);
            }
            previous = Some(now);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn list_case_inputs(&mut self) {
        let mut inputs = self.case_files.clone();
        for file in &self.case_files {
            // `handler test` reports the mistakes.
            _ = case::file::read_and_list(file, &mut inputs);
        }
        // Inputs are only added: one that left the list would look like a removed file.
        self.case_inputs.extend(inputs);
    }

    fn build(&self) -> anyhow::Result<bool> {
        if self.file.is_some() { Ok(true) } else { self.picored("build", [self.folder.as_os_str()]) }
    }

    fn test(&self) -> anyhow::Result<bool> {
        // An edit of the manifest may have renamed the component.
        let handler = match self.file.clone().map_or_else(|| build::output(&self.folder), Ok) {
            Ok(handler) => handler,
            Err(error) => return print(&format!("{error:#}\n")).map(|()| false),
        };
        let only = self.args.only.as_ref().map(|only| format!("--only={only}"));
        let flags = ["--log-level=debug"].into_iter().chain(only.as_deref()).map(OsStr::new);
        self.picored("test", flags.chain([&handler].into_iter().chain(&self.case_files).map(|path| path.as_os_str())))
    }

    /// Runs `picored handler VERB`, and returns whether it succeeded.
    fn picored<'s>(&self, verb: &str, arguments: impl IntoIterator<Item = &'s OsStr>) -> anyhow::Result<bool> {
        let status = Command::new(&self.program).args(["handler", verb]).args(arguments).stdin(Stdio::null()).status();
        Ok(status.with_context(|| format!("cannot start {}", self.program.display()))?.success())
    }

    fn names(&self, files: &BTreeSet<PathBuf>) -> String {
        const MAX_NAMES: usize = 3;
        let name = |path: &Path| printable(&path.strip_prefix(&self.folder).unwrap_or(path).to_string_lossy()).into();
        let names: Vec<String> = files.iter().take(MAX_NAMES).map(|path| name(path)).collect();
        match files.len().saturating_sub(MAX_NAMES) {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        }
    }
}
