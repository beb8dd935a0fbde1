//! Links a component against this host's interfaces, even if it was built for other versions of them.
//!
//! wasmtime matches semver-compatible versions, and this module adds two rules. A draft interface is served under the
//! name that the component uses, because drafts are never compatible by version. A function that is newer than this
//! host fails when called instead of when loaded, because script engines import every function of an interface.

use std::sync::Arc;

use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, InstancePre, Linker, LinkerInstance};

use crate::handler::guest::capabilities::{Capabilities, LinkDraft};
use crate::handler::guest::store::State;

/// What a handler exports. Any other 0.1.x does as well.
pub(crate) const GUEST: &str = "picored:handler/guest@0.1.0";
/// The versions that this host serves.
const CONTRACT: &str = "0.1.4";
const DNS: &str = "0.1.0";
const WASI: &str = "0.2.12";
/// The packages of WASI that have that version.
const WASI_PACKAGES: [&str; 7] = ["cli", "clocks", "filesystem", "http", "io", "random", "sockets"];
/// Interfaces and their functions that a component may import if it does not fit at once. A small component can name one
/// long interface many times, and each function that is newer than this host takes memory while it is linked.
const MAX_IMPORTED_ITEMS: usize = 10_000;
/// The list of functions that are newer than this host is cut to about this many bytes.
const LIST_BYTES: usize = 512;

/// Whether the component exports what a handler does.
pub(crate) fn is_handler(component: &Component) -> bool {
    component.get_export_index(None, GUEST).is_some()
}

/// What to change in the build of a component that is no handler, by the names that it exports.
pub(crate) fn advice(exports: &[String]) -> &'static str {
    let exports_any = |start: &str| exports.iter().any(|name| name.starts_with(start));
    if exports_any("picored:handler/guest@") {
        "; build it with the wit folder that `picored handler new` writes, or update picored"
    } else if exports_any("wasi:cli/run") {
        "; build the program for WASI 0.2 or preview 1"
    } else if exports_any("wasi:http/") {
        "; that is a web server: build it for the world picored:handler/handler"
    } else {
        ""
    }
}

/// A component whose imports are all resolved.
pub(crate) struct Linked {
    pub(crate) pre: InstancePre<State>,
    /// Functions of the contract that the component imports and this host does not have. Empty if there are none.
    pub(crate) newer: String,
}

/// Resolves every import of a component.
///
/// # Errors
/// What this host does not serve, and what to change in the build.
pub(crate) fn link(linker: &Linker<State>, component: &Component) -> Result<Linked, String> {
    if let Ok(pre) = linker.instantiate_pre(component) {
        return Ok(Linked { pre, newer: String::new() });
    }
    let foreign = foreign(component);
    if !foreign.is_empty() {
        return Err(foreign);
    }
    let mut wider = linker.clone();
    let newer = widen(&mut wider, component).map_err(|error| format!("{error:#}"))?;
    let pre = wider.instantiate_pre(component).map_err(|error| {
        format!("{error:#}; the wit folder that `picored handler new` writes has the types that fit")
    })?;
    Ok(Linked { pre, newer })
}

/// How this host serves an import.
enum Origin {
    /// An interface that is served in any draft.
    Draft(LinkDraft),
    /// A compatible version of what is served under this name.
    Compatible(String),
    /// Not served; the value is the remedy.
    Foreign(&'static str),
}

fn origin(import: &str) -> Origin {
    let (interface, version) = import.split_once('@').unwrap_or((import, ""));
    let is_compatible = |served: &str| {
        let (track, _) = served.rsplit_once('.').unwrap_or_default();
        let patch = version.strip_prefix(track).and_then(|rest| rest.strip_prefix('.'));
        patch.is_some_and(|patch| patch.parse::<u64>().is_ok())
    };
    let package = interface.split('/').next().unwrap_or(interface);
    if let Some(link) = Capabilities::draft(interface) {
        return Origin::Draft(link);
    }
    match package {
        "picored:handler" if is_compatible(CONTRACT) => Origin::Compatible(format!("{interface}@{CONTRACT}")),
        "picored:dns" if is_compatible(DNS) => Origin::Compatible(format!("{interface}@{DNS}")),
        "picored:handler" | "picored:dns" => {
            Origin::Foreign("build it with the wit folder that `picored handler new` writes, or update picored")
        }
        _ if package.strip_prefix("wasi:").is_some_and(|name| WASI_PACKAGES.contains(&name)) => {
            if is_compatible(WASI) {
                Origin::Compatible(format!("{interface}@{WASI}"))
            } else {
                Origin::Foreign(
                    "build it for WASI 0.2 (Rust: --target wasm32-wasip2, and without the crates `wasip3` and \
                     `spin-sdk`, which import WASI 0.3; TinyGo: -target=wasip2)",
                )
            }
        }
        _ => Origin::Foreign("leave it out of the handler's world, see wit/handler.wit"),
    }
}

/// Describes the imports that this host does not serve; empty if there are none.
fn foreign(component: &Component) -> String {
    let mut text = String::new();
    for (import, _) in component.component_type().imports(component.engine()) {
        if let Origin::Foreign(remedy) = origin(import)
            && text.len() < LIST_BYTES
        {
            let and = if text.is_empty() { "" } else { "; " };
            text += &format!("{and}it imports {import}, which handlers do not have: {remedy}");
        }
    }
    text
}

/// Defines the component's draft interfaces, and stubs for the functions that this host lacks. Returns those of the
/// latter that belong to the contract.
fn widen(linker: &mut Linker<State>, component: &Component) -> wasmtime::Result<String> {
    let (engine, kind) = (component.engine(), component.component_type());
    let (mut newer, mut seen) = (String::new(), 0);
    for (import, item) in kind.imports(engine) {
        let ComponentItem::ComponentInstance(instance) = item.ty else { continue };
        seen += 1 + instance.exports(engine).len();
        if seen > MAX_IMPORTED_ITEMS {
            return Err(wasmtime::Error::msg(format!(
                "it imports more than {MAX_IMPORTED_ITEMS} interfaces and functions"
            )));
        }
        let served = match origin(import) {
            Origin::Compatible(served) => served,
            Origin::Draft(link) => {
                // It may be the draft that is served already.
                linker.allow_shadowing(true);
                link(linker.instance(import)?)?;
                linker.allow_shadowing(false);
                continue;
            }
            Origin::Foreign(_) => continue,
        };
        let (mut served, import) = (linker.instance(&served)?, Arc::<str>::from(import));
        for (name, item) in instance.exports(engine) {
            let is_function = matches!(item.ty, ComponentItem::ComponentFunc(_));
            // Redefining an existing function fails, which leaves it in place.
            let is_newer = is_function && refuse(&mut served, &import, name).is_ok();
            if is_newer && import.starts_with("picored:") && newer.len() < LIST_BYTES {
                newer += &format!("{}{name} of {import}", if newer.is_empty() { "" } else { ", " });
            }
        }
    }
    Ok(newer)
}

/// Defines a function whose calls fail with an explanation.
fn refuse(instance: &mut LinkerInstance<'_, State>, interface: &Arc<str>, name: &str) -> wasmtime::Result<()> {
    let (interface, function) = (interface.clone(), name.to_owned());
    instance.func_new(name, move |_, _, _, _| {
        Err(wasmtime::Error::msg(format!(
            "called {function} of {interface}, which this picored ({}) does not have: update picored, or build the \
             handler without that call",
            env!("CARGO_PKG_VERSION")
        )))
    })
}
