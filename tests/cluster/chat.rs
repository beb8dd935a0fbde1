//! A chat service for `builtin:notify`, which records the messages.

use std::convert::Infallible;

use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::site::Site;

/// It runs until the test's runtime ends.
pub(crate) struct Chat {
    url: String,
    messages: watch::Receiver<Vec<String>>,
}

impl Chat {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, (sender, messages)) = (format!("http://{}", listener.local_addr().unwrap()), watch::channel(vec![]));
        let record = service_fn(move |request: Request<Incoming>| {
            let sender = sender.clone();
            async move {
                let body = request.into_body().collect().await.unwrap().to_bytes();
                sender.send_modify(|messages| messages.push(String::from_utf8_lossy(&body).into_owned()));
                Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), record.clone()));
            }
        });
        Self { url, messages }
    }

    /// The section of a handler that posts here.
    pub(crate) fn section(&self) -> String {
        let url = &self.url;
        format!(
            "[[handler]]\nname = \"chat\"\nsource = \"builtin:notify\"\nconfig = {{ service = \"ntfy\", url = {url:?} }}\n\
             http = [{{ allow = {url:?}, methods = [\"POST\"], allow_private = [\"127.0.0.1/32\"] }}]\n"
        )
    }

    /// Waits for a message that contains `words`, and returns all messages so far.
    pub(crate) async fn until(&self, site: &Site, words: &str) -> Vec<String> {
        let mut messages = self.messages.clone();
        let arrived = messages.wait_for(|messages| messages.iter().any(|message| message.contains(words)));
        let known = || format!(": it has {:#?}{}", *self.messages.borrow(), site.last_lines());
        crate::wait::until(&format!("the chat gets {words:?}"), known, arrived).await.unwrap().clone()
    }
}
