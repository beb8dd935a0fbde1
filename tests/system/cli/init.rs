//! `picored init`: its questions, the files that it writes, and the answers that it refuses. All that it contacts is a
//! server of the test's own on a loopback address.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use picored_core::config::{Config, ConfigFile};
use picored_testkit::http::{self, Recorder, response};
use rustix::net::{AddressFamily, SocketType, bind, getsockname, socket};

use super::terminal::{Ended, Terminal};
use super::{command, names};

const KEY: &str = "a key for this test";
const ZONE: &str = r#"{"name": "example.org.", "kind": "Native", "serial": 1, "rrsets": [
    {"name": "www.example.org.", "type": "A", "ttl": 86400, "records": [{"content": "203.0.113.5", "disabled": false}]}
]}"#;
const FILES: [&str; 5] = ["init", "--out", "p.toml", "--key", "etc/key"];
/// The prompt below the plan, and the answer that accepts it.
pub(super) const PLAN: &str = "the number of a line to change it";
pub(super) const ACCEPT: (&str, &str) = (PLAN, "");
/// The question about local data. A dialogue without it answers by flag.
pub(super) const DATA: &str = "uploads or a database on this server";
/// The question to a server that joins without a name of the site.
pub(super) const VISITORS: &str = "get the website's visitors";
/// The question about refusing connections. A dialogue without it answers by flag.
pub(super) const ONLY_SITE: &str = "the only one on port";
/// The question for a check of an unusual port. A dialogue without it answers by flag.
pub(super) const CLIENT_PORT: &str = "port that the clients use";

/// A website, and at the same address the API of a PowerDNS that has the zone example.org and this [`KEY`].
pub(super) struct Server {
    pub(super) address: String,
    recorder: Recorder,
}

impl Server {
    pub(super) fn start() -> Self {
        let recorder = Recorder::start(|request| {
            let has_key = request.lines().any(|line| line.to_lowercase() == format!("x-api-key: {KEY}"));
            match http::path(request).contains("/api/") {
                true if !has_key => response(401, "", r#"{"error": "Unauthorized"}"#),
                true => response(200, "", ZONE),
                false => response(200, "", "well"),
            }
        });
        Self { address: recorder.address().to_string(), recorder }
    }

    /// The methods of all requests to the API, in order.
    fn asked_of_api(&self) -> Vec<String> {
        let seen = self.recorder.seen();
        let of_api = seen.iter().filter(|request| http::path(request).contains("/api/"));
        of_api.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
    }
}

/// An address that is the test's own and refuses connections, for as long as the socket lives.
pub(crate) fn silent() -> (String, OwnedFd) {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    bind(&socket, &SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = SocketAddr::try_from(getsockname(&socket).unwrap()).unwrap();
    (address.to_string(), socket)
}

/// The command for `init` in `dir`, with picored in the `PATH`.
pub(super) fn installed(dir: &Path, args: &[&str]) -> Command {
    let mut command = command(&[&FILES, args].concat());
    let programs = Path::new(env!("CARGO_BIN_EXE_picored")).parent().unwrap();
    command.current_dir(dir).env_remove("SUDO_USER").env("PATH", programs);
    command
}

/// The start of a printed command for the daemon, which needs root for its state directory.
fn as_root() -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_picored")).canonicalize().unwrap();
    if rustix::process::geteuid().is_root() { "picored".to_owned() } else { format!("sudo {}", program.display()) }
}

/// Runs `init` in `dir` with these lines on its standard input.
pub(super) fn init(dir: &Path, answers: &str, args: &[&str]) -> Output {
    let mut child =
        installed(dir, args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // It may end before it has read all.
    let _ = child.stdin.take().unwrap().write_all(answers.as_bytes());
    child.wait_with_output().unwrap()
}

/// Runs `init` at a terminal, where these answers are typed at these prompts.
pub(super) fn talk(dir: &Path, args: &[&str], answers: &[(&str, &str)]) -> Ended {
    at_terminal(dir, args, answers).end()
}

/// Like [`talk`], but leaves `init` running.
pub(super) fn at_terminal(dir: &Path, args: &[&str], answers: &[(&str, &str)]) -> Terminal {
    // Never a service: the machine is not the test's.
    let mut command = installed(dir, &[&["--service", "no"], args].concat());
    if answers.iter().all(|(prompt, _)| *prompt != DATA) {
        command.arg("--local-data=no");
    }
    if answers.iter().all(|(prompt, _)| *prompt != ONLY_SITE) {
        command.arg("--refuse-connections=no");
    }
    if answers.iter().all(|(prompt, _)| *prompt != CLIENT_PORT) {
        command.arg("--port=none");
    }

    let mut terminal = Terminal::start(&mut command);
    for (prompt, answer) in answers {
        terminal.answer(prompt, answer);
    }
    terminal
}

pub(super) fn written(dir: &Path) -> Config {
    let read = |name: &str| Some(ConfigFile { name: name.into(), text: fs::read_to_string(dir.join(name)).ok()? });
    Config::from_files(&Vec::from_iter(["p.toml", "p.d/chat.toml"].into_iter().filter_map(read)), "host").unwrap()
}

/// The text in one line, with single spaces.
pub(super) fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn has_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|found| found == *line), "{line} in {text}");
    }
}

#[test]
fn a_pipe_answers_four_questions() {
    let (dir, server) = (tempfile::tempdir().unwrap(), Server::start());
    let answers = format!("web9\n203.0.113.9 2001:db8::9\n\nhttp://{}/health\n", server.address);
    let output = init(dir.path(), &answers, &[]);
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stdout).unwrap();
    let next = format!("next: {0} check --config p.toml && {0} run --config p.toml", as_root());
    has_lines(&said, &["wrote p.toml", &next]);
    assert!(said.contains("made the cluster's key etc/key") && said.lines().count() == 4, "{said}");
    assert_eq!(String::from_utf8_lossy(&output.stderr).lines().filter(|line| line.ends_with(": ")).count(), 4);
    let remarks: Vec<_> = str::from_utf8(&output.stderr).unwrap().lines().collect();
    assert!(remarks[0].contains("`ssh -t`"), "{remarks:?}");
    assert!(remarks.last().unwrap().starts_with("warning: this config changes no DNS"), "{remarks:?}");
    assert_eq!(fs::metadata(dir.path().join("etc/key")).unwrap().mode() & 0o7777, 0o600);
    let text = fs::read_to_string(dir.path().join("p.toml")).unwrap();
    let node = ["name = \"web9\"", "bind = \"0.0.0.0:7946\"", "advertise = \"203.0.113.9:7946\"", "expect = 2"];
    has_lines(&text, &node);
    // The state directory's default is not for every user to write.
    let text = text.replace("# state_dir = \"/var/lib/picored\"", "state_dir = \"state\"");
    fs::write(dir.path().join("q.toml"), text).unwrap();
    let checked = command(&["check", "--config", "q.toml"]).current_dir(dir.path()).output().unwrap();
    let said = String::from_utf8_lossy(&checked.stdout);
    assert!(said.starts_with("ok: node web9 of cluster site, 0 seeds, 1 app, 0 handlers\n"), "{said}");

    let again = init(dir.path(), "", &["--yes"]);
    assert_eq!(again.status.code(), Some(1));
    let advice = "p.toml is there already and stays as it is. To start again, delete that file";
    assert!(String::from_utf8_lossy(&again.stderr).contains(advice), "{again:?}");

    fs::remove_file(dir.path().join("p.toml")).unwrap();
    let with_flags = init(dir.path(), "", &["--yes", "--try=no", "--publish=203.0.113.9"]);
    assert!(with_flags.status.success() && with_flags.stderr.is_empty(), "{with_flags:?}");
}

#[test]
fn printed_commands_work_without_picored_in_the_path_or_a_folder_for_the_token() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--yes", "--try=no", "--publish=203.0.113.5", "--dns=hetzner", "--record=www.example.org"];
    let mut command = installed(dir.path(), &[&flags[..], &["--token-file=new/token"]].concat());
    let said = String::from_utf8(command.env("PATH", "/nowhere").output().unwrap().stdout).unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_picored")).canonicalize().unwrap();
    for verb in ["check", "run", "init"] {
        assert!(said.contains(&format!(" {} {verb} --", program.display())), "{said}");
    }
    assert!(said.contains(" install -D -m 600 /dev/stdin new/token\n"), "{said}");
}

#[test]
fn flags_answer_and_a_later_node_makes_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--yes", "--name", "web1", "--publish", "2001:db8::5", "--seed", "2001:db8::6", "--seed", "web3"];
    let output = init(dir.path(), "", &[&flags[..], &["--try=no", "--check", "127.0.0.1:80"]].concat());
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("copy that of another server"), "{output:?}");
    assert_eq!(names(&dir.path().join("etc")), Vec::<std::ffi::OsString>::new(), "the key is to be copied there");
    let text = fs::read_to_string(dir.path().join("p.toml")).unwrap();
    has_lines(&text, &["bind = \"[::]:7946\"", "seeds = [\"[2001:db8::6]:7946\", \"web3:7946\"]"]);
}

#[test]
fn changing_address_is_published_and_advertised_unless_there_is_a_fixed_one() {
    for (publish, lines) in [
        ("auto", ["advertise = \"auto\"", "publish = [\"auto\"]"]),
        ("auto/ipv6", ["advertise = \"auto/ipv6\"", "bind = \"[::]:7946\""]),
        ("lo/ipv6 203.0.113.5", ["advertise = \"203.0.113.5:7946\"", "publish = [\"203.0.113.5\", \"lo/ipv6\"]"]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let output = init(dir.path(), "", &["--yes", "--try=no", "--publish", publish]);
        assert!(output.status.success(), "{output:?}");
        has_lines(&fs::read_to_string(dir.path().join("p.toml")).unwrap(), &lines);
    }
}

#[test]
fn a_wrong_answer_is_an_error_and_nothing_is_written() {
    let good = ["--yes", "--try=no", "--publish", "203.0.113.5", "--check", "127.0.0.1:80"];
    let dns = |flags: &[&'static str]| [&good[..], &["--dns", "hetzner"], flags].concat();
    for (answers, args, reason) in [
        ("-bad-\n", vec![], "--name: names have"),
        ("web1\nnowhere\n", vec![], "--publish: `nowhere` is not an IP address"),
        ("web1\n", vec![], "standard input has ended: answer with --publish"),
        ("", vec!["--yes", "--publish", "x"], "--publish: `x` is not an IP address"),
        ("", vec!["--yes", "--publish", "203.0.113.5", "--seed", "a b:c"], "--seed: "),
        (
            "",
            vec!["--yes", "--publish", "203.0.113.5", "--check", "ping"],
            "--check: `ping` is not HOST:PORT, nor a URL",
        ),
        ("", [&good[..], &["--cluster", "a b"]].concat(), "the flags make no good config"),
        ("", [&good[..], &["--expect", "0"]].concat(), "the flags make no good config"),
        ("", [&good[..], &["--witness", "gateway"]].concat(), "--witness: `gateway` is not HOST:PORT"),
        ("", dns(&[]), "--record is missing"),
        ("", dns(&["--record", "www"]), "--record: `www` is not a full domain name"),
        ("", dns(&["--record", "www.example.org", "--zone", "example.net"]), "--zone: www.example.org is not in"),
        ("", [&good[..], &["--dns", "bind"]].concat(), "--dns: `bind` is not one of: powerdns, cloudflare"),
        ("", [&good[..], &["--chat", "irc"]].concat(), "--chat: the service must be one of: slack"),
        ("", [&good[..], &["--chat", "slack"]].concat(), "--chat-url is missing"),
        ("", [&good[..], &["--chat=slack", "--chat-url=hunter2"]].concat(), "--chat-url: this is not the URL"),
        ("web1\n203.0.113.5\n\npostgres://me:hunter2@db\n", vec![], "--check: a user name or password"),
        ("", vec!["--yes", "--publish=203.0.113.5", "--check=http://me:hunter2/@db/"], "--check: a user name or"),
        ("", dns(&["--record=www.example.org", "--dns-api=https://me:hunter2@api"]), "--dns-api: a user name or"),
        ("", [&good[..], &["--out", "missing/p.toml"]].concat(), "cannot write missing/p.toml"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let args: Vec<&str> = args.into_iter().collect();
        let files = if args.contains(&"--out") { vec!["init", "--key", "etc/key"] } else { FILES.to_vec() };
        let mut child = command(&[&files, &args[..]].concat());
        let input = dir.path().join("answers");
        fs::write(&input, answers).unwrap();
        let output = child.current_dir(dir.path()).stdin(fs::File::open(&input).unwrap()).output().unwrap();
        fs::remove_file(input).unwrap();
        let is_wrong_flag = answers.is_empty() && !args.contains(&"--out");
        assert_eq!(output.status.code(), Some(if is_wrong_flag { 2 } else { 1 }), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{reason} in {output:?}");
        assert!(!String::from_utf8_lossy(&output.stderr).contains("hunter2"), "{output:?}");
        assert_eq!(names(dir.path()), Vec::<std::ffi::OsString>::new(), "{reason}");
    }
}

#[test]
fn an_old_key_is_used_and_a_damaged_one_refused() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("etc")).unwrap();
    let key = dir.path().join("etc/key");
    picored::storage::state_dir::create_key_file(&key, &[7; 32]).unwrap();
    let flags = ["--yes", "--try=no", "--publish", "203.0.113.5", "--check", "127.0.0.1:80"];
    fs::write(&key, "damaged").unwrap();
    let refused = init(dir.path(), "", &flags);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(names(dir.path()) == ["etc"] && fs::read_to_string(&key).unwrap() == "damaged", "{refused:?}");
    fs::remove_file(&key).unwrap();
    picored::storage::state_dir::create_key_file(&key, &[7; 32]).unwrap();
    let output = init(dir.path(), "", &flags);
    assert!(String::from_utf8_lossy(&output.stdout).contains("the key etc/key is there already"), "{output:?}");
    assert_eq!(picored::storage::state_dir::read_key(&key).unwrap(), [7; 32]);
}

#[test]
fn a_terminal_is_asked_again_after_a_wrong_answer() {
    let (dir, server, (silent, _port)) = (tempfile::tempdir().unwrap(), Server::start(), silent());
    let good = format!("http://{}/", server.address);
    let ended = talk(
        dir.path(),
        &["--publish", "203.0.113.5"],
        &[
            ("name that visitors use", "none"),
            ("How many servers", "many"),
            ("How many servers", ""),
            ("a URL, or HOST:PORT", "ping"),
            ("a URL, or HOST:PORT", &silent),
            ("a URL, or HOST:PORT", &good),
            ("should alerts go", ""),
            (PLAN, "4"),
            ("This server's name", "web 1"),
            ("This server's name", "web1"),
            (PLAN, "8"),
            ("existing picored server", "::1:7946"),
            ("existing picored server", "No"),
            ("existing picored server", ""),
            ACCEPT,
        ],
    );
    assert_eq!(ended.code, Some(0), "{}", ended.shown);
    for remark in
        ["names have", "write an IPv6 address in brackets", "nor a URL", "connection refused", "type a number"]
    {
        assert_eq!(ended.shown.matches(remark).count(), 1, "{remark} in {}", ended.shown);
    }
    let config = written(dir.path());
    assert_eq!((config.node.name.as_str(), config.cluster.expect, config.handlers.len()), ("web1", 3, 0));
    let next = [" init --seed 203.0.113.5 ", "--expect 3 --check http://127.0.0.1:", "three servers in three places"];
    assert!(next.iter().all(|part| ended.result.contains(part)), "{}", ended.result);
}

fn has_dry_run(dir: &Path) -> bool {
    fs::read_to_string(dir.join("p.toml")).unwrap().contains("\ndry_run = true\n")
}

#[test]
fn a_token_is_tried_before_it_is_kept() {
    let (dir, server) = (tempfile::tempdir().unwrap(), Server::start());
    let flags =
        ["--name", "web1", "--publish", "203.0.113.5", "--seed", "none", "--check", &server.address, "--expect", "3"];
    let ended = talk(
        dir.path(),
        &flags,
        &[
            ("DNS provider", "PowerDNS"),
            ("name that visitors use", "www.example.org"),
            ("PowerDNS's API", &format!("http://{}", server.address)),
            ("Paste it here", "short"),
            ("Paste it here", "not the key"),
            ("Keep it all the same", ""),
            ("[powerdns]", ""),
            ("DNS zone [example.org]", ""),
            ("PowerDNS's API", ""),
            ("Paste it here", KEY),
            ("should alerts go", "none"),
            (PLAN, "3"),
            ("Only show what picored would write", "yes"),
            (PLAN, "11"),
            ("status page for browsers, which every user of this machine can read", "yes"),
            ACCEPT,
        ],
    );
    assert_eq!(ended.code, Some(0), "{}", ended.shown);
    assert!(ended.shown.contains("it has only 5 bytes: a token is one line of"), "{}", ended.shown);
    assert!(ended.result.contains("  ssh -L 9947:127.0.0.1:9947 root@203.0.113.5\n"), "{}", ended.result);
    assert_eq!(written(dir.path()).web.map(|web| web.listen.to_string()).as_deref(), Some("127.0.0.1:9947"));
    assert!(ended.shown.contains("it does not work: ") && ended.shown.contains("keeps 203.0.113.5"), "{}", ended.shown);
    assert!(!ended.shown.contains(KEY) && !ended.shown.contains("not the key"), "typed in secret: {}", ended.shown);
    let asked = server.asked_of_api();
    assert!(asked.len() >= 2 && asked.iter().all(|method| method == "GET"), "it changes nothing: {asked:?}");
    assert!(
        unwrapped(&ended.shown).contains("old record of www.example.org for up to 86400 s (24 hours)"),
        "{}",
        ended.shown
    );
    let token = dir.path().join("etc/pdns.key");
    assert_eq!(fs::read_to_string(&token).unwrap(), format!("{KEY}\n"));
    assert_eq!(fs::metadata(&token).unwrap().mode() & 0o7777, 0o600);
    assert_eq!(written(dir.path()).handlers[0].config["record"], "www.example.org");
    assert!(has_dry_run(dir.path()) && ended.result.contains(" --dns-dry-run yes"), "{}", ended.result);
}

#[test]
fn a_dry_run_is_offered_only_for_an_existing_record_and_written_only_on_request() {
    let server = Server::start();
    for (flags, is_offered, is_written) in [
        ("--record=www.example.org", true, false),
        ("--record=new.example.org", false, false),
        ("--record=www.example.org --dns-dry-run yes", false, true),
    ] {
        let (dir, address) = (tempfile::tempdir().unwrap(), &server.address);
        fs::write(dir.path().join("token"), KEY).unwrap();
        let flags = format!(
            "--yes --try --publish=203.0.113.6 --check={address} --dns=powerdns --dns-api=http://{address} --token-file=token {flags}"
        );
        let output = init(dir.path(), "", &flags.split(' ').collect::<Vec<_>>());
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("add `dry_run = true`"), is_offered, "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).contains("old record"),
            flags.contains("=www."),
            "{output:?}"
        );
        assert_eq!(has_dry_run(dir.path()), is_written, "{flags}");
    }
}

#[test]
fn an_api_in_a_private_network_gets_its_grant() {
    let dir = tempfile::tempdir().unwrap();
    // Nothing is contacted.
    let flags =
        ["--yes", "--try=no", "--publish=203.0.113.5", "--expect=3", "--dns=powerdns", "--record=www.example.org"];
    let output = init(dir.path(), "", &[&flags[..], &["--dns-api=http://10.0.0.53:8081"]].concat());
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(said.contains("note: http://10.0.0.53:8081 has a private address and no encryption"), "{said}");
    assert!(said.contains(" --dns-api http://10.0.0.53:8081 "), "{said}");
    let config = written(dir.path());
    assert_eq!(config.handlers[0].http[0].allow_private[0].to_string(), "10.0.0.53/32");
    assert_eq!(config.web, None, "there is no status page unless it is wanted");
}

#[test]
fn a_token_can_come_later() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--yes", "--try=no", "--name", "web1", "--publish", "203.0.113.5", "--expect", "3"];
    let dns =
        ["--dns", "route53", "--record", "www.example.org", "--zone-id", "Z1D633PJN98FT9", "--access-key-id", "AKIAX"];
    let output = init(dir.path(), "", &[&flags[..], &dns].concat());
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && said.contains("/dev/stdin etc/aws-secret-access-key\n"), "{said}");
    assert!(said.contains("--dns route53 --record www.example.org --zone example.org --zone-id Z1D6"), "{said}");
    assert!(said.contains("may still cache it for as long as its old TTL (look it up at Amazon"), "{said}");
    assert_eq!(names(&dir.path().join("etc")), ["key"]);
}

#[test]
fn several_names_reach_each_new_provider_and_the_other_servers() {
    for (provider, more) in [
        ("digitalocean", &[][..]),
        ("gandi", &[]),
        ("linode", &["--zone-id=1234"]),
        ("porkbun", &["--access-key-id=pk1_abc"]),
        ("vultr", &[]),
        ("ovh", &["--dns-api=https://ca.api.ovh.com/1.0"]),
        ("rfc2136", &["--dns-api=10.0.0.53:5353"]),
    ] {
        let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let common = ["--yes", "--try=no", "--name=web1", "--publish=203.0.113.5"];
        let flags = ["--dns", provider, "--record=example.org", "--record=www *"];
        let output = init(first.path(), "", &[&common[..], &flags, more].concat());
        assert!(output.status.success(), "{output:?}");
        let handlers = written(first.path()).handlers;
        assert_eq!(handlers[0].source.to_string(), format!("builtin:dns-{provider}"));
        assert_eq!(handlers[0].config["record"], "example.org www.example.org *.example.org");

        let said = String::from_utf8(output.stdout).unwrap().replace('\'', "");
        let expires = ["digitalocean", "gandi", "linode"].contains(&provider);
        assert_eq!(said.contains("tokens expire"), expires, "{said}");
        let printed = said.lines().find_map(|line| Some(&line[line.find("--dns ")?..])).unwrap();
        let output = init(second.path(), "", &common.into_iter().chain(printed.split(' ')).collect::<Vec<_>>());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(written(second.path()).handlers, handlers, "{printed}");
    }
}

/// Answers for everything but the chat. Nothing is contacted.
const ALL_BUT_CHAT: [&str; 8] = [
    "--try=no",
    "--name=web1",
    "--publish=203.0.113.5",
    "--seed=none",
    "--check=127.0.0.1:80",
    "--expect=3",
    "--web=no",
    "--record=www.example.org",
];

#[test]
fn webhook_secret_goes_only_into_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let run = |secret: &str| {
        let url = format!("--chat-url=https://hooks.slack.com/services/T0/B0/{secret}");
        init(dir.path(), "", &[&ALL_BUT_CHAT[..], &["--yes", "--dns=hetzner", "--chat=slack", &url]].concat())
    };
    let output = run("hunter222");
    let said = String::from_utf8_lossy(&output.stdout);
    has_lines(&said, &[&format!("      {} notify test --config p.toml", as_root())]);
    assert!(said.contains(" --chat slack --chat-url 'https://hooks.slack.com/services/T0/B0/{secret}' "), "{said}");
    assert!(said.lines().any(|line| line.contains("scp -p") && line.contains("/etc/slack-webhook ")), "{said}");
    let (config, file) = (dir.path().join("p.toml"), dir.path().join("etc/slack-webhook"));
    assert!(!said.contains("hunter") && !fs::read_to_string(&config).unwrap().contains("hunter"), "{said}");
    assert!(!fs::read_to_string(dir.path().join("p.d/chat.toml")).unwrap().contains("hunter"));
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o600);
    let first = written(dir.path());
    assert_eq!((first.handlers.len(), first.secrets.len()), (2, 2));

    // As on a server to which the file was copied.
    for secret in ["{secret}", "hunter222"] {
        fs::remove_file(&config).unwrap();
        assert!(run(secret).status.success());
        assert_eq!(written(dir.path()).handlers, first.handlers);
    }
    fs::remove_file(&config).unwrap();
    let refused = run("different");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("holds a different secret"), "{refused:?}");
    assert_eq!((config.exists(), fs::read_to_string(&file).unwrap().as_str()), (false, "hunter222\n"));
}

#[test]
fn chat_gets_a_drop_in_and_another_one_there_is_not_taken_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let run = |topic: &str| {
        let url = format!("--chat-url=https://ntfy.example.org/{topic}");
        init(dir.path(), "", &[&ALL_BUT_CHAT[..], &["--yes", "--chat=ntfy", &url]].concat())
    };
    let main = dir.path().join("p.toml");
    assert!(run("old").status.success());
    assert!(!fs::read_to_string(&main).unwrap().contains("ntfy"));
    assert!(String::from_utf8_lossy(&run("new").stderr).contains("delete that file and p.d/chat.toml"));

    fs::remove_file(&main).unwrap();
    let refused = run("new");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("chat.toml is there already"), "{refused:?}");
    assert!(!main.exists() && fs::read_to_string(dir.path().join("p.d/chat.toml")).unwrap().contains("/old"));
}

#[test]
fn chat_secret_can_come_later() {
    let dir = tempfile::tempdir().unwrap();
    let chat = ["--yes", "--chat=ntfy", "--chat-url=http://10.0.0.5/servers", "--chat-secret-file=token"];
    let said = String::from_utf8(init(dir.path(), "", &[&ALL_BUT_CHAT[..], &chat].concat()).stdout).unwrap();
    assert!(said.contains(" install -m 600 /dev/stdin token\n"), "{said}");
    assert!(said.contains("note: http://10.0.0.5") && said.contains(" --chat-secret-file /"), "{said}");
    assert_eq!(written(dir.path()).handlers[0].http[0].allow_private[0].to_string(), "10.0.0.5/32");
}

#[test]
fn terminal_asks_for_the_chat_and_hides_its_secret() {
    let discord = [
        ("should alerts go", "Discord"),
        ("webhook's URL", "hunter222"),
        ("webhook's URL", "https://discord.com/api/webhooks/1/hunter222"),
    ];
    let ntfy = [("should alerts go", "ntfy"), ("topic's URL", "https://ntfy.sh/servers")];
    let (chat, token) = (|name| ("should alerts go", name), ("token or key", "hunter222"));
    let workflow = "https://a.example/triggers/manual/paths/invoke?sv=1.0&sig=hunter222";
    let room = [("room's id", "#ops:example.org"), ("room's id", "!a:example.org")];
    for (answers, file) in [
        (discord.to_vec(), Some("discord-webhook")),
        ([&ntfy[..], &[(PLAN, "9")], &ntfy, &[("access token", "hunter222")]].concat(), Some("ntfy-token")),
        (ntfy.to_vec(), None),
        (vec![chat("telegram"), ("chat's number", "-100123"), token], Some("telegram-token")),
        (
            vec![chat("matrix"), room[0], room[1], ("homeserver", "https://matrix.example.org"), token],
            Some("matrix-token"),
        ),
        (vec![chat("teams"), ("webhook's URL", workflow)], Some("teams-webhook")),
        (vec![chat("pagerduty"), ("URL of the Events API", ""), token], Some("pagerduty-token")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let ended = talk(dir.path(), &[&ALL_BUT_CHAT[..], &["--dns=none"]].concat(), &[answers, vec![ACCEPT]].concat());
        let all = ended.shown + &ended.result;
        assert!(ended.code == Some(0) && all.contains("picored notify test") && !all.contains("hunter"), "{all}");
        assert_eq!(written(dir.path()).handlers[0].http[0].auth.is_empty(), file.is_none(), "{all}");
        if let Some(file) = file {
            assert_eq!(fs::read_to_string(dir.path().join("etc").join(file)).unwrap(), "hunter222\n");
        }
    }
}

#[test]
fn operator_key_delegates_the_written_grants_and_goes_to_the_other_servers() {
    const KEY: &str = "RWQAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYn";
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let flags = [&ALL_BUT_CHAT[..], &["--chat=none", "--dns=none", "--operator-key"]].concat();
    let refused = init(first.path(), "", &[&flags[..], &["operator.pub"]].concat());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("last line of the `.pub` file"), "{refused:?}");
    let ended = talk(first.path(), &[&flags[..], &[KEY]].concat(), &[]);
    assert_eq!(ended.code, Some(0), "{}", ended.shown);
    let id = written(first.path()).operator.cluster_id.unwrap();
    assert!(ended.result.contains(KEY) && ended.result.contains(&format!("--cluster-id {id} ")), "{}", ended.result);

    let flags = ["--yes", "--try=no", "--publish=203.0.113.6", "--seed=203.0.113.5", "--operator-key", KEY];
    let flags = [&flags[..], &["--dns=powerdns", "--record=www.example.org"]].concat();
    let refused = init(second.path(), "", &flags);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--cluster-id is missing"), "{refused:?}");
    let output = init(second.path(), "", &[&flags[..], &["--cluster-id", id.as_str()]].concat());
    assert!(output.status.success(), "{output:?}");
    let config = written(second.path());
    assert_eq!(config.cluster_label(), format!("site/{id}"));
    assert_eq!(config.operator.admit(config.handlers[0].clone()).as_ref(), Ok(&config.handlers[0]));
}

#[test]
fn output_of_tsig_keygen_is_accepted_as_pasted() {
    const SECRET: &str = "//8AAQIDBAUGBwgJCgsMDQ==";
    let dir = tempfile::tempdir().unwrap();
    let key = format!("key \"picored\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};");
    let flags = "--name web1 --publish 203.0.113.5 --seed none --check 127.0.0.1:80 --expect 3 --dns rfc2136 --record \
                 www.example.org --zone example.org --dns-api 127.0.0.1:53 --chat none --try=no";
    let ended = talk(dir.path(), &flags.split(' ').collect::<Vec<_>>(), &[("Paste it", &key), ACCEPT]);
    assert!(ended.code == Some(0) && !ended.shown.contains(SECRET), "{}", ended.shown);
    assert_eq!(fs::read_to_string(dir.path().join("etc/tsig-key")).unwrap(), key + "\n");
}

#[test]
fn https_site_is_pointed_to_the_recipe_for_certificates() {
    for (check, is_https) in [("https://127.0.0.1/", true), ("127.0.0.1:443", true), ("http://127.0.0.1/", false)] {
        let dir = tempfile::tempdir().unwrap();
        let output = init(dir.path(), "", &["--yes", "--try=no", "--publish", "203.0.113.5", "--check", check]);
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{check}");
        assert_eq!(said.contains("picored help certificates"), is_https, "{said}");
    }
}
