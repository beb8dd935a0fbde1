//! `memory_limit`: more memory for each run of one handler, in its section or in a test case.

use std::fmt;

use super::error::{Findings, Reported};
use super::raw::Table;
use crate::permissions::policy::quoted;

/// The memory that one run may use, in whole MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemoryLimit(u8);

impl MemoryLimit {
    /// The limit of a section that sets none.
    pub const MIN: Self = Self(64);
    /// The part of the daemon's budget that is not reserved for publishers, less a run's room for instances and bodies.
    pub const MAX: Self = Self(88);

    /// The limit in bytes.
    pub fn bytes(self) -> usize {
        usize::from(self.0) << 20
    }

    /// `None` unless the table raises the limit.
    pub fn read(table: &Table<'_>, findings: &mut Findings) -> Result<Option<Self>, Reported> {
        let Some(text) = table.text("memory_limit", findings)? else { return Ok(None) };
        let limit = text.get_ref().strip_suffix("MiB").and_then(|number| number.trim_end().parse().ok()).map(Self);
        let valid = limit.filter(|limit| (Self::MIN..=Self::MAX).contains(limit));
        valid.map(|limit| (limit > Self::MIN).then_some(limit)).ok_or_else(|| {
            let message = format!("`memory_limit` cannot be \"{}\"", quoted(text.get_ref()));
            let help =
                format!("write \"{}\" to \"{}\", which is all that the daemon's budget has", Self::MIN, Self::MAX);
            findings.report(text.span(), message, help)
        })
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}MiB", self.0)
    }
}
