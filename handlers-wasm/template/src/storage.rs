//! Texts in the handler's `wasi:keyvalue` bucket. The host commits them only if the run succeeds.

use picored_handler::Failure;
use picored_handler::bindings::wasi::keyvalue::store;

/// The text under `key`; empty if there is none.
pub(crate) fn load(key: &str) -> Result<String, Failure> {
    let stored = store::open("default").and_then(|bucket| bucket.get(key)).map_err(|error| failure(key, error))?;
    Ok(String::from_utf8_lossy(&stored.unwrap_or_default()).into_owned())
}

pub(crate) fn store(key: &str, text: &str) -> Result<(), Failure> {
    store::open("default").and_then(|bucket| bucket.set(key, text.as_bytes())).map_err(|error| failure(key, error))
}

fn failure(key: &str, error: store::Error) -> Failure {
    Failure::Retry(format!("cannot access the stored {key}: {error:?}"))
}
