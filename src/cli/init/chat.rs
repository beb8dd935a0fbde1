//! The chat that gets notices: the supported services, their URLs, and the `builtin:notify` section for one of them.
//!
//! The last part of a webhook's URL is a secret. It goes into a file of its own, and never into the config or a message.
//! So no error here quotes a URL.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use picored_core::permissions::policy::{Origin, PLACEHOLDER, Target};
use zeroize::Zeroizing;

use super::access::Access;
use super::answers::has_credentials;
use super::text::quoted;
use crate::handler::{MAX_SECRET_BYTES, MIN_SECRET_BYTES};

/// A chat service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChatService {
    Slack,
    Discord,
    Ntfy,
}

impl ChatService {
    pub(super) fn find(name: &str) -> Result<Self, String> {
        let mut all = [Self::Slack, Self::Discord, Self::Ntfy].into_iter();
        all.find(|service| service.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| "the service must be one of: slack, discord, ntfy, none".to_owned())
    }

    /// Its name in `--chat`, in the handler's config and in `[secrets]`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
        }
    }

    /// Where the URL comes from.
    pub(super) fn instructions(self) -> &'static str {
        match self {
            Self::Slack => "Create an incoming webhook for the channel, and copy its URL.",
            Self::Discord => "Create a webhook in the channel's settings, under Integrations, and copy its URL.",
            Self::Ntfy => {
                "Choose a topic, at ntfy.sh or on your own server, such as https://ntfy.sh/example-org-servers."
            }
        }
    }

    /// The default file of its secret, beside the cluster's key.
    pub(super) fn secret_file(self, key: &Path) -> PathBuf {
        key.with_file_name(format!("{}-{}", self.name(), if self == Self::Ntfy { "token" } else { "webhook" }))
    }

    fn invalid_url(self) -> String {
        let expected = match self {
            Self::Slack => "a Slack webhook, such as https://hooks.slack.com/services/T00000000/B00000000/SECRET",
            Self::Discord => "a Discord webhook, such as https://discord.com/api/webhooks/123456789012345678/SECRET",
            Self::Ntfy => "an ntfy topic, such as https://ntfy.sh/example-org-servers",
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
            (_, segments) => segments.last().is_some_and(|last| !last.is_empty()),
        }
    }
}

/// Where notices go.
#[derive(Clone, Debug)]
pub(super) struct Chat {
    pub(super) service: ChatService,
    /// The URL, with [`PLACEHOLDER`] in place of a webhook's secret.
    pub(super) url: String,
    /// The same, parsed.
    pub(super) target: Target,
    /// The private addresses that the URL's host name resolves to.
    pub(super) private: Vec<IpAddr>,
    /// The file of the webhook's secret or of ntfy's access token. `None` for a topic that needs no token.
    pub(super) secret_file: Option<PathBuf>,
}

impl Chat {
    /// Reads the URL of a webhook or a topic. Also returns the webhook's secret, unless the URL has the placeholder.
    pub(super) fn parse(service: ChatService, text: &str) -> Result<(Self, Option<Zeroizing<String>>), String> {
        if has_credentials(text) {
            return Err("the URL must not contain a user name or password: leave out the part up to `@`".into());
        }
        let (text, query) =
            text.split_once('?').map_or((text, String::new()), |(url, query)| (url, format!("?{query}")));
        // Discord selects a thread with it. Elsewhere it may be a credential, which must stay out of the config.
        if !query.is_empty() && service != ChatService::Discord {
            return Err("the URL must not have a query: leave out `?` and what follows".into());
        }
        let parse = |url: &str| Target::canonical(url).map_err(|_| service.invalid_url());
        let given = parse(text.trim_end_matches('/'))?;
        let segments: Vec<&str> = given.path().split('/').skip(1).collect();
        let (parent, last) = given.path().rsplit_once('/').unwrap_or_default();
        let decoded = Zeroizing::new(percent_decode_str(last).decode_utf8_lossy().into_owned());
        let is_topic = service == ChatService::Ntfy;
        if !service.accepts(&given.host().to_string(), &segments) || (is_topic && *decoded == PLACEHOLDER) {
            return Err(service.invalid_url());
        }
        let secret = (!is_topic && *decoded != PLACEHOLDER).then_some(decoded);
        if secret.as_ref().is_some_and(|secret| validate_secret(secret).is_err()) {
            return Err(service.invalid_url());
        }
        let last = if is_topic { last } else { PLACEHOLDER };
        let url = format!("{}://{}{parent}/{last}{query}", given.scheme(), given.authority());
        Ok((Self { service, target: parse(&url)?, url, private: Vec::new(), secret_file: None }, secret))
    }

    pub(super) fn access(&self) -> Access<'_> {
        Access { target: &self.target, private: &self.private, sends_secret: self.secret_file.is_some() }
    }

    /// `[[handler]]` with a grant for this one URL, and its secret.
    pub(super) fn section(&self) -> String {
        let Self { service, url, target, secret_file, .. } = self;
        let name = service.name();
        let scheme = if *service == ChatService::Ntfy { "bearer" } else { "path" };
        let auth = secret_file.as_ref().map(|_| format!("scheme = \"{scheme}\", secret = \"{name}\""));
        // A table of its own is valid with or without an earlier `[secrets]`.
        let secret = secret_file
            .as_ref()
            .map(|file| format!("\n[secrets.{name}]\nfile = {}\n", quoted(&file.to_string_lossy())));
        let path = target.path().replace("%7Bsecret%7D", PLACEHOLDER);
        format!(
            "\
# Sends notices to the chat. Every server needs the same section. `picored notify test` sends a test message.
[[handler]]
name = \"people\"
source = \"builtin:notify\"
on = [\"app-*\"]

[handler.config]
service = \"{name}\"
url = {url}

[[handler.http]]
allow = {origin}
methods = [\"POST\"]
paths = [{path}]
{access}{secret}",
            url = quoted(url),
            origin = quoted(&Origin::of(target).to_string()),
            path = quoted(&path),
            access = self.access().lines(auth.as_deref()),
            secret = secret.unwrap_or_default(),
        )
    }
}

/// Checks that the daemon will accept this secret. The error never contains it.
pub(super) fn validate_secret(secret: &str) -> Result<(), String> {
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

    use super::ChatService::{Discord, Ntfy, Slack};
    use super::*;

    fn config(sections: &str) -> Config {
        let text =
            format!("node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n{sections}");
        Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"))
    }

    #[test]
    fn sections_match_the_docs() {
        let blocks = include_str!("../../../docs/notices.md").split("```toml\n").skip(1);
        let blocks: Vec<&str> = blocks.filter_map(|block| block.split("```").next()).collect();
        for service in [Slack, Discord, Ntfy] {
            let line = format!("service = \"{}\"", service.name());
            let documented = config(blocks.iter().find(|block| block.contains(&line)).unwrap());
            let (mut chat, _) = Chat::parse(service, &documented.handlers[0].config["url"]).unwrap();
            chat.secret_file = Some(service.secret_file(Path::new("/etc/picored/key")));
            let written = config(&chat.section());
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
            (Ntfy, "HTTPS://ntfy.sh/servers/", "https://ntfy.sh/servers", None),
        ] {
            let (mut chat, found) = Chat::parse(service, given).unwrap();
            assert_eq!((chat.url.as_str(), found.as_deref().map(String::as_str)), (url, secret));
            chat.secret_file = (service != Ntfy).then(|| "/etc/picored/webhook".into());
            assert_eq!(config(&chat.section()).handlers[0].config["url"], url);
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
