//! What the stock handlers for DNS ask for and what they call usual, as `picored check` holds it against a config.

use picored::handler::Limits;
use picored_core::config::Handler;
use picored_testkit::support::{configured, grant, guest, handler, host};

const API: &str = "http://127.0.0.1:9";

#[tokio::test]
async fn another_address_of_the_api_is_all_that_needs_a_grant() {
    let host = host(Limits::default());
    for (name, usual, unusual) in [
        ("dns-cloudflare", "1", "30"),
        ("dns-desec", "3600", "60"),
        ("dns-hetzner", "60", "59"),
        ("dns-powerdns", "60", "0"),
        ("dns-route53", "0", "2147483648"),
    ] {
        let config = [("api", API), ("zone", "example.org"), ("zone_id", "Z1"), ("record", "www.example.org")];
        let granted = grant(API, &["GET", "POST", "PATCH"], &["/"], &["127.0.0.1/32"]);
        let section = Handler { source: handler(guest(name)).source, ..configured("ok", &config, vec![granted]) };
        let loaded = host.load(&section).await.unwrap();
        assert_eq!(loaded.missing().iter().map(|missing| &missing.ask).collect::<Vec<_>>(), [""; 0], "{name}");

        let ungranted = Handler { http: Vec::new(), ..section };
        let missing = host.load(&ungranted).await.unwrap().missing();
        assert!(missing.len() >= 2 && missing.iter().all(|it| it.remedy.contains(API)), "{name}: {missing:?}");

        let [ttl] = &loaded.description().usual[..] else { panic!("{name}: {:?}", loaded.description()) };
        assert_eq!((ttl.key.as_str(), ttl.is_unusual(usual), ttl.is_unusual(unusual)), ("ttl", false, true), "{name}");
    }
}
