//! A registry of components for tests, which can also misbehave: a TLS server with prepared answers.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};

use picored_core::types::digest::Digest;
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;

use crate::paths;
use crate::tcp::Listener;
use crate::tls;

/// An empty component, whose signature is in `tests/fixtures/signatures`.
pub const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";
/// The media type of an OCI manifest.
pub const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The media type of a Wasm artifact's config.
pub const WASM_CONFIG: &str = "application/vnd.wasm.config.v0+json";

/// The path of a file in `tests/fixtures`.
pub fn file(name: &str) -> String {
    format!("{}/tests/fixtures/{name}", paths::repository().display())
}

/// The OCI digest of `bytes`.
pub fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", Digest::of(bytes))
}

/// The answer to a request.
#[derive(Clone)]
pub enum Reply {
    /// These bytes, and then the connection closes.
    Once(Vec<u8>),
    /// The same bytes repeated for as long as the client reads.
    Endless(Vec<u8>),
}

/// A complete response. Each line of `headers` ends with CRLF.
pub fn reply(status: &str, headers: &str, body: &[u8]) -> Reply {
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n{headers}\r\n", body.len());
    Reply::Once([head.as_bytes(), body].concat())
}

/// The registry's answers, by the end of the path. All are in the repository `acme/dns`.
#[derive(Clone, Default)]
pub struct Shelf(BTreeMap<String, Reply>);

impl Shelf {
    /// A shelf with [`COMPONENT`] under the tag `1.0`.
    pub fn new() -> Self {
        let mut shelf = Self::default();
        shelf.artifact("1.0", WASM_CONFIG, "application/wasm", COMPONENT, &json!({}));
        shelf
    }

    /// Replaces the answer that carries [`COMPONENT`].
    pub fn blob(mut self, reply: Reply) -> Self {
        self.put(&format!("blobs/{}", digest(COMPONENT)), reply);
        self
    }

    /// Adds an artifact with one layer, and returns its digest.
    pub fn artifact(
        &mut self,
        tag: &str,
        config: &str,
        kind: &str,
        layer: &[u8],
        annotations: &serde_json::Value,
    ) -> String {
        let layers = [json!({
            "mediaType": kind, "digest": digest(layer), "size": layer.len(), "annotations": annotations,
        })];
        let config = json!({ "mediaType": config, "digest": digest(b"{}"), "size": 2 });
        let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers });
        let manifest = manifest.to_string().into_bytes();
        let answer = reply("200 OK", &format!("content-type: {MANIFEST}\r\n"), &manifest);
        self.put(&format!("manifests/{tag}"), answer.clone());
        self.put(&format!("manifests/{}", digest(&manifest)), answer);
        self.put(&format!("blobs/{}", digest(layer)), reply("200 OK", "", layer));
        digest(&manifest)
    }

    /// Sets the answer for paths that end with `path`.
    pub fn put(&mut self, path: &str, reply: Reply) {
        self.0.insert(path.to_owned(), reply);
    }

    /// The prepared answer to `request`, or status 404.
    pub fn find(&self, request: &str) -> Reply {
        let path = request.split([' ', '?']).nth(1).unwrap_or_default();
        let found = self.0.iter().find(|(end, _)| path.ends_with(end.as_str())).map(|(_, reply)| reply.clone());
        found.unwrap_or_else(|| reply("404 Not Found", "", b"{}"))
    }
}

/// A TLS server on a loopback address, which ends with the test's process.
pub struct Server {
    /// Its port at 127.0.0.1.
    pub port: u16,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Starts a server that passes each whole request to `answer`.
    pub fn start(answer: impl Fn(&str) -> Reply + Send + Sync + 'static) -> Self {
        let config = tls::server_config(&tls::file("address.pem"));
        let seen = Arc::<Mutex<Vec<String>>>::default();
        let kept = seen.clone();
        let address = Listener::new().serve_blocking(move |stream| {
            let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
            let mut request = Vec::new();
            let mut byte = [0];
            while !request.ends_with(b"\r\n\r\n") && matches!(stream.read(&mut byte), Ok(1)) {
                request.push(byte[0]);
            }
            // A client that does not trust the certificate sends nothing.
            if request.is_empty() {
                return;
            }
            let mut request = String::from_utf8(request).unwrap();
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            let _ = stream.read_exact(&mut body);
            request += &String::from_utf8_lossy(&body);
            let reply = answer(&request);
            kept.lock().unwrap().push(request);
            // The client may have gone.
            match reply {
                Reply::Once(bytes) => drop(stream.write_all(&bytes)),
                Reply::Endless(bytes) => while stream.write_all(&bytes).is_ok() {},
            }
            stream.conn.send_close_notify();
            let _ = stream.flush();
        });
        Self { port: address.port(), seen }
    }

    /// Starts a server with the answers of `shelf`.
    pub fn of(shelf: Shelf) -> Self {
        Self::start(move |request| shelf.find(request))
    }

    /// The requests so far, with their credentials.
    pub fn shown(&self) -> Vec<(String, Option<String>)> {
        let of = |request: &String| {
            let header = request.lines().find_map(|line| line.strip_prefix("authorization: "));
            (request.split(' ').nth(1).unwrap_or_default().to_owned(), header.map(str::to_owned))
        };
        self.seen.lock().unwrap().iter().map(of).collect()
    }

    /// The repository's reference, followed by a tag or digest in `rest`.
    pub fn reference(&self, rest: &str) -> String {
        format!("oci://127.0.0.1:{}/acme/dns{rest}", self.port)
    }

    /// The `[[registry]]` for this server; `rules` are further lines.
    pub fn section(&self, rules: &str) -> String {
        format!("[[registry]]\nprefix = \"127.0.0.1:{}\"\nca_file = {:?}\n{rules}", self.port, file("tls/ca2.pem"))
    }
}
