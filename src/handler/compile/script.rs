//! Scripts: JavaScript that a script engine runs. The engine is an ordinary component that also exports `load`.
//!
//! A script is either a text file, for the engine in this binary, or the last section of a component, which then brings
//! its own engine. This module recognizes the text. `source` reads the files, and `run::script` passes the text
//! to each new instance.

use std::path::Path;

use picored_core::config::Source;
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

use crate::handler::compile::source::custom_section;
use crate::handler::text::clean;
use crate::sys::small_file;

/// The built-in engine. Its pages are not read until a script is used.
pub(crate) static ENGINE: &[u8] = include_bytes!("../builtin/script-engine.wasm");
/// The start of the custom section with a script: the length of its name, and the name. The script's name, a NUL and
/// its text follow.
pub(crate) const SECTION: &[u8] = b"\x0epicored:script";

/// The maximum size of a script. Each run parses it, within the run's CPU time and memory.
pub(crate) const MAX_SCRIPT_BYTES: usize = 16 << 20;
const MAX_NAME_BYTES: usize = 255;

/// Programs that the `#!` line of a JavaScript file may name.
const INTERPRETERS: [&str; 8] = ["bun", "deno", "js", "node", "nodejs", "picored", "qjs", "zx"];

/// Why a file that is not WebAssembly is not a script either.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAScript {
    /// It has nothing but white space.
    #[error("it is empty")]
    Empty,
    /// It starts with a control character.
    #[error("it is not WebAssembly, and not text")]
    Binary,
    /// It is text in another encoding.
    #[error("{}", small_file::NotUtf8 { line: *.line })]
    Encoding {
        /// The first line with an invalid byte.
        line: usize,
    },
    /// Its `#!` line names the interpreter of another language.
    #[error("it is not WebAssembly or JavaScript, but a program for {0}; to run a program, define an [action]")]
    Interpreter(String),
    /// Its extension is that of a language that must be compiled.
    #[error(
        "it is {language} source, which must be built first: put it into a project from `picored handler new --lang \
         {template}`, and name the result of `picored handler build`"
    )]
    Language {
        /// The language.
        language: &'static str,
        /// Its name for `picored handler new`.
        template: &'static str,
    },
    /// It exceeds the size limit.
    #[error("a script may have at most {} MiB", MAX_SCRIPT_BYTES >> 20)]
    TooLarge,
}

/// Whether a file with these bytes is a script for the built-in engine. A component is not, even if it contains one.
pub fn is_script(bytes: &[u8]) -> bool {
    decode(bytes).is_ok()
}

/// The text of a script file, without a byte order mark.
pub(crate) fn decode(bytes: &[u8]) -> Result<&str, NotAScript> {
    let text = small_file::without_bom(bytes);
    if text.first().is_some_and(|first| first.is_ascii_control() && !first.is_ascii_whitespace()) {
        return Err(NotAScript::Binary);
    }
    if bytes.len() > MAX_SCRIPT_BYTES {
        return Err(NotAScript::TooLarge);
    }

    let text = small_file::decode(text).map_err(|error| NotAScript::Encoding { line: error.line })?;
    match interpreter(text) {
        Some(program) if !INTERPRETERS.contains(&program) => {
            Err(NotAScript::Interpreter(clean(program, MAX_NAME_BYTES)))
        }
        _ if text.trim().is_empty() => Err(NotAScript::Empty),
        _ => Ok(text),
    }
}

/// The program that a `#!` line names, directly or through `env`.
fn interpreter(text: &str) -> Option<&str> {
    let words = text.strip_prefix("#!")?.lines().next()?.split_whitespace();
    let programs = words.filter(|word| !word.starts_with('-') && !word.contains('='));
    programs.filter_map(|path| path.rsplit('/').next()).find(|program| *program != "env")
}

/// Refuses the source file of a compiled language, which would otherwise fail with a puzzling syntax error.
pub(crate) fn check_extension(source: &Source) -> Result<(), NotAScript> {
    let Source::File(path) = source else { return Ok(()) };
    let (language, template) = match path.extension().and_then(|extension| extension.to_str()) {
        Some("ts" | "mts" | "cts" | "tsx") => ("TypeScript", "ts"),
        Some("py") => ("Python", "python"),
        Some("go") => ("Go", "go"),
        Some("rs") => ("Rust", "rust"),
        Some("c") => ("C", "c"),
        Some("cc" | "cpp") => ("C++", "cpp"),
        Some("zig") => ("Zig", "zig"),
        _ => return Ok(()),
    };
    Err(NotAScript::Language { language, template })
}

/// The name of a script file in error messages. `origin` is where the operator has it; if that is no file, or a copy
/// that is named by its digest, the handler's name stands in.
pub(crate) fn name(origin: &Source, handler: &HandlerName) -> String {
    let is_copy = |path: &Path| path.file_stem().is_some_and(|stem| stem.to_string_lossy().parse::<Digest>().is_ok());
    let file = match origin {
        Source::File(path) if !is_copy(path) => path.file_name(),
        _ => None,
    };
    file.map_or_else(|| format!("{handler}.js"), |file| clean(&file.to_string_lossy(), MAX_NAME_BYTES))
}

/// Makes a component of the built-in engine and a script. It keeps that engine under later releases of picored.
///
/// # Errors
/// If `script` is not a script.
pub fn pack(name: &str, script: &[u8]) -> Result<Vec<u8>, NotAScript> {
    let content = [SECTION, clean(name, MAX_NAME_BYTES).as_bytes(), b"\0", decode(script)?.as_bytes()].concat();
    Ok([ENGINE, &custom_section(&content)].concat())
}

/// The size up to which the payload of a script section is read. A longer one fails in [`unpack`].
pub(crate) const MAX_PAYLOAD_BYTES: usize = MAX_SCRIPT_BYTES + 2 * MAX_NAME_BYTES;

/// The name and the text in the payload of a script section.
pub(crate) fn unpack(payload: &[u8]) -> Result<(String, &str), NotAScript> {
    let end = payload.iter().take(MAX_PAYLOAD_BYTES - MAX_SCRIPT_BYTES - 1).position(|byte| *byte == 0);
    let (name, text) = payload.split_at(end.ok_or(NotAScript::Binary)?);
    Ok((clean(&String::from_utf8_lossy(name), MAX_NAME_BYTES), decode(&text[1..])?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn javascript_is_accepted_as_editors_save_it() {
        for text in
            ["f()", "\tf()\r\n", "#!/usr/bin/env node\nf()", "#!/usr/bin/env -S A=1 deno run\r\nf()", "'\x1b é'"]
        {
            assert_eq!(decode(text.as_bytes()), Ok(text));
            assert_eq!(decode(format!("\u{feff}{text}").as_bytes()), Ok(text));
        }
    }

    #[test]
    fn other_files_are_told_apart() {
        let interpreter = |program: &str| NotAScript::Interpreter(program.to_owned());
        for (bytes, expected) in [
            (&b""[..], NotAScript::Empty),
            (b"\xef\xbb\xbf \r\n", NotAScript::Empty),
            (b"\0asm\x0d\0\x01\0", NotAScript::Binary),
            (b"\x7fELF\x02", NotAScript::Binary),
            (b"\x1f\x8b\x08", NotAScript::Binary),
            (b"PK\x03\x04\0", NotAScript::Encoding { line: 1 }),
            (b"\xff\xfef\0", NotAScript::Encoding { line: 1 }),
            (b"\xfe\xff\0f", NotAScript::Encoding { line: 1 }),
            (b"f\0(\0)\0", NotAScript::Encoding { line: 1 }),
            (b"f()\n// caf\xe9\n", NotAScript::Encoding { line: 2 }),
            (b"#!/bin/sh\necho", interpreter("sh")),
            (b"#! /usr/bin/env python3\n", interpreter("python3")),
            (&vec![b';'; MAX_SCRIPT_BYTES + 1], NotAScript::TooLarge),
        ] {
            assert_eq!(decode(bytes), Err(expected));
            assert!(!is_script(bytes));
        }
    }

    #[test]
    fn script_is_named_after_the_operators_file() {
        let (handler, copy) = (HandlerName::new("alert").unwrap(), format!("/state/{}.wasm", Digest::new([7; 32])));
        for (path, expected) in [("/etc/hook.js", "hook.js"), ("a\nb", "a\\nb"), (&copy, "alert.js")] {
            assert_eq!(name(&Source::File(path.into()), &handler), expected);
        }
    }
}
