//! The built `webhook` in the real host, as far as the host has a part in it: the signature. What a receiver gets, and
//! what its answer means, is in `handlers-wasm/webhook/cases.toml`.

use picored_core::config::Handler;
use picored_core::permissions::policy::AuthScheme;
use picored_core::types::event::RunEnd;
use picored_testkit::server::Server;
use picored_testkit::support::{event, grant, guest, handler, host_with_secret, snapshot};
use picored_testkit::wait;
use ring::hmac;

const KEY: &str = "what-both-sides-know";

/// Tells `server` of an event, signed with [`KEY`].
async fn told(server: &Server) -> RunEnd {
    let origin = server.origin();
    let config = [("url".to_owned(), format!("{origin}/hook"))].into();
    let http = vec![grant(&origin, &["POST"], &["/"], &["127.0.0.1/32"])];
    let configured = Handler { config, http, ..handler(guest("webhook")) };
    let scheme = AuthScheme::HmacSha256Header { header: "x-hub-signature-256".into() };
    let (host, configured) = host_with_secret(KEY, scheme, configured);
    let loaded = host.load(&configured).await.unwrap();
    wait::until("every run ends", String::new, loaded.run(event(), 3, snapshot())).await
}

#[tokio::test]
async fn the_receiver_knows_the_sender_by_the_signature() {
    let server = Server::start("").await;
    let end = told(&server).await;
    assert_eq!(end, RunEnd::Done { changed: true, text: "app-down sent: status 200".into(), attributes: Vec::new() });
    let seen = server.seen();
    let [request] = seen.as_slice() else { panic!("{seen:?}") };
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    let head = head.to_ascii_lowercase();
    let signature = head.lines().find_map(|line| line.strip_prefix("x-hub-signature-256: sha256=")).unwrap();
    let bytes = (0..signature.len()).step_by(2).map(|at| u8::from_str_radix(&signature[at..at + 2], 16).unwrap());
    let key = hmac::Key::new(hmac::HMAC_SHA256, KEY.as_bytes());
    hmac::verify(&key, body.as_bytes(), &bytes.collect::<Vec<_>>()).expect("the body is signed");
    assert!(body.contains("\"app-down\"") && !request.contains(KEY), "{request}");
}
