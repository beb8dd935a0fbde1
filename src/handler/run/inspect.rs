//! Reads the structure of a component or a script without running it.
//!
//! The bytes are parsed as untrusted input. Used by `picored handler inspect`.

use picored_core::config::Source;
use picored_core::types::digest::Digest;
use wasmparser::{CustomSectionReader, Encoding, KnownCustom, Parser, Payload, ProducersSectionReader};

use crate::handler::compile::error::LoadError;
use crate::handler::compile::script::{self, ENGINE};
use crate::handler::compile::source::{self, Contents};
use crate::handler::run::description::section;
use crate::handler::text::clean;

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
    /// The SHA-256 of the WebAssembly that runs, without the script or description that is appended to it.
    pub code: [u8; 32],
    /// The names of its imports, in order.
    pub imports: Vec<String>,
    /// The names of its exports, in order.
    pub exports: Vec<String>,
    /// The declared producers of the component and everything nested in it: field, name and version.
    pub producers: Vec<[String; 3]>,
    /// Its script, if it is or contains one. Imports, exports and producers are then those of the engine.
    pub script: Option<ScriptAnatomy>,
    /// The default arguments in the description of a plain program.
    pub args: Vec<String>,
}

impl Anatomy {
    /// Whether it is a plain program, and neither a script nor a component for the contract.
    pub fn is_plain(&self) -> bool {
        self.script.is_none() && !self.exports.iter().any(|export| export.starts_with("picored:"))
    }
}

/// The facts about a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptAnatomy {
    /// The size of its text in bytes.
    pub size: usize,
    /// Its text.
    pub text: String,
    /// Whether it is a script file, which runs on the engine of whichever picored loads it.
    pub uses_builtin_engine: bool,
    /// The SHA-256 of the engine.
    pub engine: [u8; 32],
}

/// Parses the component's structure. Parsing stops at the first malformed section; validation is left to the compiler.
///
/// # Errors
/// If the file is unreadable or too large, or is neither a component nor a script.
pub fn anatomy(source: &Source) -> Result<Anatomy, LoadError> {
    let Contents { wasm, script, descriptions, .. } = Contents::read(source)?;
    let args = section::parse(&descriptions).map(|described| described.args).unwrap_or_default();
    let bytes = source::read_all(source)?;
    let script = script.map(|script| ScriptAnatomy {
        size: script.text.len(),
        uses_builtin_engine: script.name.is_none(),
        engine: wasm.digest,
        text: script.text,
    });
    let digest = *Digest::of(&bytes).bytes();
    let mut anatomy = Anatomy { size: bytes.len(), digest, code: wasm.digest, script, args, ..Anatomy::default() };
    let component = if script::is_script(&bytes) { ENGINE } else { &bytes };
    let mut depth = 0_usize;
    for payload in Parser::new(0).parse_all(component) {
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
            Payload::ImportSection(section) if depth == 1 => {
                let imports = section.into_imports().map_while(Result::ok);
                let names = imports.map(|import| clean(&format!("{}#{}", import.module, import.name), MAX_NAME_BYTES));
                anatomy.imports.extend(names.take(MAX_NAMES - anatomy.imports.len()));
            }
            Payload::ExportSection(section) if depth == 1 => {
                let names = section.into_iter().map_while(Result::ok).map(|export| clean(export.name, MAX_NAME_BYTES));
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
