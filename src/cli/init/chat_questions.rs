//! The questions about the chat. A terminal is asked them after all others; elsewhere only flags answer them.
//!
//! A webhook's URL and a token are typed without echo. `chat` parses the answers.

use anyhow::{anyhow, bail};
use zeroize::Zeroizing;

use super::answers::{Answers, NONE};
use super::chat::{Chat, ChatService, validate_secret};
use super::prompt::Question;
use super::questions::Questions;
use super::trial;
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
            text: "The chat for notices about failures: slack, discord, ntfy, or none",
            default: Some(String::new()),
            given: self.args.chat.clone(),
        };
        let read = |text: &str| if matches!(text, "" | NONE) { Ok(None) } else { ChatService::find(text).map(Some) };
        let Some(service) = self.ask.ask(which, read, |_| Ok(()))? else { return Ok((answers, None)) };
        if let Some(url) = &self.args.chat_url {
            return self.with_chat(&answers, service, url, None).map_err(|why| anyhow!("--chat-url: {why}"));
        }
        if !self.ask.talks() {
            bail!("--chat-url is missing, which --chat needs. {}", service.instructions());
        }
        self.ask.say(service.instructions())?;
        loop {
            let url = match service {
                ChatService::Ntfy => self.ask.line("The topic's URL, or Enter for no chat")?.into(),
                _ => self.ask.secret("Paste the webhook's URL (it is not shown), or press Enter for no chat")?,
            };
            if url.is_empty() {
                return Ok((answers, None));
            }
            let needs_token = service == ChatService::Ntfy && Chat::parse(service, &url).is_ok();
            let token = if needs_token { self.ntfy_token()? } else { None };
            match self.with_chat(&answers, service, &url, token) {
                Ok(chosen) => return Ok(chosen),
                Err(why) => self.ask.say(&why)?,
            }
        }
    }

    fn ntfy_token(&self) -> anyhow::Result<NewSecret> {
        if self.args.chat_secret_file.as_ref().is_some_and(|file| file.exists()) {
            return Ok(None);
        }
        loop {
            let token =
                self.ask.secret("Paste an access token (it is not shown), or press Enter if the topic needs none")?;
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
        token: NewSecret,
    ) -> Result<(Answers, NewSecret), String> {
        let (mut chat, in_url) = Chat::parse(service, url)?;
        let mut secret = in_url.or(token);
        let has_secret = service != ChatService::Ntfy || secret.is_some();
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
