//! Inspects a component without granting it anything: its structure and its self-description.
//!
//! The bytes are parsed as untrusted input. `describe` runs as it would in the daemon: compiled in a separate process
//! with the usual limits, and with no permissions. Used by `picored handler inspect`.

use std::io::Read;

use picored_core::config::{Handler, Source};
use ring::digest;
use wasmparser::{CustomSectionReader, Encoding, KnownCustom, Parser, Payload, ProducersSectionReader};

use crate::handler::load::source::Wasm;
use crate::handler::runtime::limits::MAX_COMPONENT_BYTES;
use crate::handler::runtime::text::clean;
use crate::handler::{Description, Host, LoadError};

/// The maximum number of imports, exports or producers shown.
const MAX_NAMES: usize = 256;
/// Names are truncated to about this many bytes.
const MAX_NAME_BYTES: usize = 256;

/// The facts that can be read from a component without running it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Anatomy {
    /// Its size in bytes.
    pub size: usize,
    /// Its SHA-256.
    pub digest: [u8; 32],
    /// The names of its imports, in order.
    pub imports: Vec<String>,
    /// The names of its exports, in order.
    pub exports: Vec<String>,
    /// The declared producers of the component and everything nested in it: field, name and version.
    pub producers: Vec<[String; 3]>,
}

/// Parses the component's structure. Parsing stops at the first malformed section; validation is left to the compiler.
///
/// # Errors
/// If the file is unreadable or too large, or does not start with a component header.
pub fn anatomy(source: &Source) -> Result<Anatomy, LoadError> {
    let wasm = Wasm::look(source)?;
    let read_error = |error| LoadError::Read { source_text: source.to_string(), error };
    let mut reader = wasm.reader().map_err(read_error)?.take(MAX_COMPONENT_BYTES);
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).map_err(read_error)?;
    let digest = crate::handler::load::engine::as_array(digest::digest(&digest::SHA256, &bytes));
    let mut anatomy = Anatomy { size: bytes.len(), digest, ..Anatomy::default() };
    let mut depth = 0_usize;
    for payload in Parser::new(0).parse_all(&bytes) {
        let Ok(payload) = payload else { break };
        match payload {
            Payload::Version { encoding: Encoding::Component | Encoding::Module, .. } => depth += 1,
            Payload::End(_) => depth = depth.saturating_sub(1),
            Payload::ComponentImportSection(section) if depth == 1 => {
                let names =
                    section.into_iter().map_while(Result::ok).map(|import| clean(import.name.name, MAX_NAME_BYTES));
                anatomy.imports.extend(names.take(MAX_NAMES - anatomy.imports.len()));
            }
            Payload::ComponentExportSection(section) if depth == 1 => {
                let names =
                    section.into_iter().map_while(Result::ok).map(|export| clean(export.name.name, MAX_NAME_BYTES));
                anatomy.exports.extend(names.take(MAX_NAMES - anatomy.exports.len()));
            }
            Payload::CustomSection(section) => producers(&section, &mut anatomy.producers),
            _ => {}
        }
    }
    Ok(anatomy)
}

/// Adds the entries of a `producers` section, skipping duplicates.
fn producers(section: &CustomSectionReader<'_>, found: &mut Vec<[String; 3]>) {
    let KnownCustom::Producers(fields) = section.as_known() else { return };
    let fields: ProducersSectionReader<'_> = fields;
    for field in fields.into_iter().map_while(Result::ok) {
        for value in field.values.into_iter().map_while(Result::ok) {
            let producer = [field.name, value.name, value.version].map(|text| clean(text, MAX_NAME_BYTES));
            if found.len() < MAX_NAMES && !found.contains(&producer) {
                found.push(producer);
            }
        }
    }
}

impl Host {
    /// Loads the handler as the daemon would and returns its self-description.
    ///
    /// # Errors
    /// If the daemon would refuse to load it.
    pub async fn describe(&self, handler: &Handler) -> Result<Description, LoadError> {
        Ok(self.load(handler).await?.description().clone())
    }
}
