//! Which files `picored config import` writes on a stopped server, and who may read them.
//!
//! All servers have their config at one path. So a test has a directory for each, and a symlink that leads to one of them.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use picored_testkit::needs;
use picored_testkit::node::program;
use picored_testkit::site::KEY;
use tempfile::TempDir;

/// The user and the group of the receiver's daemon.
const DAEMON: u32 = 65534;

struct Pair {
    root: TempDir,
}

impl Pair {
    /// Two servers with the same shared files, which have had their first push.
    fn new() -> Self {
        let pair = Self { root: tempfile::tempdir().unwrap() };
        for (server, address) in [("web1", "127.0.0.1"), ("web2", "127.0.0.2")] {
            let main = "cluster = { name = 'site', key_file = 'ETC/picored/key' }\n";
            let node = format!("bind = '{address}:1', state_dir = 'ETC/state', admin_socket = 'ETC/admin.sock'");
            pair.write(server, "picored.toml", main);
            pair.write(server, "picored.d/local.toml", &format!("node = {{ name = '{server}', {node} }}\n"));
            for directory in ["picored", "state"] {
                fs::create_dir(pair.at(server, directory)).unwrap();
            }
            picored::storage::state_dir::create_key_file(&pair.at(server, "picored/key"), &KEY).unwrap();
        }
        pair.push(&[]);
        pair
    }

    /// The receiver's daemon has a user of its own.
    fn with_daemon_user() -> Option<Self> {
        let pair = needs::is_root().then(Self::new)?;
        chown(pair.at("web2", "state"), Some(DAEMON), Some(DAEMON)).unwrap();
        Some(pair)
    }

    fn at(&self, server: &str, name: &str) -> PathBuf {
        self.root.path().join(server).join(name)
    }

    /// `ETC` in `text` stands for the directory of the config.
    fn write(&self, server: &str, name: &str, text: &str) -> PathBuf {
        let path = self.at(server, name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text.replace("ETC", self.root.path().join("etc").to_str().unwrap())).unwrap();
        path
    }

    fn read(&self, server: &str, name: &str) -> String {
        fs::read_to_string(self.at(server, name)).unwrap()
    }

    fn add_to_local(&self, server: &str, text: &str) {
        self.write(server, "picored.d/local.toml", &(self.read(server, "picored.d/local.toml") + text));
    }

    fn config(&self, server: &str, verb: &str) -> Command {
        let etc = self.root.path().join("etc");
        let _ = fs::remove_file(&etc);
        symlink(server, &etc).unwrap();

        let mut command = Command::new(program());
        command.args(["config", verb, "--config"]).arg(etc.join("picored.toml"));
        command
    }

    fn attempt(&self, flags: &[&str]) -> Output {
        let export = self.config("web1", "export").output().unwrap();
        assert!(export.status.success(), "{export:?}");

        let saved = self.root.path().join("export");
        fs::write(&saved, export.stdout).unwrap();
        self.config("web2", "import").args(flags).stdin(File::open(saved).unwrap()).output().unwrap()
    }

    fn push(&self, flags: &[&str]) -> String {
        let import = self.attempt(flags);
        assert!(import.status.success(), "{import:?}");
        String::from_utf8(import.stdout).unwrap()
    }

    /// The owner, group and mode of a file of the receiver.
    fn access(&self, name: &str) -> (u32, u32, u32) {
        let found = self.at("web2", name).metadata().unwrap();
        (found.uid(), found.gid(), found.mode() & 0o777)
    }
}

fn pager(name: &str, token_file: &str) -> String {
    format!("[[handler]]\nname = '{name}'\nprovider = 'pagerduty'\ntoken_file = \"ETC/picored/{token_file}\"\n")
}

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[test]
fn own_token_stays_although_a_shared_file_contains_its_path() {
    for shared in ["# token_file = \"ETC/picored/pager\"".to_owned(), pager("ops", "pager-ops")] {
        let pair = Pair::new();
        for server in ["web1", "web2"] {
            pair.add_to_local(server, &pager("own", "pager"));
            pair.write(server, "picored/pager", &format!("the-token-of-{server}"));
        }
        pair.write("web1", "picored/pager-ops", "the-shared-token");
        pair.write("web1", "picored.d/alerts.toml", &shared);

        pair.push(&["--overwrite"]);
        assert_eq!(pair.read("web2", "picored/pager"), "the-token-of-web2", "{shared}");
    }
}

#[test]
fn shared_token_travels_in_any_spelling() {
    let pair = Pair::new();
    pair.write("web1", "picored/pager", "the-shared-token");
    pair.write("web1", "picored.d/alerts.toml", &pager("ops", "pag\\u0065r"));

    pair.push(&[]);
    assert_eq!(pair.read("web2", "picored/pager"), "the-shared-token");
}

#[test]
fn nothing_is_written_through_a_linked_directory() {
    for target in ["local/tokens", "../elsewhere"] {
        let pair = Pair::new();
        pair.write("web1", "picored/tokens/pager", "the-token-of-web1");
        pair.write("web1", "picored.d/alerts.toml", &pager("ops", "tokens/pager"));
        pair.write("web2", &format!("picored/{target}/pager"), "the-token-of-web2");
        symlink(target, pair.at("web2", "picored/tokens")).unwrap();

        let said = pair.push(&["--overwrite"]);
        assert_eq!(pair.read("web2", "picored/tokens/pager"), "the-token-of-web2", "{target}");
        assert!(said.contains("tokens/pager differs, and is not copied"), "{said}");
    }
}

#[test]
fn daemon_can_read_the_new_files_that_it_needs() {
    let Some(pair) = Pair::with_daemon_user() else { return };
    chmod(&pair.write("web1", "picored/tokens/pager", "the-shared-token"), 0o600);
    chmod(&pair.at("web1", "picored/tokens"), 0o700);
    chmod(&pair.write("web1", "picored.d/alerts.toml", &pager("ops", "tokens/pager")), 0o600);

    pair.push(&[]);
    assert_eq!(pair.access("picored/tokens/pager"), (0, DAEMON, 0o640));
    assert_eq!(pair.access("picored/tokens"), (0, DAEMON, 0o710));
    assert_eq!(pair.access("picored.d/alerts.toml"), (0, DAEMON, 0o640));
    assert!(pair.push(&["--dry-run"]).ends_with("plan: none\n"));
}

#[test]
fn secret_of_an_action_is_closed_to_the_daemon_until_a_handler_uses_it() {
    let Some(pair) = Pair::with_daemon_user() else { return };
    let action = "secrets.deploy.file = 'ETC/picored/deploy'\n\
                  action.deploy = { command = ['/bin/true'], env.TOKEN.secret = 'deploy' }\n";
    pair.write("web1", "picored.d/deploy.toml", action);
    chown(pair.write("web1", "picored/deploy", "the-token-of-an-action"), None, Some(DAEMON)).unwrap();
    chmod(&pair.at("web1", "picored"), 0o700);

    pair.push(&[]);
    assert_eq!(pair.access("picored/deploy"), (0, DAEMON, 0o600));

    pair.write("web1", "picored.d/alerts.toml", &pager("ops", "deploy"));
    pair.push(&[]);
    assert_eq!(pair.access("picored/deploy"), (0, DAEMON, 0o640));

    fs::remove_file(pair.at("web1", "picored.d/alerts.toml")).unwrap();
    chmod(&pair.write("web1", "picored/deploy", "the-next-token-of-an-action"), 0o600);
    pair.push(&[]);
    assert_eq!(pair.access("picored/deploy"), (0, DAEMON, 0o600));
}

#[test]
fn file_that_only_its_directory_protects_is_closed_to_other_users() {
    let pair = Pair::new();
    chmod(&pair.at("web1", "picored"), 0o750);
    pair.write("web1", "picored/pager", "the-shared-token");
    pair.write("web1", "picored/login", "the-password-of-a-script");
    let action = "action.deploy.command = ['/bin/true', 'ETC/picored/login']\n";
    pair.write("web1", "picored.d/shared.toml", &format!("{action}{}", pager("ops", "pager")));

    pair.push(&[]);
    assert_eq!(pair.access("picored/pager").2, 0o640);
    assert_eq!(pair.access("picored/login").2, 0o640);
}

#[test]
fn directory_that_the_daemon_cannot_enter_is_refused() {
    let Some(pair) = Pair::with_daemon_user() else { return };
    pair.write("web1", "picored/tokens/pager", "the-shared-token");
    pair.write("web1", "picored.d/alerts.toml", &pager("ops", "tokens/pager"));
    fs::create_dir(pair.at("web2", "picored/tokens")).unwrap();
    chmod(&pair.at("web2", "picored/tokens"), 0o700);

    let said = String::from_utf8(pair.attempt(&[]).stderr).unwrap();
    assert!(said.contains("picored would not start"), "{said}");
    assert!(!pair.at("web2", "picored.d/alerts.toml").exists());

    let remedy = said.split('`').nth(1).unwrap();
    assert!(Command::new("sh").args(["-c", remedy]).status().unwrap().success(), "{remedy}");
    pair.push(&[]);
}

#[test]
fn import_deletes_the_drafts_of_a_killed_one() {
    let pair = Pair::new();
    let drafts = ["", "picored.d/", "picored/old/", "picored/.history/"]
        .map(|directory| pair.write("web2", &format!("{directory}draft-picored-import-a1B2c3"), "a-token"));
    let of_operator = pair.write("web2", "picored/draft-backup", "");

    pair.push(&[]);
    assert!(drafts.iter().all(|draft| !draft.exists()));
    assert!(of_operator.exists());
}

#[test]
fn export_tests_the_total_size_before_it_reads_a_file() {
    let pair = Pair::new();
    pair.write("web1", "picored.d/large.toml", "action.load.command = ['/bin/true', 'ETC/picored/large']");
    File::create(pair.at("web1", "picored/large")).unwrap().set_len(200 << 20).unwrap();

    let said = String::from_utf8(pair.config("web1", "export").output().unwrap().stderr).unwrap();
    assert!(said.contains("larger than 192 MiB together") && said.contains("large, with 200 MiB"), "{said}");
}
