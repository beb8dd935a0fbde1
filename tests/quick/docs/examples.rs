//! The examples that are a config alone: `picored check` takes them as they stand, but for the folder of their files.
//! Those in the docs are parts of a config: each is sound once the rest is added. And no example lacks a grant that its
//! handler asks for.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use picored::handler::case::Cases;
use picored_core::config::{Config, Handler, Source};
use serde_json::Value;

use super::pages;

fn picored(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_picored")).args(args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Checks an example whose secret is in the file `secret`.
fn check(name: &str, secret: &str) {
    let folder = tempfile::tempdir().unwrap();
    let at = |file: &str| folder.path().join(file).display().to_string();
    picored(&["keygen", "--out", &at("key")]);
    fs::write(at(secret), "not to be guessed\n").unwrap();
    fs::set_permissions(at(secret), PermissionsExt::from_mode(0o600)).unwrap();
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(name);
    let text = fs::read_to_string(example).unwrap().replace("/etc/picored/", &at(""));
    let state = format!("[node]\nstate_dir = \"{}\"\n", at("state"));
    fs::write(at("picored.toml"), text.replace("[node]\n", &state)).unwrap();
    let said = picored(&["check", "--config", &at("picored.toml")]);
    assert!(said.starts_with("ok: node web1 of cluster example, 2 seeds, 1 app, 1 handler\n"), "{said}");
}

/// The examples in the pages: where each one stands, and its text.
fn documented() -> Vec<(String, String)> {
    let examples = |path: std::path::PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        let blocks = pages::blocks(&text, &["toml"]).into_iter().map(ToOwned::to_owned).collect::<Vec<_>>();
        blocks.into_iter().map(move |block| (format!("{}:\n{block}", path.display()), block))
    };
    pages::pages().into_iter().flat_map(examples).collect()
}

/// `part` of a config, with what a whole one needs beside it.
fn completed(part: &str) -> String {
    /// Sections that a config needs, or that a part of them needs, and their keys.
    const NEEDED: [(&str, &[(&str, &str)]); 4] = [
        ("[node]", &[("name", "\"web1\""), ("advertise", "\"203.0.113.5:7946\"")]),
        ("[cluster]", &[("name", "\"example\""), ("key_file", "\"/etc/picored/key\"")]),
        ("[[app]]", &[("name", "\"www\""), ("publish", "[\"203.0.113.5\"]"), ("check", "{ tcp = \"127.0.0.1:80\" }")]),
        ("[[handler]]", &[("name", "\"dns\""), ("source", "\"builtin:dns-powerdns\"")]),
    ];
    // An example in a list is indented.
    let mut text: String = part.lines().flat_map(|line| [line.trim_start(), "\n"]).collect();
    for (header, keys) in NEEDED {
        let name = header.trim_matches(['[', ']']);
        let has_a_part = text.contains(&format!("[{name}."));
        if !text.contains(header) && (has_a_part || !header.starts_with("[[")) {
            text = format!("{header}\n{text}");
        }
        let mut parts = text.split(header);
        let mut whole = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // Up to the next section that does not belong to this one.
            let is_own = |table: &&str| table.trim_start_matches('[').starts_with(&format!("{name}."));
            let (first, rest) = part.split_once("\n[").unwrap_or((part, ""));
            let own: String = std::iter::once(first).chain(rest.split("\n[").take_while(is_own)).collect();
            let is_missing =
                |key: &str| !own.contains(&format!("\n{key} =")) && !own.contains(&format!("{name}.{key}]"));
            let missing = keys.iter().filter(|(key, _)| is_missing(key) && is_missing("provider"));
            whole += &missing.fold(format!("{header}\n"), |text, (key, value)| text + key + " = " + value + "\n");
            whole += part;
        }
        text = whole;
    }
    if !text.contains("[secrets]") {
        let names = text.split("secret = \"").skip(1).map(|rest| rest.split('"').next().unwrap());
        let names: std::collections::BTreeSet<_> = names.collect();
        let secrets: String = names.iter().map(|name| format!("{name} = {{ file = \"{name}\" }}\n")).collect();
        text += &format!("[secrets]\n{secrets}");
    }
    text
}

#[test]
fn every_example_in_the_docs_is_sound() {
    let examples = documented();
    assert!(examples.len() > 20, "the pages have examples: {}", examples.len());
    for (place, text) in examples {
        if text.contains("[[case]]") || text.starts_with("unread") {
            let case =
                if text.contains("[[case]]") { "" } else { "[[case]]\nname = \"it\"\nexpect = { retry = \"*\" }" };
            Cases::parse(&format!("{text}{case}")).unwrap_or_else(|errors| panic!("{place}\n{errors}"));
        } else {
            let text = completed(&text);
            Config::parse(&text).unwrap_or_else(|errors| panic!("{place}\n{errors}\n{text}"));
        }
    }
}

#[test]
fn the_requests_that_handlers_ask_for_are_granted() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
    let files = [examples.join("three-nodes"), examples].into_iter().flat_map(|folder| fs::read_dir(folder).unwrap());
    let files = files.map(|file| file.unwrap().path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "toml"));
    // In the docs, those that show all of a handler's section.
    let folder = tempfile::tempdir().unwrap();
    let whole = documented().into_iter().map(|(_, text)| text);
    let whole = whole.filter(|text| text.contains("[handler.config]") && text.contains("[[handler.http]]"));
    let whole = whole.enumerate().map(|(number, text)| {
        let path = folder.path().join(format!("{number}.toml"));
        fs::write(&path, completed(&text)).unwrap();
        path
    });
    let mut tried: Vec<Handler> = Vec::new();
    for path in files.chain(whole) {
        let config = Config::parse(&fs::read_to_string(&path).unwrap()).unwrap();
        let path = path.to_str().unwrap();
        for handler in config.handlers.into_iter().filter(|it| matches!(it.source, Source::Builtin(_))) {
            // Servers of one site have the same.
            if tried.contains(&handler) {
                continue;
            }
            let said = picored(&["handler", "inspect", "--config", path, "--handler", handler.name.as_str(), "--json"]);
            let said: Value = serde_json::from_str(&said).unwrap();
            let is_needed = |ask: &&Value| ask["kind"] == "http" && !ask["reason"].to_string().contains("Optional");
            let asks: Vec<_> = said["asks"].as_array().unwrap().iter().filter(is_needed).collect();
            assert!(!asks.is_empty() && asks.iter().all(|ask| ask["standing"] == "granted"), "{path}: {asks:#?}");
            tried.push(handler);
        }
    }
    assert!(tried.len() >= 7, "there is one of each stock handler");
}

/// The sections of a config, each as its lines without `indent` and without the comments at their ends.
fn config_sections(text: &str, indent: &str) -> Vec<String> {
    let mut bare = String::new();
    for line in text.lines() {
        let line = line.strip_prefix(indent).unwrap_or(line);
        bare += line.split_once("  # ").map_or(line, |(code, _)| code).trim_end();
        bare.push('\n');
    }
    bare.trim_end().split("\n\n").filter(|section| section.starts_with('[')).map(ToOwned::to_owned).collect()
}

/// Other tests run the files against the real programs, but readers copy from the pages.
#[test]
fn recipes_print_the_sections_of_their_example_files() {
    for name in "database deploy haproxy hosts nftables nginx nsd prometheus wireguard".split(' ') {
        let path = if name == "deploy" { "docs/deploys.md".into() } else { format!("docs/recipes/{name}.md") };
        let page = pages::page(&path);
        let mut printed = Vec::new();
        for block in pages::blocks(&page, &["toml"]) {
            let indent = &block[..block.len() - block.trim_start().len()];
            printed.extend(config_sections(block, indent));
        }
        let mut expected = config_sections(&pages::page(&format!("examples/recipes/{name}.toml")), "");

        // The reader's config has these already.
        let mut existing = vec!["[node]", "[cluster]"];
        if name == "deploy" {
            existing.push("[[app]]");
        }
        for sections in [&mut printed, &mut expected] {
            sections.retain(|section| !existing.iter().any(|header| section.starts_with(*header)));
        }

        assert!(!expected.is_empty(), "{name}.toml has no sections of its own");
        assert_eq!(printed, expected, "{path} differs from its example file");
    }
}

#[test]
fn cloudflare_is_a_good_config() {
    check("cloudflare.toml", "cloudflare-token");
}

#[test]
fn webhook_is_a_good_config() {
    check("webhook.toml", "webhook-key");
}

#[test]
fn desec_is_a_good_config() {
    check("desec.toml", "desec-token");
}

#[test]
fn hetzner_is_a_good_config() {
    check("hetzner.toml", "hetzner-token");
}

#[test]
fn notify_is_a_good_config() {
    check("notify.toml", "slack-webhook");
}

#[test]
fn route53_is_a_good_config() {
    check("route53.toml", "aws-secret-access-key");
}
