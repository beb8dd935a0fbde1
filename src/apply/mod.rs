//! The privileged part: writes managed files and runs actions, as far as the config allows.
//!
//! The daemon's [`Client`] sends one request to one `picored apply` process, which calls `serve`. Under systemd that
//! process is root and does not trust the daemon: a request carries only names and text, and paths, commands and shapes
//! come from the config. Everything except the client is synchronous.
//!
//! | module | job |
//! |---|---|
//! | `protocol`, `client`, `server` | the request, and its two ends |
//! | `file`, `block`, `directory` | write, check, reload and roll back; the marked block; atomic replacement |
//! | `command`, `lock` | run a command, and only one at a time |
//! | `action` | an action's directory, environment and secrets |
//! | `trust`, `account` | refuse paths that other users control; act as another user |
//! | `inspect` | find what would be refused, for `picored check` and a reload |
//!
//! One lock covers all files, and each action has its own.

mod account;
mod action;
mod block;
mod client;
mod command;
mod directory;
mod file;
mod inspect;
mod lock;
mod output;
#[cfg(any(test, fuzzing))]
pub(crate) mod properties;
mod protocol;
mod server;
mod trust;

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

pub(crate) use self::account::run_as;
pub(crate) use self::action::{ActionSecrets, notes};
pub use self::client::Client;
pub(crate) use self::inspect::{inspect, verify_own_program};
pub(crate) use self::server::{Settings, serve};

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct Error {
    /// The kind of failure, for programs.
    pub kind: ErrorKind,
    /// What failed and what became of the file, for people. It may span lines, and ends with a command's output.
    pub reason: String,
    /// The reason without that output, if only people may read the output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ErrorKind {
    /// The caller, the name, a path or a command is not allowed.
    Denied,
    /// The text or an argument does not match its shape.
    Shape,
    /// The file's `check` command rejected the text.
    Check,
    /// A command exceeded its timeout and was killed.
    Timeout,
    /// A command printed more than a handler may read.
    Limit,
    /// Anything else, including a kind that only a later release knows.
    #[serde(other)]
    Failed,
}

impl ErrorKind {
    /// The kind's name in the contract with handlers.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Denied => "denied",
            Self::Shape => "shape",
            Self::Check => "check",
            Self::Timeout => "timeout",
            Self::Limit => "limit",
            Self::Failed => "failed",
        }
    }
}

impl Error {
    fn new(kind: ErrorKind, reason: impl ToString) -> Self {
        Self { kind, reason: reason.to_string(), summary: None }
    }

    fn denied(reason: impl ToString) -> Self {
        Self::new(ErrorKind::Denied, reason)
    }

    pub(crate) fn failed(reason: impl ToString) -> Self {
        Self::new(ErrorKind::Failed, reason)
    }

    /// Adds the operation and its path to an error of the system.
    fn io(operation: &str, path: &Path, error: impl Into<io::Error>) -> Self {
        Self::failed(format!("cannot {operation} {}: {}", path.display(), error.into()))
    }

    /// Puts `context` in front of the reason.
    fn context(self, context: &str) -> Self {
        let summary = self.summary.map(|summary| format!("{context}: {summary}"));
        Self { summary, ..Self::new(self.kind, format!("{context}: {}", self.reason)) }
    }
}
