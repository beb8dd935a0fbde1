//! The guest languages: for each one, the files of a new project and the command that builds it. `new` and `build` use
//! them.
//!
//! A language is a folder in `handlers-wasm/starters`, whose README documents the fields below. The build script embeds
//! these folders (`embed.rs`), so no language is named here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::builder::PossibleValue;

include!(concat!(env!("OUT_DIR"), "/languages.rs"));

/// Placeholders in a template: the project's name, the setup command, the source file, and the file that picored runs.
const NAME: &str = "notify";
const SETUP: &str = "{SETUP}";
const SOURCE: &str = "{SOURCE}";
const HANDLER: &str = "{HANDLER}";

/// A language that handlers can be written in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Language {
    pub(super) name: &'static str,
    help: &'static str,
    aliases: &'static [&'static str],
    pub(super) manifest: &'static str,
    source: &'static str,
    pub(super) setup: &'static str,
    pub(super) build: &'static [&'static str],
    script: &'static str,
    pub(super) tools: &'static [Tool],
    plain: bool,
    template: Archive,
    /// The files that replace those of the template in a DNS handler.
    dns: Archive,
    /// Finished handlers, each in a folder with the name of its job or its DNS provider.
    examples: Archive,
    sdk: Archive,
}

/// A tool that a build needs. Optional fields are empty if they are not set.
#[derive(Debug)]
pub(super) struct Tool {
    pub(super) name: &'static str,
    pub(super) install: &'static str,
    pub(super) probe: &'static [&'static str],
    pub(super) if_manifest_has: &'static str,
}

/// Text files: the path and the content of each, both terminated by NUL.
#[derive(Clone, Copy, Debug)]
struct Archive(&'static str);

impl Archive {
    fn files(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let mut parts = self.0.split_terminator('\0');
        std::iter::from_fn(move || parts.next().zip(parts.next()))
    }
}

impl Tool {
    const DEFAULT: Self = Self { name: "", install: "", probe: &[], if_manifest_has: "" };
}

impl Language {
    /// All languages, sorted by `order`.
    pub(super) const ALL: &[Self] = LANGUAGES;

    const DEFAULT: Self = Self {
        name: "",
        help: "",
        aliases: &[],
        manifest: "",
        source: "",
        setup: "",
        build: &[],
        script: "",
        tools: &[],
        plain: false,
        template: Archive(""),
        dns: Archive(""),
        examples: Archive(""),
        sdk: Archive(""),
    };

    /// The language of the project in `folder`: the first of `languages` whose manifest is there. If several languages
    /// have that manifest, the source file decides.
    pub(super) fn detect(languages: &[Self], folder: &Path) -> Option<Self> {
        let has = |file: &str| folder.join(file).is_file();
        let first = languages.iter().find(|language| has(language.manifest))?;
        let exact = languages.iter().find(|language| language.manifest == first.manifest && has(language.source));
        Some(*exact.unwrap_or(first))
    }

    /// Whether picored runs the source file itself. Such a project has no manifest and no tools.
    pub(super) fn needs_no_build(self) -> bool {
        self.build.is_empty()
    }

    /// The file that the author of the project `name` edits.
    pub(super) fn source(self, name: &str) -> String {
        self.source.replace(NAME, name)
    }

    /// The file of the project `name` that picored runs.
    pub(super) fn handler(self, name: &str) -> String {
        if self.needs_no_build() { self.source(name) } else { format!("{name}.wasm") }
    }

    /// The script that the build of the project `name` writes, if the language runs on the script engine.
    pub(super) fn bundle(self, name: &str) -> Option<String> {
        (!self.script.is_empty()).then(|| self.script.replace(NAME, name))
    }

    /// The contents of the files of a new project called `name`, by path.
    pub(super) fn files(self, name: &str) -> BTreeMap<String, String> {
        let mut files = self.filled(COMMON, name);
        files.append(&mut self.filled(self.template, name));

        let needs_contract = !self.needs_no_build() && !self.plain;
        let copied = self.sdk.files().chain(WIT.files().filter(|_| needs_contract));
        files.extend(copied.map(|(path, text)| (path.to_owned(), text.to_owned())));
        files
    }

    /// Whether the language has a template for a DNS handler.
    pub(super) const fn has_dns(self) -> bool {
        !self.dns.0.is_empty()
    }

    /// Like [`Self::files`], for a DNS handler.
    pub(super) fn dns_files(self, name: &str) -> BTreeMap<String, String> {
        let mut files = self.files(name);
        files.append(&mut self.filled(self.dns, name));
        files
    }

    /// The names of the language's finished handlers.
    pub(super) fn examples(self) -> BTreeSet<&'static str> {
        self.examples.files().filter_map(|(path, _)| path.split('/').next()).collect()
    }

    /// Whether one of the [examples](Self::examples) is a DNS handler.
    pub(super) fn is_dns_example(self, example: &str) -> bool {
        let source = format!("{example}/{}", self.source(&format!("dns-{example}")));
        self.examples.files().any(|(path, _)| path == source)
    }

    /// Like [`Self::files`], for one of the [examples](Self::examples).
    pub(super) fn example_files(self, example: &str, name: &str) -> BTreeMap<String, String> {
        let folder = format!("{example}/");
        // A name such as `restart` is also a word in the example's text, so only the file's name changes.
        let (old, new) = if self.is_dns_example(example) {
            (format!("dns-{example}"), name.to_owned())
        } else {
            (self.source(example), self.source(name))
        };

        let mut files = self.files(name);
        for (path, text) in self.examples.files() {
            if let Some(path) = path.strip_prefix(&folder) {
                files.insert(path.replace(&old, &new), text.replace(&old, &new));
            }
        }
        files
    }

    /// The files of `archive`, with the values for the project `name` in their placeholders.
    fn filled(self, archive: Archive, name: &str) -> BTreeMap<String, String> {
        let fill = |text: &str| {
            let text = text.replace(SETUP, self.setup).replace(SOURCE, self.source);
            text.replace(HANDLER, &self.handler(NAME)).replace(NAME, name)
        };
        archive.files().map(|(path, text)| (fill(path), fill(text))).collect()
    }
}

impl clap::ValueEnum for Language {
    fn value_variants<'a>() -> &'a [Self] {
        Self::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let value = PossibleValue::new(self.name).aliases(self.aliases);
        Some(if self.help.is_empty() { value } else { value.help(self.help) })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::ValueEnum;

    use super::*;

    fn project(language: &str) -> BTreeMap<String, String> {
        Language::from_str(language, false).unwrap().files("tell-us")
    }

    /// The files below a folder of the repository, with paths from its root.
    fn below(folder: &str) -> Vec<String> {
        let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
        let mut found = Vec::new();
        for entry in entries {
            let entry = entry.unwrap();
            let path = format!("{folder}/{}", entry.file_name().into_string().unwrap());
            if entry.file_type().unwrap().is_dir() { found.extend(below(&path)) } else { found.push(path) }
        }
        found
    }

    #[test]
    fn project_has_unchanged_copies_of_the_contract_and_the_sdk() {
        let files = project("rust");
        let contract = below("wit").into_iter().filter(|path| !path.starts_with("wit/frozen/"));
        for path in contract.chain(below("handlers-wasm/sdk/rust/src")) {
            let original = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(&path)).unwrap();
            let path = path.replace("handlers-wasm/sdk/rust", "vendor/picored-handler");
            assert!(files.get(path.as_str()) == Some(&original), "{path} is missing or differs");
        }
    }

    #[test]
    fn npm_projects_have_the_bundler() {
        for files in ["js", "ts"].map(project) {
            for path in below("handlers-wasm/sdk/js/bundler") {
                assert!(files.contains_key(&path.replace("handlers-wasm/sdk/js/", "")), "{path} is missing");
            }
        }
    }

    #[test]
    fn projects_keep_their_released_layout() {
        for (language, own) in [
            ("script", "tell-us.js"),
            ("rust", "Cargo.toml SDK.md src/lib.rs vendor/picored-handler/Cargo.toml"),
            ("js", "handler.js jsconfig.json package.json types/contract.d.ts types/globals.d.ts types/picored.d.ts"),
            (
                "python",
                "SDK.md handler.py picored.py picored_asyncio.py picored_http.py picored_packages.py picored_socket.py \
                 picored_ssl.py picored_stdlib.py pyproject.toml requirements.txt sitecustomize.py",
            ),
            ("c", "Makefile SDK.md contract.c contract.h handler.c json.c json.h picored.c picored.h requirements.txt"),
        ] {
            let mut expected: Vec<_> = own.split(' ').chain([".gitignore", "README.md", "cases.toml"]).collect();
            expected.sort_unstable();
            let copies = ["wit/", "vendor/picored-handler/src/", "bundler/"];
            let is_copy = |path: &str| copies.iter().any(|folder| path.starts_with(folder));
            let found: Vec<_> = project(language).into_keys().filter(|path| !is_copy(path)).collect();
            assert_eq!(found, expected, "{language}");
        }
    }

    #[test]
    fn metadata_of_every_language_is_complete() {
        for language in Language::ALL {
            let (name, files) = (language.name, project(language.name));
            assert!(files.contains_key(&language.source("tell-us")), "{name}");
            if language.needs_no_build() {
                continue;
            }
            assert!(files.contains_key(language.manifest), "{name}");
            assert!(!language.setup.is_empty(), "{name} has no setup");
            let program = language.build[0];
            assert!(
                ["sh", "picored"].contains(&program) || language.tools.iter().any(|tool| tool.name == program),
                "{name}"
            );
        }
    }

    #[test]
    fn name_replaces_placeholders_only_in_the_template() {
        for language in Language::ALL {
            let files = language.files("tell-us");
            for (path, text) in language.sdk.files() {
                assert!(files[path] == text, "{path} differs");
            }
            for (path, _) in COMMON.files().chain(language.template.files()) {
                let text = &files[&path.replace(NAME, "tell-us")];
                assert!(![NAME, SETUP, SOURCE, HANDLER].iter().any(|word| text.contains(word)), "{path}");
            }
        }
    }

    #[test]
    fn source_file_decides_between_languages_with_one_manifest() {
        let language = |name, manifest, source| Language { name, manifest, source, ..Language::DEFAULT };
        let languages = [language("a", "one", "a.x"), language("b", "one", "b.x"), language("c", "two", "c.x")];
        let folder = tempfile::tempdir().unwrap();
        for (added, expected) in [("c.x", None), ("two", Some("c")), ("one", Some("a")), ("b.x", Some("b"))] {
            fs::write(folder.path().join(added), "").unwrap();
            assert_eq!(Language::detect(&languages, folder.path()).map(|it| it.name), expected, "with {added}");
        }
    }
}
