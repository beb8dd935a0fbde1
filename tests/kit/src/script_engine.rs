//! Compiles the script engine once for all tests, and hands out hosts and copies of the code.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use picored::handler::{Host, Limits};

use crate::paths;
use crate::support::host_with;
use crate::warm_cache;

/// The key that authenticates the code.
pub const NODE_KEY: [u8; 32] = [8; 32];

fn cache() -> PathBuf {
    paths::cache().join("script-engine-code")
}

/// The engine's cache entries. The first call blocks while it compiles, unless an earlier test program has done that.
fn entries() -> &'static [PathBuf] {
    static ENTRIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    ENTRIES.get_or_init(|| warm_cache::compile(&cache(), vec![b"export default function () {}".into()]))
}

/// A host that finds the engine compiled.
pub fn host(limits: Limits) -> Host {
    entries();
    host_with(&cache(), paths::picored(), NODE_KEY, limits)
}

/// Copies the code into a cache whose key is [`NODE_KEY`].
pub fn copy_to(cache: &Path) {
    warm_cache::copy(entries(), cache);
}
