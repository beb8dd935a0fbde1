//! HTTP servers on loopback. [`Recorder`] works on the raw text of requests and responses, and records the requests.
//! [`serve`] uses hyper, for imitations that need parsed requests, persistent connections or delayed responses.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use crate::tcp::{Listener, Serving};

/// A server that answers one request on each connection, and records it first. Dropping this value does not stop it.
pub struct Recorder {
    serving: Serving,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Recorder {
    /// Starts a server. `answer` maps a whole request to a whole [`response`].
    pub fn start<R: Into<Vec<u8>>>(answer: impl Fn(&str) -> R + Send + Sync + 'static) -> Self {
        let seen = Arc::<Mutex<Vec<String>>>::default();
        let shared = (seen.clone(), Arc::new(answer));
        let serving = Listener::new().serve(move |mut stream| {
            let (seen, answer) = shared.clone();
            async move {
                let Some(request) = read(&mut stream).await else { return };
                let response: Vec<u8> = answer(&request).into();
                seen.lock().unwrap().push(request);
                // The client may have gone.
                let _ = stream.write_all(&response).await;
            }
        });
        Self { serving, seen }
    }

    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.serving.address()
    }

    /// `http://127.0.0.1:PORT`
    pub fn origin(&self) -> String {
        self.serving.origin()
    }

    /// The requests so far, each with its head and body.
    pub fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

/// The text of a response that closes its connection. Each line of `headers` ends with CRLF.
pub fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

/// The path of a request, without its query.
pub fn path(request: &str) -> &str {
    request.split([' ', '?']).nth(1).unwrap_or_default()
}

/// Starts a hyper server.
pub fn serve<F>(answer: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static) -> Serving
where
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    let service = service_fn(move |request| {
        let response = answer(request);
        async { Ok::<_, Infallible>(response.await) }
    });
    Listener::new().serve(move |stream| http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()))
}

/// Reads a request with its body. Returns `None` if the connection ends first.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut bytes = Vec::new();
    loop {
        let mut chunk = [0; 4096];
        let count = stream.read(&mut chunk).await.ok().filter(|count| *count > 0)?;
        bytes.extend(&chunk[..count]);
        // A TLS handshake would never complete a request.
        if bytes[0] == 0x16 {
            return None;
        }
        let text = String::from_utf8_lossy(&bytes);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let lower = head.to_ascii_lowercase();
        let length = lower.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
        if body.len() >= length {
            return Some(text.into_owned());
        }
    }
}
