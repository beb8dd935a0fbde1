//! Builds a project whose command bundles its JavaScript: the component is the built-in engine followed by the bundle.
//!
//! The same manifest may belong to a project that makes its component itself, as with jco. What the
//! command writes tells the two apart.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, bail};
use picored_core::config::Source;

use crate::handler::{anatomy, pack_script};
use crate::sys::file_stamp::Stamp;
use crate::sys::replace;

/// Calls `run`, and makes `component` of `bundle` unless `run` has written the component.
pub(super) fn build(bundle: &Path, component: &Path, run: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let shown = bundle.display();
    // A bundle of an earlier build must not pass for a new one.
    match fs::remove_file(bundle) {
        Err(error) if error.kind() != ErrorKind::NotFound => bail!("cannot remove {shown}: {error}"),
        _ => {}
    }
    let before = Stamp::at(component);
    run()?;
    if Stamp::at(component) != before {
        return Ok(());
    }
    match fs::read(bundle) {
        Ok(script) => {
            let name = bundle.file_name().unwrap_or_default().to_string_lossy();
            // A daemon may be watching the file.
            replace::write(component, &pack_script(&name, &script).with_context(|| format!("{shown} is not a script"))?)
        }
        Err(error) if error.kind() != ErrorKind::NotFound => bail!("cannot read {shown}: {error}"),
        // An incremental build found its own component up to date.
        Err(_) if anatomy(&Source::File(component.to_owned())).is_ok_and(|found| found.script.is_none()) => Ok(()),
        Err(_) => bail!("the build succeeded, but wrote neither {shown} nor {}", component.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";

    #[test]
    fn output_of_the_command_decides_what_the_component_is() {
        let folder = tempfile::tempdir().unwrap();
        let (bundle, component) = (folder.path().join("a.js"), folder.path().join("a.wasm"));
        let build_writing = |files: &[(&Path, &[u8])]| {
            let run = || Ok(files.iter().try_for_each(|(path, bytes)| fs::write(path, bytes))?);
            build(&bundle, &component, run).map(|()| fs::read(&component).unwrap()).map_err(|error| error.to_string())
        };
        assert!(build_writing(&[]).unwrap_err().contains("wrote neither"));
        for script in [b"one()", b"two()"] {
            assert!(build_writing(&[(&bundle, script)]).unwrap() == pack_script("a.js", script).unwrap());
        }
        assert!(build_writing(&[]).unwrap_err().contains("wrote neither"), "the old bundle does not count");
        assert!(build_writing(&[(&bundle, b"")]).unwrap_err().contains("a.js is not a script"));
        assert_eq!(build_writing(&[(&bundle, b"one()"), (&component, COMPONENT)]).unwrap(), COMPONENT);
        assert_eq!(build_writing(&[]).unwrap(), COMPONENT);
    }
}
