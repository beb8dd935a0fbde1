//! An export: the files that travel, and what the receiver needs to know about their source.
//!
//! It is one line of JSON after a line with the format's name. So a shell variable can hold it, and the receiver can skip
//! whatever a login script has printed before it. A truncated export is no valid JSON, and changes nothing.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use picored_core::config::shared;
use picored_core::types::digest::Digest;
use serde::{Deserialize, Serialize};

use super::content::{Access, Content, Directories};
use super::history::History;
use super::server::Server;
use crate::cli::common::output;
use crate::sys::small_file;

const HEADER: &str = "picored config export 1";
const MAX_BYTES: usize = 256 << 20;
/// Base64 makes four bytes of three.
const MAX_FILE_BYTES: u64 = MAX_BYTES as u64 / 4 * 3;

#[derive(Serialize, Deserialize)]
pub(super) struct Bundle {
    /// The source's release of picored.
    pub(super) release: String,
    pub(super) source: Server,
    pub(super) files: BTreeMap<PathBuf, Content>,
    /// The sums of the shared secrets that cannot travel, so that a receiver can say if its own differ.
    pub(super) outside: BTreeMap<PathBuf, Digest>,
    /// The directories of the files.
    pub(super) directories: Directories,
    pub(super) history: History,
    /// For each handler that the source's daemon runs unchanged: the component that replaces the one in its config, if any.
    pub(super) components: BTreeMap<String, Option<String>>,
}

/// Fails if the files at `paths` do not fit into an export. To read them first could take all the memory of a small server.
pub(super) fn verify_size<'p>(paths: impl IntoIterator<Item = &'p PathBuf>) -> anyhow::Result<()> {
    let sizes: Vec<_> = paths.into_iter().filter_map(|path| Some((path.metadata().ok()?.len(), path))).collect();
    let total = sizes.iter().map(|(size, _)| *size).fold(0, u64::saturating_add);
    let Some((size, largest)) = sizes.iter().max() else { return Ok(()) };
    ensure!(
        total <= MAX_FILE_BYTES,
        "the files are larger than {} MiB together. The largest is {}, with {} MiB: move it to {}, and copy it yourself",
        MAX_FILE_BYTES >> 20,
        largest.display(),
        size >> 20,
        shared::LOCAL_DIRECTORY
    );
    Ok(())
}

impl Bundle {
    pub(super) fn new(source: Server) -> Self {
        Self {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            source,
            files: BTreeMap::new(),
            outside: BTreeMap::new(),
            directories: BTreeMap::new(),
            history: History::default(),
            components: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, path: &Path, content: Content) -> io::Result<()> {
        for folder in path.ancestors().skip(1) {
            self.directories.insert(folder.to_owned(), Access::of(&folder.metadata()?)?);
        }
        self.files.insert(path.to_owned(), content);
        Ok(())
    }

    /// The sum of all files. It includes the cluster's key, so it does not help to guess a weak password.
    pub(super) fn digest(&self) -> Digest {
        let sums = self.files.iter().map(|(path, content)| format!("{path:?} {}\n", content.digest()));
        Digest::of(sums.collect::<String>().as_bytes())
    }

    pub(super) fn print(&self) -> anyhow::Result<()> {
        ensure!(
            !io::stdout().is_terminal(),
            "the export has your secrets, so it is not shown: pipe it to `picored config import`, with ssh and not ssh -t"
        );
        let json = serde_json::to_string(self)?;
        ensure!(json.len() < MAX_BYTES, "the files are larger than {} MiB together", MAX_FILE_BYTES >> 20);
        output::print(&format!("\n{HEADER}\n{json}\n"))
    }

    /// Reads standard input to its end.
    pub(super) fn read() -> anyhow::Result<Self> {
        ensure!(!io::stdin().is_terminal(), "pipe the output of `picored config export` into this command");
        let input = small_file::read_limited(io::stdin(), MAX_BYTES).context("cannot read the export")?;
        Self::parse(&input)
    }

    fn parse(input: &[u8]) -> anyhow::Result<Self> {
        let mut lines = input.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        ensure!(
            lines.any(|line| line == HEADER.as_bytes()),
            "nothing was changed, because the input is not from `picored config export` of this release"
        );

        // The parser's message could quote a secret.
        let bundle = serde_json::from_slice(lines.next().unwrap_or_default()).ok();
        bundle.context("nothing was changed, because the export is incomplete or damaged")
    }
}
