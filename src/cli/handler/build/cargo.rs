//! Builds with cargo, which takes more than a command: the target may be missing from the toolchain, and only cargo's
//! messages say where the component is.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, bail};

use super::{Project, path_with, stdout_of};

/// Rust's target for components.
const TARGET: &str = "wasm32-wasip2";
/// Debian's compiler and C library for that target.
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const DEBIAN_LIBC: &str = "/usr/lib/wasm32-wasi";
/// Makes rustc print the directory of its toolchain.
const SYSROOT: [&str; 2] = ["--print", "sysroot"];

/// Runs `cargo` for the target, and copies the result to `component`.
pub(super) fn build(project: &Project, mut cargo: Command, component: &Path) -> anyhow::Result<()> {
    cargo.args(["--target", TARGET, "--message-format", "json-render-diagnostics"]);
    let sysroot = PathBuf::from(stdout_of(project.command(&["rustc"])?.args(SYSROOT))?.trim_end());
    if !sysroot.join("lib/rustlib").join(TARGET).join("lib").is_dir() {
        use_debian_compiler(&mut cargo, &sysroot, project.language.setup)?;
    }
    let messages = stdout_of(&mut cargo)?;
    let mut messages = messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let built = messages.rfind(|message| message["target"]["kind"][0] == "cdylib");
    let file = built.as_ref().and_then(|message| message["filenames"][0].as_str());
    let file = file.context("cargo built no component: Cargo.toml needs crate-type = [\"cdylib\"] in [lib]")?;
    fs::copy(file, component).with_context(|| format!("cannot copy {file} to {}", component.display()))?;
    Ok(())
}

/// The fallback for a toolchain without the target: Debian's compiler builds the standard library from source, and the
/// toolchain in `sysroot` provides the linkers.
fn use_debian_compiler(cargo: &mut Command, sysroot: &Path, setup: &str) -> anyhow::Result<()> {
    let has_source = |sysroot: &str| Path::new(sysroot.trim_end()).join("lib/rustlib/src/rust/library/std").is_dir();
    let version = stdout_of(Command::new("rustc").arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default();
    let tools = sysroot.join("lib/rustlib").join(host).join("bin");
    let linker = tools.join("wasm-component-ld");
    let is_installed = Path::new(DEBIAN_LIBC).join("libc.a").is_file()
        && linker.is_file()
        && stdout_of(Command::new(DEBIAN_RUSTC).args(SYSROOT)).is_ok_and(|sysroot| has_source(&sysroot));
    if !is_installed {
        bail!(
            "Rust cannot build for {TARGET} yet: run `{setup}`. If rustup cannot add a target, run `apt-get install \
             rustc-web rust-web-src wasi-libc`"
        );
    }
    cargo.args(["-Z", "build-std=std,panic_abort"]).env("RUSTC", DEBIAN_RUSTC).env("RUSTC_BOOTSTRAP", "1");
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").map(|flags| flags + "\x1f").unwrap_or_default();
    cargo.env("CARGO_ENCODED_RUSTFLAGS", format!("{flags}-Lnative={DEBIAN_LIBC}"));
    cargo.env("CARGO_TARGET_WASM32_WASIP2_LINKER", linker).env("PATH", path_with(&[tools.join("gcc-ld")])?);
    Ok(())
}
