//! The script of a loaded handler, and the interface of the engine that runs it.
//!
//! The script is a private copy, which each new instance of the engine gets through `load`. After a failure, the engine is
//! asked whether it was a programming error. `compile::script` recognizes the text.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, Instance};

use crate::handler::compile::cache::Cache;
use crate::handler::guest::script_error::ScriptError;
use crate::handler::guest::store::State;

/// The interface through which an engine gets its script.
pub(crate) const INTERFACE: &str = "picored:script/engine@0.1.0";

/// Whether the component is a script engine.
pub(crate) fn is_engine(component: &Component) -> bool {
    component.get_export_index(None, INTERFACE).is_some()
}

/// A function of an engine's own interface.
fn engine_function(store: &mut Store<State>, engine: &Instance, name: &str) -> Option<ComponentExportIndex> {
    let interface = engine.get_export_index(&mut *store, None, INTERFACE)?;
    engine.get_export_index(store, Some(&interface), name)
}

/// The script of a loaded handler. Later changes of the operator's file do not reach it.
pub(crate) struct Script {
    name: String,
    text: Stored,
}

enum Stored {
    /// An unlinked file of this length, so that an idle handler costs no memory.
    Disk(File, usize),
    /// The fallback for a full or read-only disk.
    Memory(String),
}

impl Script {
    /// Keeps `text`, the very bytes that were hashed. Blocks on disk I/O.
    pub(crate) fn keep(cache: &Cache, name: String, text: String) -> Self {
        let text = match cache.unlinked_copy(text.as_bytes()) {
            Ok(file) => Stored::Disk(file, text.len()),
            Err(error) => {
                tracing::warn!(target: "picored::handler::cache", script = name, %error, "a script cannot be stored: it stays in memory");
                Stored::Memory(text)
            }
        };
        Self { name, text }
    }

    fn read(&self) -> io::Result<String> {
        match &self.text {
            Stored::Disk(file, length) => {
                let mut bytes = vec![0; *length];
                file.read_exact_at(&mut bytes, 0)?;
                String::from_utf8(bytes).map_err(io::Error::other)
            }
            Stored::Memory(text) => Ok(text.clone()),
        }
    }

    /// Whether its text has a call that reads a published set.
    pub(crate) fn calls_endpoints(&self) -> bool {
        self.read().is_ok_and(|text| text.contains("endpoints(") || text.contains("addresses("))
    }

    /// Passes the script to a new instance of its engine.
    pub(crate) async fn pass_to(&self, store: &mut Store<State>, engine: &Instance) -> wasmtime::Result<()> {
        let load = engine_function(store, engine, "load");
        let load = load.ok_or_else(|| wasmtime::Error::msg(format!("{INTERFACE} has no function `load`")))?;
        let load = engine.get_typed_func::<(String, String), ()>(&mut *store, load)?;
        load.call_async(store, (self.name.clone(), self.read()?)).await
    }
}

impl ScriptError {
    /// Classifies the failure that `engine` has just returned.
    pub(super) async fn of(store: &mut Store<State>, engine: &Instance) -> wasmtime::Result<Self> {
        let Some(function) = engine_function(store, engine, "last-error") else {
            return Ok(Self::None);
        };
        let function = engine.get_typed_func::<(), (Self,)>(&mut *store, function)?;
        Ok(function.call_async(store, ()).await?.0)
    }
}
