//! A running daemon meets certificates: a renewed `ca_file`, and a certificate that ends soon.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored::daemon::driver::wall;
use picored_core::types::status::CertificateStatus;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::node::Line;
use super::site::{Site, fixture};
use super::website::read_head;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tls").join(name)
}

/// A website with this certificate, which has the key of `tests/tls`. It ends with the test.
async fn website(certificate: &Path) -> SocketAddr {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let certificate = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    let key = PrivateKeyDer::from_pem_file(file("key.pem")).unwrap();
    let config = config.with_no_client_auth().with_single_cert(certificate, key).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            // A client that does not trust the certificate closes the connection.
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            if read_head(&mut stream).await {
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await;
                let _ = stream.shutdown().await;
            }
        }
    });
    address
}

#[tokio::test]
async fn a_reload_reads_a_renewed_ca_file() {
    let site = Site::new();
    let ca = site.path("ca.pem");
    fs::copy(file("ca.pem"), &ca).unwrap();
    let check = format!("{{ http = \"https://{}/\", ca_file = {ca:?} }}", website(&file("address.pem")).await);
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app_checked(&check, APP));
    let has_state = |line: &Line, state: &str| line["target"] == "picored::health" && line["state"] == state;
    let down = node.logs("that it is down", 1, |line| has_state(line, "down")).await;
    let reason = down[0]["reason"].as_str().unwrap();
    assert!(reason.starts_with("the server's certificate is of an unknown issuer: set `ca_file`"), "{reason}");
    fs::copy(file("ca2.pem"), &ca).unwrap();
    assert_eq!(node.reload(&[]).await, (Some(0), "nothing has changed\n".into(), String::new()));
    node.logs("that it is up", 1, |line| has_state(line, "up")).await;
}

/// `address.pem` with another end. Nobody signed that, so only a `ca_file` with this very certificate makes it trusted.
fn ending(day: &str) -> String {
    let mut certificate = CertificateDer::from_pem_file(file("address.pem")).unwrap().to_vec();
    let end = certificate.windows(15).position(|bytes| bytes == b"21000101000000Z").unwrap();
    certificate[end..end + 8].copy_from_slice(day.replace('-', "").as_bytes());
    let text = BASE64_STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

#[tokio::test]
async fn a_certificate_that_ends_soon_is_listed_and_still_good() {
    let site = Site::new();
    let day = wall().after(Duration::from_secs(9 * 24 * 3600)).rfc3339()[..10].to_owned();
    let certificate = site.path("soon.pem");
    fs::write(&certificate, ending(&day)).unwrap();
    let address = website(&certificate).await;
    let grant = format!(
        "[[handler.http]]\nallow = \"https://{address}\"\nallow_private = [\"127.0.0.1/32\"]\nca_file = {certificate:?}\n\
         [handler.config]\nurl = \"https://{address}/\""
    );
    let check = format!("{{ http = \"https://{address}/\", ca_file = {certificate:?} }}");
    let setup = site.setup("n1", "127.0.0.1:0").app_checked(&check, APP).handler("ask", &fixture("fetch"), &grant);
    let node = site.start(&setup);
    let found = |app: Option<&str>, handler: Option<&str>| CertificateStatus {
        app: app.map(Into::into),
        handler: handler.map(Into::into),
        host: "127.0.0.1".into(),
        until: format!("{day}T00:00:00.000Z"),
    };
    let expected = [found(Some("www"), None), found(None, Some("ask"))];
    let status = node
        .shows("both certificates", |status| (status.certificates == expected).then(|| status.members[0].clone()))
        .await;
    assert_eq!(status.apps[0].state, "up");
}
