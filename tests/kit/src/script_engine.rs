//! Compiles the script engine once for all tests, and hands out hosts and copies of the code.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use picored::handler::{Host, Limits, anatomy};
use picored_core::types::digest::Digest;

use crate::paths;
use crate::support::{handler, host_with};

/// The key that authenticates the code.
pub const NODE_KEY: [u8; 32] = [8; 32];

fn cache() -> PathBuf {
    paths::cache().join("script-engine-code")
}

fn host_in_cache(limits: Limits) -> Host {
    host_with(&cache(), paths::picored(), NODE_KEY, limits)
}

/// The engine's cache entries. The first call blocks while it compiles, unless an earlier test program has done that.
fn entries() -> &'static [PathBuf] {
    static ENTRIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    // On another thread, because the test's thread may already have a runtime.
    ENTRIES.get_or_init(|| std::thread::spawn(compile).join().unwrap())
}

#[tokio::main(flavor = "current_thread")]
async fn compile() -> Vec<PathBuf> {
    let script = tempfile::NamedTempFile::new().unwrap();
    fs::write(&script, "export default function () {}").unwrap();
    let handler = handler(script.path().to_owned());
    host_in_cache(Limits::default()).load(&handler).await.unwrap();
    let prefix = Digest::new(anatomy(&handler.source).unwrap().script.unwrap().engine).to_string();
    let listing = fs::read_dir(cache()).unwrap().map(Result::unwrap);
    listing.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)).map(|entry| entry.path()).collect()
}

/// A host that finds the engine compiled.
pub fn host(limits: Limits) -> Host {
    entries();
    host_in_cache(limits)
}

/// Copies the code into a cache whose key is [`NODE_KEY`].
pub fn copy_to(cache: &Path) {
    fs::create_dir_all(cache).unwrap();
    for entry in entries() {
        fs::copy(entry, cache.join(entry.file_name().unwrap())).unwrap();
    }
}
