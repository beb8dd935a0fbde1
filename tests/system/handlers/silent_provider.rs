//! A stock DNS handler whose provider never answers makes way for a stand-in before its long `timeout` is over.

use std::time::Duration;

use picored::handler::Limits;
use picored_core::config::{Handler, Source};
use picored_testkit::support::{cluster, grant, guest, handler, host, run_in};
use picored_testkit::tcp::Listener;

#[tokio::test]
async fn only_the_first_run_with_the_default_timeout_gives_up_early() {
    let provider = Listener::new();
    let origin = provider.origin();
    let mut limits = Limits::default();
    limits.http.silence = Duration::from_millis(200);
    limits.http.total = Duration::from_millis(400);

    for (has_default_timeout, waits) in [(true, ["200ms", "400ms"]), (false, ["400ms", "400ms"])] {
        let config = [("api", origin.as_str()), ("zone", "example.org"), ("record", "www.example.org")];
        let mut section = Handler {
            source: Source::Builtin("dns-powerdns".into()),
            config: config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            http: vec![grant(&origin, &["GET", "PATCH"], &["/"], &["127.0.0.1/32"])],
            ..handler(guest("dns-powerdns"))
        };
        section.derived.has_default_timeout = has_default_timeout;
        let loaded = host(limits.clone()).load(&section).await.unwrap();

        for wait in waits {
            let end = run_in(&loaded, cluster(&["192.0.2.1"], &["192.0.2.1"])).await;
            assert!(end.text().contains(&format!("did not answer within {wait}")), "{end:?}");
        }
    }
}
