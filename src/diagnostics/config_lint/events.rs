//! Warns about a publisher that may get no run for a change of a published set.

use picored_core::config::Handler;
use picored_core::types::event::EventKind;

pub(super) fn warning(handler: &Handler) -> Option<String> {
    let follows_changes = handler.on.iter().any(|kind| matches!(kind, EventKind::Reconcile | EventKind::AppDown));
    (handler.publishes_by_section() == Some(true) && !follows_changes).then(|| {
        format!(
            "handler {} publishes addresses, but does not run when a server must leave them: add \"reconcile\" and \"app-*\" \
             to its `on`, or remove `on`",
            handler.name
        )
    })
}

/// Warns about a publisher of records that has one queue for `apps` applications.
pub(super) fn shared_queue(handler: &Handler, apps: usize) -> Option<String> {
    let has_one_queue = handler.files.is_empty() && !(handler.values.is_empty() && handler.actions.is_empty());
    (handler.publishes_by_section() == Some(true) && has_one_queue && apps > 1).then(|| {
        format!(
            "handler {} has values or actions, so the event of one application can replace that of another, whose record may \
             then keep a dead server: write one [[handler]] with `apps` for each application",
            handler.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_publisher_with_one_queue_for_several_applications_is_reported() {
        let both = "publishes = true\nvalues = ['ttl']";
        for (keys, apps, is_reported) in
            [(both, 2, true), (both, 1, false), ("publishes = true", 2, false), ("values = ['ttl']", 2, false)]
        {
            assert_eq!(shared_queue(&section(keys), apps).is_some(), is_reported, "{keys}");
        }
    }

    fn section(keys: &str) -> Handler {
        Handler::parse_section(&format!("[[handler]]\nname = 'a'\nsource = 'builtin:a'\n{keys}")).unwrap()
    }

    #[test]
    fn only_a_publisher_that_misses_removals_is_reported() {
        for (keys, is_reported) in [
            ("publishes = true\non = ['member-*']", true),
            ("publishes = true\non = ['app-*']", false),
            ("publishes = true\non = ['reconcile']", false),
            ("publishes = true", false),
            ("on = ['member-*']", false),
        ] {
            assert_eq!(warning(&section(keys)).is_some(), is_reported, "{keys}");
        }
    }
}
