//! Components that tests derive from the fixtures, and their versions.

use std::fs;

use picored_core::types::digest::Digest;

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
    Digest::of(component).to_string()
}

/// The fields of a plain program that prints its last argument, in WebAssembly's text format. It is an interpreter whose
/// scripts consist of calls.
pub const ECHO_ARGUMENT: &str = r#"
    (import "wasi_snapshot_preview1" "args_sizes_get" (func $sizes (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start")
        (drop (call $sizes (i32.const 0) (i32.const 4)))
        (drop (call $args (i32.const 100) (i32.const 1000)))
        (i32.store (i32.const 8) (i32.load offset=96 (i32.shl (i32.load (i32.const 0)) (i32.const 2))))
        (i32.store (i32.const 12) (i32.sub (i32.add (i32.const 999) (i32.load (i32.const 4))) (i32.load (i32.const 8))))
        (drop (call $write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 16))))
"#;
