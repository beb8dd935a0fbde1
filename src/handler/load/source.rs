//! Locates a component's bytes, checks their header and hashes them.
//!
//! The bytes are streamed and never kept in memory: the daemon needs only their digest, and the compiler process reads
//! the content.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;

use picored_core::config::Source;
use ring::digest;

use crate::handler::LoadError;
use crate::handler::load::engine::as_array;
use crate::handler::runtime::limits::MAX_COMPONENT_BYTES;

/// The built-in handlers. `builtin` is a symlink to their build directory, because Cargo does not package files from
/// another workspace.
const BUILTIN: &[(&str, &[u8])] = &[
    ("dns-cloudflare", include_bytes!("../builtin/dns-cloudflare.wasm")),
    ("dns-desec", include_bytes!("../builtin/dns-desec.wasm")),
    ("dns-hetzner", include_bytes!("../builtin/dns-hetzner.wasm")),
    ("dns-powerdns", include_bytes!("../builtin/dns-powerdns.wasm")),
    ("dns-route53", include_bytes!("../builtin/dns-route53.wasm")),
    ("notify", include_bytes!("../builtin/notify.wasm")),
    ("on-change", include_bytes!("../builtin/on-change.wasm")),
    ("template", include_bytes!("../builtin/template.wasm")),
    ("webhook", include_bytes!("../builtin/webhook.wasm")),
];

/// The eight-byte WebAssembly header: the magic number, then version and layer.
const MAGIC: &[u8] = b"\0asm";
const MODULE: &[u8] = &[1, 0, 0, 0];
const COMPONENT: &[u8] = &[0x0d, 0, 1, 0];

/// A component's location and digest.
#[derive(Clone, Debug)]
pub(crate) struct Wasm {
    location: Location,
    /// SHA-256.
    pub(crate) digest: [u8; 32],
}

#[derive(Clone, Debug)]
enum Location {
    Builtin(&'static [u8]),
    File(PathBuf),
}

impl Wasm {
    /// Locates the component, checks its header and hashes it. Reads the whole file.
    pub(crate) fn look(source: &Source) -> Result<Self, LoadError> {
        let location = match source {
            Source::Builtin(name) => Location::Builtin(builtin(name)?),
            Source::File(path) => Location::File(path.clone()),
            Source::Oci(_) => return Err(LoadError::NotHere),
        };
        let mut wasm = Self { location, digest: [0; 32] };
        let read_error = |error| LoadError::Read { source_text: source.to_string(), error };
        let mut reader = wasm.reader().map_err(read_error)?;
        let mut head = Vec::new();
        reader.by_ref().take(8).read_to_end(&mut head).map_err(read_error)?;
        check_head(&head).map_err(|why| LoadError::NotAComponent { source_text: source.to_string(), why })?;
        let rest = io::copy(&mut reader.by_ref().take(MAX_COMPONENT_BYTES), &mut io::sink()).map_err(read_error)?;
        if head.len() as u64 + rest > MAX_COMPONENT_BYTES {
            return Err(LoadError::TooLarge { source_text: source.to_string() });
        }
        wasm.digest = reader.digest();
        Ok(wasm)
    }

    /// Returns a reader that hashes the bytes as they are read.
    pub(crate) fn reader(&self) -> io::Result<Reader> {
        let bytes: Box<dyn Read + Send> = match &self.location {
            Location::Builtin(bytes) => Box::new(*bytes),
            Location::File(path) => {
                // Check before opening, because opening a FIFO would block until it has a writer.
                if !std::fs::metadata(path)?.is_file() {
                    return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
                }
                Box::new(File::open(path)?)
            }
        };
        Ok(Reader { bytes, context: digest::Context::new(&digest::SHA256) })
    }
}

/// The bytes of a built-in handler.
pub(crate) fn builtin(name: &str) -> Result<&'static [u8], LoadError> {
    BUILTIN.iter().find(|(known, _)| *known == name).map(|(_, bytes)| *bytes).ok_or_else(|| LoadError::UnknownBuiltin {
        name: name.to_owned(),
        known: BUILTIN.iter().map(|(known, _)| *known).collect::<Vec<_>>().join(", "),
    })
}

fn check_head(head: &[u8]) -> Result<(), &'static str> {
    match head.strip_prefix(MAGIC) {
        Some(COMPONENT) => Ok(()),
        Some(MODULE) => Err("it is a core module; wrap it with `wasm-tools component new`"),
        Some(_) => Err("it uses an unsupported WebAssembly version"),
        None if head.is_empty() => Err("it is empty"),
        None => Err("it is not WebAssembly"),
    }
}

/// A reader that hashes everything it reads.
pub(crate) struct Reader {
    bytes: Box<dyn Read + Send>,
    context: digest::Context,
}

impl Reader {
    /// The digest of the bytes read so far.
    pub(crate) fn digest(self) -> [u8; 32] {
        as_array(self.context.finish())
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(buffer)?;
        self.context.update(&buffer[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_check_accepts_only_components() {
        assert_eq!(check_head(b"\0asm\x0d\0\x01\0"), Ok(()));
        assert!(check_head(b"\0asm\x01\0\0\0").unwrap_err().contains("core module"));
        assert!(check_head(b"\0asm\x63\0\0\0").unwrap_err().contains("version"));
        assert!(check_head(b"#!/bin/s").unwrap_err().contains("not WebAssembly"));
        assert!(check_head(b"\0as").unwrap_err().contains("not WebAssembly"));
        assert!(check_head(b"").unwrap_err().contains("empty"));
    }
}
