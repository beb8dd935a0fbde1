//! The short form of `[[handler]]` against the built handlers: its copy of their wants is current, and its grants are
//! what they ask for.

use std::fmt::Write;
use std::fs;

use picored::handler::{Limits, want_status};
use picored_core::config::Config;
use picored_core::config::stock::{Provider, WANTS};
use picored_core::permissions::wants::{Need, WantStatus};

use super::cases::sources;
use crate::support::{guest, handler, host};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/core/config/stock/wants.txt");

#[tokio::test]
async fn copy_of_the_wants_is_current() {
    let built = fs::read_dir(sources().join("dist")).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = built.filter_map(|file| Some(file.to_str()?.strip_suffix(".wasm")?.into())).collect();
    names.retain(|name| name != "script-engine");
    names.sort();
    let mut text = String::from("# Generated: PICORED_BLESS=1 cargo test --test all short::\n");
    for name in names {
        let loaded = host(Limits::default()).load(&handler(guest(&name))).await.unwrap();
        let wants = &loaded.description().wants;
        if wants.iter().any(|want| want.kind == "secret") {
            for want in wants.iter().filter(|want| ["http", "dns", "secret", "config"].contains(&want.kind.as_str())) {
                writeln!(text, "{name}\t{}\t{}\t{}", want.kind, want.value, want.reason).unwrap();
            }
        }
    }
    if std::env::var_os("PICORED_BLESS").is_some() {
        return fs::write(FILE, text).unwrap();
    }
    let differing: Vec<_> = text.lines().filter(|line| !WANTS.lines().any(|own| own == *line)).collect();
    assert!(text == WANTS, "{FILE} is outdated: run the command in its first line\n{differing:#?}");
}

#[tokio::test]
async fn each_provider_is_granted_what_its_handler_needs() {
    let providers = Provider::all();
    assert!(providers.len() >= 13, "{providers:?}");
    for Provider { name, builtin, .. } in providers {
        let section = smallest_config(name).handlers.remove(0);
        let loaded = host(Limits::default()).load(&handler(guest(builtin))).await.unwrap();
        for want in loaded.description().wants.iter().filter(|want| want.need(&section) == Need::Required) {
            assert_eq!(want_status(&want.kind, &want.value, &section), WantStatus::Granted, "{name}: {want:?}");
        }
    }
}

/// A config with the keys that the errors for this provider ask for, and no others.
fn smallest_config(provider: &str) -> Config {
    let mut text = format!(
        "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n\
         [[handler]]\nprovider = \"{provider}\"\n"
    );
    loop {
        let errors = match Config::parse(&text) {
            Ok(config) => return config,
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
