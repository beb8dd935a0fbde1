//! Components that tests derive from the fixtures, and their versions.

use std::fs;

use ring::digest::{SHA256, digest};

use crate::site::fixture;

/// The length of the text of the fixture `ok`, and of a mark that replaces it.
const MARK: usize = 4;

/// The fixture `ok` with `mark` as its text instead of `done`, so that its runs show the version.
pub fn marked(mark: &str) -> Vec<u8> {
    let mut bytes = fs::read(fixture("ok")).unwrap();
    let places: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"done")).collect();
    assert_eq!((places.len(), mark.len()), (1, MARK), "the text of the fixture");
    bytes[places[0]..][..MARK].copy_from_slice(mark.as_bytes());
    bytes
}

/// Another version of a fixture that does the same, with a section that is never read.
pub fn variant(name: &str, number: u32) -> Vec<u8> {
    let section = [&[0, 6, 1, b'n'], number.to_le_bytes().as_slice()].concat();
    [fs::read(fixture(name)).unwrap(), section].concat()
}

/// A component with a handler's exports under another name.
pub fn exporting_another() -> Vec<u8> {
    let (name, other) = (b"picored:handler/guest@", b"picored:handler/quest@");
    let mut bytes = fs::read(fixture("ok")).unwrap();
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(name) {
            bytes[at..at + other.len()].copy_from_slice(other);
        }
    }
    bytes
}

/// The version of a component: its SHA-256.
pub fn version(component: &[u8]) -> String {
    digest(&SHA256, component).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
