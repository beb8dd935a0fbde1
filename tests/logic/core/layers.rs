//! Checks the layers of the code: no module imports one of a higher layer, and modules of one layer do not import each
//! other. A module that is not listed here fails the test: add it to its layer.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const CORE_ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../src/core");

/// One layer. Its modules may import each other only if `together` is set.
struct Layer {
    name: &'static str,
    together: bool,
    /// Module paths, separated by spaces. A submodule belongs to the longest listed path that contains it.
    modules: &'static str,
}

const fn together(name: &'static str, modules: &'static str) -> Layer {
    Layer { name, together: true, modules }
}

const fn separate(name: &'static str, modules: &'static str) -> Layer {
    Layer { name, together: false, modules }
}

/// The folders of the core, from the bottom up.
const CORE: &[Layer] = &[
    separate("test support", "seeds"),
    separate("types", "types"),
    together("config", "config permissions"),
    separate("protocol", "protocol"),
    separate("failure detection and versions", "membership lifecycle"),
    separate("cluster", "cluster"),
    separate("governor", "governor"),
    separate("boundary", "boundary"),
    separate("owners", "peers local election publisher dispatcher values rollout turns jobs protection visits drift"),
    separate("node", "node"),
    separate("history", "uptime"),
];

/// The only imports that run upwards. A config is valid only if its applications and tags fit into a node state.
const UPWARD: &[(&str, &str)] = &[("config::validate::app", "protocol"), ("config::validate::tags", "protocol")];

/// These are tested without a node. So they import neither each other, nor `Known`, nor anything above the governor.
const STANDALONE: &str = "config::diff protocol::replay membership lifecycle cluster::view cluster::agreement \
    cluster::mode cluster::rendezvous governor local::health election::lease dispatcher::ledger";

/// The parts of the dispatcher. Only the last layer may name `Dispatcher`.
const DISPATCHER: &[Layer] = &[
    separate("values", "facts replicas"),
    separate("ledger", "ledger"),
    separate("health", "instances"),
    separate("rules without state", "candidates scope snapshot"),
    separate("versions", "versions"),
    separate("runners", "runners"),
    separate("scheduler", "scheduler"),
    separate("parts", "records feeds single"),
    separate("parts that read records", "guards verify incidents"),
    together("connections", "mod Dispatcher deliver dispatch manual replace status"),
];

const SHELL: &[Layer] = &[
    separate("system and test support", "sys fuzzing::mutations"),
    separate("network", "net"),
    separate("telemetry", "telemetry"),
    separate("storage and terminal output", "storage terminal"),
    separate("privileged part", "apply refusal"),
    separate("registries", "registry"),
    separate("signed orders", "operator"),
    separate("services", "admin handler"),
    separate("health checks", "checks"),
    separate("diagnostics", "diagnostics"),
    separate("status page", "web"),
    separate("daemon", "daemon"),
    separate("demo", "demo"),
    separate("command line and fuzzers", "cli fuzzing"),
];

/// `egress` and `memory` import each other: a request counts its buffers in the run's share of the memory, and a run that
/// waits for memory postpones the deadlines of its fence.
const SANDBOX: &[Layer] = &[
    separate("the format of test cases", "case"),
    separate("shared by all layers", "bindings compare limits text"),
    together("the way out, and the memory budget", "egress memory"),
    separate("all that a guest is given", "guest"),
    separate("compiler", "compile"),
    separate("runs", "run"),
    separate("runs without effects, and their records", "testing recording"),
    together("the host", "mod access action_secrets"),
];

/// A verb may call another for that verb's own job, as `why` shows events. All else that they share is in `common`.
const COMMAND_LINE: &[Layer] = &[
    separate("shared by the verbs", "common"),
    separate("verbs that do their job for others too", "events handler turn"),
    separate("the copying of a config", "config"),
    separate(
        "verbs",
        "apply beat check chosen completions deliveries drill forget hold init join_script keygen leave maintenance man \
         members notify redeliver refuse_connections reload run sim status uptime values why",
    ),
    together("the whole command line", "mod help manual usage snapshots"),
];

/// The rooms of `init`. What it writes depends on no probe, and no probe asks a question.
const INIT: &[Layer] = &[
    separate("answers, and the files that follow from them", "files"),
    separate("flags, and probes of the outside", "args probes"),
    separate("questions", "questions"),
    separate("the steps after init", "next"),
    separate("the verb", "mod"),
];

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

fn module_path(root: &Path, file: &Path) -> String {
    file.strip_prefix(root).unwrap().with_extension("").to_str().unwrap().replace('/', "::")
}

/// The module path and the text of each source file of the core.
pub(crate) fn core_modules() -> Vec<(String, String)> {
    modules_in("")
}

/// The same for a folder, whose path starts at the core.
fn modules_in(folder: &str) -> Vec<(String, String)> {
    let root = Path::new(CORE_ROOT).join(folder);
    let mut files = Vec::new();
    sources(&root, &mut files);
    files.iter().map(|file| (module_path(&root, file), std::fs::read_to_string(file).unwrap())).collect()
}

/// The paths that a source file names after `crate::`, with one level of braces expanded.
fn imports(text: &str) -> BTreeSet<String> {
    let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let path =
        |text: &str| -> String { text.chars().take_while(|c| c.is_alphanumeric() || "_:".contains(*c)).collect() };
    let expand = |rest: &str| {
        let prefix = path(rest);
        match rest[prefix.len()..].strip_prefix('{').and_then(|list| list.split('}').next()) {
            Some(list) => list.split(',').map(|item| prefix.clone() + &path(item.trim())).collect(),
            None => vec![prefix],
        }
    };
    code.split("crate::").skip(1).flat_map(expand).filter(|path| !path.ends_with(':')).collect()
}

/// The layer of `path`, and the listed module that contains it.
fn place(layers: &[Layer], path: &str) -> Option<(usize, &'static str)> {
    let listed = layers.iter().enumerate().flat_map(|(at, it)| it.modules.split(' ').map(move |module| (at, module)));
    let contains = |module: &str| format!("{path}::").starts_with(&format!("{module}::"));
    listed.filter(|(_, module)| contains(module)).max_by_key(|(_, module)| module.len())
}

/// Replaces each `super::` that leads to the folder under test by `prefix`. `path` is the file's place in that folder.
fn with_absolute_paths(text: &str, path: &str, prefix: &str) -> String {
    let depth = path.trim_end_matches("::mod").split("::").count();
    text.replace(&"super::".repeat(depth), &format!("crate::{prefix}"))
}

/// Checks the modules in `root`, whose paths in their crate start with `prefix`.
fn check(root: &str, prefix: &str, layers: &[Layer]) {
    let root = Path::new(CORE_ROOT).join(root);
    let (mut files, mut wrong, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    sources(&root, &mut files);
    for file in files {
        let path = module_path(&root, &file);
        // Other crates, and the roots of this one.
        if prefix.is_empty() && ["core", "sim", "lib", "main"].contains(&path.split("::").next().unwrap()) {
            continue;
        }
        let Some((layer, module)) = place(layers, &path) else {
            wrong.push(format!("{path} is in no layer of this test"));
            continue;
        };
        seen.insert(module);
        let text = std::fs::read_to_string(&file).unwrap();
        let text = if prefix.is_empty() { text } else { with_absolute_paths(&text, &path, prefix) };
        for import in imports(&text) {
            let Some((other, imported)) = import.strip_prefix(prefix).and_then(|it| place(layers, it)) else {
                continue;
            };
            seen.extend((imported == "Dispatcher").then_some(imported));
            if UPWARD.contains(&(&path, imported)) {
                continue;
            }
            if imported != module && (other > layer || (other == layer && !layers[layer].together)) {
                wrong.push(format!("{path} ({}) imports {imported} ({})", layers[layer].name, layers[other].name));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let listed: BTreeSet<_> = layers.iter().flat_map(|layer| layer.modules.split(' ')).collect();
    assert_eq!(seen, listed, "every listed module exists");
}

#[test]
fn the_core_keeps_its_layers() {
    check("", "", CORE);
}

#[test]
fn standalone_state_machines_need_no_node() {
    let machines = [separate("standalone", STANDALONE)];
    let highest = place(CORE, "governor");
    for (path, text) in core_modules() {
        let Some(own) = place(&machines, &path) else { continue };
        for import in imports(&text) {
            let is_allowed = match place(&machines, &import) {
                Some(other) => other == own,
                None => place(CORE, &import) < highest && !import.starts_with("cluster::known"),
            };
            assert!(is_allowed, "{path} imports {import}");
        }
    }
}

#[test]
fn the_shell_keeps_its_layers() {
    check("..", "", SHELL);
}

#[test]
fn the_dispatcher_keeps_its_layers() {
    check("dispatcher", "dispatcher::", DISPATCHER);
}

#[test]
fn the_command_line_keeps_its_layers() {
    check("../cli", "cli::", COMMAND_LINE);
}

#[test]
fn init_keeps_its_layers() {
    check("../cli/init", "cli::init::", INIT);
}

#[test]
fn the_sandbox_keeps_its_layers() {
    check("../handler", "handler::", SANDBOX);
}

/// The root re-exports types of all layers, so an import through it would hide one that runs upwards.
#[test]
fn the_sandbox_imports_nothing_through_its_root() {
    for (path, text) in modules_in("../handler") {
        for import in imports(&text) {
            let Some(import) = import.strip_prefix("handler::") else { continue };
            assert!(place(SANDBOX, import).is_some(), "{path} imports {import} through the root");
        }
    }
}

#[test]
fn only_egress_opens_connections_for_a_guest() {
    for (path, text) in modules_in("../handler") {
        let has_sockets = text.contains("tokio::net") || imports(&text).iter().any(|it| it.starts_with("net::dial"));
        assert!(!has_sockets || path.starts_with("egress::"), "{path} can open a connection");
    }
}

#[test]
fn only_peers_and_local_change_what_the_node_knows() {
    let mut files = Vec::new();
    for owner in ["election", "publisher", "dispatcher", "values", "rollout", "visits"] {
        sources(&Path::new(CORE_ROOT).join(owner), &mut files);
    }
    files.retain(|file| std::fs::read_to_string(file).unwrap().contains("&mut Known"));
    assert_eq!(files, [] as [PathBuf; 0]);
}

#[test]
fn imports_are_found_in_code_only() {
    let text = "use crate::a::View;\n// crate::b\nuse crate::c::{\n    d,\n    E,\n};\nlet x = crate::f::g(&[]);";
    assert_eq!(Vec::from_iter(imports(text)), ["a::View", "c::E", "c::d", "f::g"]);
}
