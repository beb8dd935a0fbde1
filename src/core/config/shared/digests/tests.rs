//! Tests that an edit changes the digest of its own section, and no other.

use super::*;
use crate::config::shared::is_own_path;

/// A config with every value of its server in the main file, as `init` writes it.
const MAIN: &str = r#"
[node]
name = "web1"
advertise = "192.0.2.1:7946"
tags = { zone = "fra" }
[cluster]
name = "site"
key_file = "/etc/picored/key"
seeds = ["192.0.2.2:7946"]
expect = 3
[metrics]
listen = "192.0.2.1:9946"
[secrets]
token = { file = "/etc/picored/token" }
[[app]]
name = "www"
publish = ["192.0.2.1"]
check = { http = "http://192.0.2.1:8080/health" }
[action.reload]
command = ["/bin/true"]
[[handler]]
name = "list"
source = "builtin:template"
template_file = "/etc/picored/list.tmpl"
timeout = "5s"
"#;

fn compare_with(main: &str, local: &str, template: &str) -> Comparison {
    let file = |text: &str| ConfigFile { name: String::new(), text: text.into() };
    let mut config = Config::from_files(&[file(main), file(local)], "host").unwrap();
    config.handlers[0].config.insert(TEMPLATE_KEY.into(), template.into());

    let is_own = |path: &Path| is_own_path(Path::new("/etc/picored.toml"), path);
    Comparison::new(&config, &[file(main)], &[file(local)], &is_own)
}

fn compare(main: &str, local: &str) -> Comparison {
    compare_with(main, local, "text")
}

/// The titles of the sections whose shared values differ from those of [`MAIN`].
fn differences(other: &Comparison) -> Vec<String> {
    let first = compare(MAIN, "");
    let shared = |of: &Comparison, title: &str| of.sections.get(title).and_then(|section| section.shared);
    let titles: BTreeSet<_> = first.sections.keys().chain(other.sections.keys()).cloned().collect();
    titles.into_iter().filter(|title| shared(&first, title) != shared(other, title)).collect()
}

#[test]
fn each_shared_setting_changes_its_own_section() {
    for (old, new, title) in [
        ("/health", "/ready", "[[app]] www"),
        (":8080", ":8081", "[[app]] www"),
        ("http://192.0.2.1", "http://localhost", "[[app]] www"),
        ("expect = 3", "expect = 4", "[cluster]"),
        (":9946", ":9000", "[metrics]"),
        ("/bin/true", "/bin/false", "[action.reload]"),
        ("\"5s\"", "\"6s\"", "[[handler]] list"),
        ("[metrics]", "[turns]\nreboot_within = \"20m\"\n[metrics]", "[turns]"),
        ("[action", "[[app]]\nname = \"shop\"\ncheck = { ttl = \"1m\" }\n[action", "[[app]] shop"),
        ("[action", "[[registry]]\nprefix = \"example.org/a\"\n[action", "[[registry]]"),
    ] {
        assert_eq!(differences(&compare(&MAIN.replace(old, new), "")), [title], "{new}");
    }
    assert_eq!(differences(&compare_with(MAIN, "", "another text")), ["[[handler]] list"]);
}

#[test]
fn own_values_change_no_section_but_need_a_reload() {
    let pinned = "[node]\nname = \"web2\"\nadvertise = \"192.0.2.2:7946\"\n[metrics]\nlisten = \"127.0.0.1:9946\"\n\
                  [[app]]\nname = \"www\"\npublish = [\"192.0.2.2\"]\npriority = 2\ncheck.http = \"http://192.0.2.2/\"";
    let by_hand = MAIN
        .replace("192.0.2.2", "192.0.2.3")
        .replace("192.0.2.1:", "[2001:db8::2]:")
        .replace("192.0.2.1", "192.0.2.2")
        .replace("name = \"web1\"", "state_dir = \"/srv/state\"\nbind = \"[::]:7946\"")
        .replace("fra", "ams")
        .replace("check =", "priority = 2\ntags = { weight = 2 }\ncheck =");

    for other in [compare(MAIN, pinned), compare(&by_hand, "")] {
        assert_eq!(differences(&other), [""; 0]);
        assert_ne!(other.whole, compare(MAIN, "").whole);
    }
}

#[test]
fn spelling_changes_nothing() {
    let respelled = MAIN
        .replace("check = { http = \"http://192.0.2.1:8080/health\" }", "check.http = 'http://192.0.2.1:8080/health'")
        .replace("expect = 3\n", "")
        .replace("[cluster]", "[cluster] # a comment\nexpect = 3")
        .replace('\n', "\r\n");
    assert_eq!(compare(&respelled, "# nothing"), compare(MAIN, ""));
}

#[test]
fn own_files_and_local_paths_declare_a_difference() {
    let declared =
        |of: Comparison| Vec::from_iter(of.sections.into_iter().filter(|it| it.1.declared.is_some()).map(|it| it.0));
    assert_eq!(declared(compare(MAIN, "[[app]]\nname = \"www\"\npriority = 2")), [""; 0]);
    assert_eq!(declared(compare(MAIN, "[[app]]\nname = \"www\"\nfall = 5")), ["[[app]] www"]);
    assert_eq!(declared(compare(&MAIN.replace("picored/token", "picored/local/token"), "")), ["[secrets]"]);

    let own_template = MAIN.replace("picored/list", "picored/local/list");
    assert_eq!(compare_with(&own_template, "", "a").sections, compare_with(&own_template, "", "b").sections);
}

#[test]
fn secret_is_own_in_the_local_directory_or_in_an_own_file() {
    assert_eq!(compare(MAIN, "").shared_secrets.len(), 1);
    assert_eq!(compare(MAIN, "secrets.token.file = \"/etc/picored/token\"").shared_secrets.len(), 1);
    assert!(compare(&MAIN.replace("picored/token", "picored/local/token"), "").shared_secrets.is_empty());
    assert!(compare(MAIN, "secrets.token.file = \"/srv/token\"").shared_secrets.is_empty());
}

#[test]
fn digests_stay_the_same_between_releases() {
    let sections = compare(MAIN, "").sections;
    let lines = sections.iter().map(|(title, section)| format!("{title} {}", section.shared.unwrap()));
    assert_eq!(digest(lines).to_string(), "8a4dba55c86936ed23af16df63a7d911ab4d9766117d86b52fded22343194ca1");
}
