//! Advises a chat beside PagerDuty. This is a note and no warning, because `check --strict` has accepted such configs.

use picored_core::config::{Handler, Source};

pub(crate) const ADVICE: &str = "warnings need a chat too, or they trigger alerts at PagerDuty, which may wake somebody: see `picored help chats.pagerduty`";

/// The note if PagerDuty is the only service that gets notices, or else nothing.
pub(crate) fn note(handlers: &[Handler]) -> String {
    let notifiers = handlers.iter().filter(|it| matches!(&it.source, Source::Builtin(name) if name == "notify"));
    let services: Vec<_> = notifiers.filter_map(|handler| handler.config.get("service")).collect();
    if !services.is_empty() && services.iter().all(|service| *service == "pagerduty") {
        format!("note: {ADVICE}\n")
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(service: &str) -> Handler {
        let text = format!("[[handler]]\nname = 'a'\nsource = 'builtin:notify'\nconfig = {{ service = '{service}' }}");
        Handler::parse_section(&text).unwrap()
    }

    #[test]
    fn only_a_pager_without_a_chat_gets_the_note() {
        assert!(note(&[section("pagerduty")]).contains(ADVICE));
        assert_eq!(note(&[section("pagerduty"), section("slack")]), "");
        assert_eq!(note(&[]), "");
    }
}
