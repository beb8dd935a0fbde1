//! Drop-in files and the default name, as `picored check` and `picored handler remove` see them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};

use super::check::Site;
use super::{command, complaint, said};

fn site_with_directory() -> Site {
    let site = Site::new();
    fs::create_dir(site.at("picored.d")).unwrap();
    site
}

#[test]
fn check_lists_what_is_read_overridden_and_ignored() {
    let site = site_with_directory();
    let config = site.config(&site.good());
    let own = "[node]\nname = \"web9\"\n[[app]]\nname = \"www\"\npublish = [\"127.0.0.9\"]\nfall = 2";
    fs::write(site.at("picored.d/own.toml"), own).unwrap();
    let leftovers = ["own.toml~", "own.toml.dpkg-old", "own.toml.rpmnew", ".own.toml.swp", "#own.toml#", "README"];
    leftovers.iter().for_each(|name| fs::write(site.at("picored.d").join(name), "not TOML").unwrap());
    symlink("nobody@nowhere.1234", site.at("picored.d/.#own.toml")).unwrap();
    let said = said(&["check", "--config", &config]);
    assert!(said.starts_with("ok: node web9 ") && said.contains("noticed after 2s to 9s"), "{said}");
    assert!(said.contains("own.toml: read, overrides app.www.publish, node.name\n"), "{said}");
    assert_eq!(said.matches(": ignored").count(), leftovers.len() + 1, "{said}");
}

#[test]
fn only_drop_ins_count_towards_their_limit() {
    let site = site_with_directory();
    let config = site.config(&site.good());
    let fill = |extension: &str| {
        (0..300).for_each(|number| fs::write(site.at(&format!("picored.d/{number}.{extension}")), "").unwrap());
    };

    fill("toml~");
    assert!(said(&["check", "--config", &config]).starts_with("ok: "));
    fill("toml");
    assert!(complaint(1, &["check", "--config", &config]).contains("more than 256 drop-ins"));
}

#[test]
fn unusable_drop_in_is_an_error_that_names_it() {
    let site = site_with_directory();
    let (config, path) = (site.config(&site.good()), site.at("picored.d/a.toml"));
    let fails = |reason: &str| {
        let said = complaint(1, &["check", "--config", &config]);
        assert!(said.contains(reason) && said.contains(path.to_str().unwrap()), "{said}");
    };
    for (bytes, reason) in [
        (b"\n[cluster]\nexpcet = 3".to_vec(), "a.toml, line 3, column 1: `expcet`"),
        (vec![0xff, 1], "line 1 is not UTF-8"),
        (b"\n# Z\xfcrich".to_vec(), "line 2 is not UTF-8"),
        ("\u{feff}[node]".encode_utf16().flat_map(u16::to_be_bytes).collect(), "line 1 is not UTF-8"),
        ("[node]".encode_utf16().flat_map(u16::to_le_bytes).collect(), "line 1 is not UTF-8"),
        (vec![b'#'; 256 << 10], "256 KiB together"),
    ] {
        fs::write(&path, bytes).unwrap();
        fails(reason);
    }
    fs::remove_file(&path).unwrap();
    symlink("absent", &path).unwrap();
    fails("cannot read the drop-in");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    fails("not a regular file");
}

#[test]
fn directory_of_another_user_in_a_shared_place_is_refused() {
    let site = site_with_directory();
    let config = site.config(&site.good());
    if chown(site.at("picored.d"), Some(65533), None).is_err() {
        return;
    }
    said(&["check", "--config", &config]);
    fs::set_permissions(site.dir.path(), Permissions::from_mode(0o1777)).unwrap();
    assert!(complaint(1, &["check", "--config", &config]).contains("belongs to user id 65533"));
}

#[test]
fn host_name_is_the_default_name() {
    let site = Site::new();
    let config = site.config(&site.good().replace("name = \"web1\"", ""));
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    match host.trim().split('.').next().unwrap() {
        "localhost" => assert!(complaint(1, &["check", "--config", &config]).contains("the host name")),
        short => assert!(said(&["check", "--config", &config]).starts_with(&format!("ok: node {short} of"))),
    }
}

#[test]
fn handler_remove_edits_the_file_that_has_the_section() {
    let site = site_with_directory();
    let (config, path) = (site.config(&site.good()), site.at("picored.d/hooks.toml"));
    let section = |name: &str| format!("[[handler]]\nname = \"{name}\"\nsource = \"builtin:webhook\"\n");
    fs::write(&path, section("z") + &section("a")).unwrap();
    let said = said(&["handler", "remove", "a", "--config", &config]);
    assert!(said.starts_with(&format!("removed a from {}", path.display())), "{said}");
    assert_eq!(fs::read_to_string(&path).unwrap(), section("z"));
    assert_eq!(fs::read_to_string(&config).unwrap(), site.good());
}

#[test]
fn replace_checks_a_file_in_its_future_place() {
    let site = Site::new();
    let (config, new) = (site.config(&site.good()), site.at("source"));
    let flag = |name: &str| format!("--replace={}={}", site.at(name).display(), new.display());
    let passes = |name: &str| said(&["check", "--config", &config, &flag(name)]);
    let fails = |code, name: &str| complaint(code, &["check", "--config", &config, &flag(name)]);
    fs::write(&new, "node.name = \"new\"").unwrap();
    assert!(passes("picored.d/a.toml").starts_with("ok: node new "), "the directory need not exist");
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(site.at("picored.d/a.toml"), "node.name = \"old\"").unwrap();
    assert!(passes("picored.d/a.toml").starts_with("ok: node new "));
    assert!(fails(1, "picored.d/b.toml").contains("a.toml"), "two drop-ins set the key");
    for name in ["picored.d/a.conf", "other.d/a.toml"] {
        assert!(fails(2, name).contains("would not read"));
    }
    fs::write(&new, site.good().replace("\"example\"", "\"renamed\"")).unwrap();
    assert!(passes("picored.toml").starts_with("ok: node old of cluster renamed"));
}

#[test]
fn json_has_the_verdict_and_the_place_of_each_error() {
    let site = site_with_directory();
    let (config, path) = (site.config(&site.good()), site.at("picored.d/a.toml"));
    let check = |text: &str, flags: &[&str]| {
        fs::write(&path, text).unwrap();
        let output = command(&["check", "--json", "--config", &config]).args(flags).output().unwrap();
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(i32::from(json["ok"] != true)), "{json}");
        json
    };
    assert_eq!(check("", &[]), serde_json::json!({ "ok": true, "errors": [], "warnings": [] }));
    let error = &check("[cluster]\nexpcet = 3", &[])["errors"][0];
    assert!(error["file"] == path.to_str().unwrap() && error["line"] == 2 && error["column"] == 1, "{error}");
    assert_eq!(error["help"], "did you mean `expect`?");
    assert!(check("cluster.key_file = '/nowhere'", &[])["errors"][0]["message"].to_string().contains("/nowhere"));
    for (flags, is_ok) in [(&[][..], true), (&["--strict"], false)] {
        let json = check("cluster.seeds = ['127.0.0.2']", flags);
        assert!(json["ok"] == is_ok && json["warnings"][0].to_string().contains("two servers"), "{json}");
    }
}
