//! The paths of the checkout and of the build. Cargo compiles most of them only into test programs, not into a library.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The top directory of the checkout.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

/// The program that Cargo has built for these tests.
pub fn picored() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> =
        LazyLock::new(|| env::var_os("CARGO_BIN_EXE_picored").map_or_else(|| profile().join("picored"), PathBuf::from));
    &PROGRAM
}

/// `target/tmp`, for files that later runs reuse.
pub fn cache() -> PathBuf {
    profile().with_file_name("tmp")
}

/// A directory such as `target/debug`. Test programs are in its subdirectory `deps`.
fn profile() -> PathBuf {
    let mut path = env::current_exe().unwrap();
    path.pop();
    path.pop();
    path
}
