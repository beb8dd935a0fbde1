//! `picored handler build`: runs the build command of a project's language.
//!
//! It never installs anything: it names each missing tool, with the command that installs it. The build's output goes
//! to standard error.

mod cargo;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs, io};

use anyhow::{Context, bail};

use super::language::{Language, Tool};

/// In a build command, the placeholder for the path of the component.
const COMPONENT: &str = "{COMPONENT}";

/// Build a handler project into a component
///
/// It runs the build tool of the project's language: cargo, npm, componentize-py or make. The result is NAME.wasm in the
/// project's folder.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  picored handler build && picored handler test notify.wasm cases.toml")]
pub(super) struct Args {
    /// The project's folder
    #[arg(value_name = "DIR", default_value = ".")]
    folder: PathBuf,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let project = Project::find(&args.folder)?;
    project.language.tools.iter().try_for_each(|tool| project.require(tool))?;
    let component = project.component();
    let mut command = project.command(project.language.build)?;
    if command.get_program() == "cargo" {
        cargo::build(&project, command, &component)?;
    } else {
        stdout_of(command.stdout(io::stderr()))?;
    }
    let shown = component.display();
    let size = fs::metadata(&component).with_context(|| format!("the build succeeded, but there is no {shown}"))?.len();
    crate::cli::print(&format!("built {shown}, {} KB\n", size.div_ceil(1000)))?;
    Ok(ExitCode::SUCCESS)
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
    fn find(folder: &Path) -> anyhow::Result<Self> {
        let shown = folder.display();
        let Some(language) = Language::detect(Language::ALL, folder) else {
            let mut manifests = Vec::new();
            for Language { manifest, .. } in Language::ALL {
                if !manifests.contains(manifest) {
                    manifests.push(*manifest);
                }
            }
            let manifests = manifests.join(", ");
            bail!(
                "{shown} is not a handler project, because it has none of {manifests}. `picored handler new` creates one"
            );
        };
        let path = folder.join(language.manifest);
        let manifest = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let name = name_in(&manifest).with_context(|| format!("{} has no line with a name", path.display()))?;
        let folder = folder.canonicalize().with_context(|| format!("cannot open {shown}"))?;
        Ok(Self { language, name: name.to_owned(), manifest, folder })
    }

    fn component(&self) -> PathBuf {
        self.folder.join(format!("{}.wasm", self.name))
    }

    /// The search path for tools. Those installed in the project come first.
    fn path(&self) -> anyhow::Result<OsString> {
        path_with(&[".venv/bin", "node_modules/.bin"].map(|folder| self.folder.join(folder)))
    }

    /// A program with its arguments, to be run in the project's folder.
    fn command(&self, words: &[&str]) -> anyhow::Result<Command> {
        let (program, arguments) = words.split_first().context("the language has no build command")?;
        let component = self.component();
        let mut command = Command::new(program);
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

/// The project's name, from the first line that has one: `name = "x"`, `"name": "x",` or `NAME ?= x`.
fn name_in(manifest: &str) -> Option<&str> {
    manifest.lines().find_map(|line| {
        let (key, value) = line.split_once(['=', ':'])?;
        let is_name = key.trim_matches(['"', '?', ' ']).eq_ignore_ascii_case("name");
        is_name.then(|| value.trim_matches(['"', ',', ' ']))
    })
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
            let folder = tempfile::tempdir().unwrap();
            for (path, text) in language.files("tell-us") {
                let path = folder.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let project = Project::find(folder.path()).unwrap();
            assert_eq!((project.language.name, &*project.name), (language.name, "tell-us"));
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
