//! The unit of the history file: everything that a node saw in one unbroken stretch of time.
//!
//! A segment is one line with a checksum, so it is read completely or not at all. Its times are milliseconds since its
//! start on the monotonic clock, so setting the clock changes no length.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::protocol::wire::short_hash;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;
use crate::types::uptime::Cause;

/// The version of the format. Lines of other versions are skipped.
const PREFIX: &str = "1 ";
pub(super) const DAY_MS: u64 = 86_400_000;

/// An unbroken stretch of time that a node saw.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// Its start, by the clock of that time.
    pub start: Wall,
    /// Its length.
    pub length: u64,
    /// Whose state was known. Outside of `periods`, that state was "up".
    pub watches: Vec<Watch>,
    /// The times out of service, in order for each application and server.
    pub periods: Vec<Period>,
}

/// A time in which the state of each of these applications was known on each of these servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// Its start.
    pub from: u64,
    /// Its end.
    pub until: u64,
    /// The applications.
    pub apps: Vec<AppName>,
    /// The servers. `None` stands for the site: the content of DNS was known too.
    pub servers: Vec<Option<NodeName>>,
}

/// An outage of an application on a server, or the part of one that is in this segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// The application.
    pub app: AppName,
    /// `None` for the fallback.
    pub server: Option<NodeName>,
    /// Its start.
    pub from: u64,
    /// Its end.
    pub until: u64,
    /// The time out of service. Only a summary of several outages has less than its whole length.
    pub down: u64,
    /// That time, weighted by the share of all visits that went to this server in vain.
    pub lost: u64,
    /// How many outages were seen to begin in it.
    pub starts: u32,
    /// Whether it still lasted at the end of the segment.
    pub is_open: bool,
    /// The cause.
    pub cause: Cause,
    /// The check's error, the operator's note, or the turn's work.
    pub detail: String,
    /// Whether the server was in DNS at the start, if that is known.
    pub was_in_dns: Option<bool>,
    /// How long after the start it left DNS.
    pub dns_after: Option<u64>,
}

impl Period {
    pub(super) const fn is_summary(&self) -> bool {
        self.down < self.until - self.from
    }

    /// Whether `next`, of the same application and server, belongs to the same outage.
    pub(super) fn continues_in(&self, next: &Self) -> bool {
        self.until == next.from && next.starts == 0 && !self.is_summary() && !next.is_summary()
    }

    /// Adds a later period.
    pub(super) fn absorb(&mut self, next: &Self) {
        if self.continues_in(next) {
            self.dns_after = self.dns_after.or(next.dns_after.map(|after| next.from - self.from + after));
        } else {
            (self.was_in_dns, self.dns_after) = (None, None);
        }
        (self.until, self.is_open) = (self.until.max(next.until), next.is_open);
        self.down += next.down;
        self.lost += next.lost;
        self.starts += next.starts;
    }

    pub(super) fn shifted(self, by: u64) -> Self {
        Self { from: self.from + by, until: self.until + by, ..self }
    }
}

impl Segment {
    pub(super) const fn end(&self) -> u64 {
        self.start.0 + self.length
    }

    /// Its line in the file. The line break comes first, so that an earlier torn write does not damage it.
    pub fn encode(&self) -> String {
        let mut bytes = postcard::to_stdvec(self).expect("plain data can be serialized");
        bytes.extend(short_hash(&bytes).to_le_bytes());
        format!("\n{PREFIX}{}", BASE64_STANDARD_NO_PAD.encode(bytes))
    }
}

/// The intact segments of a file.
pub fn decode(file: &[u8]) -> Vec<Segment> {
    let segment = |line: &[u8]| {
        let bytes = BASE64_STANDARD_NO_PAD.decode(line.strip_prefix(PREFIX.as_bytes())?).ok()?;
        let (payload, _) = bytes.split_last_chunk().filter(|(it, sum)| short_hash(it).to_le_bytes() == **sum)?;
        postcard::from_bytes(payload).ok()
    };
    // After a power loss, a file may have zeros in place of its last write.
    file.split(|byte| matches!(byte, b'\n' | 0)).filter_map(segment).collect()
}
