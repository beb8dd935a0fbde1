//! Warns about a publisher that may get no run for a change of a published set, and about an ignored `only-failures`.

use picored_core::config::{Access, Handler};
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

/// Warns about a handler that asks for failures only, but still runs for planned work.
pub(super) fn ignored_only_failures(handler: &Handler, is_notifier: bool) -> Option<String> {
    if !handler.derived.only_failures {
        return None;
    }

    let has_one_queue = handler.has_access(Access::Machine) || handler.has_access(Access::ClusterState);
    let reason = if is_notifier {
        "it gets incidents instead of events. Let it read their attribute `cause`"
    } else if has_one_queue && handler.on.contains(&EventKind::Reconcile) {
        "with `reconcile` and files, actions or values, it runs for every change. Write on = [\"app-down\"] in its \
         section, or let it read `instances`"
    } else if handler.is_publisher() {
        "a publisher must hear of planned work. If it sends no visitors to servers, write `publishes = false` in its section"
    } else {
        return None;
    };
    Some(format!("handler {} has the attribute `only-failures`, which has no effect: {reason}", handler.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_is_reported_where_it_has_no_effect() {
        for (keys, is_notifier, is_reported) in [
            ("", false, false),
            ("actions = ['restart']\non = ['app-down']", false, false),
            ("actions = ['restart']", false, true),
            ("publishes = true\non = ['app-*']", false, true),
            ("", true, true),
        ] {
            let mut handler = section(keys);
            assert_eq!(ignored_only_failures(&handler, is_notifier), None, "{keys}");

            handler.derived.only_failures = true;
            assert_eq!(ignored_only_failures(&handler, is_notifier).is_some(), is_reported, "{keys}");
        }
    }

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
