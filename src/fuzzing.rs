//! The entry points of the fuzzers in `tests/fuzz`. Only the fuzzers and the tests compile this.
//!
//! The first line of an input names a parser, and the rest is what a stranger has sent to it. The properties stand beside
//! their parsers, in files named `properties.rs`. They panic if they do not hold.

use crate::handler::{load, request_properties};
use crate::{apply, registry};

/// A parser's name, and a function that checks its properties and returns whether the parser accepts the input.
pub type Parser = (&'static str, fn(&[u8]) -> bool);

/// What is read of a handler before anybody has approved it.
pub const HANDLER: &[Parser] = &[
    ("file", load::properties::file),
    ("description", load::properties::description),
    ("cases", load::properties::cases),
];

/// What a running handler sends, against what the operator has granted.
pub const GRANTS: &[Parser] = &[
    ("request", request_properties::request),
    ("path", request_properties::path),
    ("shape", apply::properties::shape),
    ("apply", apply::properties::request),
];

/// What a registry answers.
pub const REGISTRY: &[Parser] = &[
    ("reference", registry::properties::reference),
    ("challenge", registry::properties::challenge),
    ("link", registry::properties::link),
    ("location", registry::properties::location),
    ("manifest", registry::properties::manifest),
    ("bundle", registry::properties::bundle),
    ("evidence", registry::properties::evidence),
];

/// Gives `input` to the parser that it names, and returns that name if the parser accepts it.
pub fn check(parsers: &[Parser], input: &[u8]) -> Option<&'static str> {
    let end = input.iter().position(|byte| *byte == b'\n')?;
    let (name, check) = parsers.iter().find(|(name, _)| name.as_bytes() == &input[..end])?;
    check(&input[end + 1..]).then_some(name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    #[test]
    fn seeds_and_findings_keep_the_properties() {
        for (fuzzer, parsers) in [("handler", HANDLER), ("grants", GRANTS), ("registry", REGISTRY)] {
            let mut accepting = BTreeSet::new();
            for entry in fs::read_dir(format!("{}/tests/fuzz/inputs/{fuzzer}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
                let path = entry.unwrap().path();
                println!("{}", path.display());
                accepting.extend(check(parsers, &fs::read(path).unwrap()));
            }

            // Most properties are about accepted input, which a fuzzer hardly finds without a seed.
            assert_eq!(accepting, parsers.iter().map(|(name, _)| *name).collect(), "each parser accepts a seed");
        }
    }
}
