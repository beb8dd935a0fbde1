//! Hashes a file without holding it in memory.

use std::io::{self, Read, Write};

use picored_core::types::digest::Digest;
use ring::digest::{Context, SHA256};

/// The SHA-256 of all that `from` gives, which is also written to `copy`.
pub(crate) fn sha256(mut from: impl Read, mut copy: impl Write) -> io::Result<Digest> {
    let mut context = Context::new(&SHA256);
    let mut chunk = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut chunk)?;
        if count == 0 {
            return Ok(Digest::new(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")));
        }
        context.update(&chunk[..count]);
        copy.write_all(&chunk[..count])?;
    }
}
