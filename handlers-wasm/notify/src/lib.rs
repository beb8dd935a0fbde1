//! The handler `notify`: posts the message of each incident to a chat, or to PagerDuty.
//!
//! It keeps no state. A rate-limited message is retried after the delay that the service asks for. The host adds the
//! service's secret to each request.

mod chat;
mod pagerduty;

use picored_handler::http::{Request, Response};
use picored_handler::{Description, Event, Failure, Handler, Outcome, cluster, config};

/// The maximum number of addresses in the description of a plain event.
const MAX_ADDRESSES: usize = 20;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const SERVICES: &str = "slack, discord, ntfy, telegram, matrix, teams or pagerduty";

/// The kind, value, need and reason of each want.
const WANTS: [(&str, &str, &str, &str); 24] = [
    ("event", "app-*", "required", "The events to report"),
    ("cluster", "endpoints", "required", "What is published now"),
    ("config", "service", "required", SERVICES),
    (
        "http",
        "POST {url}",
        "required if service=slack,discord,ntfy,teams",
        "Needed if `service` is slack, discord, ntfy or teams: sends the message",
    ),
    (
        "secret",
        "path",
        "required if service=slack,discord",
        "Needed if `service` is slack or discord: the last part of the webhook's URL",
    ),
    (
        "config",
        "url",
        "required if service=slack,discord",
        "Needed if `service` is slack or discord: the webhook, with {secret} in place of its last part",
    ),
    (
        "secret",
        "bearer",
        "optional if service=ntfy",
        "Optional if `service` is ntfy: an access token that may write to a protected topic",
    ),
    (
        "config",
        "url",
        "required if service=ntfy",
        "Needed if `service` is ntfy: the topic, such as https://ntfy.sh/example-org-servers",
    ),
    (
        "secret",
        "query:sig",
        "required if service=teams",
        "Needed if `service` is teams: the value of `sig` in the workflow's URL",
    ),
    ("config", "url", "required if service=teams", "Needed if `service` is teams: the workflow's URL, without `sig`"),
    (
        "http",
        "POST {api=https://api.telegram.org}/bot{secret}/sendMessage",
        "required if service=telegram",
        "Needed if `service` is telegram: sends the message",
    ),
    ("secret", "path", "required if service=telegram", "Needed if `service` is telegram: the bot's token"),
    (
        "config",
        "chat_id",
        "required if service=telegram",
        "Needed if `service` is telegram: the chat's number, such as -1001234567890, or @channel",
    ),
    (
        "config",
        "topic_id",
        "optional if service=telegram",
        "Optional if `service` is telegram: the number of a topic in a forum",
    ),
    (
        "http",
        "PUT {url}/_matrix/client/v3/rooms/{room}/send/m.room.message",
        "required if service=matrix",
        "Needed if `service` is matrix: sends the message",
    ),
    (
        "secret",
        "bearer",
        "required if service=matrix",
        "Needed if `service` is matrix: the access token of a user who has joined the room",
    ),
    (
        "config",
        "url",
        "required if service=matrix",
        "Needed if `service` is matrix: the homeserver, such as https://matrix.example.org",
    ),
    (
        "config",
        "room",
        "required if service=matrix",
        "Needed if `service` is matrix: the room's id, such as !abcdef:example.org, not an alias",
    ),
    (
        "http",
        "POST {api=https://events.pagerduty.com}/v2/enqueue",
        "required if service=pagerduty",
        "Needed if `service` is pagerduty: triggers and resolves alerts",
    ),
    (
        "http",
        "POST {api=https://events.pagerduty.com}/v2/change/enqueue",
        "required if service=pagerduty",
        "Needed if `service` is pagerduty: reports planned work",
    ),
    (
        "secret",
        "json:routing_key",
        "required if service=pagerduty",
        "Needed if `service` is pagerduty: the key of an Events API v2 integration",
    ),
    (
        "config",
        "group",
        "optional if service=pagerduty",
        "Optional if `service` is pagerduty: tells clusters apart that share a key; default picored",
    ),
    (
        "config",
        "api",
        "optional if service=pagerduty",
        "Optional if `service` is pagerduty: https://events.eu.pagerduty.com for an account in the EU",
    ),
    (
        "config",
        "api",
        "optional if service=telegram",
        "Optional if `service` is telegram: the address of your own Bot API server",
    ),
];

struct Notify;

picored_handler::export!(Notify);

impl Handler for Notify {
    fn describe() -> Description {
        let description = picored_handler::describe!(WANTS.map(|(kind, value, _, reason)| (kind, value, reason)));
        WANTS
            .into_iter()
            .fold(description.with_incidents(), |it, (kind, value, need, _)| it.with_need(kind, value, need))
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let send = sender(&config::required("service")?)?;
        let Some(text) = event.attribute("message").map(str::to_string).or_else(|| describe(&event)) else {
            return Ok(Outcome::unchanged(format!("{} has nothing to report", event.kind)));
        };
        send(&event, &text)?;
        Ok(Outcome::changed(format!("sent: {text}")))
    }
}

/// Sends the text of an event to one service.
type Sender = fn(&Event, &str) -> Result<(), Failure>;

fn sender(service: &str) -> Result<Sender, Failure> {
    Ok(match service {
        "slack" => |_, text| post(chat::slack(text)?),
        "discord" => |_, text| post(chat::discord(text)?),
        "ntfy" => |_, text| post(chat::ntfy(text)?).map_err(give_up_at_mail_limit),
        "telegram" => |_, text| chat::send_to_telegram(text),
        "matrix" => |event, text| post(chat::matrix(event, text)?),
        "teams" => |_, text| post(chat::teams(text)?),
        "pagerduty" => pagerduty::send,
        _ => return Err(config::invalid("service", format_args!("`{service}` is not {SERVICES}"))),
    })
}

fn post(request: Request) -> Result<(), Failure> {
    refuse_page(&request.send()?)
}

/// Fails for an HTML page, with which no service confirms a message. A login page in front of the service has status 200, and
/// the alert would be lost. The content type does not tell, because Slack calls its `ok` HTML.
fn refuse_page(response: &Response) -> Result<(), Failure> {
    let body = response.body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&response.body);
    if !body.trim_ascii_start().starts_with(b"<") {
        return Ok(());
    }

    Err(Failure::Retry(format!(
        "the answer is an HTML page with status {}, and no confirmation of the message: check the URL, and let picored past any \
         login in front of the service",
        response.status
    )))
}

/// ntfy counts a refused mail against its daily limit of messages, so retries would silence the phone's topic too.
fn give_up_at_mail_limit(failure: Failure) -> Failure {
    match failure {
        Failure::Retry(reason) if reason.contains("too many emails") => Failure::Permanent(reason),
        other => other,
    }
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
