//! Reads files of cases, and runs them.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use picored::handler::Loaded;
use picored::handler::case::Cases;

use crate::paths;

/// The sources of the stock handlers, a folder each.
pub fn sources() -> PathBuf {
    paths::repository().join("handlers-wasm")
}

/// The cases of the stock handler `name`.
pub fn cases(name: &str) -> Cases {
    cases_in(&sources().join(name).join("cases.toml"))
}

/// The cases in `file`.
pub fn cases_in(file: &Path) -> Cases {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    Cases::parse(&text).unwrap_or_else(|errors| panic!("{}: {errors}", file.display()))
}

/// Runs all cases of the stock handler `name` with that component.
pub async fn pass(loaded: &Arc<Loaded>, name: &str) {
    pass_all(loaded, name, &cases(name)).await;
}

/// Runs all cases of `file`, and fails with every difference.
pub async fn pass_all(loaded: &Arc<Loaded>, name: &str, file: &Cases) {
    let mut wrong = String::new();
    for case in &file.cases {
        for difference in loaded.test(case).await {
            writeln!(wrong, "{}: {difference:#?}", case.name).unwrap();
        }
    }
    assert!(wrong.is_empty(), "{name}\n{wrong}");
}
