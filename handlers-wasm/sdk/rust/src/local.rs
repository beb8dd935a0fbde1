//! Files and actions on the node that runs the handler, by the names that the operator's config grants.
//!
//! `?` converts an [`Error`] to the run's failure. An error that would recur is permanent, and all others are retried.

use crate::bindings::picored::handler::local;
pub use crate::bindings::picored::handler::local::{Error, actions, files};
use crate::{Failure, config};

/// The file to write: the value of the config key `key`, or else the only file that the handler is granted.
pub fn file(key: &str) -> Result<String, Failure> {
    choose("files", key, config::optional(key)?, files())
}

/// The action to run: the value of the config key `key`, or else the only action that the handler is granted.
pub fn action(key: &str) -> Result<String, Failure> {
    choose("actions", key, config::optional(key)?, actions())
}

/// Replaces the text of `file`, then runs its check and reload commands. Returns false if it already had this text.
pub fn put(file: &str, text: &str) -> Result<bool, Error> {
    local::put(file, text).map_err(|error| about("file", file, error))
}

/// Runs `action` with `arguments` and waits until it ends.
pub fn run(action: &str, arguments: &[impl AsRef<str>]) -> Result<(), Error> {
    local::run(action, &owned(arguments)).map_err(|error| about("action", action, error))
}

/// Like [`run`], but returns the action's standard output, without the white space at its end.
/// The action's section must have `share_output = true`.
pub fn output(action: &str, arguments: &[impl AsRef<str>]) -> Result<String, Error> {
    local::output(action, &owned(arguments)).map_err(|error| about("action", action, error))
}

fn owned(arguments: &[impl AsRef<str>]) -> Vec<String> {
    arguments.iter().map(|argument| argument.as_ref().to_string()).collect()
}

/// `list` is the key of the handler's section that has the `granted` names.
fn choose(list: &str, key: &str, configured: Option<String>, mut granted: Vec<String>) -> Result<String, Failure> {
    match configured {
        Some(name) if granted.contains(&name) => Ok(name),
        Some(name) => Err(config::invalid(key, format_args!("`{name}` is not in this handler's `{list}`"))),
        None if granted.len() == 1 => Ok(granted.remove(0)),
        None if granted.is_empty() => {
            Err(Failure::Permanent(format!("this handler has no {list}: add {list} = [\"NAME\"] to its section")))
        }
        None => Err(config::invalid(key, format_args!("is needed, since this handler has several {list}"))),
    }
}

/// Starts the reason with the name of the file or action.
fn about(what: &str, name: &str, Error { kind, reason }: Error) -> Error {
    Error { reason: format!("{what} `{name}`: {kind}: {reason}"), kind }
}

/// A failed `check` is retried, because the command may have rejected another file of the same service.
impl From<Error> for Failure {
    fn from(Error { kind, reason }: Error) -> Self {
        match kind.as_str() {
            "denied" | "shape" => Self::Permanent(reason),
            _ => Self::Retry(reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_the_configured_or_the_only_granted_one() {
        for (configured, granted, expected) in [
            (None, &["a"][..], Ok("a")),
            (Some("b"), &["a", "b"], Ok("b")),
            (Some("b"), &["a"], Err("config key `file`: `b` is not in this handler's `files`")),
            (None, &["a", "b"], Err("config key `file`: is needed, since this handler has several files")),
            (None, &[], Err("this handler has no files: add files = [\"NAME\"] to its section")),
        ] {
            let granted = granted.iter().map(|name| name.to_string()).collect();
            match choose("files", "file", configured.map(str::to_string), granted) {
                Ok(name) => assert_eq!(Ok(name.as_str()), expected),
                Err(Failure::Permanent(reason)) => assert_eq!(Err(reason.as_str()), expected),
                Err(other) => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn only_errors_that_would_recur_are_permanent() {
        for (kind, is_permanent) in
            [("denied", true), ("shape", true), ("check", false), ("failed", false), ("timeout", false), ("new", false)]
        {
            let error = about("file", "hosts", Error { kind: kind.to_string(), reason: "why".to_string() });
            let found = match Failure::from(error) {
                Failure::Permanent(reason) => (true, reason),
                Failure::Retry(reason) => (false, reason),
                other => panic!("{other:?}"),
            };
            assert_eq!(found, (is_permanent, format!("file `hosts`: {kind}: why")));
        }
    }
}
