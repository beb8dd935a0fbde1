//! A hash of all that happens in a simulation, which shows whether two commits behave alike.
//!
//! If `PICORED_FINGERPRINTS` names a file, each simulation appends its test, its seed and its hash when it ends.
//! Otherwise nothing is hashed. Only builds of the same Rust version can be compared.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;

use picored_core::node::Output;
use picored_core::types::time::Instant;

use crate::trace::Line;

const VARIABLE: &str = "PICORED_FINGERPRINTS";

pub(crate) struct Fingerprint {
    file: File,
    seed: u64,
    hasher: DefaultHasher,
}

impl Fingerprint {
    /// Returns `None` unless the environment asks for fingerprints.
    pub(crate) fn from_env(seed: u64) -> Option<Self> {
        let path = std::env::var_os(VARIABLE)?;
        let file = File::options().create(true).append(true).open(&path);
        let file = file.unwrap_or_else(|error| panic!("{VARIABLE}: cannot open {}: {error}", path.display()));

        Some(Self { file, seed, hasher: DefaultHasher::new() })
    }

    /// Adds the bytes that a machine sends.
    pub(crate) fn add_output(&mut self, at: Instant, machine: usize, output: &Output) {
        let (to, data) = match output {
            Output::Send { to, data } => (Some(to), data),
            Output::Frame { data, .. } => (None, data),
            _ => return,
        };

        (at.since_origin(), machine, to, data).hash(&mut self.hasher);
    }

    pub(crate) fn add_line(&mut self, line: &Line) {
        line.to_string().hash(&mut self.hasher);
    }
}

impl Drop for Fingerprint {
    fn drop(&mut self) {
        let thread = std::thread::current();
        let line = format!("{} {} {:016x}\n", thread.name().unwrap_or_default(), self.seed, self.hasher.finish());

        // A single write, so that the lines of parallel tests do not mix.
        let result = self.file.write_all(line.as_bytes());
        assert!(result.is_ok() || std::thread::panicking(), "{VARIABLE}: {result:?}");
    }
}
