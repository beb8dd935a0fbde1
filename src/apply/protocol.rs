//! The messages between the daemon and `picored apply`.
//!
//! The client sends one JSON request and shuts down its sending side. The server sends one JSON response and exits.
//! During an upgrade the two may be different releases, so messages may only be added to.

use picored_core::permissions::shape::MAX_FILE_LEN;
use picored_core::types::name::{ActionName, FileName};
use serde::{Deserialize, Serialize};

use super::Error;

/// The maximum size of a message, in bytes. JSON needs up to six bytes for one byte of text.
pub(super) const MAX_MESSAGE_LEN: usize = 6 * MAX_FILE_LEN + 4096;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Request {
    Put {
        file: FileName,
        text: String,
        /// Whether the text comes from a recovery run, to which an earlier failed reload does not apply.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        recovery: bool,
    },
    Read {
        file: FileName,
    },
    Run {
        action: ActionName,
        arguments: Vec<String>,
    },
    Output {
        action: ActionName,
        arguments: Vec<String>,
    },
    Recover {},
    Inspect {},
}

/// `T` is the result of the [`Client`](super::Client) method that has the request's name.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Response<T> {
    Ok(T),
    Error(Error),
}
