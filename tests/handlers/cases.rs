//! Reads files of cases, and runs them.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use picored::handler::Loaded;
use picored_core::config::case::Cases;

/// The sources of the stock handlers, a folder each.
pub(crate) fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm")
}

/// The cases of the stock handler `name`.
pub(crate) fn cases(name: &str) -> Cases {
    cases_in(&sources().join(name).join("cases.toml"))
}

pub(crate) fn cases_in(file: &Path) -> Cases {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    Cases::parse(&text).unwrap_or_else(|errors| panic!("{}: {errors}", file.display()))
}

/// Runs all cases of the stock handler `name` with that component.
pub(crate) async fn pass(loaded: &Arc<Loaded>, name: &str) {
    pass_all(loaded, name, &cases(name)).await;
}

pub(crate) async fn pass_all(loaded: &Arc<Loaded>, name: &str, file: &Cases) {
    let mut wrong = String::new();
    for case in &file.cases {
        for difference in loaded.test(case).await {
            writeln!(wrong, "{}: {difference:#?}", case.name).unwrap();
        }
    }
    assert!(wrong.is_empty(), "{name}\n{wrong}");
}
