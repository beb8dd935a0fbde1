//! Names the target and the commit of a build for `picored --version`, lists the built-in handlers, and embeds the manual
//! and the guest languages for `picored handler new` and `build`. Stops a build for any system but Linux.
//!
//! The commit comes from the file that `cargo package` adds to a crate, otherwise from git. Debug builds do not ask git:
//! a commit that changes no code then rebuilds nothing.

#[path = "src/cli/handler/language/embed.rs"]
mod embed;
#[path = "src/cli/manual/format.rs"]
mod format;
#[path = "src/cli/manual/embed.rs"]
mod manual;

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// The file in which `cargo package` records the commit.
const PACKED: &str = ".cargo_vcs_info.json";
/// A symlink to the handlers' build directory, because Cargo does not package files from another workspace.
const BUILTIN: &str = "src/handler/builtin";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target = env::var("TARGET").expect("cargo names the target");
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=picored runs only on Linux, and this build is for {target}. To use its command line in a \
             container, see \"On macOS and Windows\" in docs/other-installs.md"
        );
        return;
    }
    let commit =
        packed().or_else(|| if env::var("PROFILE").is_ok_and(|it| it == "release") { checked_out() } else { None });
    let build = commit.map_or_else(|| target.clone(), |commit| format!("{commit:.7}, {target}"));
    println!("cargo::rustc-env=PICORED_BUILD={build}");
    embed::generate();
    manual::generate();
    list_builtin_handlers();
}

/// Writes `builtin.rs` to `OUT_DIR`, with each handler in [`BUILTIN`].
fn list_builtin_handlers() {
    println!("cargo::rerun-if-changed={BUILTIN}/SHA256SUMS");
    let sums = fs::read_to_string(format!("{BUILTIN}/SHA256SUMS")).expect("handlers-wasm/build has listed its output");
    let names = sums.lines().filter_map(|line| line.split_whitespace().nth(1)?.strip_suffix(".wasm"));
    let entry = |name| {
        format!("({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{BUILTIN}/{name}.wasm\"))),\n")
    };
    let entries: String = names.filter(|name| !name.contains('/')).map(entry).collect();
    let path = Path::new(&env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("builtin.rs");
    fs::write(path, format!("const BUILTIN: &[(&str, &[u8])] = &[\n{entries}];\n")).expect("OUT_DIR is writable");
}

fn packed() -> Option<String> {
    let text = fs::read_to_string(PACKED).ok()?;
    let (_, rest) = text.split_once("\"sha1\": \"")?;
    rest.split('"').next().map(ToOwned::to_owned)
}

/// The commit of the repository whose top folder this is. A repository further up has nothing to do with picored.
fn checked_out() -> Option<String> {
    let output =
        Command::new("git").args(["rev-parse", "HEAD", "--git-path", "logs/HEAD", "--show-cdup"]).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    let [commit, log, ""] = text.lines().collect::<Vec<_>>()[..] else { return None };
    // Git adds a line to this file whenever another commit is checked out. Cargo would rebuild for a missing file.
    if Path::new(log).exists() {
        println!("cargo::rerun-if-changed={log}");
    }
    Some(commit.to_owned())
}
