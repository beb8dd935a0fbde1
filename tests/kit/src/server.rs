//! A web server for the tests, down to the bytes: it keeps every request as it came, and answers as badly as a path
//! asks.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::read;
use crate::tcp::Listener;

/// A server on a loopback address. Dropped, it is gone with its runtime.
pub struct Server {
    /// The address at which it listens.
    pub address: SocketAddr,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Listens on 127.0.0.1. `/redirect` sends to `elsewhere`.
    pub async fn start(elsewhere: &str) -> Self {
        let seen = Arc::<Mutex<Vec<String>>>::default();
        let (kept, elsewhere) = (seen.clone(), elsewhere.to_owned());
        let address = Listener::new().serve(move |stream| serve(stream, kept.clone(), elsewhere.clone())).address();
        Self { address, seen }
    }

    /// `http://127.0.0.1:PORT`
    pub fn origin(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests so far: head and body, as they came.
    pub fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

async fn serve(mut stream: TcpStream, seen: Arc<Mutex<Vec<String>>>, elsewhere: String) {
    let Some(request) = read(&mut stream).await else { return };
    let path = request.split(' ').nth(1).unwrap_or_default().to_owned();
    seen.lock().unwrap().push(request);
    let whole = |status: &str, headers: &str, body: &str| {
        format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
    };
    let answer = match path.as_str() {
        "/redirect" => whole("302 Found", &format!("location: {elsewhere}\r\n"), "gone there"),
        "/large" => whole("200 OK", "", &"x".repeat(2 << 20)),
        "/heavy" => whole("200 OK", &format!("x-heavy: {}\r\n", "h".repeat(64 << 10)), "heavy"),
        "/many" => whole("200 OK", &"x-many: h\r\n".repeat(2000), "many"),
        "/cut" => "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nonly this".to_owned(),
        "/nonsense" => "220 mail.example.org ESMTP\r\n".to_owned(),
        "/endless" | "/interim" | "/trickle" | "/silent" => String::new(),
        path if path.starts_with("/echo/") => whole("200 OK", "", path),
        _ => whole("200 OK", "content-type: text/plain\r\nx-two: 1\r\nx-two: 2\r\n", "hello"),
    };
    if stream.write_all(answer.as_bytes()).await.is_err() {
        return;
    }
    match path.as_str() {
        "/endless" => {
            let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
            let chunk = format!("10000\r\n{}\r\n", "x".repeat(0x10000));
            let mut sent = stream.write_all(head.as_bytes()).await;
            while sent.is_ok() {
                sent = stream.write_all(chunk.as_bytes()).await;
            }
        }
        "/interim" => while stream.write_all(&b"HTTP/1.1 100 Continue\r\n\r\n".repeat(1000)).await.is_ok() {},
        "/trickle" => {
            let mut sent = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1000000\r\n\r\n").await;
            while sent.is_ok() {
                // Nothing is waited for: to be slow is what is asked of this path.
                tokio::time::sleep(Duration::from_millis(10)).await;
                sent = stream.write_all(b"x").await;
            }
        }
        // Says nothing until the other side has had enough.
        "/silent" => _ = stream.read(&mut [0; 1]).await,
        _ => {}
    }
}
