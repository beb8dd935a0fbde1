//! Warns about a publisher whose `on` has no event for a change of the published set.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_publisher_that_misses_removals_is_reported() {
        for (keys, is_reported) in [
            ("publishes = true\non = ['member-*']", true),
            ("publishes = true\non = ['app-*']", false),
            ("publishes = true\non = ['reconcile']", false),
            ("publishes = true", false),
            ("on = ['member-*']", false),
        ] {
            let handler =
                Handler::parse_section(&format!("[[handler]]\nname = 'a'\nsource = 'builtin:a'\n{keys}")).unwrap();
            assert_eq!(warning(&handler).is_some(), is_reported, "{keys}");
        }
    }
}
