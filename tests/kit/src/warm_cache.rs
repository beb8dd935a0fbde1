//! Compiles the components that many tests use once, and gives new nodes a copy of the code.
//!
//! A node accepts only cache entries that its own key authenticates, so the key is copied too. Other components are
//! compiled by the node as usual.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use picored::handler::{Limits, anatomy};
use picored::storage::state_dir::create_key_file;
use picored_core::types::digest::Digest;

use crate::components::marked;
use crate::paths;
use crate::script_engine::NODE_KEY;
use crate::site::fixture;
use crate::support::{guest, handler, host_with};

/// The cache entries. The first call compiles what an earlier run has not left, and blocks until that is done.
pub fn entries() -> &'static [PathBuf] {
    static ENTRIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    let fixtures = ["ok", "echo", "fail", "fetch", "leak", "local", "sleep", "spin", "state", "trap"].map(fixture);
    let files = fixtures.into_iter().chain(["dns-powerdns", "dns-rfc2136", "notify", "webhook"].map(guest));
    ENTRIES.get_or_init(|| {
        let components = files.map(|file| fs::read(file).unwrap()).chain(["old.", "new.", "next", "sent"].map(marked));
        compile(&paths::cache().join("cluster-code"), components.collect())
    })
}

/// Compiles components or scripts into `cache`, and returns their entries.
pub fn compile(cache: &Path, components: Vec<Vec<u8>>) -> Vec<PathBuf> {
    // On another thread, because the test's thread may already have a runtime.
    std::thread::scope(|scope| scope.spawn(|| compile_here(cache, components)).join().unwrap())
}

#[tokio::main(flavor = "current_thread")]
async fn compile_here(cache: &Path, components: Vec<Vec<u8>>) -> Vec<PathBuf> {
    let host = host_with(cache, paths::picored(), NODE_KEY, Limits::default());
    let mut entries = Vec::new();
    for component in components {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, component).unwrap();
        let handler = handler(file.path().to_owned());
        host.load(&handler).await.unwrap();
        let prefix = Digest::new(anatomy(&handler.source).unwrap().code).to_string();
        let listing = fs::read_dir(cache).unwrap().map(Result::unwrap);
        entries.extend(listing.filter(|it| it.file_name().to_string_lossy().starts_with(&prefix)).map(|it| it.path()));
    }
    entries
}

/// Compiles `component` into the cache of a state directory from this module, at normal priority. The node itself would
/// compile an upgrade at the lowest one, which takes minutes on a busy machine.
pub async fn precompile(state_dir: &Path, component: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, component).unwrap();
    let program = paths::picored();
    let host = host_with(&state_dir.join("cache"), program, NODE_KEY, Limits::default());
    // A component that is no handler is cached too, and the node must refuse it.
    let _ = host.load(&handler(file.path().to_owned())).await;
}

/// Creates a state directory that holds only the node key and an empty cache.
pub fn create_empty_state_dir(state_dir: &Path) {
    DirBuilder::new().recursive(true).mode(0o700).create(state_dir.join("cache")).unwrap();
    create_key_file(&state_dir.join("node.key"), &NODE_KEY).unwrap();
}

/// Creates a state directory that holds only the node key and the cache.
pub fn create_state_dir(state_dir: &Path) {
    create_empty_state_dir(state_dir);
    copy_to(&state_dir.join("cache"));
}

/// Copies the code into a cache whose key is [`NODE_KEY`].
pub fn copy_to(cache: &Path) {
    copy(entries(), cache);
}

/// Copies other `entries` likewise.
pub fn copy(entries: &[PathBuf], cache: &Path) {
    DirBuilder::new().recursive(true).mode(0o700).create(cache).unwrap();
    for entry in entries {
        fs::copy(entry, cache.join(entry.file_name().unwrap())).unwrap();
    }
}
