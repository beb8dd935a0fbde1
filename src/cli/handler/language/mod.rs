//! A handler's project: the languages that one can be written in, and for each the files of a new project and the tool
//! that builds it. `new` writes such a project, `build` finds one.
//!
//! Files that the repository has anyway, the contract and the SDKs, are taken from where they are. Cargo packs nothing from
//! a folder with another `Cargo.toml`: hence the link to the SDK in Rust, and the names of the manifests.

/// What a handler is written in
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Language {
    Rust,
    /// JavaScript
    Js,
    Python,
    C,
}

/// A file of a new project: its place there and what is in it.
type File = (&'static str, &'static [u8]);

/// What stands for the name of a project in its files, and for two words of its README.
const NAME: &str = "notify";
const SETUP: &str = "{SETUP}";
const SOURCE: &str = "{SOURCE}";

/// Files by their place in the project and in the repository.
macro_rules! files {
    ($($to:literal: $from:literal),* $(,)?) => {
        &[$(($to, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $from)))),*]
    };
}

/// The contract, and where a project keeps it.
const WIT: &[File] = files! {
    "wit/handler.wit": "wit/handler.wit",
    "wit/deps/cli.wit": "wit/deps/cli.wit",
    "wit/deps/clocks.wit": "wit/deps/clocks.wit",
    "wit/deps/config/store.wit": "wit/deps/config/store.wit",
    "wit/deps/filesystem.wit": "wit/deps/filesystem.wit",
    "wit/deps/http.wit": "wit/deps/http.wit",
    "wit/deps/io.wit": "wit/deps/io.wit",
    "wit/deps/keyvalue/store.wit": "wit/deps/keyvalue/store.wit",
    "wit/deps/logging/logging.wit": "wit/deps/logging/logging.wit",
    "wit/deps/random.wit": "wit/deps/random.wit",
    "wit/deps/sockets.wit": "wit/deps/sockets.wit",
};

/// What every project has.
const COMMON: &[File] = files! {
    ".gitignore": "src/cli/handler/templates/common/.gitignore",
    "README.md": "src/cli/handler/templates/common/README.md",
    "cases.toml": "src/cli/handler/templates/common/cases.toml",
};

const RUST: &[File] = files! {
    "Cargo.toml": "src/cli/handler/templates/rust/manifest.toml",
    "src/lib.rs": "src/cli/handler/templates/rust/src/lib.rs",
    // The SDK reads the contract at ../../wit.
    "vendor/picored-handler/Cargo.toml": "src/cli/handler/templates/rust/sdk.toml",
    "vendor/picored-handler/src/cluster.rs": "src/cli/handler/templates/rust/sdk/cluster.rs",
    "vendor/picored-handler/src/config.rs": "src/cli/handler/templates/rust/sdk/config.rs",
    "vendor/picored-handler/src/http.rs": "src/cli/handler/templates/rust/sdk/http.rs",
    "vendor/picored-handler/src/lib.rs": "src/cli/handler/templates/rust/sdk/lib.rs",
    "vendor/picored-handler/src/log.rs": "src/cli/handler/templates/rust/sdk/log.rs",
    "vendor/picored-handler/src/name.rs": "src/cli/handler/templates/rust/sdk/name.rs",
    "vendor/picored-handler/src/record.rs": "src/cli/handler/templates/rust/sdk/record.rs",
    "vendor/picored-handler/src/rrset.rs": "src/cli/handler/templates/rust/sdk/rrset.rs",
    "vendor/picored-handler/src/write.rs": "src/cli/handler/templates/rust/sdk/write.rs",
};

const JS: &[File] = files! {
    "package.json": "src/cli/handler/templates/js/package.json",
    "handler.js": "src/cli/handler/templates/js/handler.js",
    "picored.js": "src/cli/handler/templates/js/sdk/picored.js",
};

const PYTHON: &[File] = files! {
    "pyproject.toml": "src/cli/handler/templates/python/pyproject.toml",
    "requirements.txt": "src/cli/handler/templates/python/requirements.txt",
    "handler.py": "src/cli/handler/templates/python/handler.py",
    "picored.py": "src/cli/handler/templates/python/sdk/picored.py",
};

const C: &[File] = files! {
    "Makefile": "src/cli/handler/templates/c/Makefile",
    "requirements.txt": "src/cli/handler/templates/c/requirements.txt",
    "handler.c": "src/cli/handler/templates/c/handler.c",
    "picored.c": "src/cli/handler/templates/c/sdk/picored.c",
    "picored.h": "src/cli/handler/templates/c/sdk/picored.h",
    "contract.c": "src/cli/handler/templates/c/sdk/contract.c",
    "contract.h": "src/cli/handler/templates/c/sdk/contract.h",
    "json.c": "src/cli/handler/templates/c/sdk/json.c",
    "json.h": "src/cli/handler/templates/c/sdk/json.h",
};

impl Language {
    /// In the order in which they are looked for.
    pub(super) const ALL: [Self; 4] = [Self::Rust, Self::Js, Self::Python, Self::C];

    /// The file that a project in this language is known by. It names the project, in the first line with a `name`.
    pub(super) fn manifest(self) -> &'static str {
        match self {
            Self::Rust => "Cargo.toml",
            Self::Js => "package.json",
            Self::Python => "pyproject.toml",
            Self::C => "Makefile",
        }
    }

    /// The file that an author changes.
    pub(super) fn source(self) -> &'static str {
        match self {
            Self::Rust => "src/lib.rs",
            Self::Js => "handler.js",
            Self::Python => "handler.py",
            Self::C => "handler.c",
        }
    }

    /// What installs what a project needs beside the language's own tool, typed in its folder.
    pub(super) fn setup(self) -> &'static str {
        match self {
            Self::Rust => "rustup target add wasm32-wasip2",
            Self::Js => "npm install",
            Self::Python | Self::C => "python3 -m venv .venv && .venv/bin/pip install -r requirements.txt",
        }
    }

    /// The files of a new project of that name.
    pub(super) fn files(self, name: &str) -> impl Iterator<Item = (&'static str, String)> {
        let own = match self {
            Self::Rust => RUST,
            Self::Js => JS,
            Self::Python => PYTHON,
            Self::C => C,
        };
        COMMON.iter().chain(own).chain(WIT).map(move |(path, text)| {
            let text = str::from_utf8(text).expect("the files of a project are text");
            let text = text.replace(SETUP, self.setup()).replace(SOURCE, self.source());
            (*path, text.replace(NAME, name))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// The files below a folder of the repository, by their place in it.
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
    fn a_project_has_the_whole_contract_and_the_whole_sdk() {
        let files: Vec<_> = Language::Rust.files(NAME).map(|(path, _)| path.to_owned()).collect();
        for path in below("wit").into_iter().filter(|path| !path.starts_with("wit/frozen/")) {
            assert!(files.contains(&path), "{path} is missing");
        }
        for path in below("handlers-wasm/sdk/rust/src") {
            let path = path.replace("handlers-wasm/sdk/rust", "vendor/picored-handler");
            assert!(files.contains(&path), "{path} is missing");
        }
    }

    #[test]
    fn a_name_changes_what_was_written_for_it_alone() {
        for language in Language::ALL {
            for ((path, plain), (_, named)) in language.files(NAME).zip(language.files("tell-us")) {
                assert!(![NAME, SETUP, SOURCE].iter().any(|word| named.contains(word)), "{path}");
                let is_vendored = ["wit/", "vendor/", "picored.", "contract.", "json."];
                assert!(plain == named || !is_vendored.iter().any(|start| path.starts_with(start)), "{path}");
            }
        }
    }
}
