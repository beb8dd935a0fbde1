//! Points out a handler that may send visitors to servers, although it is no publisher.
//!
//! A drain does not wait for such a handler, so a deploy stops a server that the load balancer still uses. Only the operator
//! knows where its requests go, so this is advice, and `check --strict` accepts it.

use picored_core::config::{Handler, Source};
use picored_core::types::event::EventKind;

use crate::handler::Description;

/// Whether the section leaves the role open. Only then is the description needed.
pub(crate) fn is_open(handler: &Handler) -> bool {
    handler.publishes_by_section().is_none() && !matches!(handler.source, Source::Builtin(_))
}

/// The advice for a section that its description `said` has completed.
pub(crate) fn advice(handler: &Handler, said: &Description) -> Option<&'static str> {
    if !is_open(handler) || handler.is_publisher() || said.is_notifier || said.defaults.only_failures {
        return None;
    }

    let wants_endpoints = said.wants.iter().any(|want| want.kind == "cluster" && want.value == "endpoints");
    // An alert that lists the remaining servers does not run when a server returns.
    let follows_set = handler.on.contains(&EventKind::Reconcile) || handler.on.contains(&EventKind::AppUp);
    // A chat needs nothing but `POST`.
    let has_api = handler.http.iter().flat_map(|grant| &grant.methods).any(|method| method.as_str() != "POST");
    if !(said.calls_endpoints || wants_endpoints) || !follows_set || !has_api {
        return None;
    }

    Some(
        "reads the published addresses, but a drain does not wait for it. If it updates a load balancer, write \
         `publishes = true` in its section, and otherwise `publishes = false`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_possible_publisher_without_a_decision_gets_advice() {
        let grant = "[[handler.http]]\nallow = 'https://example.org'\nmethods = ['PUT']";
        for (keys, grant, calls_endpoints, gets_advice) in [
            ("", grant, true, true),
            ("on = ['app-*']", grant, true, true),
            ("", grant, false, false),
            ("", "", true, false),
            ("", &grant.replace("PUT", "POST"), true, false),
            ("on = ['app-down']", grant, true, false),
            ("publishes = true", grant, true, false),
            ("publishes = false", grant, true, false),
        ] {
            let section = format!("[[handler]]\nname = 'a'\nsource = 'file:/a.js'\n{keys}\n{grant}");
            let said = Description { calls_endpoints, ..Description::default() };
            assert_eq!(advice(&Handler::parse_section(&section).unwrap(), &said).is_some(), gets_advice, "{section}");
        }
    }
}
