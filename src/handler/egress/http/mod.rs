//! Sends a guest's HTTP requests, within the grants of `[[handler.http]]`.
//!
//! Every request passes `client`, and `select` finds its grant. `stub` has the replies and records of dry runs, and `case`
//! those of test cases. `queue` limits the requests in flight, and `write_lock` keeps the writes of different handlers
//! apart. `trace` keeps the requests and answers for a recording. `oauth` adds access tokens, and `writes` and `trouble`
//! notice failed requests that the handler may have ignored. Called by `guest::capabilities::http`.

mod case;
pub(crate) mod client;
mod oauth;
#[cfg(any(test, fuzzing))]
pub(crate) mod properties;
pub(crate) mod queue;
mod select;
mod signed;
mod stub;
mod trace;
mod trouble;
mod write_lock;
pub(crate) mod writes;
