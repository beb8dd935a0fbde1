//! The events that matter to the site, as sentences. `picored events` and the status page both show these.
//!
//! A step that another event sums up has no sentence, and neither has a run that changed nothing.

use super::Happening;

impl Happening {
    /// What has happened, unless it is a detail.
    pub(crate) fn sentence(&self) -> Option<String> {
        let [app, member, handler, key, state, text] =
            [&self.app, &self.member, &self.handler, &self.key, &self.state, &self.text]
                .map(|field| field.as_deref().unwrap_or_default());
        let details = if text.is_empty() { String::new() } else { format!(": {text}") };

        Some(match self.kind.as_str() {
            "checked" | "verdict" | "refuted" | "released" | "reconcile" => return None,

            "app-down" => format!("{app} went out of service on {member}{details}"),
            "app-up" => format!("{app} is up on {member}"),
            "observed-down" => format!("{app} on {member} fails from here{details}"),
            "observed-up" => format!("This server reaches {app} on {member}"),
            "dns-removed" => format!("{member} left DNS ({text})"),
            "dns-added" => format!("{member} entered DNS ({text})"),
            "held" => format!("A DNS change for {app} on {member} waits{details}"),
            "fallback" => format!("{app} is healthy on no server, so its fallback is in force"),
            "fallback-over" => format!("The fallback of {app} has ended"),

            "member-down" => format!("{member} stopped answering"),
            "member-up" => format!("{member} joined the cluster"),
            "member-left" => format!("{member} was stopped or left the cluster"),
            "degraded" => format!("{member} answers only over TCP"),
            "recovered" => format!("{member} answers over UDP again"),
            "leader" => format!("{member} became the leader"),
            "witness-down" => format!("This server lost its witness{details}"),
            "witness-up" => "The witness answers".to_owned(),

            "joined" if text == "1 servers" => "This server started a cluster".to_owned(),
            "joined" => format!("This server joined a cluster of {text}"),
            "rejoined" | "renewed" => format!("This server joined again{details}"),
            "no-leader" => "This server knows of no leader, so it changes nothing in DNS".to_owned(),
            "reunited" => "This server reaches the others again".to_owned(),
            "drained" => format!("This server has drained{details}"),
            "refused" => format!("This server refused {text}"),
            "leave-cancelled" => format!("This server stays in the cluster{details}"),
            "turn" if state == "failed" => format!("The turn of this server failed{details}"),
            "turn" => return None,
            "cut-off" | "address" => text.to_owned(),
            "problem" | "name-claimed" | "name-taken" => format!("Problem{details}"),
            "problem-over" => format!("Resolved{details}"),
            "value-set" => format!("A value was set{details}"),
            "value-unset" => format!("The value {key} was unset"),

            "ended" => format!("Handler {}{}{details}", format!("{handler} {app}").trim_end(), self.run_result()?),
            "upgraded" => format!("Handler {handler} was upgraded{details}"),
            "rolled-back" => format!("Handler {handler} was rolled back{details}"),
            "upgrade-refused" | "upgrade-held" => format!("Handler {handler} was not upgraded{details}"),
            "rollout" => format!("The rollout of {handler} has reached the phase {state}{details}"),
            "config-mismatch" => format!("Handler {handler} on {member} stands out{details}"),
            "config-agreed" => format!("Handler {handler} on {member} agrees with most servers again"),

            // The daemon or its history may be of a later release.
            kind => format!("{kind}{details}"),
        })
    }

    /// How a run has ended, if it has failed or changed something. The handler's own text describes a success.
    fn run_result(&self) -> Option<&'static str> {
        match self.outcome.as_deref()? {
            "done" if self.changed == Some(true) => Some(""),
            "retry" => Some(" failed, and will try again"),
            "dead" | "permanent" => Some(" failed, and has given up"),
            _ => None,
        }
    }
}

/// Adds the key `sentence` to those of these lines of JSON that have one.
pub(super) fn add_to(lines: &str) -> String {
    let mut extended = String::new();
    for line in lines.lines() {
        let event = serde_json::from_str::<Happening>(line).ok().filter(|it| !it.kind.is_empty());
        match (event.and_then(|it| it.sentence()), line.strip_suffix('}')) {
            (Some(sentence), Some(keys)) => {
                extended += &format!("{keys},\"sentence\":{}}}", serde_json::Value::from(sentence));
            }
            _ => extended += line,
        }
        extended.push('\n');
    }
    extended
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    #[test]
    fn only_an_unknown_kind_is_shown_by_its_name() {
        let sentence = |kind: &str| Happening { kind: kind.into(), ..Happening::default() }.sentence();
        assert_eq!(kinds().find(|kind| sentence(kind).as_deref() == Some(*kind)), None);
        assert_eq!(sentence("eclipse").as_deref(), Some("eclipse"));
    }

    #[test]
    fn a_run_has_a_sentence_if_it_failed_or_changed_something() {
        for (outcome, changed, expected) in [
            ("done", Some(true), Some("Handler dns: text")),
            ("done", Some(false), None),
            ("superseded", None, None),
            ("retry", Some(false), Some("Handler dns failed, and will try again: text")),
            ("dead", None, Some("Handler dns failed, and has given up: text")),
        ] {
            let (handler, outcome, text) = (Some("dns".into()), Some(outcome.into()), Some("text".into()));
            let run = Happening { kind: "ended".into(), handler, outcome, changed, text, ..Happening::default() };
            assert_eq!(run.sentence().as_deref(), expected);
        }
    }

    #[test]
    fn an_added_sentence_is_escaped_and_other_lines_stay() {
        let others = "{\"lost\":7}\n{\"kind\":\"checked\"}\n";
        assert_eq!(add_to(others), others);
        let extended = add_to(r#"{"kind":"problem","text":"\"}\n"}"#);
        assert_eq!(extended.trim_end(), r#"{"kind":"problem","text":"\"}\n","sentence":"Problem: \"}\n"}"#);
    }
}
