//! The contract does not change under those who have built against it, and this host takes their handlers as they are.
//!
//! `wit/frozen` has the present contract with a handler in each language. `dns-powerdns-js` has the script engine of 0.11.0.
//! CPython, of 20 MB, is built by the CI instead. Each earlier contract has a sample in `tests/fixtures/contracts`.

use std::fs;
use std::path::{Path, PathBuf};

use picored::handler::Limits;
use picored::handler::case::Cases;
use picored_core::config::Handler;
use picored_testkit::support::{grant, handler, host_in};

fn contract() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("wit")
}

/// All but the comments and the version.
fn words(text: &str) -> (String, Vec<&str>) {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//"));
    let package = lines.next().unwrap();
    let version = package.strip_prefix("package picored:handler@").and_then(|rest| rest.strip_suffix(';'));
    (version.unwrap().to_owned(), lines.collect())
}

#[test]
fn another_contract_has_another_version() {
    let now = fs::read_to_string(contract().join("handler.wit")).unwrap();
    let (version, words_now) = words(&now);
    let frozen = contract().join("frozen").join(&version).join("handler.wit");
    let frozen = fs::read_to_string(&frozen).unwrap_or_else(|_| panic!("freeze {version} in {}", frozen.display()));
    assert_eq!(
        words(&frozen),
        (version, words_now),
        "a contract that is out stays as it is: give this one a new version"
    );
}

#[tokio::test]
async fn handlers_of_every_version_and_language_go_on_working() {
    // A cache holds 64 entries. In the shared one, these would evict components that other tests still need.
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("frozen-code");
    let (mut tried, mut publishers) = (Vec::new(), Vec::new());
    let earlier = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/contracts");
    for version in [earlier, contract().join("frozen")].iter().flat_map(|folder| fs::read_dir(folder).unwrap()) {
        let version = version.unwrap().path();
        let files = fs::read_dir(&version).unwrap().map(|entry| entry.unwrap().path());
        for component in files.filter(|path| path.extension().is_some_and(|extension| extension == "wasm")) {
            // What is no handler of records has cases of its own.
            let own = Some(component.with_extension("toml")).filter(|own| own.exists());
            let cases = fs::read_to_string(own.unwrap_or_else(|| version.join("cases.toml"))).unwrap();
            let cases = Cases::parse(&cases).unwrap().cases;
            let loaded = host_in(&cache, Limits::default()).load(&handler(component.clone())).await.unwrap();
            for case in &cases {
                let wrong = loaded.test(case).await;
                assert!(wrong.is_empty(), "{}: {}: {wrong:#?}", component.display(), case.name);
            }
            let name = component.strip_prefix(version.parent().unwrap()).unwrap().with_extension("");
            // With the settings of its first case, and a grant that writes.
            let http = vec![grant("https://api.example", &["PUT"], &["/"], &[])];
            if (Handler { config: cases[0].config.clone(), http, ..loaded.handler().clone() }).is_publisher() {
                publishers.push(name.display().to_string());
            }
            tried.push(name.display().to_string());
        }
    }
    tried.sort();
    let expected = "0.1.0/rust 0.1.1/rust 0.1.2/javascript 0.1.2/setjmp 0.1.2/throw 0.1.3/rust \
                    0.1.4/c 0.1.4/dns-powerdns-js 0.1.4/rust 0.1.4/zig";
    assert_eq!(tried.join(" "), expected);
    publishers.sort();
    assert_eq!(publishers, ["0.1.0/rust", "0.1.2/javascript", "0.1.4/dns-powerdns-js"]);
}
