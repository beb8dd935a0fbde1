//! A chat service for `builtin:notify`, which records the messages.

use crate::http::{Recorder, response};
use crate::site::Site;
use crate::wait::{found, until};

/// It runs until the test's runtime ends.
pub struct Chat(Recorder);

impl Chat {
    /// Starts the service.
    pub async fn start() -> Self {
        Self(Recorder::start(|_| response(200, "", "")))
    }

    fn messages(&self) -> Vec<String> {
        self.0.seen().iter().map(|request| request.split_once("\r\n\r\n").unwrap().1.to_owned()).collect()
    }

    /// The section of a handler that posts here.
    pub fn section(&self) -> String {
        let url = self.0.origin();
        format!(
            "[[handler]]\nname = \"chat\"\nsource = \"builtin:notify\"\nconfig = {{ service = \"ntfy\", url = {url:?} }}\n\
             http = [{{ allow = {url:?}, methods = [\"POST\"], allow_private = [\"127.0.0.1/32\"] }}]\n"
        )
    }

    /// Waits for a message that contains `words`, and returns all messages so far.
    pub async fn until(&self, site: &Site, words: &str) -> Vec<String> {
        let arrived = found(async || Some(self.messages()).filter(|all| all.iter().any(|it| it.contains(words))));
        let known = || format!(": it has {:#?}{}", self.messages(), site.last_lines());
        until(&format!("the chat gets {words:?}"), known, arrived).await
    }
}
