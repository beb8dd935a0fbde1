//! The stock handler and a hostile guest in the real host, against both servers.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use picored::handler::{Loaded, Secrets};
use picored_core::config::Config;
use picored_core::types::event::RunEnd;
use picored_testkit::support::{cluster, done, fixture, host_of, run, run_in};

use super::primary::{Kind, Primary, new_key};

/// A handler with these lines in its section, and a grant for `names` of `zone`.
async fn load(server: &Primary, key: &Path, lines: &str, zone: &str, names: &[&str]) -> Arc<Loaded> {
    let text = format!(
        "node = {{ name = \"n\", bind = \"127.0.0.1:0\" }}\ncluster.name = \"c\"\nsecrets.tsig.file = {key:?}\n\
         [[handler]]\nname = \"dns\"\ntimeout = \"2m\"\n{lines}\n[[handler.dns]]\nserver = \"{}\"\nzone = {zone:?}\n\
         names = {names:?}\nsecret = \"tsig\"\nallow_private = [\"127.0.0.1/32\"]",
        server.address
    );
    let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    host_of(Secrets::read(&config.secrets, &config.handlers).unwrap()).load(&config.handlers[0]).await.unwrap()
}

async fn stock(server: &Primary, key: &Path, zone: &str, names: &[&str]) -> Arc<Loaded> {
    let config = format!("{{ server = \"{}\", zone = {zone:?}, record = {names:?} }}", server.address);
    load(server, key, &format!("source = \"builtin:dns-rfc2136\"\nconfig = {config}"), zone, names).await
}

/// Runs the fixture with a key that may change the whole zone, and a grant for `www` alone. Each call comes with what
/// the guest must get for it. `S` stands for the server.
async fn assert_calls(server: &Primary, calls: &[(&str, &str)]) {
    let lines: Vec<_> = calls.iter().map(|(call, _)| call.replace("S|", &format!("{}|", server.address))).collect();
    let lines = format!("source = \"file:{}\"\nconfig.calls = {:?}", fixture("dns").display(), lines.join("\n"));
    let said = done(run(&load(server, &server.key("admin"), &lines, "example.org", &["www"]).await).await);
    let got: Vec<_> = calls.iter().map(|(call, _)| *call).zip(said.split(" | ")).collect();
    assert_eq!(got, calls, "{}", server.log());
}

#[tokio::test]
async fn records_follow_the_cluster_and_the_rest_of_the_zone_stays() {
    for server in Primary::both("@ TXT note\nwww 3600 A 192.0.2.2\nwww 3600 A 198.51.100.9").await {
        let loaded = stock(&server, &server.key("picored"), "example.org", &["@", "www"]).await;
        let claimed = ["192.0.2.1", "192.0.2.2", "2001:db8::1"];
        let publish = async |wanted: &[&str], expected: &[&str]| {
            for must_change in [true, false] {
                let end = run_in(&loaded, cluster(wanted, &claimed)).await;
                assert!(
                    matches!(end, RunEnd::Done { changed, .. } if changed == must_change),
                    "{end:?}{}",
                    server.log()
                );
                assert_eq!(server.zone().await, expected, "{:?}", server.kind);
            }
        };
        let (note, foreign) = ("@ 60 TXT \"note\"", "www 60 A 198.51.100.9");
        publish(
            &["2001:db8::1"],
            &["@ 60 AAAA 2001:db8::1", note, "www 3600 A 198.51.100.9", "www 60 AAAA 2001:db8::1"],
        )
        .await;
        let after = ["@ 60 A 192.0.2.1", note, "www 60 A 192.0.2.1", foreign];
        publish(&["192.0.2.1"], &after).await;
        server.update("update delete example.org A\nupdate add example.org 300 A 192.0.2.1").await;
        publish(&["192.0.2.1"], &after).await;
    }
}

#[tokio::test]
async fn answers_from_a_wildcard_are_not_taken_for_records() {
    for server in Primary::both("* A 198.51.100.9\n*.alias CNAME elsewhere.invalid.\nreal A 198.51.100.9").await {
        let names = ["www", "real", "new.alias.example.org", "*.shop.example.org"];
        let loaded = stock(&server, &server.key("admin"), "example.org", &names).await;
        done(run_in(&loaded, cluster(&["192.0.2.1"], &[])).await);
        let expected = [
            "* 60 A 198.51.100.9",
            "*.alias 60 CNAME elsewhere.invalid.",
            "*.shop 60 A 192.0.2.1",
            "new.alias 60 A 192.0.2.1",
            "real 60 A 192.0.2.1",
            "real 60 A 198.51.100.9",
            "www 60 A 192.0.2.1",
        ];
        assert_eq!(server.zone().await, expected, "{:?}", server.kind);
        // The narrow policy allows the question whether a name exists.
        server.update("update delete www.example.org A").await;
        let narrow = stock(&server, &server.key("picored"), "example.org", &["www"]).await;
        done(run_in(&narrow, cluster(&["192.0.2.1"], &[])).await);
        assert_eq!(server.zone().await, expected, "{:?}", server.kind);
    }
}

#[tokio::test]
async fn each_change_is_a_compare_and_set() {
    for server in Primary::both("www A 192.0.2.1\nwww A 192.0.2.2").await {
        let calls = [
            ("S|example.org|www.example.org,A,,192.0.2.9,60", "conflict"),
            ("S|example.org|www.example.org,A,192.0.2.1,192.0.2.9,60", "conflict"),
            ("S|example.org|www.example.org,A,192.0.2.1 192.0.2.2 192.0.2.3,192.0.2.9,60", "conflict"),
            ("S|example.org|www.example.org,A,192.0.2.1 192.0.2.2,,60|www.example.org,AAAA,::1,::2,60", "conflict"),
            ("S|example.org|www.example.org", "ok A 192.0.2.1 A 192.0.2.2"),
            ("S|Example.ORG.|WWW.example.org.,A,192.0.2.2 192.0.2.1,192.0.2.9,60", "ok"),
        ];
        assert_calls(&server, &calls).await;
        assert_eq!(server.zone().await, ["www 60 A 192.0.2.9"]);

        server.update("update delete www.example.org\nsend\nupdate add www.example.org 60 CNAME a.invalid.").await;
        let calls = [
            ("S|example.org|www.example.org", "ok CNAME a.invalid."),
            ("S|example.org|www.example.org,A,,192.0.2.9,60", "conflict"),
        ];
        assert_calls(&server, &calls).await;
    }
}

#[tokio::test]
async fn hostile_guest_cannot_touch_another_name_or_type() {
    let servers = Primary::both("www TXT note\nmail A 192.0.2.25").await;
    for (server, other) in [(&servers[0], &servers[1]), (&servers[1], &servers[0])] {
        let (before, elsewhere) = (server.zone().await, format!("{}|example.org|www.example.org", other.address));
        let calls = [
            ("S|example.org|mail.example.org", "denied"),
            ("S|example.org|mail.example.org,A,192.0.2.25,192.0.2.66,60", "denied"),
            ("S|example.org|www.example.org,A,,192.0.2.66,60|mail.example.org,A,192.0.2.25,,60", "denied"),
            ("S|example.org|example.org,A,,192.0.2.66,60", "denied"),
            ("S|example.org|*.example.org,A,,192.0.2.66,60", "denied"),
            ("S|example.org|a.www.example.org,A,,192.0.2.66,60", "denied"),
            ("S|example.org|www,A,,192.0.2.66,60", "denied"),
            ("S|org|www.example.org,A,,192.0.2.66,60", "denied"),
            (&elsewhere, "denied"),
            (r"S|example.org|www\.example.org,A,,192.0.2.66,60", "invalid"),
            ("S|example.org|www.example.org,TXT,note,,60", "invalid"),
            ("S|example.org|www.example.org,ANY,,,60", "invalid"),
            ("S|example.org|www.example.org,NS,,ns.invalid.,60", "invalid"),
            ("S|example.org|www.example.org,A,,2001:db8::66,60", "invalid"),
            ("S|example.org|www.example.org,A,,192.0.2.66,2147483648", "invalid"),
            ("S|example.org|www.example.org,A,,192.0.2.66,60|WWW.example.org,A,,,60", "invalid"),
            ("S|example.org", "invalid"),
            ("S|example.org|www.example.org", "ok"),
        ];
        assert_calls(server, &calls).await;
        assert_eq!(server.zone().await, before);
    }
}

#[tokio::test]
async fn wrong_keys_and_refused_zones_name_their_remedy() {
    for server in Primary::both("child NS ns.invalid.").await {
        let fails = async |key: &Path, zone: &str, name: &str, parts: &[&str]| {
            let end = run_in(&stock(&server, key, zone, &[name]).await, cluster(&["192.0.2.1"], &[])).await;
            let is_right = matches!(&end, RunEnd::Permanent(text) if parts.iter().all(|part| text.contains(part)));
            assert!(is_right, "{zone} {name}: {parts:?}: {end:?}{}", server.log());
        };
        let (right, wrong) = (server.key("picored"), server.key("wrong"));
        fs::write(&wrong, new_key(server.kind, "picored").await).unwrap();
        fails(&wrong, "example.org", "www", &["BADSIG", "copy the server's key into the secret tsig"]).await;
        fs::write(&wrong, new_key(server.kind, "stranger").await).unwrap();
        fails(&wrong, "example.org", "www", &["BADKEY", "key stranger", "add the key to the server"]).await;
        fails(&right, "example.net", "www", &["example.net", "the zone's primary server"]).await;
        fails(&right, "example.org", "a.child.example.org", &["not authoritative", "the zone which holds"]).await;
        let code = if server.kind == Kind::Bind { "REFUSED" } else { "BADKEY" };
        fails(
            &right,
            "example.org",
            "mail",
            &["refuses to update", code, "to update the A and AAAA records of these names"],
        )
        .await;
        assert_eq!(server.zone().await, [""; 0]);
    }
}
