//! The Rust SDK for picored handlers: the types of the contract in `wit/handler.wit`, config, logging, an HTTP client
//! whose errors convert to failures, files and actions ([`local`]), cluster-wide [`values`], and what DNS handlers
//! share ([`zone`]).
//!
//! A handler implements [`Handler`] and names its type in [`export!`].

pub mod cluster;
pub mod config;
pub mod http;
pub mod local;
pub mod log;
pub mod name;
pub mod record;
pub mod rrset;
pub mod values;
pub mod write;
pub mod zone;

use std::net::IpAddr;
use std::ops::RangeInclusive;

#[allow(missing_docs, unsafe_code, unreachable_pub, rust_2018_idioms, clippy::all)]
pub mod bindings {
    //! Generated from `wit/`. Use it for functions that this crate does not wrap.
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

impl Event {
    /// The value of one of the attributes that the contract lists.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// Why something is down, or what changed before a `reconcile`. It is only a hint: read the state from the snapshot.
    pub fn cause(&self) -> Option<&str> {
        self.attribute("cause")
    }
}

impl Outcome {
    /// The run changed something; `text` says what, in one line.
    pub fn changed(text: impl Into<String>) -> Self {
        Self { changed: true, text: text.into(), attributes: Vec::new() }
    }

    /// Nothing needed to change; `text` describes the state, in one line.
    pub fn unchanged(text: impl Into<String>) -> Self {
        Self { changed: false, text: text.into(), attributes: Vec::new() }
    }

    /// Reports that the run wrote or read the DNS record `name`, and left the [foreign](record::Wanted::foreign)
    /// addresses in it. Call it once for each name.
    pub fn with_dns_record(mut self, name: &str, foreign: impl IntoIterator<Item = IpAddr>) -> Self {
        self.attributes.push(("dns-record".to_string(), name.trim_end_matches('.').to_string()));
        self.attributes.extend(foreign.into_iter().map(|address| ("dns-foreign".to_string(), address.to_string())));
        self
    }
}

impl Want {
    /// Requests a permission of a kind that the contract lists. `reason` is shown to the operator.
    pub fn new(kind: &str, value: &str, reason: &str) -> Self {
        Self { kind: kind.to_string(), value: value.to_string(), reason: reason.to_string() }
    }
}

impl Description {
    /// Creates a description from name, version and summary, and the kind, value and reason of each requested
    /// permission. [`describe!`] fills in the first three.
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

    /// Asks for incidents instead of events: one delivery for each failure and one for its end, each with a `message`.
    pub fn with_incidents(self) -> Self {
        self.with_attribute("incidents", "true")
    }

    /// Declares that the handler maintains DNS records. The daemon compiles such handlers first.
    pub fn with_dns(self) -> Self {
        self.with_attribute("writes", "dns")
    }

    /// Declares that the handler moves a floating address. The daemon compiles such handlers first.
    pub fn with_floating_address(self) -> Self {
        self.with_attribute("writes", "address")
    }

    /// Sets the time limit of a run for sections without a `timeout`: 1 to 120 seconds.
    pub fn with_default_timeout(self, seconds: u32) -> Self {
        self.with_attribute("default-timeout", &format!("{seconds}s"))
    }

    /// Declares that the handler works without the wants of this `kind` that have one of these `values`.
    pub fn with_optional(self, kind: &str, values: &[&str]) -> Self {
        values.iter().fold(self, |description, value| description.with_need(kind, value, "optional"))
    }

    /// Declares when a want applies: `required` or `optional`, and for some settings only `required if KEY=a,b`.
    /// Call it once for each want with this `kind` and `value`, in their order.
    pub fn with_need(self, kind: &str, value: &str, need: &str) -> Self {
        self.with_attribute(&format!("need:{kind} {value}"), need)
    }

    fn with_attribute(mut self, key: &str, value: &str) -> Self {
        self.attributes.push((key.to_string(), value.to_string()));
        self
    }

    /// Declares the usual values of the config key `key`. `picored check` warns about other numbers.
    pub fn with_usual(mut self, key: &str, ranges: &[RangeInclusive<u32>]) -> Self {
        let ranges: Vec<String> = ranges.iter().map(|range| format!("{}-{}", range.start(), range.end())).collect();
        self.attributes.push((format!("usual:{key}"), ranges.join(",")));
        self
    }
}

/// The [`Description`] of the calling crate, with the name, version and summary from its `Cargo.toml`.
#[macro_export]
macro_rules! describe {
    ($wants:expr) => {
        $crate::Description::new(
            [env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"), env!("CARGO_PKG_DESCRIPTION")],
            $wants,
        )
    };
}
