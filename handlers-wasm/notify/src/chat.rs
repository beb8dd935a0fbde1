//! The request that posts a text to each chat service.
//!
//! The text quotes checks and providers, so no service may read markup or mentions in it.

use std::ops::Range;

use picored_handler::http::Request;
use picored_handler::{Event, Failure, config};
use serde_json::{Value, json};

use crate::{post, refuse_page};

/// Discord refuses a message with more characters.
const MAX_DISCORD_LENGTH: usize = 2000;
/// Discord asks for a user agent in this form.
const DISCORD_AGENT: &str = concat!("DiscordBot (picored, ", env!("CARGO_PKG_VERSION"), ")");
/// The ids of Telegram's groups that are not supergroups yet.
const BASIC_GROUPS: Range<i64> = -999_999_999_999..0;
/// An invisible character that keeps a client from recognising the word that it is in.
const WORD_JOINER: char = '\u{2060}';

pub(crate) fn slack(text: &str) -> Result<Request, Failure> {
    // These three would begin a link or a mention.
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    Request::new("POST", &config::required("url")?).json(&json!({ "text": text, "mrkdwn": false }))
}

pub(crate) fn discord(text: &str) -> Result<Request, Failure> {
    let body = json!({ "content": without_markdown(text), "allowed_mentions": { "parse": [] } });
    Request::new("POST", &confirmed(&config::required("url")?)).user_agent(DISCORD_AGENT).json(&body)
}

pub(crate) fn ntfy(text: &str) -> Result<Request, Failure> {
    Ok(Request::new("POST", &config::required("url")?).body("text/plain; charset=utf-8", text.into()))
}

/// A group gets a new id when it becomes a supergroup, as after a change of its settings. Telegram's refusal has that id.
pub(crate) fn send_to_telegram(text: &str) -> Result<(), Failure> {
    let chat = config::required("chat_id")?;
    let request = telegram(&chat, text)?;
    let failed = match request.clone().send() {
        Ok(response) => return refuse_page(&response),
        Err(failed) => failed,
    };

    let is_basic_group = chat.parse().is_ok_and(|id: i64| BASIC_GROUPS.contains(&id));
    if !is_basic_group || !failed.is_refusal() {
        return Err(failed.into());
    }

    let refusal: Value = serde_json::from_slice(&request.exchange()?.body).unwrap_or_default();
    let supergroup = refusal["parameters"]["migrate_to_chat_id"].as_i64().ok_or(failed)?;
    post(telegram(&supergroup.to_string(), text)?)
}

fn telegram(chat: &str, text: &str) -> Result<Request, Failure> {
    let api = config::optional("api")?.unwrap_or_else(|| "https://api.telegram.org".into());
    // Without `parse_mode` there is no markup, but Telegram still finds mentions.
    let mut body = json!({
        "chat_id": chat,
        "text": text.replace('@', &format!("@{WORD_JOINER}")),
        "link_preview_options": { "is_disabled": true },
    });
    if let topic @ 1.. = config::number("topic_id", 0, 1..=u32::MAX)? {
        body["message_thread_id"] = topic.into();
    }
    Request::new("POST", &format!("{}/bot{{secret}}/sendMessage", api.trim_end_matches('/'))).json(&body)
}

pub(crate) fn matrix(event: &Event, text: &str) -> Result<Request, Failure> {
    let (server, room) = (config::required("url")?, config::required("room")?);
    if !room.starts_with('!') || !room.bytes().all(|byte| byte.is_ascii_graphic() && !b"/?#%".contains(&byte)) {
        return Err(config::invalid("room", format_args!("`{room}` is not a room's id, which starts with `!`")));
    }
    // The homeserver ignores a transaction that it has seen, so a retry does not repeat the message.
    let transaction = fnv(event.id.bytes().chain([0]).chain(text.bytes()));
    let server = server.trim_end_matches('/');
    let url = format!("{server}/_matrix/client/v3/rooms/{room}/send/m.room.message/picored-{transaction:016x}");
    // An `m.notice` would alert nobody. With `m.mentions`, names and `@room` in the body mention nobody.
    Request::new("PUT", &url).json(&json!({ "msgtype": "m.text", "body": text, "m.mentions": {} }))
}

pub(crate) fn teams(text: &str) -> Result<Request, Failure> {
    // Unlike a `TextBlock`, a `TextRun` has no Markdown. It still has functions such as `{{DATE(...)}}`.
    let run = json!({ "type": "TextRun", "text": text.replace('{', &format!("{{{WORD_JOINER}")) });
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [{ "type": "RichTextBlock", "inlines": [run] }],
    });
    let attachment =
        json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
    Request::new("POST", &config::required("url")?).json(&json!({ "type": "message", "attachments": [attachment] }))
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

/// The 64-bit FNV-1a hash.
fn fnv(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
