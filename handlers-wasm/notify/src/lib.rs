//! The handler `notify`: posts the message of each incident to Slack, Discord or ntfy.
//!
//! It keeps no state. A rate-limited message is retried after the delay that the service asks for. The host replaces
//! `{secret}` in the URL.

use picored_handler::http::Request;
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};
use serde::Serialize;

/// The maximum number of addresses in the description of a plain event.
const MAX_ADDRESSES: usize = 20;
/// Discord refuses a message with more characters.
const MAX_DISCORD_LENGTH: usize = 2000;
/// Discord asks for a user agent in this form.
const DISCORD_AGENT: &str = concat!("DiscordBot (picored, ", env!("CARGO_PKG_VERSION"), ")");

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
        .with_incidents()
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let service = Service::named(&config::required("service")?)?;
        let url = config::required("url")?;
        let Some(text) = event.attribute("message").map(str::to_string).or_else(|| describe(&event)) else {
            return Ok(Outcome::unchanged(format!("{} has nothing to report", event.kind)));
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
            Self::Discord => Request::new("POST", &confirmed(url))
                .user_agent(DISCORD_AGENT)
                .json(&ForDiscord { content: &without_markdown(text), allowed_mentions: Mentions { parse: [] } }),
            Self::Ntfy => Ok(request.body("text/plain; charset=utf-8", text.into())),
        }
    }
}

/// The URL with `wait=true`. Without it, Discord also reports success for a message that it did not save.
fn confirmed(url: &str) -> String {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let others = query.split('&').filter(|pair| !pair.is_empty() && !pair.starts_with("wait="));
    format!("{path}?{}", others.chain(["wait=true"]).collect::<Vec<_>>().join("&"))
}

/// Escapes Discord's markup, within its length limit.
fn without_markdown(text: &str) -> String {
    let escaped = text.chars().flat_map(|c| "\\*_~`|[]<".contains(c).then_some('\\').into_iter().chain([c]));
    let mut length = 0;
    // Discord counts UTF-16 code units.
    let fits = |c: &char| {
        length += c.len_utf16();
        length <= MAX_DISCORD_LENGTH
    };
    escaped.take_while(fits).collect()
}

/// Describes an event without a message, such as that of `picored handler run`, unless it is not worth one.
fn describe(event: &Event) -> Option<String> {
    let happened = happened(event)?;
    Some(match &event.app {
        Some(app) => format!("{happened}. {}", published(app, cluster::endpoints(app))),
        None => format!("{happened}."),
    })
}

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
