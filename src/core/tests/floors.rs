//! Checks the layers of the code: no module imports one of a higher layer, and modules of one layer do not import each
//! other. ARCHITECTURE.md shows the same layers. A module that is not listed here fails the test: add it to its layer.
#![expect(clippy::disallowed_methods, clippy::unwrap_used, reason = "a test of the sources reads the sources")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The layers from the bottom up. A module may import modules of lower layers. Modules of its own layer are only
/// allowed if `together` is set.
struct Layers {
    root: &'static str,
    layers: &'static [Layer],
}

struct Layer {
    name: &'static str,
    together: bool,
    modules: &'static [&'static str],
}

const CORE: Layers = Layers {
    root: "",
    layers: &[
        Layer {
            name: "values",
            together: true,
            modules: &[
                "ask",
                "broadcast",
                "claim",
                "config",
                "defences",
                "digest",
                "envelope",
                "event",
                "foreign",
                "identity",
                "letter",
                "lock",
                "message",
                "name",
                "policy",
                "receipt",
                "restart",
                "record",
                "route",
                "snapshot",
                "stale",
                "status",
                "time",
                "vote",
                "wire",
            ],
        },
        Layer {
            name: "machines",
            together: false,
            modules: &[
                "agreement",
                "contacts",
                "governor",
                "health",
                "lead",
                "ledger",
                "membership",
                "plan",
                "reload",
                "versions",
                "view",
            ],
        },
        Layer { name: "node", together: false, modules: &["node"] },
    ],
};

const SHELL: Layers = Layers {
    root: "..",
    layers: &[
        Layer {
            name: "base",
            together: false,
            modules: &["accept", "children", "journal", "small_file", "stamp", "uptime"],
        },
        Layer {
            name: "services",
            together: false,
            modules: &[
                "check_history",
                "config_file",
                "dial",
                "events",
                "http",
                "log",
                "memory",
                "oom",
                "service",
                "signals",
                "status",
                "tls",
            ],
        },
        Layer { name: "metrics", together: false, modules: &["metrics"] },
        Layer {
            name: "shells",
            together: false,
            modules: &["admin", "check", "handler", "net", "notices", "registry", "store"],
        },
        Layer { name: "answers", together: false, modules: &["doubts", "site"] },
        Layer { name: "web", together: false, modules: &["web"] },
        Layer { name: "driver", together: false, modules: &["driver"] },
        Layer { name: "daemon", together: false, modules: &["daemon"] },
        Layer { name: "demo", together: false, modules: &["demo"] },
        Layer { name: "cli", together: false, modules: &["cli"] },
    ],
};

fn sources(path: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// The modules that a source file names after `crate::`.
fn imports(text: &str) -> BTreeSet<&str> {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| line.split("crate::").skip(1))
        .map(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default())
        .filter(|word| !word.is_empty())
        .collect()
}

fn check(code: &Layers) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(code.root);
    let place = |module: &str| code.layers.iter().position(|layer| layer.modules.contains(&module));
    let mut wrong = Vec::new();
    let mut seen = BTreeSet::new();
    for entry in std::fs::read_dir(&root).unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let is_module = path.is_dir() || path.extension().is_some_and(|extension| extension == "rs");
        // Other packages, tests and stored messages.
        if !is_module || ["core", "sim", "lib", "main", "tests", "seeds", "golden", "target"].contains(&module.as_str())
        {
            continue;
        }
        let Some(layer) = place(&module) else {
            wrong.push(format!("{module}: is in no layer of this test"));
            continue;
        };
        seen.insert(module.clone());
        let mut files = Vec::new();
        if path.is_dir() {
            sources(&path, &mut files);
        } else {
            files.push(path);
        }
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            for import in imports(&text).into_iter().filter(|import| *import != module) {
                let Some(other) = place(import) else { continue };
                let may = other < layer || (other == layer && code.layers[layer].together);
                if !may {
                    let (here, there) = (code.layers[layer].name, code.layers[other].name);
                    wrong.push(format!("{} ({here}) imports {import} ({there})", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(seen.len() >= 8, "the sources were found: {seen:?}");
}

#[test]
fn the_core_keeps_its_layers() {
    check(&CORE);
}

#[test]
fn no_owner_names_another_one_or_the_node() {
    const OWNERS: [&str; 5] = ["Peers", "Cluster", "Election", "Publisher", "Dispatcher"];
    for owner in OWNERS.into_iter().chain(["Known"]) {
        let others = OWNERS.into_iter().chain(["Node"]).filter(|other| *other != owner);
        let mut barred = vec!["impl Node ".to_owned(), "wiring::".to_owned()];
        barred.extend(["Election", "Publisher", "Dispatcher"].contains(&owner).then(|| "&mut Known".to_owned()));
        let mut files = Vec::new();
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("node").join(owner.to_lowercase()), &mut files);
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            let paths = ["node::", "super::"].into_iter().flat_map(|start| text.split(start).skip(1));
            let paths = paths.filter_map(|rest| rest.split([';', '(', '`']).next());
            let mut names = paths.flat_map(|path| path.split(|c: char| !c.is_alphanumeric()));
            let named = names.find(|name| others.clone().any(|other| other.eq_ignore_ascii_case(name)));
            assert_eq!(named, None, "{}", file.display());
            assert_eq!(barred.iter().find(|it| text.contains(*it)), None, "{}", file.display());
        }
    }
}

#[test]
fn the_shell_keeps_its_layers() {
    check(&SHELL);
}

#[test]
fn the_test_sees_imports() {
    let text = "use crate::view::View;\n// crate::ledger\nlet x = crate::plan::revision(&[]);";
    assert_eq!(imports(text), BTreeSet::from(["plan", "view"]));
}
