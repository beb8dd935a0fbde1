//! `picored handler build`: runs the build command of a project's language.
//!
//! It never installs anything: it names each missing tool, with the command that installs it. The build's output goes
//! to standard error.

mod bundle;
mod cargo;
mod name;
pub(super) mod trust;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs, io};

use anyhow::{Context, bail};
use picored_core::config::MAX_TEXT_LEN;
use picored_core::types::text::printable;

use super::language::{Language, Tool};
use crate::cli::common::output;
use crate::sys::small_file;

/// In a build command, the placeholder for the path of the component.
const COMPONENT: &str = "{COMPONENT}";

/// Build a handler project into a component
///
/// The command runs the build tool of the project's language, such as cargo, npm, go or make. The result is the file
/// NAME.wasm in the project's folder. A script needs no build.
///
/// A build runs the project's own code outside the sandbox, with all your rights, so build only a folder that you trust.
/// This command prints what it runs, but does not ask.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler build
  picored handler build && picored handler test notify.wasm cases.toml")]
pub(super) struct Args {
    /// The project's folder
    #[arg(value_name = "DIR", default_value = ".")]
    folder: PathBuf,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let report = match Target::find(&args.folder)? {
        Target::Script(script) => format!("{} is a script, so there is nothing to build\n", script.display()),
        Target::Project(project) => {
            project.build()?;
            let component = project.component();
            let shown = component.display();
            let found =
                fs::metadata(&component).with_context(|| format!("the build succeeded, but there is no {shown}"));
            format!("built {shown}, {} KB\n", found?.len().div_ceil(1000))
        }
    };
    output::print(&report)?;
    Ok(ExitCode::SUCCESS)
}

/// The file that picored runs once `path` is built: the project's component, or the script.
pub(super) fn output(path: &Path) -> anyhow::Result<PathBuf> {
    Ok(match Target::find(path)? {
        Target::Script(script) => script,
        Target::Project(project) => project.component(),
    })
}

/// Builds the project at `path` if the user trusts it, and returns its component. A file is returned as it is.
pub(super) fn fresh(path: &Path) -> anyhow::Result<PathBuf> {
    if path.is_file() {
        return Ok(path.to_owned());
    }
    match Target::find(path)? {
        Target::Script(script) => Ok(script),
        Target::Project(project) => {
            trust::require(&project)?;
            project.build()?;
            Ok(project.component())
        }
    }
}

/// Asks before the first build of `folder`, for a verb that builds it later.
pub(super) fn require_trust(folder: &Path) -> anyhow::Result<()> {
    match Target::find(folder)? {
        Target::Script(_) => Ok(()),
        Target::Project(project) => trust::require(&project),
    }
}

/// What the argument of `build` names.
enum Target {
    Script(PathBuf),
    Project(Box<Project>),
}

impl Target {
    fn find(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let path = path.canonicalize().with_context(|| format!("cannot open {shown}"))?;
        if path.is_file() {
            anyhow::ensure!(is_javascript(&path), "{shown} is not a script: name the folder of its project");
            return Ok(Self::Script(path));
        }
        if let Some(language) = Language::detect(Language::ALL, &path) {
            return Ok(Self::Project(Box::new(Project::open(language, path)?)));
        }
        let files = fs::read_dir(&path).with_context(|| format!("cannot read {shown}"))?;
        let mut scripts: Vec<_> = files.flatten().map(|file| file.path()).filter(|file| is_javascript(file)).collect();
        if scripts.len() > 1 {
            scripts.retain(|script| script.file_stem() == path.file_name());
            anyhow::ensure!(scripts.len() == 1, "{shown} has several scripts: name one of them");
        }
        scripts.pop().map(Self::Script).with_context(|| {
            let manifests = Language::ALL.iter().filter(|it| !it.needs_no_build()).map(|it| it.manifest);
            let manifests = Vec::from_iter(manifests.collect::<BTreeSet<_>>()).join(", ");
            format!(
                "{shown} is not a handler project, because it has no script and none of {manifests}. `picored handler \
                 new` creates one"
            )
        })
    }
}

fn is_javascript(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "js" || extension == "mjs") && path.is_file()
}

struct Project {
    language: Language,
    name: String,
    /// The content of the manifest.
    manifest: String,
    /// Absolute, because tools run inside it.
    folder: PathBuf,
}

impl Project {
    fn open(language: Language, folder: PathBuf) -> anyhow::Result<Self> {
        let path = folder.join(language.manifest);
        let manifest =
            small_file::read_text(&path, MAX_TEXT_LEN).with_context(|| format!("cannot read {}", path.display()))?;
        let name = name::in_manifest(&manifest).or_else(|| Some(folder.file_name()?.to_str()?.to_owned()));
        let name = name.with_context(|| format!("{} has no line with a name", path.display()))?;
        Ok(Self { language, name, manifest, folder })
    }

    fn component(&self) -> PathBuf {
        self.folder.join(self.language.handler(&self.name))
    }

    /// The build command, to be shown.
    fn command_line(&self) -> String {
        let line = self.language.build.join(" ").replace(COMPONENT, &self.language.handler(&self.name));
        printable(&line).into_owned()
    }

    fn build(&self) -> anyhow::Result<()> {
        // This comes before the search for tools, which may already run programs from the folder.
        output::note(&format!("building with `{}`\n", self.command_line()));
        trust::remember(&self.folder);

        self.language.tools.iter().try_for_each(|tool| self.require(tool))?;
        match self.language.bundle(&self.name) {
            Some(bundle) => bundle::build(&self.folder.join(bundle), &self.component(), || self.run_build_command()),
            None => self.run_build_command(),
        }
    }

    fn run_build_command(&self) -> anyhow::Result<()> {
        let mut command = self.command(self.language.build)?;
        if command.get_program() == "cargo" {
            return cargo::build(self, command, &self.component());
        }
        stdout_of(command.stdout(io::stderr())).map(drop)
    }

    /// The search path for tools. Those installed in the project come first.
    fn path(&self) -> anyhow::Result<OsString> {
        path_with(&[".venv/bin", "node_modules/.bin"].map(|folder| self.folder.join(folder)))
    }

    /// A program with its arguments, to be run in the project's folder.
    fn command(&self, words: &[&str]) -> anyhow::Result<Command> {
        let (program, arguments) = words.split_first().context("the language has no build command")?;
        let component = self.component();
        // Another release of picored may come first in the search path.
        let mut command = if *program == "picored" { Command::new(env::current_exe()?) } else { Command::new(program) };
        command.args(arguments.iter().map(|&it| if it == COMPONENT { component.as_os_str() } else { OsStr::new(it) }));
        command.current_dir(&self.folder).env("PATH", self.path()?);
        Ok(command)
    }

    /// Fails with installation advice if the project needs `tool` and it is missing.
    fn require(&self, tool: &Tool) -> anyhow::Result<()> {
        if !self.manifest.contains(tool.if_manifest_has) {
            return Ok(());
        }
        let is_installed = match tool.probe {
            [] => env::split_paths(&self.path()?).any(|folder| folder.join(tool.name).is_file()),
            probe => self.command(probe)?.output().is_ok_and(|output| output.status.success()),
        };
        match tool.install {
            _ if is_installed => Ok(()),
            "" => bail!("{} is missing: run `{}` in {}", tool.name, self.language.setup, self.folder.display()),
            install => bail!("{} is missing: {install}", tool.name),
        }
    }
}

/// `PATH` with `folders` prepended.
fn path_with(folders: &[PathBuf]) -> anyhow::Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(folders.iter().cloned().chain(env::split_paths(&path)))?)
}

/// Runs a command that must succeed, and returns its standard output.
fn stdout_of(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        bail!("{program} failed ({})", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_project_is_detected_with_its_language_and_name() {
        for language in Language::ALL {
            // A Python script has no manifest with a name, and goes by that of its folder.
            let parent = tempfile::tempdir().unwrap();
            let folder = parent.path().join(if language.name == "python-script" { "tell-us" } else { "other" });
            for (path, text) in language.files("tell-us") {
                let path = folder.join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let expected = folder.canonicalize().unwrap().join(language.handler("tell-us"));
            assert_eq!(output(&folder).unwrap(), expected);
            match Target::find(&folder).unwrap() {
                Target::Script(_) => assert!(language.needs_no_build()),
                Target::Project(project) => assert_eq!(project.language.name, language.name),
            }
        }
    }

    #[test]
    fn tool_is_probed_only_if_the_manifest_needs_it() {
        let (name, manifest) = ("x".to_owned(), "CC = zig".to_owned());
        let project = Project { language: Language::ALL[0], name, manifest, folder: env::temp_dir() };
        let require = |probe, if_manifest_has| {
            let tool = Tool { name: "zig", install: "get it", probe, if_manifest_has };
            project.require(&tool).map_err(|error| error.to_string())
        };
        assert_eq!(require(&["false"], "zig"), Err("zig is missing: get it".to_owned()));
        assert_eq!(require(&["true"], "zig"), Ok(()));
        assert_eq!(require(&["false"], "clang"), Ok(()));
    }
}
