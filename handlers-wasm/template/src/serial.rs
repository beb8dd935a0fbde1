//! The template's `serial`: a number that grows when the rest of the text changes, as a zone's SOA record needs it.

use std::hash::{DefaultHasher, Hasher};
use std::time::SystemTime;

use picored_handler::Failure;
use picored_handler::bindings::wasi::keyvalue::store;

use crate::render::{Rendered, Stop};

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
        let stored = store::open("default").and_then(|bucket| bucket.get(KEY)).map_err(failure)?;
        Ok(stored.and_then(|bytes| Self::parse(str::from_utf8(&bytes).ok()?)).unwrap_or_default())
    }

    pub(crate) fn store(self) -> Result<(), Failure> {
        let text = format!("{} {}", self.number, self.hash);
        store::open("default").and_then(|bucket| bucket.set(KEY, text.as_bytes())).map_err(failure)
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
        render: impl Fn(u32) -> Result<Rendered, Stop>,
    ) -> Result<(String, Self), Stop> {
        let Rendered { text, uses_serial } = render(self.number)?;
        if !uses_serial || hash(&text) == self.hash {
            return Ok((text, self));
        }
        let number = self.number.wrapping_add(1).max(now);
        let text = render(number)?.text;
        let hash = hash(&text);
        Ok((text, Self { number, hash }))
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

fn failure(error: store::Error) -> Failure {
    Failure::Retry(format!("cannot access the stored serial: {error:?}"))
}
