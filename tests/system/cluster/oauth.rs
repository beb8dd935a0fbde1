//! A hostile script that is granted an OAuth API, in a real daemon. Both servers echo what they get, and the script
//! reports all that it sees, reversed so that no later redaction can hide a leak from the test.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored_testkit::node::has_ended;
use picored_testkit::script_engine;
use picored_testkit::site::Site;
use picored_testkit::warm_cache;

use crate::handlers::oauth::{CLIENT_SECRET, Servers, TOKEN};

const SCRIPT: &str = r#"
import { config, warn } from "picored";
export default async function () {
  for (const url of JSON.parse(config.urls)) {
    const seen = await fetch(url, { redirect: "manual" }).then(
      async (response) => `${response.status} ${[...response.headers]} ${await response.text()}`,
      (error) => `${error.message} ${error.payload?.reason}`,
    );
    warn(`saw ${[...seen].reverse().join("")}`);
  }
  throw new Error("tried all");
}"#;

#[tokio::test]
async fn hostile_script_gets_neither_the_secret_nor_the_token() {
    let (site, servers) = (Site::cold(), Servers::start().await);
    let (api, issuer) = (&servers.api, &servers.issuer);
    fs::write(site.path("secret"), CLIENT_SECRET).unwrap();
    fs::write(site.path("spy.js"), SCRIPT).unwrap();
    let attempts = [
        (format!("{api}/echo"), "Bearer [secret]"),
        (format!("{api}/unauthorized"), "Bearer [secret]"),
        (format!("{issuer}/token"), "no grant allows"),
        (format!("{issuer}/history"), r#""access_token":"[secret]""#),
        (format!("{api}/refused"), "status 400"),
        (format!("{api}/redirected"), "status 307"),
        (format!("{api}/malformed"), "not JSON"),
    ];
    let urls: Vec<_> = attempts.iter().map(|(url, _)| url).collect();
    let mut section = format!("on = [\"reconcile\"]\nconfig.urls = {urls:?}\n");
    for path in ["/refused", "/redirected", "/malformed"] {
        section += &servers.grant(path, path, "client_auth = \"form\",");
    }
    section += &servers.grant("/", "/token", "");
    section += &format!(
        "[[handler.http]]\nallow = \"{issuer}\"\npaths = [\"/history\"]\nallow_private = [\"127.0.0.1/32\"]\n\
         [secrets]\nkey = {{ file = {:?} }}",
        site.path("secret")
    );
    let setup = site.setup("n1", "127.0.0.1:0").handler("spy", &site.path("spy.js"), &section);
    warm_cache::create_empty_state_dir(&setup.state_dir);
    script_engine::copy_to(&setup.state_dir.join("cache"));
    let node = site.start(&setup);
    node.logs("the first run", 1, |line| has_ended(line, "spy")).await;

    let case = site.path("case.toml");
    let (code, said, error) =
        node.told(&["handler", "run", "spy", "--last-failure", "--write-case", case.to_str().unwrap()]).await;
    assert_eq!(code, Some(0), "{said}{error}");
    let recording = fs::read_to_string(case).unwrap();
    let lines = node.logged(|_| true);
    let reports = lines.iter().filter_map(|line| line["message"].as_str()?.strip_prefix("saw "));
    let seen: Vec<String> = reports.map(|report| report.chars().rev().collect()).collect();
    for (index, (url, expected)) in attempts.iter().enumerate() {
        assert!(seen[index].contains(expected), "{url}: {}", seen[index]);
    }
    let (seen, log) = (seen.concat(), format!("{lines:?}"));
    assert!(log.contains("client_secret=[secret]") && !seen.contains("client_secret="), "{log}");
    assert!(recording.contains("Bearer redacted"), "{recording}");

    // The start of each credential, which no encoding but base64 changes, and that in base64 at each alignment.
    for start in [&CLIENT_SECRET[..12], TOKEN] {
        let encoded = (0..3).map(|skip| STANDARD.encode(&start[skip..skip + 9]));
        for form in encoded.chain([start.to_owned()]) {
            for text in [&seen, &log, &recording] {
                assert!(!text.contains(&form), "{form} is in {text}");
            }
        }
    }
}
