//! The entries behind a template's `instances(APP)`.
//!
//! The contract cannot list the applications that have never been healthy, so instances are read only when a template
//! names their application. The reason of a failed check is never read: it quotes the application's response, which
//! must not be able to add a directive to a config file.

use picored_handler::cluster::{self, Instance};

use crate::snapshot::{Entry, owned};

/// The start of the `list` of an application's instances. No application has a colon in its name.
const PREFIX: &str = "instances:";
const UNKNOWN: &str = "unknown";

/// The fields of an entry that only an instance has.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Details {
    pub(crate) is_published: bool,
    pub(crate) since: String,
}

/// The `list` of the instances of `app`.
pub(crate) fn list(app: &str) -> String {
    format!("{PREFIX}{app}")
}

/// The application of `list`, if that is a list of instances.
pub(crate) fn app(list: &str) -> Option<&str> {
    list.strip_prefix(PREFIX)
}

/// Whether a template calls the function. Otherwise the name must stay undefined, because a template that is older than
/// the function may set a variable `instances` in one branch, and test later whether it is defined.
pub(crate) fn is_called(source: &str) -> bool {
    source.split("instances").skip(1).any(|rest| rest.trim_start().starts_with('('))
}

/// The instances of `app`, sorted by server. There are none if it is unknown or not granted.
pub(crate) fn read(app: &str) -> Vec<Entry> {
    cluster::instances(app).unwrap_or_default().iter().map(|instance| entry(app, instance)).collect()
}

fn entry(app: &str, instance: &Instance) -> Entry {
    Entry {
        list: list(app),
        server: instance.member.clone(),
        address: String::new(),
        port: 0,
        tags: owned(instance.tags()),
        state: instance.health.clone(),
        instance: Some(Details { is_published: instance.published, since: instance.since().to_string() }),
    }
}

/// An instance of the last write, after its application has vanished at `time`. The file must not go on calling it healthy.
pub(crate) fn vanished(written: &Entry, time: &str) -> Entry {
    let since = match &written.instance {
        Some(details) if written.state == UNKNOWN => details.since.clone(),
        _ => time.to_string(),
    };
    Entry { state: UNKNOWN.to_string(), instance: Some(Details { is_published: false, since }), ..written.clone() }
}
