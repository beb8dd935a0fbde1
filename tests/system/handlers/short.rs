//! The short form of `[[handler]]` against the built handlers: its copy of their descriptions is current, and its grants are
//! what they ask for.

use std::fmt::Write;
use std::fs;

use picored::handler::{Description, Limits, Want, digest, want_status};
use picored_core::config::stock::{DESCRIPTIONS, Provider};
use picored_core::config::{Config, Source};
use picored_core::permissions::wants::{Need, WantStatus};
use picored_testkit::cases::sources;
use picored_testkit::support::{guest, handler, host};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/core/config/stock/descriptions.txt");

#[tokio::test]
async fn generated_lists_of_stock_handlers_are_current() {
    let built = fs::read_dir(sources().join("dist")).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = built.filter_map(|file| Some(file.to_str()?.strip_suffix(".wasm")?.into())).collect();
    names.retain(|name| name != "script-engine");
    names.sort();
    let mut text = String::from("# Generated: PICORED_BLESS=1 cargo test --test system short::\n");
    for name in names {
        let loaded = host(Limits::default()).load(&handler(guest(&name))).await.unwrap();
        assert_eq!(digest(&Source::Builtin(name.clone())).unwrap(), loaded.digest(), "{name} is not built in");
        let Description { wants, defaults, .. } = loaded.description();
        let timeout = defaults.timeout.map_or("-".into(), |timeout| format!("{}s", timeout.as_secs()));
        writeln!(text, "{name}\thandler\t{timeout}\t{}", defaults.is_failover).unwrap();
        for Want { kind, value, reason, applies } in wants {
            if ["http", "dns", "secret", "config"].contains(&kind.as_str()) {
                writeln!(text, "{name}\t{kind}\t{value}\t{applies}\t{reason}").unwrap();
            }
        }
    }
    if std::env::var_os("PICORED_BLESS").is_some() {
        return fs::write(FILE, text).unwrap();
    }
    let differing: Vec<_> = text.lines().filter(|line| !DESCRIPTIONS.lines().any(|own| own == *line)).collect();
    assert!(text == DESCRIPTIONS, "{FILE} is outdated: run the command in its first line\n{differing:#?}");
}

#[tokio::test]
async fn each_provider_is_granted_what_its_handler_needs() {
    let providers = Provider::all();
    assert!(providers.len() >= 13, "{providers:?}");
    for Provider { name, builtin, .. } in providers {
        let section = Config::parse(&smallest_config(name)).unwrap().handlers.remove(0);
        let loaded = host(Limits::default()).load(&handler(guest(builtin))).await.unwrap();
        for want in loaded.description().wants.iter().filter(|want| want.need(&section) == Need::Required) {
            assert_eq!(want_status(&want.kind, &want.value, &section), WantStatus::Granted, "{name}: {want:?}");
        }
    }
}

#[tokio::test]
async fn same_bytes_get_the_same_section_from_every_source() {
    for Provider { name, builtin, .. } in Provider::all() {
        let text = smallest_config(name);
        let stock = Config::parse(&text).unwrap().handlers.remove(0);
        let loaded = host(Limits::default()).load(&handler(guest(builtin))).await.unwrap();
        let Description { wants, defaults, .. } = loaded.description();
        let service = stock.config.get("service").map_or(String::new(), |it| format!("service = {it:?}\n"));
        for source in ["builtin:NAME", "file:/a/NAME.wasm", "oci://a.example/b/NAME:1"] {
            let provider = format!("provider = {:?}\n{service}", source.replace("NAME", builtin));
            let text = text.replace(&format!("provider = {name:?}\n"), &provider);
            let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}"));
            let mut copy = config.handlers[0].described(wants, *defaults).unwrap();
            (copy.source, copy.derived.deferred) = (stock.source.clone(), None);
            copy.derived.events_from = stock.derived.events_from;
            assert_eq!(copy, stock, "{text}");
        }
    }
}

/// A config with the keys that the errors for this provider ask for, and no others.
fn smallest_config(provider: &str) -> String {
    let mut text = format!(
        "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n\
         [[handler]]\nprovider = \"{provider}\"\n"
    );
    loop {
        let errors = match Config::parse(&text) {
            Ok(_) => return text,
            Err(errors) => errors,
        };
        for error in &errors {
            let (_, key) = error.message.split_once(" needs `").unwrap_or_else(|| panic!("{text}\n{errors}"));
            let value = match (key.trim_end_matches('`'), provider) {
                ("url", "slack" | "discord") => "https://example.org/hooks/{secret}",
                ("url" | "api", _) => "https://example.org/api",
                ("zone" | "record" | "server", _) => "example.org",
                _ => "1",
            };
            writeln!(text, "{} = \"{value}\"", key.trim_end_matches('`')).unwrap();
        }
    }
}
