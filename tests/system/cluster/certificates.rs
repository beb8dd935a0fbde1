//! A running daemon meets certificates: a renewed `ca_file`, and a certificate that expires soon.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored::daemon::driver::wall;
use picored_core::types::status::CertificateStatus;
use picored_core::types::time::Wall;
use picored_testkit::chat::Chat;
use picored_testkit::http::{read, response};
use picored_testkit::node::Line;
use picored_testkit::site::{Site, fixture};
use picored_testkit::tcp::Listener;
use picored_testkit::tls::{file, server_config};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsAcceptor;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

/// A website that reads its certificate for each connection. The key is that of `tests/fixtures/tls`. It ends with the test.
pub(super) fn website(certificate: &Path) -> SocketAddr {
    let certificate = certificate.to_owned();
    let serving = Listener::new().serve(move |stream| {
        let handshake = TlsAcceptor::from(server_config(&certificate)).accept(stream);
        async {
            // A client that does not trust the certificate closes the connection.
            let mut stream = handshake.await.ok()?;
            read(&mut stream).await?;
            stream.write_all(response(200, "", "").as_bytes()).await.ok()?;
            stream.shutdown().await.ok()
        }
    });
    serving.address()
}

#[tokio::test]
async fn a_reload_reads_a_renewed_ca_file() {
    let site = Site::new();
    let ca = site.path("ca.pem");
    fs::copy(file("ca.pem"), &ca).unwrap();
    let check = format!("{{ http = \"https://{}/\", ca_file = {ca:?} }}", website(&file("address.pem")));
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app_checked(&check, APP));
    let has_state = |line: &Line, state: &str| line["target"] == "picored::health" && line["state"] == state;
    let down = node.logs("that it is down", 1, |line| has_state(line, "down")).await;
    let reason = down[0]["reason"].as_str().unwrap();
    assert!(reason.starts_with("the server's certificate is of an unknown issuer: set `ca_file`"), "{reason}");
    fs::copy(file("ca2.pem"), &ca).unwrap();
    assert_eq!(node.reload(&[]).await, (Some(0), "nothing has changed\n".into(), String::new()));
    node.logs("that it is up", 1, |line| has_state(line, "up")).await;
}

fn in_days(days: i64) -> String {
    Wall(wall().0.saturating_add_signed(days * 24 * 3600 * 1000)).rfc3339()[..10].to_owned()
}

/// `address.pem`, valid from `start` days after today until the day `end`. Nobody signed that, so only a `ca_file` with
/// this very certificate makes it trusted.
fn valid(start: i64, end: &str) -> String {
    let mut certificate = CertificateDer::from_pem_file(file("address.pem")).unwrap().to_vec();
    let at = certificate.windows(15).position(|bytes| bytes == b"21000101000000Z").unwrap();
    certificate[at..at + 8].copy_from_slice(end.replace('-', "").as_bytes());
    // The start comes first, as YYMMDDhhmmssZ. The tag and the length of the end follow it.
    certificate[at - 15..at - 9].copy_from_slice(&in_days(start).replace('-', "").as_bytes()[2..]);
    let text = BASE64_STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

#[tokio::test]
async fn a_certificate_that_ends_soon_is_listed_and_still_good() {
    let site = Site::new();
    let day = in_days(9);
    let certificate = site.path("soon.pem");
    fs::write(&certificate, valid(-81, &day)).unwrap();
    let address = website(&certificate);
    let grant = format!(
        "[[handler.http]]\nallow = \"https://{address}\"\nallow_private = [\"127.0.0.1/32\"]\nca_file = {certificate:?}\n\
         [handler.config]\nurl = \"https://{address}/\""
    );
    let check = format!("{{ http = \"https://{address}/\", ca_file = {certificate:?} }}");
    let setup = site.setup("n1", "127.0.0.1:0").app_checked(&check, APP).handler("ask", &fixture("fetch"), &grant);
    let node = site.start(&setup);
    let found = |app: Option<&str>, handler: Option<&str>| CertificateStatus {
        node: "n1".into(),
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

#[tokio::test]
async fn overdue_renewal_is_an_incident_until_a_fresh_six_day_certificate_is_served() {
    let (site, chat) = (Site::new(), Chat::start().await);
    let end = in_days(3);
    let (old, fresh) = (valid(-87, &end), valid(-1, &in_days(5)));
    let [served, next, trusted] = ["served.pem", "next.pem", "trusted.pem"].map(|name| site.path(name));
    fs::write(&served, &old).unwrap();
    fs::write(&next, &fresh).unwrap();
    fs::write(&trusted, old + &fresh).unwrap();
    let check = format!("{{ http = \"https://{}/\", ca_file = {trusted:?} }}", website(&served));
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app_checked(&check, &format!("{APP}\n{}", chat.section())));
    chat.until(&site, &format!("The certificate of 127.0.0.1 on n1 is valid until {end} 00:00 UTC")).await;
    assert_eq!(node.told(&["status", "--check"]).await.0, Some(1));
    fs::rename(&next, &served).unwrap();
    assert_eq!(chat.until(&site, "All clear: no certificate expires soon for www on n1.").await.len(), 2);
    assert_eq!(node.told(&["status", "--check"]).await.0, Some(0));
}
