//! Drop-in files and the default name, as `picored check` and `picored handler remove` see them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};

use super::check::Site;
use super::{complaint, said};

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
    assert!(said.starts_with("ok: node web9 ") && said.contains("after 2 bad checks"), "{said}");
    assert!(said.contains("own.toml: read, overrides app.www.publish, node.name\n"), "{said}");
    assert_eq!(said.matches(": ignored").count(), leftovers.len() + 1, "{said}");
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
        (vec![0xff], "not UTF-8"),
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
