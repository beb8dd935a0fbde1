//! Compiles the components that many tests use once, and gives new nodes a copy of the code.
//!
//! A node accepts only cache entries that its own key authenticates, so the key is copied too. Other components are
//! compiled by the node as usual.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use picored::handler::Limits;
use picored::storage::state_dir::create_key_file;

use crate::components::{marked, version};
use crate::paths;
use crate::script_engine::NODE_KEY;
use crate::site::fixture;
use crate::support::{guest, handler, host_with};

/// The cache entries. The first call compiles what an earlier run has not left, and blocks until that is done.
pub fn entries() -> &'static [PathBuf] {
    static ENTRIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    // On another thread, because the test's thread already has a runtime.
    ENTRIES.get_or_init(|| std::thread::spawn(compile).join().unwrap())
}

#[tokio::main(flavor = "current_thread")]
async fn compile() -> Vec<PathBuf> {
    let fixtures = ["ok", "echo", "fail", "fetch", "leak", "local", "sleep", "spin", "state", "trap"].map(fixture);
    let files = fixtures.into_iter().chain(["dns-powerdns", "dns-rfc2136", "notify", "webhook"].map(guest));
    let components = files.map(|file| fs::read(file).unwrap()).chain(["old.", "new.", "next", "sent"].map(marked));

    let cache = paths::cache().join("cluster-code");
    let host = host_with(&cache, paths::picored(), NODE_KEY, Limits::default());
    let mut entries = Vec::new();
    for component in components {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, &component).unwrap();
        host.load(&handler(file.path().to_owned())).await.unwrap();
        let prefix = version(&component);
        let listing = fs::read_dir(&cache).unwrap().map(Result::unwrap);
        let found = listing.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
        entries.extend(found.map(|entry| entry.path()));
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
    for entry in entries() {
        fs::copy(entry, cache.join(entry.file_name().unwrap())).unwrap();
    }
}
