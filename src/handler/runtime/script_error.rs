//! Asks a script engine whether a failed run was a programming error.
//!
//! The answer decides whether a new version is rolled back at once, and whether a preflight reports the script. It comes
//! from the guest, so it never grants anything. Called by `invoke`.

use serde::Deserialize;
use wasmtime::Store;
use wasmtime::component::{ComponentType, Instance, Lift};

use crate::handler::load::script;
use crate::handler::runtime::bindings::exports::picored::handler::guest::Failure;
use crate::handler::runtime::store::State;

/// `error-kind` in the engine's interface, and `error_kind` in the result of a plain program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ComponentType, Lift, Deserialize)]
#[serde(rename_all = "lowercase")]
#[component(enum)]
#[repr(u8)]
pub(crate) enum ScriptError {
    /// No programming error.
    #[default]
    #[component(name = "none")]
    None,
    /// The script cannot handle its input, and may work with another.
    #[component(name = "input")]
    Input,
    /// The code is wrong whenever it is reached.
    #[component(name = "code")]
    Code,
}

impl ScriptError {
    /// Classifies the `failure` that `engine` has just returned.
    pub(super) async fn of(store: &mut Store<State>, engine: &Instance, failure: &Failure) -> wasmtime::Result<Self> {
        let Some(function) = script::engine_function(store, engine, "last-error") else {
            return Ok(Self::of_released_engine(failure));
        };
        let function = engine.get_typed_func::<(), (Self,)>(&mut *store, function)?;
        Ok(function.call_async(store, ()).await?.0)
    }

    /// Components that were built with picored 0.4.0 or earlier contain an engine without `last-error`. Its wording can
    /// no longer change: `handler.js:12: TypeError: ...`.
    fn of_released_engine(failure: &Failure) -> Self {
        let Failure::Retry(reason) = failure else { return Self::None };
        match reason.split(": ").nth(1) {
            Some("ReferenceError" | "TypeError" | "RangeError") => Self::Input,
            _ => Self::None,
        }
    }
}
