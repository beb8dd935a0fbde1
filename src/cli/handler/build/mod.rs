//! `picored handler build`: runs the tool of the language that a handler is written in.
//!
//! It never installs anything: it names each missing tool, with the command that installs it. The tool's output is shown
//! as it comes.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, bail};

use super::language::Language;

/// What Rust calls components.
const TARGET: &str = "wasm32-wasip2";
/// Where Debian keeps a compiler for it, and the C library.
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const DEBIAN_LIBC: &str = "/usr/lib/wasm32-wasi";
/// Asks a compiler where its toolchain is.
const SYSROOT: [&str; 2] = ["--print", "sysroot"];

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
    let component = project.folder.join(format!("{}.wasm", project.name));
    match project.language {
        Language::Rust => project.cargo(&component)?,
        Language::Js => project.npm()?,
        Language::Python => project.componentize_py(&component)?,
        Language::C => project.make()?,
    }
    let shown = component.display();
    let size = fs::metadata(&component).with_context(|| format!("the build succeeded, but there is no {shown}"))?.len();
    crate::cli::print(&format!("built {shown}, {} KB\n", size.div_ceil(1000)))?;
    Ok(ExitCode::SUCCESS)
}

struct Project {
    language: Language,
    name: String,
    folder: PathBuf,
}

impl Project {
    fn find(folder: &Path) -> anyhow::Result<Self> {
        let shown = folder.display();
        let Some(language) = Language::ALL.into_iter().find(|language| folder.join(language.manifest()).is_file())
        else {
            let manifests = Language::ALL.map(Language::manifest).join(", ");
            bail!(
                "{shown} is not a handler project, because it has none of {manifests}. `picored handler new` creates one"
            );
        };
        let manifest = folder.join(language.manifest());
        let text = fs::read_to_string(&manifest).with_context(|| format!("cannot read {}", manifest.display()))?;
        let name = name_in(&text).with_context(|| format!("{} has no line with a name", manifest.display()))?;
        // Tools run in it, whatever it is called from here.
        let folder = folder.canonicalize().with_context(|| format!("cannot open {shown}"))?;
        Ok(Self { language, name: name.to_owned(), folder })
    }

    /// A command in the project's folder. `remedy` gets it where it is missing. Tools of the project's own come first.
    fn command(&self, program: &str, remedy: &str) -> anyhow::Result<Command> {
        let own = [".venv/bin", "node_modules/.bin"].map(|folder| self.folder.join(folder));
        let path = path_with(&own)?;
        if !env::split_paths(&path).any(|folder| folder.join(program).is_file()) {
            bail!("{program} is missing: {remedy}");
        }
        let mut command = Command::new(program);
        command.current_dir(&self.folder).env("PATH", path);
        Ok(command)
    }

    fn cargo(&self, component: &Path) -> anyhow::Result<()> {
        let mut cargo = self.command("cargo", "https://rustup.rs")?;
        cargo.args(["build", "--release", "--target", TARGET, "--message-format", "json-render-diagnostics"]);
        let sysroot = PathBuf::from(said(self.command("rustc", "https://rustup.rs")?.args(SYSROOT))?.trim_end());
        if !sysroot.join("lib/rustlib").join(TARGET).join("lib").is_dir() {
            use_debians_compiler(&mut cargo, &sysroot)?;
        }
        let messages = said(&mut cargo)?;
        let mut messages = messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        let built = messages.rfind(|message| message["target"]["kind"][0] == "cdylib");
        let file = built.as_ref().and_then(|message| message["filenames"][0].as_str());
        let file = file.context("cargo built no component: Cargo.toml needs crate-type = [\"cdylib\"] in [lib]")?;
        fs::copy(file, component).with_context(|| format!("cannot copy {file} to {}", component.display()))?;
        Ok(())
    }

    fn npm(&self) -> anyhow::Result<()> {
        let mut npm = self.command("npm", "`apt-get install npm`, or https://nodejs.org")?;
        self.command("componentize-qjs", &self.setup())?;
        done(npm.args(["run", "build"]))
    }

    fn componentize_py(&self, component: &Path) -> anyhow::Result<()> {
        let mut tool = self.command("componentize-py", &self.setup())?;
        tool.args(["-d", "wit", "-w", "picored:handler/handler", "componentize", "handler", "-o"]);
        done(tool.arg(component))
    }

    fn make(&self) -> anyhow::Result<()> {
        let mut make = self.command("make", "`apt-get install make`")?;
        self.command("wasm-tools", &self.setup())?;
        // Another compiler does as well, if the Makefile names it.
        let makefile = fs::read_to_string(self.folder.join(self.language.manifest()))?;
        if makefile.contains("python3 -m ziglang") {
            let mut python = self.command("python3", "`apt-get install python3-venv`")?;
            if !python.args(["-c", "import ziglang"]).output()?.status.success() {
                bail!("ziglang is missing: {}", self.setup());
            }
        }
        done(&mut make)
    }

    /// How to get what the project names itself.
    fn setup(&self) -> String {
        format!("run `{}` in {}", self.language.setup(), self.folder.display())
    }
}

/// The project's name, which stands in the first line that gives one: `name = "x"`, `"name": "x",` or `NAME ?= x`.
fn name_in(manifest: &str) -> Option<&str> {
    manifest.lines().find_map(|line| {
        let (key, value) = line.split_once(['=', ':'])?;
        let is_name = key.trim_matches(['"', '?', ' ']).eq_ignore_ascii_case("name");
        is_name.then(|| value.trim_matches(['"', ',', ' ']))
    })
}

/// Has cargo build with Debian's compiler and the linkers of the toolchain that is there, for which the standard
/// library comes from source: where no target can be added to the toolchain.
fn use_debians_compiler(cargo: &mut Command, sysroot: &Path) -> anyhow::Result<()> {
    let has_source = |sysroot: &str| Path::new(sysroot.trim_end()).join("lib/rustlib/src/rust/library/std").is_dir();
    let version = said(Command::new("rustc").arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default();
    let tools = sysroot.join("lib/rustlib").join(host).join("bin");
    let linker = tools.join("wasm-component-ld");
    let is_there = Path::new(DEBIAN_LIBC).join("libc.a").is_file()
        && linker.is_file()
        && said(Command::new(DEBIAN_RUSTC).args(SYSROOT)).is_ok_and(|sysroot| has_source(&sysroot));
    if !is_there {
        bail!(
            "Rust cannot build for {TARGET} yet: run `{}`. Where rustup cannot add a target, run `apt-get install rustc-web \
             rust-web-src wasi-libc`",
            Language::Rust.setup()
        );
    }
    cargo.args(["-Z", "build-std=std,panic_abort"]).env("RUSTC", DEBIAN_RUSTC).env("RUSTC_BOOTSTRAP", "1");
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").map(|flags| flags + "\x1f").unwrap_or_default();
    cargo.env("CARGO_ENCODED_RUSTFLAGS", format!("{flags}-Lnative={DEBIAN_LIBC}"));
    cargo.env("CARGO_TARGET_WASM32_WASIP2_LINKER", linker).env("PATH", path_with(&[tools.join("gcc-ld")])?);
    Ok(())
}

/// The search path, with these folders first.
fn path_with(folders: &[PathBuf]) -> anyhow::Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(folders.iter().cloned().chain(env::split_paths(&path)))?)
}

/// Runs a command, which must end well. What it prints is for whoever looks on.
fn done(command: &mut Command) -> anyhow::Result<()> {
    said(command.stdout(io::stderr())).map(drop)
}

/// What a command that ends well writes to its standard output.
fn said(command: &mut Command) -> anyhow::Result<String> {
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
    fn every_new_project_is_found_and_knows_its_name() {
        for language in Language::ALL {
            let folder = tempfile::tempdir().unwrap();
            let file = |path: &str| language.files("tell-us").find(|(found, _)| *found == path).unwrap().1;
            fs::write(folder.path().join(language.manifest()), file(language.manifest())).unwrap();
            let project = Project::find(folder.path()).unwrap();
            assert_eq!((project.language, &*project.name), (language, "tell-us"));
        }
    }
}
