//! PagerDuty's Events API v2: a failure triggers an alert, and its all-clear resolves it.
//!
//! Anything that needs nobody's attention is a change event, which pages nobody. An alert of low severity would not do,
//! because PagerDuty would merge a later failure of that server into it. A risk has a key of its own, so it can be such an
//! alert where no chat would show it. The host adds `routing_key` to each body.

use picored_handler::http::Request;
use picored_handler::{Event, Failure, cluster, config};
use serde_json::json;

/// PagerDuty refuses a longer summary, in bytes. The details have the whole text.
const MAX_SUMMARY: usize = 1024;
/// The maximum length of `group`, which keeps a `dedup_key` within PagerDuty's 255 bytes.
const MAX_GROUP: usize = 100;

pub(crate) fn send(event: &Event, text: &str) -> Result<(), Failure> {
    let api = config::optional("api")?.unwrap_or_else(|| "https://events.pagerduty.com".into());
    let post = |path: &str, body| -> Result<(), Failure> {
        crate::post(Request::new("POST", &format!("{}/v2/{path}", api.trim_end_matches('/'))).json(&body)?)
    };
    let group = config::optional("group")?.unwrap_or_else(|| "picored".into());
    if group.len() > MAX_GROUP {
        return Err(config::invalid("group", format_args!("it has more than {MAX_GROUP} bytes")));
    }

    // Only a server itself knows that it has reported a lost majority. PagerDuty ignores a key that has no alert.
    if let Some(server) = removed_server(event) {
        post("enqueue", json!({ "event_action": "resolve", "dedup_key": format!("{group}/majority/{server}") }))?;
    }

    let mut payload = json!({
        "summary": summary(text),
        "source": event.member.clone().unwrap_or_else(|| cluster::node().name),
        "timestamp": event.time,
        "custom_details": { "message": text },
    });
    let state = event.attribute("incident-state").unwrap_or_default();
    let Some(incident) = event.attribute("incident") else {
        return post("change/enqueue", json!({ "payload": payload }));
    };

    let is_risk = incident == "unprotected" || incident.starts_with("warning/");
    let is_unheard = is_risk && event.attribute("only-service") == Some("true");
    if is_harmless(event, state) && !is_unheard {
        post("change/enqueue", json!({ "payload": payload }))?;
        // The operator may have added a chat since this risk has triggered an alert.
        if !(is_risk && state == "resolved") {
            return Ok(());
        }
    }

    // Each server may send the next notice of an incident, so the key must not depend on the sender.
    let key = format!("{group}/{incident}");
    if state != "resolved" {
        payload["severity"] = match state {
            "test" => "info",
            _ if is_risk => "warning",
            _ => "critical",
        }
        .into();
        payload["group"] = group.into();
        post(
            "enqueue",
            json!({ "event_action": "trigger", "dedup_key": key, "client": "picored", "payload": payload }),
        )?;
    }
    if matches!(state, "resolved" | "test") {
        post("enqueue", json!({ "event_action": "resolve", "dedup_key": key }))?;
    }
    Ok(())
}

/// The server that has left or was forgotten, if this is its last notice. An all-clear has another kind.
fn removed_server(event: &Event) -> Option<&str> {
    let is_removal = event.kind == "reconcile" && event.attribute("incident-state") == Some("resolved");
    event.attribute("incident").filter(|_| is_removal)?.strip_prefix("server/")
}

/// Whether the notice is about planned work, a finished rollback, a risk, or the recovery of a part of a server.
fn is_harmless(event: &Event, state: &str) -> bool {
    matches!(event.cause(), Some("maintenance" | "stop" | "rollout" | "unprotected"))
        || state == "update" && matches!(event.kind.as_str(), "app-up" | "member-up")
}

fn summary(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_SUMMARY)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_summary_is_cut_between_characters() {
        assert_eq!(summary(&format!("a{}", "é".repeat(700))).len(), MAX_SUMMARY - 1);
    }
}
