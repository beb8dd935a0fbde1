//! The questions about the chat. A terminal is asked them after all others; elsewhere only flags answer them.
//!
//! A webhook's URL and a token are typed without echo. `chat` parses the answers.

use anyhow::{anyhow, bail};
use zeroize::Zeroizing;

use super::Questions;
use super::prompt::Question;
use crate::cli::common::arguments::UsageError;
use crate::cli::init::files::answers::{Answers, NONE};
use crate::cli::init::files::chat::{Chat, ChatService, validate_secret};
use crate::cli::init::probes::trial;
use crate::sys::small_file;

/// A secret that is not in its file yet.
type NewSecret = Option<Zeroizing<String>>;

impl Questions<'_> {
    /// Adds the chat to the answers, if one is wanted.
    pub(super) fn chat(&self, answers: Answers) -> anyhow::Result<(Answers, NewSecret)> {
        if self.args.chat.is_none() && !self.ask.talks() {
            return Ok((answers, None));
        }
        let which = Question {
            flag: "--chat",
            text: &format!("Where should alerts go? {}, or none", ChatService::names()),
            default: Some(String::new()),
            given: self.args.chat.clone(),
        };
        let read = |text: &str| if matches!(text, "" | NONE) { Ok(None) } else { ChatService::find(text).map(Some) };
        let Some(service) = self.ask.ask(which, read, |_| Ok(()))? else { return Ok((answers, None)) };
        let is_asked = self.ask.talks() && self.args.chat_url.is_none();
        if is_asked {
            self.ask.say(service.instructions())?;
        }
        let id = self.chat_id(service)?;
        if !is_asked {
            let Some(url) = self.args.chat_url.as_deref().or(service.usual_url()) else {
                bail!(UsageError(format!("--chat-url is missing, which --chat needs. {}", service.instructions())));
            };
            return self
                .with_chat(&answers, service, url, id, None)
                .map_err(|why| anyhow!(UsageError(format!("--chat-url: {why}"))));
        }
        loop {
            let url = self.chat_url(service)?;
            if url.is_empty() {
                return Ok((answers, None));
            }
            let needs_token = !service.is_webhook() && Chat::parse(service, &url).is_ok();
            let token = if needs_token { self.chat_token(service)? } else { None };
            match self.with_chat(&answers, service, &url, id.clone(), token) {
                Ok(chosen) => return Ok(chosen),
                Err(why) => self.ask.say(&why)?,
            }
        }
    }

    fn chat_id(&self, service: ChatService) -> anyhow::Result<Option<String>> {
        let Some((_, text)) = service.id() else { return Ok(None) };
        if self.args.chat_id.is_none() && !self.ask.talks() {
            bail!(UsageError(format!("--chat-id is missing, which --chat needs: {text}")));
        }
        let question = Question { flag: "--chat-id", text, default: None, given: self.args.chat_id.clone() };
        self.ask.ask(question, |text| service.read_id(text), |_| Ok(())).map(Some)
    }

    /// Empty if the operator wants no chat after all.
    fn chat_url(&self, service: ChatService) -> anyhow::Result<Zeroizing<String>> {
        let usual = service.usual_url().unwrap_or_default();
        let typed = match service {
            ChatService::Slack | ChatService::Discord | ChatService::Teams => {
                return self.ask.secret("Paste the webhook's URL (it is not shown), or press Enter for no chat");
            }
            ChatService::Ntfy => self.ask.line("The topic's URL, or Enter for no chat")?,
            ChatService::Matrix => self.ask.line("The homeserver's URL, or Enter for no chat")?,
            ChatService::PagerDuty => self.ask.line(&format!("The URL of the Events API [{usual}]"))?,
            ChatService::Telegram => String::new(),
        };
        Ok(if typed.is_empty() { usual.to_owned() } else { typed }.into())
    }

    fn chat_token(&self, service: ChatService) -> anyhow::Result<NewSecret> {
        let usual = service.needs_secret().then(|| service.secret_file(&self.args.key));
        if self.args.chat_secret_file.clone().or(usual).is_some_and(|file| file.exists()) {
            return Ok(None);
        }
        if self.proposes && !service.needs_secret() && self.args.chat_secret_file.is_none() {
            // Most topics need none, and the plan says how to add one.
            return Ok(None);
        }
        let prompt = match service.needs_secret() {
            true => "Paste the token or key (it is not shown), or press Enter to write its file later",
            false => "Paste an access token (it is not shown), or press Enter if the topic needs none",
        };
        loop {
            let token = self.ask.secret(prompt)?;
            match validate_secret(&token) {
                Ok(()) => return Ok(Some(token)),
                Err(_) if token.is_empty() => return Ok(None),
                Err(why) => self.ask.say(&why)?,
            }
        }
    }

    fn with_chat(
        &self,
        answers: &Answers,
        service: ChatService,
        url: &str,
        id: Option<String>,
        token: NewSecret,
    ) -> Result<(Answers, NewSecret), String> {
        let (mut chat, in_url) = Chat::parse(service, url)?;
        let mut secret = in_url.or(token);
        chat.id = id;
        let has_secret = service.needs_secret() || secret.is_some();
        let default_file = has_secret.then(|| service.secret_file(&self.args.key));
        chat.secret_file = self.args.chat_secret_file.clone().or(default_file);
        if let Some(file) = chat.secret_file.as_ref().filter(|file| file.exists())
            && let Some(given) = secret.take()
        {
            let shown = file.display();
            let stored = small_file::read(file).map_err(|error| format!("cannot read {shown}: {error}"))?;
            if Zeroizing::new(stored).trim_ascii() != given.as_bytes() {
                return Err(format!(
                    "{shown} holds a different secret: remove it, or name another file with --chat-secret-file"
                ));
            }
        }
        if self.tries() {
            chat.private = trial::private_addresses(&chat.target);
        }
        Ok((answers.with(|it| it.chat = Some(chat))?, secret))
    }
}
