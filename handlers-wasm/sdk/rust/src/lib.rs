//! What a handler in Rust needs: the types of the contract in `wit/handler.wit`, its config, its log, an HTTP client
//! whose errors are already failures, and the arithmetic of a DNS record ([`record`]).
//!
//! A handler implements [`Handler`] and names its type in [`export!`]. This crate holds no state and decides nothing
//! on its own: everything here happens because the handler calls it.

pub mod cluster;
pub mod config;
pub mod http;
pub mod log;
pub mod name;
pub mod record;
pub mod rrset;
pub mod write;

use std::ops::RangeInclusive;

#[allow(missing_docs, unsafe_code, unreachable_pub, rust_2018_idioms, clippy::all)]
pub mod bindings {
    //! Generated from `wit/`, for what the rest of this crate has no nicer way into.
    wit_bindgen::generate!({
        path: "../../wit",
        world: "picored:handler/handler",
        generate_all,
        pub_export_macro: true,
        default_bindings_module: "picored_handler::bindings",
    });
}

/// Makes a type that implements [`Handler`] the component's export: `picored_handler::export!(MyHandler);`
pub use bindings::export;
pub use bindings::exports::picored::handler::guest::{
    Delay, Description, Event, Failure, Guest as Handler, Outcome, Want,
};

impl Outcome {
    /// The run changed the world outside; `text` says how, in one line.
    pub fn changed(text: impl Into<String>) -> Self {
        Self { changed: true, text: text.into(), attributes: Vec::new() }
    }

    /// The world outside was as it should be; `text` says how it is, in one line.
    pub fn unchanged(text: impl Into<String>) -> Self {
        Self { changed: false, text: text.into(), attributes: Vec::new() }
    }
}

impl Want {
    /// Asks for `value` of a kind that the contract lists, and tells the operator why.
    pub fn new(kind: &str, value: &str, reason: &str) -> Self {
        Self { kind: kind.to_string(), value: value.to_string(), reason: reason.to_string() }
    }
}

impl Description {
    /// Name, version and summary, and all that it asks for: kind, value and reason of each. [`describe!`] fills in the
    /// first three.
    pub fn new<'a>(
        [name, version, summary]: [&str; 3],
        wants: impl IntoIterator<Item = (&'a str, &'a str, &'a str)>,
    ) -> Self {
        Self {
            name: name.to_string(),
            version: version.to_string(),
            summary: summary.to_string(),
            wants: wants.into_iter().map(|(kind, value, reason)| Want::new(kind, value, reason)).collect(),
            attributes: Vec::new(),
        }
    }

    /// Says which numbers the config key `key` usually has. `picored check` warns about any other number.
    pub fn with_usual(mut self, key: &str, ranges: &[RangeInclusive<u32>]) -> Self {
        let ranges: Vec<String> = ranges.iter().map(|range| format!("{}-{}", range.start(), range.end())).collect();
        self.attributes.push((format!("usual:{key}"), ranges.join(",")));
        self
    }
}

/// The [`Description`] of the crate that says it: name, version and summary as in its `Cargo.toml`, and what it asks for.
#[macro_export]
macro_rules! describe {
    ($wants:expr) => {
        $crate::Description::new(
            [env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"), env!("CARGO_PKG_DESCRIPTION")],
            $wants,
        )
    };
}
