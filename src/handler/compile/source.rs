//! Reads a handler's source in one pass: checks what it is, hashes it, and finds its script or its description.
//!
//! WebAssembly is streamed and never kept in memory: the daemon needs only its digest, and the compiler process reads
//! the content.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Take};
use std::path::PathBuf;
use std::sync::OnceLock;

use picored_core::config::Source;
use picored_core::types::digest::Digest;
use ring::digest;
use wasmparser::Encoding;

use crate::handler::compile::engine::as_array;
use crate::handler::compile::error::LoadError;
use crate::handler::compile::script::{self, MAX_PAYLOAD_BYTES, MAX_SCRIPT_BYTES};
use crate::handler::limits::MAX_COMPONENT_BYTES;

// `BUILTIN`: the name and the bytes of each built-in handler. The build script lists them.
include!(concat!(env!("OUT_DIR"), "/builtin.rs"));

/// The start of the custom section with a description: the length of its name, and the name. The JSON follows.
pub(crate) const DESCRIPTION_SECTION: &[u8] = b"\x13picored:description";
/// The maximum size of that JSON.
pub(crate) const MAX_JSON_BYTES: usize = 64 << 10;

/// The eight-byte WebAssembly header: the magic number, then version and layer.
const MAGIC: &[u8] = b"\0asm";
const MODULE: &[u8] = &[1, 0, 0, 0];
const COMPONENT: &[u8] = &[0x0d, 0, 1, 0];
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + COMPONENT.len();
/// The id of a custom section.
pub(crate) const CUSTOM: u8 = 0;

/// The search for a script or a description gives up after this many top-level sections. Real components have a few hundred.
const MAX_SECTIONS: usize = 1 << 16;

/// What a source holds.
pub(crate) struct Contents {
    /// The SHA-256 of the whole file, which identifies the handler's version.
    pub(crate) digest: [u8; 32],
    /// The component to compile: the file without a script or a description at its end.
    pub(crate) wasm: Wasm,
    pub(crate) script: Option<ScriptText>,
    /// The payloads of the sections that describe a plain program.
    pub(crate) descriptions: Vec<Vec<u8>>,
}

/// A script as it was read.
pub(crate) struct ScriptText {
    /// Its name, if it is part of a component. A script file is named by its path.
    pub(crate) name: Option<String>,
    pub(crate) text: String,
}

/// The location and digest of a component or module.
#[derive(Clone, Debug)]
pub(crate) struct Wasm {
    location: Location,
    pub(crate) encoding: Encoding,
    /// The component is this many bytes from the start of its location.
    pub(crate) length: u64,
    /// SHA-256.
    pub(crate) digest: [u8; 32],
}

#[derive(Clone, Debug)]
enum Location {
    Builtin(&'static [u8]),
    File(PathBuf),
}

impl Contents {
    /// Reads the whole source.
    pub(crate) fn read(source: &Source) -> Result<Self, LoadError> {
        let source_text = || source.to_string();
        let read_error = |error| LoadError::Read { source_text: source_text(), error };
        let location = Location::of(source)?;
        let mut reader = location.open(MAX_COMPONENT_BYTES + 1).map_err(read_error)?;
        let mut head = read_up_to(&mut reader, HEADER_BYTES).map_err(read_error)?;
        let Some(version) = head.strip_prefix(MAGIC) else {
            reader.by_ref().take(MAX_SCRIPT_BYTES as u64).read_to_end(&mut head).map_err(read_error)?;
            let text = script::check_extension(source).and_then(|()| script::decode(&head));
            let text = text.map_err(|why| LoadError::Unrecognized { source_text: source_text(), why })?.to_owned();
            let script = Some(ScriptText { name: None, text });
            return Ok(Self {
                digest: reader.digest(),
                wasm: Wasm::builtin_engine(),
                script,
                descriptions: Vec::new(),
            });
        };
        let encoding = encoding(version).map_err(|why| LoadError::NotAComponent { source_text: source_text(), why })?;
        let OwnSections { script, descriptions, before_description } =
            find_sections(&mut reader).map_err(read_error)?;
        let section = script.filter(|_| encoding == Encoding::Component);
        io::copy(&mut reader, &mut io::sink()).map_err(read_error)?;
        if reader.seen.length > MAX_COMPONENT_BYTES {
            return Err(LoadError::TooLarge { source_text: source_text() });
        }
        let whole = Wasm::new(location.clone(), encoding, reader.seen);
        let Some((before, payload)) = section else {
            // All scripts for one interpreter share its compiled code.
            let digest = whole.digest;
            let wasm = before_description.map_or(whole, |before| Wasm::new(location, encoding, before));
            return Ok(Self { digest, wasm, script: None, descriptions });
        };
        let (name, text) = script::unpack(&payload).map_err(|why| LoadError::Script {
            source_text: source_text(),
            why: format!("its script section is invalid: {why}"),
        })?;
        let script = Some(ScriptText { name: Some(name), text: text.to_owned() });
        Ok(Self { digest: whole.digest, wasm: Wasm::new(location, encoding, before), script, descriptions })
    }
}

impl Wasm {
    fn new(location: Location, encoding: Encoding, Seen { length, context }: Seen) -> Self {
        Self { location, encoding, length, digest: as_array(context.finish()) }
    }

    fn builtin_engine() -> Self {
        static DIGEST: OnceLock<[u8; 32]> = OnceLock::new();
        let digest = *DIGEST.get_or_init(|| *Digest::of(script::ENGINE).bytes());
        Self {
            location: Location::Builtin(script::ENGINE),
            encoding: Encoding::Component,
            length: script::ENGINE.len() as u64,
            digest,
        }
    }

    /// Returns a reader that hashes the bytes as they are read.
    pub(crate) fn reader(&self) -> io::Result<Reader> {
        self.location.open(self.length)
    }
}

impl Location {
    fn of(source: &Source) -> Result<Self, LoadError> {
        match source {
            Source::Builtin(name) => builtin(name).map(Self::Builtin),
            Source::File(path) => Ok(Self::File(path.clone())),
            Source::Oci(_) => Err(LoadError::NotHere),
        }
    }

    /// Returns a reader of at most `limit` bytes.
    fn open(&self, limit: u64) -> io::Result<Reader> {
        let bytes: Box<dyn Read + Send> = match self {
            Self::Builtin(bytes) => Box::new(*bytes),
            Self::File(path) => {
                // Check before opening, because opening a FIFO would block until it has a writer.
                if !std::fs::metadata(path)?.is_file() {
                    return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
                }
                Box::new(File::open(path)?)
            }
        };
        let seen = Seen { length: 0, context: digest::Context::new(&digest::SHA256) };
        Ok(Reader { bytes: BufReader::new(bytes.take(limit)), seen })
    }
}

/// All bytes of a source, for the command line. The daemon never holds them.
pub(crate) fn read_all(source: &Source) -> Result<Vec<u8>, LoadError> {
    let bytes = Location::of(source)?.open(MAX_COMPONENT_BYTES).and_then(|reader| read_up_to(reader, usize::MAX));
    bytes.map_err(|error| LoadError::Read { source_text: source.to_string(), error })
}

/// The bytes of a built-in handler.
pub(crate) fn builtin(name: &str) -> Result<&'static [u8], LoadError> {
    BUILTIN.iter().find(|(known, _)| *known == name).map(|(_, bytes)| *bytes).ok_or_else(|| LoadError::UnknownBuiltin {
        name: name.to_owned(),
        known: BUILTIN.iter().map(|(known, _)| *known).collect::<Vec<_>>().join(", "),
    })
}

fn encoding(version: &[u8]) -> Result<Encoding, &'static str> {
    match version {
        COMPONENT => Ok(Encoding::Component),
        MODULE => Ok(Encoding::Module),
        _ => Err("it uses an unsupported WebAssembly version"),
    }
}

/// The payloads of picored's own sections at the top level.
#[derive(Default)]
struct OwnSections {
    /// The last section if it holds a script, with what came before it.
    script: Option<(Seen, Vec<u8>)>,
    descriptions: Vec<Vec<u8>>,
    /// What came before the last section, if that is a description.
    before_description: Option<Seen>,
}

/// Walks the top-level sections. Malformed input ends the walk, and is left for the compiler to refuse.
fn find_sections(reader: &mut Reader) -> io::Result<OwnSections> {
    let mut found = OwnSections::default();
    for _ in 0..MAX_SECTIONS {
        let before = reader.seen.clone();
        let Some((id, size)) = section_header(reader)? else { break };
        let mut content = reader.by_ref().take(size);
        // The length of a custom section's name, and the name.
        let mut name = read_up_to(&mut content, usize::from(id == CUSTOM))?;
        name.extend(read_up_to(&mut content, name.first().map_or(0, |length| usize::from(*length)))?);
        let payload = (name == script::SECTION).then(|| read_up_to(&mut content, MAX_PAYLOAD_BYTES)).transpose()?;
        // A second one is enough to refuse the program.
        if name == DESCRIPTION_SECTION && found.descriptions.len() < 2 {
            found.descriptions.push(read_up_to(&mut content, MAX_JSON_BYTES + 1)?);
        }
        io::copy(&mut content, &mut io::sink())?;
        if content.limit() == 0 && reader.bytes.fill_buf()?.is_empty() {
            found.before_description = (name == DESCRIPTION_SECTION).then(|| before.clone());
            found.script = payload.map(|payload| (before, payload));
            break;
        }
    }
    Ok(found)
}

/// A custom section with this content, which starts with its name.
pub(crate) fn custom_section(content: &[u8]) -> Vec<u8> {
    let (mut section, mut size) = (vec![CUSTOM], content.len());
    // The size is in LEB128.
    while size >= 0x80 {
        section.push(size as u8 | 0x80);
        size >>= 7;
    }
    section.push(size as u8);
    section.extend(content);
    section
}

/// The id of the next section, and its size, which is a 32-bit number in LEB128.
fn section_header(reader: &mut Reader) -> io::Result<Option<(u8, u64)>> {
    let mut next = || read_up_to(&mut *reader, 1).map(|byte| byte.first().copied());
    let Some(id) = next()? else { return Ok(None) };
    let mut size = 0;
    for shift in (0..u32::BITS).step_by(7) {
        let Some(byte) = next()? else { break };
        size |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(Some((id, size)));
        }
    }
    Ok(None)
}

fn read_up_to(reader: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(limit as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A reader that hashes everything it reads.
pub(crate) struct Reader {
    bytes: BufReader<Take<Box<dyn Read + Send>>>,
    seen: Seen,
}

/// The number and the running hash of the bytes read so far.
#[derive(Clone)]
struct Seen {
    length: u64,
    context: digest::Context,
}

impl Reader {
    /// The digest of the bytes read so far.
    pub(crate) fn digest(self) -> [u8; 32] {
        as_array(self.seen.context.finish())
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(buffer)?;
        self.seen.length += count as u64;
        self.seen.context.update(&buffer[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Contents, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let contents = Contents::read(&Source::File(file.path().to_owned())).map_err(|error| error.to_string())?;
        assert_eq!(contents.digest, *Digest::of(bytes).bytes(), "the version is the digest of the whole file");
        Ok(contents)
    }

    #[test]
    fn header_check_accepts_only_components_and_modules() {
        assert_eq!(read(b"\0asm\x01\0\0\0").unwrap().wasm.encoding, Encoding::Module);
        assert!(read(b"\0asm\x0d\0\x01\0").is_ok());
        for (head, words) in [
            (&b"\0asm\x63\0\0\0"[..], "version"),
            (b"#!/bin/sh", "not WebAssembly"),
            (b"\0as", "not WebAssembly"),
            (b"", "empty"),
        ] {
            assert!(read(head).err().unwrap().contains(words), "{words}");
        }
    }

    #[test]
    fn script_file_and_packed_script_have_the_same_engine() {
        // Sizes around the steps of LEB128, and the limit.
        for size in [1, 107, 108, 109, 20_000, MAX_SCRIPT_BYTES] {
            let text = ";".repeat(size);
            let packed = script::pack("a.js", text.as_bytes()).unwrap();
            for (bytes, name) in [(text.as_bytes(), None), (packed.as_slice(), Some("a.js"))] {
                let Contents { wasm, script, .. } = read(bytes).unwrap();
                assert_eq!(
                    (wasm.digest, wasm.length),
                    (*Digest::of(script::ENGINE).bytes(), script::ENGINE.len() as u64)
                );
                let script = script.unwrap();
                assert!(script.name.as_deref() == name && script.text == text, "{size} bytes");
            }
        }
    }

    #[test]
    fn only_a_complete_last_section_is_a_script() {
        let packed = script::pack("a.js", b"f()").unwrap();
        let followed = [packed.as_slice(), &[0, 2, 1, b'n']].concat();
        for bytes in [&packed[..packed.len() - 1], followed.as_slice(), script::ENGINE] {
            let contents = read(bytes).unwrap();
            assert!(contents.script.is_none() && contents.wasm.digest == contents.digest);
        }
    }

    #[test]
    fn oversized_or_malformed_scripts_are_refused() {
        assert!(read(&vec![b';'; MAX_SCRIPT_BYTES + 1]).err().unwrap().contains("at most 16 MiB"));
        let unnamed = [MAGIC, COMPONENT, &[0, 18], script::SECTION, b"f()"].concat();
        assert!(read(&unnamed).err().unwrap().contains("its script section is invalid"));
    }
}
