//! A registry of components for tests, which can also misbehave: a TLS server with prepared answers.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

pub(crate) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const WASM_CONFIG: &str = "application/vnd.wasm.config.v0+json";

pub(crate) fn file(name: &str) -> String {
    format!("{}/tests/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    let digits: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{digits}")
}

/// The answer to a request.
#[derive(Clone)]
pub(crate) enum Reply {
    Once(Vec<u8>),
    /// The same bytes repeated for as long as the client reads.
    Endless(Vec<u8>),
}

pub(crate) fn reply(status: &str, headers: &str, body: &[u8]) -> Reply {
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n{headers}\r\n", body.len());
    Reply::Once([head.as_bytes(), body].concat())
}

/// The registry's answers, by the end of the path. All are in the repository `acme/dns`.
#[derive(Clone, Default)]
pub(crate) struct Shelf(BTreeMap<String, Reply>);

impl Shelf {
    /// Adds an artifact with one layer, and returns its digest.
    pub(crate) fn artifact(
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

    pub(crate) fn put(&mut self, path: &str, reply: Reply) {
        self.0.insert(path.to_owned(), reply);
    }

    pub(crate) fn find(&self, request: &str) -> Reply {
        let path = request.split([' ', '?']).nth(1).unwrap_or_default();
        let found = self.0.iter().find(|(end, _)| path.ends_with(end.as_str())).map(|(_, reply)| reply.clone());
        found.unwrap_or_else(|| reply("404 Not Found", "", b"{}"))
    }
}

/// A TLS server on a loopback address, which ends with the test's process.
pub(crate) struct Server {
    pub(crate) port: u16,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Server {
    pub(crate) fn start(answer: impl Fn(&str) -> Reply + Send + 'static) -> Self {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let certificate = CertificateDer::from_pem_file(file("tls/address.pem")).unwrap();
        let key = PrivateKeyDer::from_pem_file(file("tls/key.pem")).unwrap();
        let config = Arc::new(config.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, seen) = (listener.local_addr().unwrap().port(), Arc::<Mutex<Vec<String>>>::default());
        let kept = seen.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream.unwrap());
                let mut request = Vec::new();
                let mut byte = [0];
                while !request.ends_with(b"\r\n\r\n") && matches!(stream.read(&mut byte), Ok(1)) {
                    request.push(byte[0]);
                }
                let mut request = String::from_utf8(request).unwrap();
                let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                let _ = stream.read_exact(&mut body);
                request += std::str::from_utf8(&body).unwrap();
                let reply = answer(&request);
                kept.lock().unwrap().push(request);
                // The client may have gone.
                match reply {
                    Reply::Once(bytes) => drop(stream.write_all(&bytes)),
                    Reply::Endless(bytes) => while stream.write_all(&bytes).is_ok() {},
                }
                stream.conn.send_close_notify();
                let _ = stream.flush();
            }
        });
        Self { port, seen }
    }

    pub(crate) fn of(shelf: Shelf) -> Self {
        Self::start(move |request| shelf.find(request))
    }

    /// The requests so far, with their credentials.
    pub(crate) fn shown(&self) -> Vec<(String, Option<String>)> {
        let of = |request: &String| {
            let header = request.lines().find_map(|line| line.strip_prefix("authorization: "));
            (request.split(' ').nth(1).unwrap_or_default().to_owned(), header.map(str::to_owned))
        };
        self.seen.lock().unwrap().iter().map(of).collect()
    }

    pub(crate) fn reference(&self, rest: &str) -> String {
        format!("oci://127.0.0.1:{}/acme/dns{rest}", self.port)
    }

    /// The `[[registry]]` for this server; `rules` are further lines.
    pub(crate) fn section(&self, rules: &str) -> String {
        format!("[[registry]]\nprefix = \"127.0.0.1:{}\"\nca_file = {:?}\n{rules}", self.port, file("tls/ca2.pem"))
    }
}
