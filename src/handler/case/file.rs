//! Reads a file of test cases, and the bodies that it names.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::{Cases, MAX_FILE_BYTES};
use crate::sys::small_file;

/// All bodies that one case file takes from other files.
const MAX_BODIES_BYTES: usize = 256 << 20;

/// Returns the validated cases, or all of their errors.
pub(crate) fn read(path: &Path) -> anyhow::Result<Cases> {
    read_and_list(path, &mut Vec::new())
}

/// Like [`read`], and adds each body's file to `bodies`, even if it is missing.
pub(crate) fn read_and_list(path: &Path, bodies: &mut Vec<PathBuf>) -> anyhow::Result<Cases> {
    let shown = path.display();
    let text =
        small_file::read_text(path, MAX_FILE_BYTES).with_context(|| format!("cannot read the case file {shown}"))?;
    let mut total = 0;
    let mut read_body = |name: &str| {
        let body = path.with_file_name(name);
        bodies.push(body.clone());
        if total > MAX_BODIES_BYTES {
            return Err(format!("the bodies of this file have more than {} MiB together", MAX_BODIES_BYTES >> 20));
        }
        // Check before opening, because opening a FIFO would block until it has a writer.
        let bytes = fs::metadata(&body).and_then(|found| match found.is_file() {
            true => small_file::read_limited(File::open(&body)?, MAX_FILE_BYTES),
            false => Err(io::Error::other("it is not a regular file")),
        });
        bytes.inspect(|bytes| total += bytes.len()).map_err(|error| format!("cannot read {}: {error}", body.display()))
    };
    Cases::parse_with_files(&text, &mut read_body)
        .map_err(|errors| anyhow::anyhow!("the case file {shown} cannot be used\n{errors}"))
}
