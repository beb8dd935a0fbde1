//! The template's `serial`: a number that grows when the rest of the text changes, as a zone's SOA record needs it.

use std::hash::{DefaultHasher, Hasher};
use std::time::SystemTime;

use picored_handler::Failure;

use crate::render::{Rendered, Stopped};
use crate::storage;

const KEY: &str = "serial";

/// A serial number, and a hash of the text that was written with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Serial {
    pub(crate) number: u32,
    hash: u64,
}

impl Serial {
    /// The serial of the last successful run, or zero.
    pub(crate) fn load() -> Result<Self, Failure> {
        Ok(Self::parse(&storage::load(KEY)?).unwrap_or_default())
    }

    pub(crate) fn store(self) -> Result<(), Failure> {
        storage::store(KEY, &format!("{} {}", self.number, self.hash))
    }

    fn parse(text: &str) -> Option<Self> {
        let (number, hash) = text.split_once(' ')?;
        Some(Self { number: number.parse().ok()?, hash: hash.parse().ok()? })
    }

    /// Renders with this serial, and again with the next one if the text has changed. The next one is at least `now`,
    /// so that it still grows after the state directory was lost.
    pub(crate) fn render(
        self,
        now: u32,
        render: impl Fn(u32) -> Result<Rendered, Stopped>,
    ) -> Result<(Rendered, Self), Stopped> {
        let rendered = render(self.number)?;
        if !rendered.uses_serial || hash(&rendered.text) == self.hash {
            return Ok((rendered, self));
        }
        let number = self.number.wrapping_add(1).max(now);
        let rendered = render(number)?;
        let hash = hash(&rendered.text);
        Ok((rendered, Self { number, hash }))
    }
}

/// The Unix time in seconds, modulo 2^32 as serial numbers are.
pub(crate) fn now() -> u32 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() as u32)
}

/// If a new compiler changes this hash, the serial only grows once without need.
fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    hasher.finish()
}
