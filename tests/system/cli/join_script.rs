//! `picored join-script`: its output is run by a real shell, with an `ssh` that stays on this machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use picored_core::config::{Config, ConfigFile};
use picored_testkit::executable::write_script;
use picored_testkit::needs;

use super::check::Site;
use super::terminal::Terminal;
use super::{command, complaint};

/// Runs commands for the first server as they are. The new one sees its own folder below `$NEW` in place of the site's,
/// which needs root. The stand-ins for programs in the site's folder stay in its `PATH`.
const SSH: &str = r#"#!/bin/sh
printf '%s\n' "$*" | grep -e ^-a >> "$SITE/logins"
while [ "$1" != -- ]; do shift; done
shift
[ "$1" != root@127.0.0.1 ] || exec sh -c "$2"
mkdir -p "$NEW$SITE"
exec 3< "$SITE"
PATH=/proc/self/fd/3:$PATH exec unshare --mount sh -c 'mount --bind "$NEW$SITE" "$SITE" && exec sh -c "$0"' "$2"
"#;

pub(super) fn join_script(config: &str, arguments: &[&str]) -> (String, String) {
    let output =
        command(&["join-script", "--config", config]).args(arguments).env_remove("SUDO_USER").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

pub(super) fn run(script: &str, site: &Site, new: &Path) -> Output {
    write_script(site.at("ssh").as_ref(), SSH);
    let programs = Path::new(env!("CARGO_BIN_EXE_picored")).parent().unwrap();
    let path = format!("{}:{}:/usr/bin:/bin", site.dir.path().display(), programs.display());
    Command::new("sh")
        .args(["-c", script])
        .env("PATH", path)
        .env("NEW", new)
        .env("SITE", site.dir.path())
        .output()
        .unwrap()
}

#[test]
fn script_sets_up_a_server_and_shows_no_secret() {
    if !needs::is_root() {
        return;
    }
    let (site, new) = (Site::new(), tempfile::tempdir().unwrap());
    let token = site.at("it's a $token");
    picored::storage::state_dir::create_key_file(&token, &[9; 32]).unwrap();
    let config = site.config(&format!("{}# hunter2\n", site.good()));
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(site.at("picored.d/secrets.toml"), format!("[secrets]\napi = {{ file = {token:?} }}")).unwrap();
    let own_token = site.at("own-token");
    picored::storage::state_dir::create_key_file(&own_token, &[8; 32]).unwrap();
    fs::write(site.at("picored.d/local.toml"), format!("secrets.own.file = {own_token:?}")).unwrap();
    fs::write(site.at("picored.d/own.toml"), "[node]\nname = \"first\"\ntags = { zone = \"fra\" }").unwrap();

    let (script, warnings) = join_script(&config, &["127.0.0.4", "--name", "web4"]);
    assert!(warnings.contains("own.toml is not copied") && warnings.contains("sets node.tags.zone\n"), "{warnings}");
    assert!(
        warnings.contains("local.toml is not copied") && warnings.contains("sets secrets.own.file\n"),
        "{warnings}"
    );
    assert!(warnings.contains("the daemon cannot be asked") && warnings.lines().count() == 3, "{warnings}");
    for secret in [fs::read_to_string(&token).unwrap(), fs::read_to_string(site.at("key")).unwrap(), "hunter2".into()] {
        assert!(!script.contains(secret.trim()), "{script}");
    }
    let output = run(&script, &site, new.path());
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.starts_with("ok: node web4 of cluster example"), "{script}\n{output:?}");
    assert!(said.contains("127.0.0.4 has not joined yet"), "{said}");
    let there = |name: &str| new.path().join(site.at(name).strip_prefix("/").unwrap());
    for name in ["picored.toml", "picored.d/secrets.toml", "key", "it's a $token", "ok.wasm"] {
        assert_eq!(fs::read(there(name)).unwrap(), fs::read(site.at(name)).unwrap(), "{name}");
    }
    assert_eq!(fs::metadata(there("key")).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!there("picored.d/own.toml").exists() && !there("own-token").exists());
    assert_eq!(
        fs::read_to_string(there("picored.d/local.toml")).unwrap(),
        "[node]\nname = \"web4\"\nbind = \"127.0.0.4:7946\"\nadvertise = \"127.0.0.4:7946\"\n\n\
         [cluster]\nseeds = [\"127.0.0.1:7946\", \"127.0.0.2:7946\", \"127.0.0.3:7946\"]\n\n\
         [[app]]\nname = \"www\"\npublish = [\"127.0.0.4\"]\n"
    );

    fs::remove_file(there("ok.wasm")).unwrap();
    let again = run(&script, &site, new.path());
    assert!(again.status.success() && there("ok.wasm").exists(), "a second run completes the first: {again:?}");

    fs::remove_file(there("ok.wasm")).unwrap();
    let (other, _) = join_script(&config, &["127.0.0.4", "--name", "web5"]);
    let again = run(&other, &site, new.path());
    let said = String::from_utf8_lossy(&again.stderr);
    assert!(!again.status.success() && said.starts_with("nothing was copied") && said.lines().count() == 1, "{said}");
    assert!(said.contains("local.toml") && !there("ok.wasm").exists(), "{said}");

    fs::remove_file(there("picored.toml")).unwrap();
    fs::write(there("key"), "another").unwrap();
    assert!(!run(&script, &site, new.path()).status.success() && !there("picored.toml").exists());
    assert_eq!(fs::read_to_string(there("key")).unwrap(), "another", "nothing is overwritten");

    fs::remove_dir_all(there("")).unwrap();
    fs::create_dir(there("")).unwrap();
    std::os::unix::fs::symlink("/dev/null", there("ok.wasm")).unwrap();
    assert!(!run(&script, &site, new.path()).status.success() && !there("key").exists(), "a link is in the way too");
}

#[test]
fn new_server_gets_the_scripts_of_its_config_unless_one_has_this_servers_address() {
    let site = Site::new();
    fs::create_dir(site.at("picored")).unwrap();
    let mut text = site.good().replace("[\"127.0.0.1\"]", "[\"192.0.2.1\"]");
    for (name, line) in [("deploy", "echo deployed"), ("probe", "redis-cli -h 192.0.2.1 role")] {
        let script = site.at("picored").join(name);
        write_script(&script, &format!("#!/bin/sh\n{line}\n"));
        text += &format!("[action.{name}]\ncommand = [\"/bin/sh\", {script:?}]\n");
    }

    let (script, warnings) =
        join_script(&site.config(&text), &["127.0.0.4", "--name", "web4", "--publish", "192.0.2.4"]);
    assert!(
        script.contains("picored/deploy") && !script.contains("picored/probe") && !script.contains(" /bin/sh"),
        "{script}"
    );
    assert!(warnings.contains("picored/probe has this server's address, and is not copied"), "{warnings}");
}

#[test]
fn failure_before_the_end_of_the_copy_leaves_no_file() {
    if !needs::is_root() {
        return;
    }
    let (site, new) = (Site::new(), tempfile::tempdir().unwrap());
    let (script, _) = join_script(&site.config(&site.good()), &["127.0.0.4", "--name", "web4"]);

    let real = env!("CARGO_BIN_EXE_picored");
    for (program, stand_in, reason) in [
        ("picored", "exit 126", "install picored for"),
        ("picored", "test $1 = --version", "has an older picored"),
        (
            "picored",
            &format!("test \"$2\" = import-on-new-server && exec {real} \"$@\"; {real} \"$@\" | head -c 6000"),
            "the export is incomplete",
        ),
    ] {
        write_script(site.at(program).as_ref(), &format!("#!/bin/sh\n{stand_in}\n"));
        let output = run(&script, &site, new.path());
        fs::remove_file(site.at(program)).unwrap();

        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
        let there = new.path().join(site.dir.path().strip_prefix("/").unwrap());
        assert_eq!(fs::read_dir(there).unwrap().count(), 0, "{stand_in}");
    }
}

#[test]
fn drop_in_that_arrives_incomplete_is_not_installed() {
    if !needs::is_root() {
        return;
    }
    let site = Site::new();
    let new = tempfile::tempdir().unwrap();
    let (script, _) = join_script(&site.config(&site.good()), &["127.0.0.4", "--name", "web4"]);

    let output = run(&script.replace("name = \"web4\"\n", ""), &site, new.path());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("local.toml was not written"), "{output:?}");
    let drop_ins = new.path().join(site.at("picored.d").strip_prefix("/").unwrap());
    assert_eq!(fs::read_dir(drop_ins).unwrap().count(), 0);
}

#[test]
fn logins_share_a_connection_except_on_windows() {
    if !needs::is_root() {
        return;
    }
    for (system, is_shared) in [("Darwin", true), ("MINGW64_NT-10.0", false), ("MSYS_NT-10.0", false)] {
        let site = Site::new();
        let new = tempfile::tempdir().unwrap();
        let (script, _) = join_script(&site.config(&site.good()), &["127.0.0.4", "--name", "web4"]);
        write_script(site.at("uname").as_ref(), &format!("#!/bin/sh\necho {system}\n"));

        let output = run(&script, &site, new.path());
        assert!(output.status.success(), "{output:?}");
        let logins = fs::read_to_string(site.at("logins")).unwrap();
        assert!(!logins.is_empty() && logins.lines().all(|it| it.contains("ControlPath") == is_shared), "{logins}");
    }
}

#[test]
fn values_that_cannot_be_derived_are_asked_for() {
    let site = Site::new();
    let text = site.good().replace("[\"127.0.0.1\"]", "[\"192.0.2.1\"]").replace("127.0.0.1:8080", "192.0.2.1");
    let config = site.config(&text.replace("\"127.0.0.2:7946\", \"127.0.0.3:7946\"", ""));
    for (arguments, reason) in [
        (&["127.0.0.4"][..], "add --name"),
        (&["127.0.0.1", "--name", "web4"], "own address"),
        (&["127.0.0.4", "--name", "web1"], "own name"),
        (&["127.0.0.4", "--name", "web4"], "--publish www=ADDRESS"),
        (&["127.0.0.4", "--name", "web4", "--publish", "mail=192.0.2.4"], "no application mail"),
        (&["224.0.0.1", "--name", "web4", "--publish", "192.0.2.4"], "would have errors"),
    ] {
        let said = complaint(1, &[&["join-script", "--config", &config], arguments].concat());
        assert!(said.contains(reason), "{arguments:?}: {said}");
    }
    let (script, warnings) = join_script(&config, &["127.0.0.4", "--name", "web4", "--publish", "www=192.0.2.4"]);
    assert!(
        script.contains("seeds = [\"127.0.0.1:7946\"]") && script.contains("publish = [\"192.0.2.4\"]"),
        "{script}"
    );
    assert!(script.contains("check = { http = \"http://192.0.2.4/") && !warnings.contains("the check"), "{script}");
    let (_, warnings) = join_script(&config, &["127.0.0.4", "--name", "web4", "--publish", "2001:db8::4"]);
    assert!(warnings.contains("the check of www has this server's address 192.0.2.1"), "{warnings}");
}

#[test]
fn check_of_this_servers_address_gets_that_of_each_new_server() {
    for check in ["http = \"https://@:8443/a?b\"", "tcp = \"@:25\"", "grpc = \"https://@:50051\""] {
        let (site, check) = (Site::new(), |address: &str| format!("check = {{ {} }}\n", check.replace('@', address)));
        let config = site.config(&format!(
            "node = {{ name = \"web1\", advertise = \"192.0.2.1:7946\", admin_socket = {:?} }}\n\
             cluster = {{ name = \"a\", key_file = {:?} }}\n[[app]]\nname = \"www\"\npublish = [\"192.0.2.1\"]\n{}",
            site.at("picored.sock"),
            site.at("key"),
            check("192.0.2.1")
        ));
        let (script, warnings) = join_script(&config, &["192.0.2.2", "--name", "web2"]);
        assert!(script.contains(&check("192.0.2.2")) && !warnings.contains("check"), "{script}{warnings}");

        // The same on the new server, whose drop-in has its check.
        let drop_in = script.split_once("<<'END' &&\n").unwrap().1.split_once("END\n").unwrap().0;
        fs::create_dir(site.at("picored.d")).unwrap();
        fs::write(site.at("picored.d/local.toml"), drop_in).unwrap();
        let (script, warnings) = join_script(&config, &["192.0.2.3", "--name", "web3"]);
        assert!(script.contains(&check("192.0.2.3")) && !warnings.contains("check"), "{script}{warnings}");
    }
}

#[test]
fn copied_priority_is_pointed_out() {
    let site = Site::new();
    let warnings = |text: &str| join_script(&site.config(text), &["127.0.0.4", "--name", "web4"]).1;
    assert!(!warnings(&site.good()).contains("priority"));
    let said = warnings(&site.good().replace("[[app]]\n", "[[app]]\npriority = 1\n"));
    assert!(said.contains("the new server copies priority = 1 for www"), "{said}");
}

#[test]
fn priority_of_saved_pages_needs_no_flag() {
    let site = Site::new();
    let app =
        |name: &str| format!("\n[[app]]\nname = '{name}'\ncheck.tcp = '127.0.0.1:1'\npublish = ['203.0.113.1']\n");
    let config =
        site.good().replace("[[app]]\n", "[[app]]\npriority = 1\n") + &app("www-primary") + &app("standby-pages");

    let (_, warnings) =
        join_script(&site.config(&config), &["127.0.0.4", "--name", "web4", "--publish", "203.0.113.4"]);
    assert!(!warnings.contains("--backup"), "{warnings}");
}

#[test]
fn script_that_was_saved_through_a_terminal_stops_and_says_why() {
    let site = Site::new();
    let new = tempfile::tempdir().unwrap();
    let config = site.config(&site.good());
    let mut shell = Command::new("sh");
    shell.args(["-c", r#""$0" join-script 127.0.0.4 --name web4 --config "$1" >&2"#, env!("CARGO_BIN_EXE_picored")]);
    let shown = Terminal::start(shell.arg(&config).env_remove("SUDO_USER")).end().shown.replace("\r\n", "\n");

    let saved = run(&shown.replace('\n', "\r\n"), &site, new.path());
    assert_eq!(saved.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&saved.stderr).ends_with("with ssh and not ssh -t\n"), "{saved:?}");
    assert_eq!(fs::read_dir(new.path()).unwrap().count(), 0);

    let (guard, _) = shown.split_once("\n# ").unwrap();
    assert!(run(guard, &site, new.path()).status.success(), "a script that is pasted from the screen goes on");
}

#[test]
fn new_server_gets_seeds_whichever_file_has_them() {
    let site = Site::new();
    let config = site.config(&site.good().replace("\"127.0.0.2:7946\", \"127.0.0.3:7946\"", ""));
    let (drop_in, arguments) = (site.at("picored.d/seeds.toml"), ["127.0.0.4", "--name", "web4"]);
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(&drop_in, "node.name = \"web2\"\ncluster.seeds = [\"127.0.0.2\"]").unwrap();
    assert!(join_script(&config, &arguments).0.contains("seeds = [\"127.0.0.1:7946\", \"127.0.0.2:7946\"]"));
    fs::write(&drop_in, "cluster.seeds = [\"127.0.0.2\"]").unwrap();
    assert!(!join_script(&config, &arguments).0.contains("seeds ="), "the copied drop-in has them");
    fs::write(&drop_in, "cluster.seeds = []").unwrap();
    let error = complaint(1, &[&["join-script", "--config", &config], &arguments[..]].concat());
    assert!(error.contains("seeds.toml leaves the new server without a seed"), "{error}");
}

#[test]
fn second_site_of_the_manual_is_one_file_for_all_servers() {
    if !needs::is_root() {
        return;
    }
    let (site, new) = (Site::new(), tempfile::tempdir().unwrap());
    let (_, section) = include_str!("../../../docs/operations.md").split_once("## Add a second site").unwrap();
    let example = section.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0;
    let example = example.replace("/etc/picored/", site.at("").to_str().unwrap());
    let config = site.config(&site.good().replace("[\"127.0.0.1\"]", "[\"192.0.2.1\"]"));
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(site.at("picored.d/shop.toml"), &example).unwrap();
    fs::copy(site.at("key"), site.at("hetzner-token")).unwrap();

    let (script, _) = join_script(&config, &["127.0.0.4", "--name", "web4", "--publish", "www=192.0.2.4"]);
    // `picored check` would try the example's check on this machine's port 80.
    let output = run(&script.replace("picored check", "true"), &site, new.path());
    assert!(output.status.success(), "{script}\n{output:?}");

    let there = |name: &str| new.path().join(site.at(name).strip_prefix("/").unwrap());
    assert_eq!(fs::read_to_string(there("picored.d/shop.toml")).unwrap(), example);
    assert!(there("hetzner-token").exists());
    assert!(!fs::read_to_string(there("picored.d/local.toml")).unwrap().contains("shop"));

    let read = |name: &str| ConfigFile { name: name.into(), text: fs::read_to_string(there(name)).unwrap() };
    let files = ["picored.toml", "picored.d/shop.toml", "picored.d/local.toml"].map(read);
    for (files, address) in [(&files[..2], [192, 0, 2, 1]), (&files[..], [192, 0, 2, 4])] {
        let shop = Config::from_files(files, "host").unwrap().apps.remove(1);
        assert_eq!((shop.name.as_str(), shop.publish), ("shop", vec![address.into()]));
    }
}

#[test]
fn only_the_first_run_marks_the_server_as_a_newcomer() {
    if !needs::is_root() {
        return;
    }
    let (site, new) = (Site::new(), tempfile::tempdir().unwrap());
    let (script, _) = join_script(&site.config(&site.good()), &["127.0.0.4", "--name", "web4"]);
    let state = new.path().join(site.at("state").strip_prefix("/").unwrap());

    assert!(run(&script, &site, new.path()).status.success());
    assert!(state.join("newcomer").exists());
    assert_eq!(fs::metadata(&state).unwrap().permissions().mode() & 0o777, 0o700);

    fs::remove_dir_all(&state).unwrap();
    assert!(run(&script, &site, new.path()).status.success());
    assert!(!state.exists());
}

#[test]
fn backup_ranks_after_this_server_in_each_application() {
    let site = Site::new();
    let shop = "[[app]]\nname = \"shop\"\npriority = 3\ncheck = { ttl = \"30s\" }\n";
    let main = format!("{}\n{shop}", site.good());
    let arguments = ["127.0.0.4", "--name", "web4", "--backup"];

    let (script, warnings) = join_script(&site.config(&main), &arguments);
    assert!(!warnings.contains("priority"), "{warnings}");
    let drop_in = script.split_once("<<'END' &&\n").unwrap().1.split_once("END\n").unwrap().0;
    let files = [
        ConfigFile { name: "picored.toml".into(), text: main },
        ConfigFile { name: "local.toml".into(), text: drop_in.into() },
    ];
    let apps = Config::from_files(&files, "host").unwrap().apps;
    assert_eq!([apps[0].selection.priority, apps[1].selection.priority], [2, 4]);
    assert_eq!(apps[1].publish, apps[0].publish);

    let config = site.config(&site.good());
    fs::create_dir(site.at("picored.d")).unwrap();
    fs::write(site.at("picored.d/shop.toml"), shop).unwrap();
    assert!(join_script(&config, &arguments).0.contains("name = \"shop\"\npriority = 4"));

    fs::write(site.at("picored.d/local.toml"), "").unwrap();
    assert!(join_script(&config, &arguments).0.contains("name = \"shop\"\npriority = 4"));
}
