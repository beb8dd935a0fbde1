//! The chat that gets notices: the supported services, their URLs, and the `builtin:notify` section for one of them.
//!
//! A webhook's URL contains a secret. That goes into a file of its own, and never into the config or a message. So no
//! error here quotes a URL.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use picored_core::permissions::policy::{PLACEHOLDER, Target};
use zeroize::Zeroizing;

use super::access::Access;
use super::answers::has_credentials;
use super::text::setting;
use crate::handler::{MAX_SECRET_BYTES, MIN_SECRET_BYTES};

/// The handler refuses a longer `group` for PagerDuty.
const MAX_GROUP_BYTES: usize = 100;

/// A chat service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChatService {
    Slack,
    Discord,
    Ntfy,
    Telegram,
    Matrix,
    Teams,
    PagerDuty,
}

impl ChatService {
    const ALL: [Self; 7] =
        [Self::Slack, Self::Discord, Self::Ntfy, Self::Telegram, Self::Matrix, Self::Teams, Self::PagerDuty];

    pub(crate) fn find(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|service| service.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| format!("the service must be one of: {}, none", Self::names()))
    }

    /// The names of all services, with commas between them.
    pub(crate) fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }

    /// Its name in `--chat` and in `provider`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::Telegram => "telegram",
            Self::Matrix => "matrix",
            Self::Teams => "teams",
            Self::PagerDuty => "pagerduty",
        }
    }

    /// Whether its secret is part of a URL, unlike a token.
    pub(crate) fn is_webhook(self) -> bool {
        matches!(self, Self::Slack | Self::Discord | Self::Teams)
    }

    pub(crate) fn needs_secret(self) -> bool {
        self != Self::Ntfy
    }

    /// The URL of its API, if most users have the same.
    pub(crate) fn usual_url(self) -> Option<&'static str> {
        match self {
            Self::Telegram => Some("https://api.telegram.org"),
            Self::PagerDuty => Some("https://events.pagerduty.com"),
            _ => None,
        }
    }

    /// The setting that selects the chat at the service, and the question for it.
    pub(crate) fn id(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Telegram => Some(("chat_id", "The chat's number, such as -1001234567890, or @channel")),
            Self::Matrix => Some(("room", "The room's id, such as !abcdef:example.org")),
            _ => None,
        }
    }

    /// Checks an answer for [`Self::id`]. The error does not quote it, because it may be a token.
    pub(crate) fn read_id(self, text: &str) -> Result<String, String> {
        let is_word = text.len() > 1 && text.bytes().all(|byte| byte.is_ascii_graphic() && !b"/?#%".contains(&byte));
        match self {
            Self::Matrix if is_word && text.starts_with('!') => Ok(text.to_owned()),
            Self::Matrix => Err("a room's id starts with `!`: see the room's advanced settings".into()),
            _ if text.parse::<i64>().is_ok() || is_word && text.starts_with('@') => Ok(text.to_owned()),
            _ => Err("this is neither a chat's number nor @channel".into()),
        }
    }

    /// Where the URL comes from.
    pub(crate) fn instructions(self) -> &'static str {
        match self {
            Self::Slack => "Create an incoming webhook for the channel, and copy its URL.",
            Self::Discord => "Create a webhook in the channel's settings, under Integrations, and copy its URL.",
            Self::Ntfy => {
                "Choose a topic, at ntfy.sh or on your own server, such as https://ntfy.sh/example-org-servers."
            }
            Self::Telegram => "Create a bot with @BotFather, copy its token, and add the bot to the chat.",
            Self::Matrix => {
                "Create a user for picored, and join a room without encryption.\n\
                 Get an access token that does not expire; one from a client such as Element may."
            }
            Self::Teams => "In the channel's Workflows, add one that posts webhook requests, and copy its URL.",
            Self::PagerDuty => {
                "Add an Events API v2 integration to a service, and copy its key.\n\
                 The URL for an account in the EU is https://events.eu.pagerduty.com."
            }
        }
    }

    /// The default file of its secret, beside the cluster's key.
    pub(crate) fn secret_file(self, key: &Path) -> PathBuf {
        key.with_file_name(format!("{}-{}", self.name(), if self.is_webhook() { "webhook" } else { "token" }))
    }

    fn invalid_url(self) -> String {
        let expected = match self {
            Self::Slack => "a Slack webhook, such as https://hooks.slack.com/services/T00000000/B00000000/SECRET",
            Self::Discord => "a Discord webhook, such as https://discord.com/api/webhooks/123456789012345678/SECRET",
            Self::Ntfy => "an ntfy topic, such as https://ntfy.sh/example-org-servers",
            Self::Telegram => "a Bot API server, such as https://api.telegram.org",
            Self::Matrix => "a Matrix homeserver, such as https://matrix.example.org",
            Self::Teams => "a Teams workflow, which has /triggers/manual/paths/invoke in it",
            Self::PagerDuty => "PagerDuty's Events API, such as https://events.eu.pagerduty.com",
        };
        format!("this is not the URL of {expected}")
    }

    /// Whether a URL with these path segments can be one of this service. Other services imitate Slack's webhooks, with
    /// paths of their own.
    fn accepts(self, host: &str, segments: &[&str]) -> bool {
        match (self, segments) {
            (Self::Slack, ["services", rest @ ..]) if host == "hooks.slack.com" => rest.len() == 3,
            (Self::Discord, _) => matches!(segments, [.., "webhooks", _id, _secret]),
            // A webhook's URL is no topic, and its secret would end up in the config.
            (Self::Ntfy, _) if host == "hooks.slack.com" || Self::Discord.accepts(host, segments) => false,
            (Self::Teams, _) => segments.ends_with(&["paths", "invoke"]),
            // A path could contain a token, as in Telegram's own examples.
            (Self::Telegram | Self::PagerDuty, _) => segments == [""],
            (Self::Matrix, _) => host != "matrix.to" && !segments.contains(&"_matrix"),
            (_, segments) => segments.last().is_some_and(|last| !last.is_empty()),
        }
    }
}

/// Where notices go.
#[derive(Clone, Debug)]
pub(crate) struct Chat {
    pub(crate) service: ChatService,
    /// The URL, without a webhook's secret or with [`PLACEHOLDER`] in its place.
    pub(crate) url: String,
    /// The same, parsed.
    pub(crate) target: Target,
    /// The private addresses that the URL's host name resolves to.
    pub(crate) private: Vec<IpAddr>,
    /// The chat or room, if the URL does not select it.
    pub(crate) id: Option<String>,
    /// The file of the webhook's secret or of the token. `None` for a topic that needs no token.
    pub(crate) secret_file: Option<PathBuf>,
}

impl Chat {
    /// Reads the service's URL. Also returns a webhook's secret, if the URL has it.
    pub(crate) fn parse(service: ChatService, text: &str) -> Result<(Self, Option<Zeroizing<String>>), String> {
        if has_credentials(text) {
            return Err("the URL must not contain a user name or password: leave out the part up to `@`".into());
        }
        let (text, query) = text.split_once('?').unwrap_or((text, ""));
        // Discord selects a thread with it. Elsewhere it may be a credential, which must stay out of the config.
        if !query.is_empty() && !matches!(service, ChatService::Discord | ChatService::Teams) {
            return Err("the URL must not have a query: leave out `?` and what follows".into());
        }
        let parse = |url: &str| Target::canonical(url).map_err(|_| service.invalid_url());
        let given = parse(text.trim_end_matches('/'))?;
        let segments: Vec<&str> = given.path().split('/').skip(1).collect();
        let (parent, last) = given.path().rsplit_once('/').unwrap_or_default();
        let decode = |text: &str| Zeroizing::new(percent_decode_str(text).decode_utf8_lossy().into_owned());
        let has_placeholder = *decode(last) == PLACEHOLDER;
        let mut pairs: Vec<&str> = query.split('&').filter(|pair| !pair.is_empty()).collect();
        let (secret, last) = match service {
            ChatService::Slack | ChatService::Discord => ((!has_placeholder).then(|| decode(last)), PLACEHOLDER),
            _ if has_placeholder => return Err(service.invalid_url()),
            _ => (pairs.extract_if(.., |pair| pair.starts_with("sig=")).last().map(|pair| decode(&pair[4..])), last),
        };
        let secret = secret.filter(|secret| secret.as_str() != PLACEHOLDER);
        let is_bad_secret = secret.as_ref().is_some_and(|secret| validate_secret(secret).is_err());
        if is_bad_secret || !service.accepts(&given.host().to_string(), &segments) {
            return Err(service.invalid_url());
        }
        let url = format!("{}://{}{parent}/{last}?{}", given.scheme(), given.authority(), pairs.join("&"));
        let url = url.trim_end_matches('?').trim_end_matches('/').to_owned();
        Ok((Self { service, target: parse(&url)?, url, private: Vec::new(), id: None, secret_file: None }, secret))
    }

    pub(crate) fn access(&self) -> Access<'_> {
        Access { target: &self.target, name: None, private: &self.private, sends_secret: self.secret_file.is_some() }
    }

    /// The URL, unless it is the service's usual one.
    pub(crate) fn own_url(&self) -> Option<&str> {
        Some(self.url.as_str()).filter(|url| Some(*url) != self.service.usual_url())
    }

    /// `[[handler]]` in its short form. `site` is the first name that the cluster publishes.
    pub(crate) fn section(&self, site: Option<&str>) -> String {
        let Self { service, id, secret_file, .. } = self;
        // A page wakes somebody, but a message in a chat does not.
        let is_pager = matches!(service, ChatService::PagerDuty);
        let off = if is_pager { "" } else { "# " };
        // Two clusters may share a key, and the all-clear for web2 of one would resolve the page for web2 of the other.
        let group = site.filter(|_| is_pager).map(|site| &site[..site.floor_char_boundary(MAX_GROUP_BYTES)]);

        [
            "# Sends alerts to the chat. Every server needs the same section. `picored notify test` sends a test message.\n"
                .to_owned(),
            format!("[[handler]]\nname = \"people\"\nprovider = \"{}\"\non = [\"app-*\"]\n", service.name()),
            setting(if service.usual_url().is_some() { "api" } else { "url" }, self.own_url()),
            service.id().map(|(key, _)| setting(key, id.as_deref())).unwrap_or_default(),
            setting("group", group),
            setting("token_file", secret_file.as_ref().map(|file| file.to_string_lossy()).as_deref()),
            "# While a published server works, report a failure only after it has lasted this long.\n".to_owned(),
            format!("{off}notify_after = \"5m\"\n"),
            self.access().lines(),
        ]
        .concat()
    }
}

/// Checks that the daemon will accept this secret. The error never contains it.
pub(crate) fn validate_secret(secret: &str) -> Result<(), String> {
    if (MIN_SECRET_BYTES..=MAX_SECRET_BYTES).contains(&secret.len())
        && secret.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Ok(());
    }
    Err(format!("a token has {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} ASCII characters, without spaces"))
}

#[cfg(test)]
mod tests {
    use picored_core::config::Config;

    use super::ChatService::{Discord, Matrix, Ntfy, Slack, Teams, Telegram};
    use super::*;

    fn config(sections: &str) -> Config {
        let text =
            format!("node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n{sections}");
        Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"))
    }

    #[test]
    fn sections_match_the_docs() {
        let blocks = include_str!("../../../../docs/chats.md").split("```toml\n").skip(1);
        let blocks: Vec<&str> = blocks.filter_map(|block| block.split("```").next()).collect();
        for service in ChatService::ALL {
            let line = format!("provider = \"{}\"", service.name());
            let documented = config(blocks.iter().find(|block| block.contains(&line)).unwrap());
            let settings = &documented.handlers[0].config;
            let (mut chat, _) = Chat::parse(service, service.usual_url().unwrap_or_else(|| &settings["url"])).unwrap();
            chat.id = service.id().map(|(key, _)| service.read_id(&settings[key]).unwrap());
            chat.secret_file = Some(service.secret_file(Path::new("/etc/picored/key")));
            let written = config(&chat.section(Some("www.example.org")));
            assert_eq!((written.handlers, written.secrets), (documented.handlers, documented.secrets), "{service:?}");
        }
    }

    #[test]
    fn secret_is_split_from_the_url() {
        for (service, given, url, secret) in [
            (
                Slack,
                "https://hooks.slack.com/services/T0/B0/hunter222/",
                "https://hooks.slack.com/services/T0/B0/{secret}",
                Some("hunter222"),
            ),
            (
                Slack,
                "http://10.0.0.5:8065/hooks/hunter%2B2#top",
                "http://10.0.0.5:8065/hooks/{secret}",
                Some("hunter+2"),
            ),
            (Slack, "https://chat.example.org/hooks/{secret}", "https://chat.example.org/hooks/{secret}", None),
            (
                Discord,
                "https://discord.com/api/webhooks/1/hunter222?thread_id=2",
                "https://discord.com/api/webhooks/1/{secret}?thread_id=2",
                Some("hunter222"),
            ),
            (
                Teams,
                "https://a.example:443/triggers/manual/paths/invoke?sp=%2Ftriggers&sig=hunter%2B22&sv=1.0",
                "https://a.example/triggers/manual/paths/invoke?sp=%2Ftriggers&sv=1.0",
                Some("hunter+22"),
            ),
            (Ntfy, "HTTPS://ntfy.sh/servers/", "https://ntfy.sh/servers", None),
        ] {
            let (mut chat, found) = Chat::parse(service, given).unwrap();
            assert_eq!((chat.url.as_str(), found.as_deref().map(String::as_str)), (url, secret));
            chat.secret_file = (service != Ntfy).then(|| "/etc/picored/webhook".into());
            assert_eq!(config(&chat.section(None)).handlers[0].config["url"], url);
        }
    }

    #[test]
    fn wrong_url_is_refused_without_being_quoted() {
        for (service, given, reason) in [
            (Slack, "hunter222", "not the URL of a Slack webhook"),
            (Slack, "https://hooks.slack.com/services/T00000000/hunter222", "not the URL of a Slack webhook"),
            (Slack, "https://chat.example.org/hunter222/send", "not the URL of a Slack webhook"),
            (Slack, "https://chat.example.org/hooks/hunter 222", "not the URL of a Slack webhook"),
            (Discord, "https://discord.com/api/webhooks/1/hunter222/slack", "not the URL of a Discord webhook"),
            (Discord, "https://discord.com/api/webhooks/123456789012345678", "not the URL of a Discord webhook"),
            (Teams, "https://a.webhook.office.com/webhookb2/1/hunter222", "not the URL of a Teams workflow"),
            (Telegram, "https://api.telegram.org/bot1:hunter222", "not the URL of a Bot API server"),
            (Matrix, "https://matrix.example.org?access_token=hunter222", "must not have a query"),
            (Ntfy, "https://ntfy.sh/", "not the URL of an ntfy topic"),
            (Ntfy, "https://discord.com/api/webhooks/1/hunter222", "not the URL of an ntfy topic"),
            (Ntfy, "https://me:hunter222@ntfy.sh/servers", "user name or password"),
            (Ntfy, "https://ntfy.sh/servers?auth=hunter222", "must not have a query"),
        ] {
            let error = Chat::parse(service, given).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hunter"), "{given}: {error}");
        }
    }
}
