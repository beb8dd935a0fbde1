//! `picored check`: what is wrong with a config and around it, all at once, and the same as the daemon says. Here is
//! also the [`Site`], a directory with all that a good config needs, for the verbs that take a config.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::Command;

use picored_testkit::http::{Recorder, response};

use super::{command, complaint, names, said};

/// A directory with all that a good config needs.
pub(crate) struct Site {
    pub(crate) dir: tempfile::TempDir,
}

impl Site {
    pub(crate) fn new() -> Self {
        let site = Self { dir: tempfile::tempdir().unwrap() };
        picored::storage::state_dir::create_key_file(&site.at("key"), &[7; 32]).unwrap();
        // The preamble of a component, and nothing in it.
        fs::write(site.at("dns.wasm"), b"\0asm\x0d\0\x01\0").unwrap();
        let handler = concat!(env!("CARGO_MANIFEST_DIR"), "/handlers-wasm/dist/fixtures/ok.wasm");
        fs::copy(handler, site.at("ok.wasm")).unwrap();
        site
    }

    pub(crate) fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn good(&self) -> String {
        format!(
            r#"
[node]
name = "web1"
bind = "127.0.0.1:7946"
state_dir = "{0}/state"
admin_socket = "{0}/picored.sock"

[cluster]
name = "example"
seeds = ["127.0.0.2:7946", "127.0.0.3:7946"]
key_file = "{0}/key"

[[app]]
name = "www"
publish = ["127.0.0.1"]
check = {{ http = "http://127.0.0.1:8080/health" }}

[[handler]]
name = "dns"
source = "file:{0}/ok.wasm"
on = ["app-*"]
"#,
            self.dir.path().display()
        )
    }

    pub(crate) fn config(&self, text: &str) -> String {
        let path = self.at("picored.toml");
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

#[test]
fn check_warns_about_two_handlers_for_one_name() {
    let site = Site::new();
    let handler = "config = { record = \"www.example.org\" }\nhttp = [{ allow = \"https://dns.example.org\" }]\n";
    let one = site.good() + handler;
    let second = one[one.find("[[handler]]").unwrap()..].replace("name = \"dns\"", "name = \"second\"");
    for (config, warns) in [(one.clone(), false), (one + &second, true)] {
        let output = command(&["check", "--config", &site.config(&config)]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        let has_warning = text.contains("warning: the handlers dns and second both write www.example.org");
        assert_eq!((output.status.code(), has_warning), (Some(0), warns), "{text}");
    }
}

#[test]
fn check_warns_about_reads_that_use_up_a_quota() {
    let site = Site::new();
    let good = site.good();
    let head = good[..good.find("[[handler]]").unwrap()].to_owned();
    let token = site.at("desec-token");
    std::fs::write(&token, "a-token-for-the-test").unwrap();
    std::fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    for (every, warns) in [("5m", false), ("30s", true)] {
        let config = format!(
            "{head}[[handler]]\nprovider = 'desec'\nzone = 'example.org'\nrecord = ['@', 'www', 'shop', 'api']\n\
             token_file = '{}'\nreconcile_every = '{every}'\n",
            token.display()
        );
        let text = warnings(&site.config(&config));
        assert_eq!(text.contains("warning: handler dns sends deSEC about "), warns, "{text}");
    }
}

#[test]
fn check_warns_two_nodes_without_a_witness() {
    let site = Site::new();
    let two = site.good().replace(", \"127.0.0.3:7946\"", "");
    let output = command(&["check", "--config", &site.config(&two)]).output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&output.stderr).starts_with("warning: with two servers, a dead one stays"));
    let witness = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let named = format!("witness = \"{}\"", witness.local_addr().unwrap());
    for decided in ["two_node = \"trust-survivor\"", &named] {
        let decided = two.replace("[cluster]", &format!("[cluster]\n{decided}"));
        assert!(said(&["check", "--config", &site.config(&decided)]).starts_with("ok: "));
    }
    let (closed, _socket) = super::init::silent();
    let silent = site.config(&two.replace("[cluster]", &format!("[cluster]\nwitness = \"{closed}\"")));
    let warning = warnings(&silent);
    assert!(warning.starts_with("warning: the witness 127.0.0.1:") && warning.contains("does not answer"), "{warning}");
}

#[test]
fn check_counts_this_server_once_among_the_seeds() {
    let site = Site::new();
    let good = site.good();
    let (front, _) = good.split_once("[[handler]]").unwrap();
    let is_two = |seeds: &str| {
        let config = front
            .replace("bind = \"127.0.0.1:7946\"", "bind = \"0.0.0.0:7946\"\nadvertise = \"127.0.0.9:7000\"")
            .replace("\"127.0.0.2:7946\", \"127.0.0.3:7946\"", seeds);
        warnings(&site.config(&config)).contains("with two servers")
    };
    let own = r#""127.0.0.1:7946", "localhost:7946", "127.0.0.9:7000""#;
    assert!(!is_two(own) && !is_two(r#""localhost:7946""#));
    assert!(is_two(&format!("{own}, \"127.0.0.1:7947\"")));
}

#[test]
fn check_warns_of_files_and_actions() {
    let site = Site::new();
    let sections = format!(
        "[file.good]\npath = \"{0}/good\"\nlines = [\"{{ip}}\"]\nreload = [\"/bin/sh\"]\n\
         [file.free]\npath = \"{0}/absent/free\"\nany_text = true\n[action.deploy]\ncommand = [\"/bin/sh -c\"]\n",
        site.dir.path().display()
    );
    let said = warnings(&site.config(&(site.good() + &sections)));
    let expected = [
        "file free has `any_text`, which can amount to root",
        &format!("file free: {} does not exist: create it", site.at("absent").display()),
        "action deploy: the program \"/bin/sh -c\" does not exist: write each argument",
    ];
    assert_eq!(said.lines().count(), expected.len(), "{said}");
    assert!(said.lines().zip(expected).all(|(line, start)| line.starts_with(&format!("warning: {start}"))), "{said}");
}

/// What `picored check` warns of; the config is a good one all the same.
fn warnings(config: &str) -> String {
    let output = command(&["check", "--config", config]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn check_warns_of_what_a_handler_would_refuse() {
    let site = Site::new();
    let good = site.good();
    let (front, _) = good.split_once("[[handler]]").unwrap();
    let section = |name: &str, config: &str, methods: &str| {
        format!(
            "[[handler]]\nname = \"{name}\"\nsource = \"builtin:dns-powerdns\"\n[handler.config]\n\
             api = \"http://127.0.0.1:8081\"\nzone = \"example.org.\"\n{config}\n[[handler.http]]\n\
             allow = \"http://127.0.0.1:8081\"\nallow_private = [\"127.0.0.1/32\"]\nmethods = [{methods}]\n"
        )
    };
    let (record, both) = ("record = \"www.example.org.\"", "\"GET\", \"PATCH\"");
    // One component for all, as it is compiled once.
    let sections = [
        section("good", record, both),
        section("ttl", &format!("{record}\nttl = \"5m\""), both),
        section("long", &format!("{record}\nttl = 604800"), both),
        section("zone", "record = \"www.example.net.\"", both),
        section("app", &format!("{record}\napp = \"ww\""), both),
        section("grant", record, "\"GET\""),
        section("login", record, both).replace("api = \"http://", "api = \"http://me:hunter2@"),
        section("quoted", &format!("{record}\nttl = \"redis://me:hunter2@db\""), both),
    ];
    // Each has a name of its own.
    let sections =
        sections.iter().zip('a'..).map(|(it, label)| it.replace("www.example.org", &format!("{label}.example.org")));
    let said = warnings(&site.config(&(front.to_owned() + &sections.collect::<String>())));
    assert!(!said.contains("hunter2"), "{said}");
    let found: Vec<&str> = said.split("warning: ").skip(1).collect();
    let expected = [
        ["handler ttl would fail each time: ", "`ttl`"],
        ["handler long has an unusual `ttl` of 604800: ", "Usual is 1 to 86400"],
        ["handler zone would fail each time: ", "`record`"],
        ["handler app is for the application `ww`", "`www`"],
        [
            "handler grant asks for `http PATCH http://127.0.0.1:8081/api/v1/servers/localhost/zones/example.org.`",
            "methods = [\"PATCH\"]",
        ],
        ["handler login has a login in the URL at `api`", "[secrets]"],
        ["handler quoted would fail each time: ", "`ttl`"],
    ];
    assert_eq!(found.len(), expected.len(), "{said}");
    for (warning, [front, part]) in found.iter().zip(expected) {
        assert!(warning.starts_with(front) && warning.contains(part), "{warning}");
    }
}

#[test]
fn check_warns_of_addresses_that_visitors_cannot_reach() {
    let site = Site::new();
    let public =
        site.good().replace("bind = \"127.0.0.1:7946\"", "bind = \"0.0.0.0:7946\"\nadvertise = \"203.0.113.5:7946\"");
    let publish = |addresses: &str| warnings(&site.config(&public.replace("[\"127.0.0.1\"]", addresses)));
    assert_eq!(publish("[\"203.0.113.5\", \"2001:db8::5\"]"), "");
    for address in ["127.0.0.1", "10.0.0.5", "192.168.1.5", "fd00::5"] {
        let said = publish(&format!("[\"203.0.113.5\", \"{address}\"]"));
        assert!(said.starts_with(&format!("warning: app www publishes {address} (")), "{said}");
    }
}

#[test]
fn check_warns_of_doubtful_fallbacks() {
    let site = Site::new();
    let warned = |fallback: &str| {
        let config = site.good().replace("127.0.0.3:", "203.0.113.6:");
        warnings(&site.config(&config.replace("publish =", &format!("fallback = [\"{fallback}\"]\npublish ="))))
    };
    assert_eq!(warned("198.51.100.9"), "");
    assert!(warned("127.0.0.1").contains("which is this server's own address"));
    assert!(warned("203.0.113.6").contains("which is the address of a server in `seeds`"));
    assert!(warned("2001:db8::9").contains("publishes an IPv4 address, but its fallback has none"));
}

#[test]
fn check_warns_of_a_url_that_only_redirects() {
    let address = Recorder::start(|_| response(301, "location: https://www.example.org/\r\n", "")).address();
    let site = Site::new();
    let check = |more: &str| {
        let text = site.good().replace("127.0.0.1:8080/health\"", &format!("{address}/\"{more}"));
        let output = command(&["check", "--config", &site.config(&text)]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let expected = "warning: the check of app www only gets a redirect to https://www.example.org/, which counts as good \
                    even where the application behind it is down: check http = \"https://127.0.0.1/\", headers = { Host = \
                    \"www.example.org\" }\n";
    assert_eq!(check(", follow_redirects = false"), expected);
    assert!(check("").ends_with("is down: check a URL that the application itself answers\n"));
    assert!(check(", expect_status = \"200\"").contains("which `expect_status` does not accept"));
    assert_eq!(check(", expect_status = \"301\""), "", "it is what is wanted");
}

#[test]
fn check_accepts_a_redirect_that_leads_to_a_page() {
    let page = Recorder::start(|_| response(200, "", "")).origin();
    let address = Recorder::start(move |_| response(301, &format!("location: {page}/\r\n"), "")).address();
    let site = Site::new();
    let text = site.good().replace("127.0.0.1:8080", &address.to_string());

    let output = command(&["check", "--strict", "--config", &site.config(&text)]).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn check_counts_what_the_daemons_user_can_read() {
    let site = Site::new();
    let own = site.at("state");
    fs::create_dir(&own).unwrap();
    if chown(&own, Some(1), Some(1)).is_err() {
        // Only root can be another user. Everybody else is told which one to be.
        let config = site.config(&site.good().replace(own.to_str().unwrap(), "/usr"));
        let error = complaint(1, &["check", "--config", &config]);
        assert!(error.contains("run it as that user, `sudo -u '#0' picored ...`"), "{error}");
        return;
    }
    // A program and a config that the user can reach. A copy by this process could fail to run with `ETXTBSY`.
    assert!(Command::new("cp").arg(env!("CARGO_BIN_EXE_picored")).arg(site.at("picored")).status().unwrap().success());
    fs::set_permissions(site.dir.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let config = site.config(&site.good());
    let check = || Command::new(site.at("picored")).args(["check", "--config", &config]).output().unwrap();
    let refused = check();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(1) && error.contains(site.at("key").to_str().unwrap()), "{error}");
    assert!(error.contains("checked as user id 1, the owner of"), "{error}");
    chown(site.at("key"), Some(1), Some(1)).unwrap();
    let accepted = check();
    assert!(accepted.status.success() && accepted.stdout.starts_with(b"ok: node web1"), "{accepted:?}");
}

#[test]
fn byte_order_mark_is_not_part_of_a_key_a_secret_or_a_certificate() {
    let site = Site::new();
    let with_mark = |name: &str, text: &str| {
        fs::write(site.at(name), format!("\u{feff}{text}")).unwrap();
        fs::set_permissions(site.at(name), PermissionsExt::from_mode(0o600)).unwrap();
        site.at(name)
    };
    with_mark("key", &fs::read_to_string(site.at("key")).unwrap());
    let ca = with_mark("ca.pem", include_str!("../../fixtures/tls/ca.pem"));
    let public = with_mark("acme.pub", include_str!("../../fixtures/signatures/acme.pub").lines().last().unwrap());
    let token = with_mark("token", "seven77\r\n");
    let config = site.config(&format!(
        "{}[[handler.http]]\nallow = \"https://api.example.org\"\nca_file = {ca:?}\n\
         auth = {{ scheme = \"bearer\", secret = \"api\" }}\n[secrets]\napi = {{ file = {token:?} }}\n\
         [[registry]]\nrequire = \"minisign\"\nkeys = [{public:?}]\nca_file = {ca:?}\n",
        site.good()
    ));
    let error = complaint(1, &["check", "--config", &config]);
    assert!(error.lines().count() == 2 && error.contains("it has only 7 bytes"), "{error}");
}

#[test]
fn quoted_token_is_named_wherever_a_provider_gets_it() {
    let site = Site::new();
    let token = site.at("token");
    for keys in [
        "provider = 'slack'\nurl = 'https://hooks.slack.com/services/T/B/{secret}'",
        "provider = 'powerdns'\napi = 'https://ns.example.org'\nzone = 'example.org'\nrecord = 'www'",
    ] {
        let config = site.config(&format!("{}[[handler]]\nname = 'b'\ntoken_file = {token:?}\n{keys}\n", site.good()));
        for (text, warns) in [("abcKEY123456\u{a0}\n", false), ("\"abcKEY123456\"\n", true)] {
            fs::write(&token, text).unwrap();
            assert_eq!(warnings(&config).contains("write only the token there"), warns, "{keys}");
        }
    }
}

#[test]
fn check_says_ok_and_what_it_saw() {
    let site = Site::new();
    let config = site.config(&site.good());
    let before = names(site.dir.path());
    let expected = "ok: node web1 of cluster example, 2 seeds, 1 app, 1 handler\n\
                    app www: a failure would be noticed after 4s to 11s\n";
    assert_eq!(said(&["check", "--config", &config]), expected);
    assert_eq!(names(site.dir.path()), before, "it leaves no trace");
}

#[test]
fn check_takes_relative_paths_from_the_current_directory() {
    let site = Site::new();
    let relative = site.good().replace(&format!("{}/", site.dir.path().display()), "");
    site.config(&relative);
    let output = command(&["check", "--config", "picored.toml"]).current_dir(site.dir.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let elsewhere = command(&["check", "--config", &site.config(&relative)]).current_dir("/").output().unwrap();
    assert_eq!(elsewhere.status.code(), Some(1), "{elsewhere:?}");
}

#[test]
fn check_reports_all_mistakes_in_the_text() {
    let site = Site::new();
    let bad = site.good().replace("publish =", "pubish =").replace("[\"app-*\"]", "[\"app-upp\"]");
    let config = site.config(&bad);
    let error = complaint(1, &["check", "--config", &config]);
    for part in [config.as_str(), "pubish", "publish", "app-upp", "line 15", "line 21"] {
        assert!(error.contains(part), "{part:?} in {error}");
    }
    // The daemon itself says the same and does not start.
    assert_eq!(complaint(1, &["run", "--config", &config]), error);
}

#[test]
fn check_reports_all_files_that_cannot_be_used() {
    let site = Site::new();
    let config = site.config(&site.good());
    fs::write(site.at("state"), "a file").unwrap();
    fs::set_permissions(site.at("key"), PermissionsExt::from_mode(0o644)).unwrap();
    fs::remove_file(site.at("ok.wasm")).unwrap();
    let error = complaint(1, &["check", "--config", &config]);
    for part in ["state is not a directory", "key is open to every user", "handler dns", "ok.wasm"] {
        assert!(error.contains(part), "{part:?} in {error}");
    }
}

#[test]
fn check_and_run_refuse_a_bad_ca_file() {
    let site = Site::new();
    let check = format!("http = \"https://127.0.0.1/\", ca_file = \"{}\"", site.at("ca.pem").display());
    let config = site.config(&site.good().replace("http = \"http://127.0.0.1:8080/health\"", &check));
    let said = |error: &str| {
        for verb in ["check", "run"] {
            let complaint = complaint(1, &[verb, "--config", &config]);
            assert!(complaint.contains(&format!("ca.pem of app www {error}")), "{verb}: {complaint}");
        }
    };
    said("cannot be read: No such file");
    fs::write(site.at("ca.pem"), "hello").unwrap();
    said("has no certificate");
}

#[test]
fn check_and_run_refuse_a_command_that_cannot_run() {
    let site = Site::new();
    let check = format!("exec = [\"{}\"], user = \"no-such-user\"", site.at("program").display());
    let config = site.config(&site.good().replace("http = \"http://127.0.0.1:8080/health\"", &check));
    let said = |error: &str| {
        for verb in ["check", "run"] {
            let complaint = complaint(1, &[verb, "--config", &config]);
            assert!(complaint.contains(&format!("the exec check of app www {error}")), "{verb}: {complaint}");
        }
    };
    said(&format!("has a program that cannot be run: {}: No such file", site.at("program").display()));
    std::os::unix::fs::symlink("/bin/true", site.at("program")).unwrap();
    said("cannot be made as the user no-such-user: /etc/passwd has no such user");
}

#[test]
fn configs_that_cannot_be_read_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("none.toml");
    let error = complaint(1, &["check", "--config", missing.to_str().unwrap()]);
    assert!(error.contains("none.toml") && error.contains("No such file"), "{error}");

    let huge = dir.path().join("huge.toml");
    fs::write(&huge, "#".repeat(2 << 20)).unwrap();
    assert!(complaint(1, &["check", "--config", huge.to_str().unwrap()]).contains("larger than"));

    let binary = dir.path().join("binary.toml");
    fs::write(&binary, b"\xff\xfe").unwrap();
    assert!(
        complaint(1, &["check", "--config", binary.to_str().unwrap()]).contains("binary.toml: line 1 is not UTF-8")
    );
}

#[test]
fn check_warns_of_a_delegation_that_cannot_be_used() {
    let site = Site::new();
    let operator = format!(
        "[secrets]\napi = {{ file = {:?} }}\n[operator]\nkeys = [\"RWQAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYn\"]\n\
         [[operator.http]]\nallow = \"https://dns.example\"\nauth = {{ scheme = \"bearer\", secret = \"api\" }}\nca_file = {:?}\n",
        site.at("absent.key"),
        site.at("absent.pem")
    );
    let said = warnings(&site.config(&(site.good() + &operator)));
    for file in ["absent.key", "absent.pem"] {
        assert!(
            said.lines().any(|line| line.contains("[[operator.http]] would fail") && line.contains(file)),
            "{said}"
        );
    }
}
