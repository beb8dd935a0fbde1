//! Logging. The host writes these lines to its own log, and limits their number and length.

use crate::bindings::wasi::logging::logging::{Level, log};

/// Logs a message for debugging.
pub fn debug(message: &str) {
    log(Level::Debug, "", message);
}

/// Logs an informational message.
pub fn info(message: &str) {
    log(Level::Info, "", message);
}

/// Logs a problem that does not stop the run.
pub fn warn(message: &str) {
    log(Level::Warn, "", message);
}

/// Logs an error. The reason for a failed run belongs in its [`Failure`](crate::Failure) instead.
pub fn error(message: &str) {
    log(Level::Error, "", message);
}
