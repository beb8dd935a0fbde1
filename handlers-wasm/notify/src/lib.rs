//! The handler `notify`: posts one line to Slack, Discord or ntfy that says what went down or came back, and what is
//! published now.
//!
//! It keeps no state. A rate-limited message is retried after the delay that the service asks for. The host replaces
//! `{secret}` in the URL.

use picored_handler::http::Request;
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};
use serde::Serialize;

/// The maximum number of addresses in a message, which keeps it far below Discord's limit of 2000 characters.
const MAX_ADDRESSES: usize = 20;

struct Notify;

picored_handler::export!(Notify);

impl Handler for Notify {
    fn describe() -> Description {
        picored_handler::describe!([
            ("event", "app-*", "The events to report"),
            ("cluster", "endpoints", "What is published now"),
            ("http", "POST {url}", "Sends the message"),
            ("secret", "path", "For Slack and Discord: the last part of the webhook's URL"),
            ("secret", "bearer", "For an ntfy topic that is protected: an access token that may write to it"),
            ("config", "service", "slack, discord or ntfy"),
            ("config", "url", "The webhook with {secret} in place of its last part, or ntfy's topic"),
        ])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let service = Service::named(&config::required("service")?)?;
        let url = config::required("url")?;
        let Some(happened) = happened(&event) else {
            return Ok(Outcome::unchanged(format!("{} has nothing to report", event.kind)));
        };
        let text = match &event.app {
            Some(app) => format!("{happened}. {}", published(app, cluster::endpoints(app))),
            None => format!("{happened}."),
        };
        service.request(&url, &text)?.send()?;
        Ok(Outcome::changed(format!("sent: {text}")))
    }
}

/// The chat service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    Slack,
    Discord,
    Ntfy,
}

#[derive(Serialize)]
struct ForSlack {
    text: String,
}

#[derive(Serialize)]
struct ForDiscord<'a> {
    content: &'a str,
    allowed_mentions: Mentions,
}

/// The kinds of mentions that Discord may resolve: none.
#[derive(Serialize)]
struct Mentions {
    parse: [&'static str; 0],
}

impl Service {
    fn named(name: &str) -> Result<Self, Failure> {
        match name {
            "slack" => Ok(Self::Slack),
            "discord" => Ok(Self::Discord),
            "ntfy" => Ok(Self::Ntfy),
            _ => Err(config::invalid("service", format_args!("`{name}` is neither slack, discord nor ntfy"))),
        }
    }

    fn request(self, url: &str, text: &str) -> Result<Request, Failure> {
        let request = Request::new("POST", url);
        match self {
            // These three would begin a link or a mention.
            Self::Slack => {
                request.json(&ForSlack { text: text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;") })
            }
            Self::Discord => request.json(&ForDiscord { content: text, allowed_mentions: Mentions { parse: [] } }),
            Self::Ntfy => Ok(request.body("text/plain; charset=utf-8", text.into())),
        }
    }
}

/// Describes the event, unless it is not worth a message.
fn happened(event: &Event) -> Option<String> {
    let member = event.member.as_deref().unwrap_or("a server");
    let app = event.app.as_deref().unwrap_or("an application");
    Some(match event.kind.as_str() {
        "app-down" => format!("{app} is down on {member}"),
        "app-up" => format!("{app} is up on {member}"),
        "member-down" => format!("{member} is down"),
        "member-up" => format!("{member} is up"),
        "member-left" => format!("{member} has left"),
        _ => return None,
    })
}

/// What is published for an application, by member.
fn published(app: &str, set: Result<cluster::EndpointSet, String>) -> String {
    let endpoints = match set {
        Ok(set) => set.endpoints,
        Err(reason) => return format!("Nothing is published for {app}: {reason}"),
    };
    let named =
        endpoints.iter().take(MAX_ADDRESSES).map(|endpoint| format!("{} ({})", endpoint.address, endpoint.member));
    let mut list = named.collect::<Vec<_>>().join(", ");
    if let more @ 1.. = endpoints.len().saturating_sub(MAX_ADDRESSES) {
        list.push_str(&format!(" and {more} more"));
    }
    format!("Published for {app}: {list}")
}
