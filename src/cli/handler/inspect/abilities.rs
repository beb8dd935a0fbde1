//! Says in plain words what a handler could do with a right, for `picored handler inspect`.
//!
//! The kind of a right chooses the words. A component's own text only ever follows them, so its author cannot make a
//! right read as another one.

use picored_core::config::Handler;
use picored_core::permissions::wants::{SharedOutput, filled};

use crate::handler::Description;

/// The rights that need no grant.
pub(super) const OF_EVERY_HANDLER: &str = "Like every handler, it can read its settings and the servers' names, \
    addresses and health, write to the log, and store a little data. It cannot read your files or open sockets.";

/// The kinds that reach beyond the sandbox, in the order in which they are shown.
const FIRST_KINDS: [&str; 6] = ["action", "output", "file", "dns", "http", "secret"];

/// Sorts the rights that matter most to the top, so that a long list of harmless ones cannot bury them.
pub(super) fn rank(kind: &str) -> usize {
    FIRST_KINDS.iter().position(|first| *first == kind).unwrap_or(FIRST_KINDS.len())
}

/// What a want would allow with the settings of `handler`, as the words after "it can".
pub(super) fn of_want(kind: &str, value: &str, handler: &Handler) -> String {
    let value = match (kind, value.split_once(' ')) {
        ("http", Some((method, url))) => format!("{method} {}", filled(url, &handler.config)),
        ("dns" | "file" | "action" | "output" | "value" | "tag", _) => filled(value, &handler.config),
        _ => value.to_owned(),
    };
    phrase(kind, &value)
}

/// What the section allows, whether or not the component has asked for it.
pub(super) fn of_section(handler: &Handler, description: &Description, shared: &SharedOutput) -> Vec<String> {
    let grants = [handler.gained_grants(None), shared.gains(None, handler)].concat();
    let mut rights: Vec<_> = grants.iter().filter_map(|grant| grant.split_once(' ')).collect();
    rights.sort_by_key(|(kind, _)| rank(kind));

    if description.is_notifier {
        rights.push(("cluster", "incidents"));
    } else if handler.is_publisher_if(description.defaults.is_failover) {
        rights.push(("cluster", "publishes"));
    }
    rights.into_iter().map(|(kind, value)| phrase(kind, value)).collect()
}

fn phrase(kind: &str, value: &str) -> String {
    let key = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let is_open = value == "*" || key.is_some_and(|key| !key.contains('='));
    match (kind, value) {
        ("action", _) if is_open => "run an action that you choose".into(),
        ("action", _) => format!("run the action {value}"),
        ("output", _) if is_open => "read the output of an action that you choose".into(),
        ("output", _) => format!("read the output of the action {value}"),
        ("file", _) if is_open => "write a managed file that you choose".into(),
        ("file", _) => format!("write the managed file {value}"),
        ("dns", _) => format!("change DNS records at the name server {value}"),
        ("http", _) => format!("send requests: {value}"),
        ("secret", _) => format!("have picored add a secret to its requests, with the scheme {value}"),
        ("value" | "tag", _) if is_open => format!("read the {kind}s that you choose"),
        ("value" | "tag", _) => format!("read the {kind} {value}"),
        ("keyvalue", "default") => "store data between its runs".into(),
        ("cluster", "publishes") => "act as a publisher, which can delay a drain and pass a server over".into(),
        ("cluster", "incidents") => {
            "read incidents, which quote other handlers' errors and can include warnings".into()
        }
        ("cluster", "endpoints") => "read which addresses are published".into(),
        ("cluster", "instances") => "read the health of each server".into(),
        ("cluster", "members") => "read the list of servers".into(),
        ("cluster", "apps") => "read the list of applications".into(),
        ("cluster", "node") => "read which server it runs on".into(),
        ("cluster", "revision") => "read whether the cluster has changed".into(),
        _ => format!("use a right that this picored does not know: {kind} {value}"),
    }
}
