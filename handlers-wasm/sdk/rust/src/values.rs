//! The cluster-wide values that operators set with `picored set`. All calls of one run see the same snapshot.
//!
//! A handler sees only the keys that `values` in its section of the config lists.

pub use crate::bindings::picored::handler::values::{Value, get, keys};

/// The text of the value under `key`, if it is set and granted. [`get`] also returns its revision.
pub fn text(key: &str) -> Option<String> {
    get(key).map(|value| value.text)
}
