//! `picored init` and the website's check, against servers of the test's own. `tests/site/proxies.py` has the cases that
//! need port 80, HTTPS or a public address.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use picored_testkit::http::{self, Recorder, response};
use picored_testkit::tcp::Listener;

use super::init::{ACCEPT, CLIENT_PORT, PLAN, init, silent, talk, unwrapped, written};

const FLAGS: [&str; 5] = ["--name=web1", "--publish=203.0.113.5", "--seed=none", "--expect=3", "--dns=none"];

/// The check that `init --yes` writes with these further flags, and its warnings.
fn with_flags(flags: &[&str]) -> (String, String) {
    let dir = tempfile::tempdir().unwrap();
    let output = init(dir.path(), "", &[&FLAGS[..], &["--yes"], flags].concat());
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stdout).unwrap();
    (written_check(dir.path()), said.lines().filter(|line| line.starts_with("note: ")).collect())
}

fn written_check(dir: &Path) -> String {
    let text = fs::read_to_string(dir.join("p.toml")).unwrap();
    text.lines().find_map(|line| line.strip_prefix("check = ")).unwrap().to_owned()
}

fn site_check(name: &str, server: &Recorder, path: &str) -> String {
    let (origin, port) = (server.origin(), server.address().port());
    format!("{{ http = \"{origin}{path}\", headers = {{ Host = \"{name}:{port}\" }} }}")
}

fn url(name: &str, server: &Recorder, path: &str) -> String {
    format!("http://{name}:{}{path}", server.address().port())
}

/// A web server that has only this name.
fn serving(name: &'static str) -> Recorder {
    Recorder::start(move |request| {
        response(if request.contains(&format!("Host: {name}:")) { 200 } else { 404 }, "", "")
    })
}

fn redirecting(location: String) -> Recorder {
    Recorder::start(move |_| response(308, &format!("location: {location}\r\n"), ""))
}

#[test]
fn failed_check_only_warns_and_a_good_one_does_not() {
    let (server, (closed, _port)) = (serving("www.example.org"), silent());
    let broken = Recorder::start(|_| response(502, "", ""));
    for (flag, warning) in [
        (format!("--check=http://{closed}/"), "the check fails now: connection refused"),
        (format!("--check={closed}"), "the check fails now: connection refused"),
        (format!("--check-site={}", url("www.example.org", &broken, "/")), "behind the web server seems to be down"),
        (format!("--check-site={}", url("shop.example.org", &server, "/")), "seems to lack this name"),
        (format!("--check-site={}", url("www.example.org", &server, "/")), ""),
    ] {
        let (_, warnings) = with_flags(&[&flag]);
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{flag}: {warnings}");
    }
}

#[test]
fn rate_limit_that_init_trips_itself_is_no_failure() {
    let served = Mutex::new(None::<Instant>);
    let server = Recorder::start(move |_| {
        let mut served = served.lock().unwrap();
        let is_limited = served.is_some_and(|at| at.elapsed() < Duration::from_millis(300));
        *served = Some(Instant::now());
        response(if is_limited { 503 } else { 200 }, "", "")
    });
    assert_eq!(with_flags(&[&format!("--check-site={}", url("www.example.org", &server, "/"))]).1, "");
}

#[test]
fn try_no_contacts_nothing() {
    let server = Listener::new();
    let (address, site) =
        (server.address().to_string(), format!("http://www.example.org:{}/", server.address().port()));
    let others = ["--try=no", "--witness", &address, "--seed", &address];
    for check in [format!("--check-site={site}"), format!("--check={}/", server.origin())] {
        let dir = tempfile::tempdir().unwrap();
        let output = init(dir.path(), "", &[&["--yes", "--publish=127.0.0.1", &check][..], &others].concat());
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(server.count_waiting(), 0);
}

#[test]
fn untried_check_has_the_records_name_and_the_default_for_redirects() {
    let expected = r#"{ http = "http://127.0.0.1/", headers = { Host = "example.org" } }"#;
    for names in [&["--record=example.org", "--record=www"][..], &["--record=* @", "--zone=example.org"]] {
        assert_eq!(with_flags(&[names, &["--try=no"]].concat()), (expected.to_owned(), String::new()));
    }
}

#[test]
fn typed_url_of_the_site_tests_this_server_and_so_does_the_next_servers_command() {
    let (dir, server) = (tempfile::tempdir().unwrap(), serving("www.example.org"));
    let typed = url("www.example.org", &server, "/health");
    let flags = [&FLAGS[..], &["--try=no", "--web=no", "--chat=none"]].concat();
    let answers = [
        ("name that visitors use", ""),
        ("name that visitors use", "www.example.org"),
        (PLAN, "6"),
        ("HOST:PORT [http://www.example.org/]", &typed),
        (CLIENT_PORT, ""),
        ACCEPT,
    ];
    let ended = talk(dir.path(), &flags, &answers);
    let expected = site_check("www.example.org", &server, "/health");
    assert_eq!(written_check(dir.path()), expected, "{}", ended.shown);
    let printed = ended.result.split(' ').skip_while(|word| *word != "--check-site").take(2).collect::<Vec<_>>();
    assert_eq!(with_flags(&printed), (expected, String::new()), "{}", ended.result);
    assert!(server.seen().iter().any(|request| http::path(request) == "/health"));
}

#[test]
fn check_flag_stays_as_given_and_a_published_name_gets_a_warning() {
    for (check, remedy) in [
        ("http://www.example.org/health", "write --check-site http://www.example.org/health"),
        ("www.example.org:25", "write --check 127.0.0.1:25"),
        ("http://127.0.0.1/", ""),
        ("http://127.0.0.1:8080/health", ""),
    ] {
        let (written, warnings) = with_flags(&["--try=no", "--record=www.example.org", "--check", check]);
        assert!(written.contains(&format!(" = \"{check}\"")) && !written.contains("Host"), "{written}");
        assert!(warnings.ends_with(remedy) && warnings.is_empty() == remedy.is_empty(), "{check}: {warnings}");
    }
}

#[test]
fn next_server_is_not_told_to_check_this_ones_address() {
    for (check, is_printed) in [("http://203.0.113.5/", false), ("203.0.113.5:25", false), ("127.0.0.1:25", true)] {
        let dir = tempfile::tempdir().unwrap();
        let flags = ["--yes", "--try=no", "--publish=203.0.113.5", "--dns=hetzner", "--record=www.example.org"];
        let said = String::from_utf8(init(dir.path(), "", &[&flags[..], &["--check", check]].concat()).stdout).unwrap();
        assert!(said.contains("init --seed 203.0.113.5 ") && said.contains("--check") == is_printed, "{said}");
    }
}

#[test]
fn check_moves_to_the_end_of_the_sites_own_redirects() {
    let site = serving("www.example.org");
    let front = redirecting(url("www.example.org", &site, "/start?session=1"));
    let found = with_flags(&["--check-site", &url("example.org", &front, "/health")]);
    assert_eq!(found, (site_check("www.example.org", &site, "/health"), String::new()));
}

#[test]
fn site_without_a_certificate_yet_gets_its_https_check_and_a_warning() {
    let (closed, _port) = silent();
    let front = redirecting(format!("https://{}/", closed.replace("127.0.0.1", "www.example.org")));
    let (check, warnings) = with_flags(&["--check-site", &url("www.example.org", &front, "/")]);
    assert!(check.starts_with(&format!("{{ http = \"https://{closed}/\"")), "{check}");
    assert!(warnings.contains("connection refused"), "{warnings}");
}

#[test]
fn redirect_that_leaves_the_site_or_never_ends_is_not_followed() {
    let login = serving("login.example.net");
    for location in [url("login.example.net", &login, "/"), "/again".to_owned()] {
        let front = redirecting(location);
        let (check, warnings) = with_flags(&["--check-site", &url("www.example.org", &front, "/")]);
        assert_eq!(check, site_check("www.example.org", &front, "/"));
        assert!(warnings.contains("only gets a redirect") && !warnings.contains("fails now"), "{warnings}");
        assert!(warnings.contains("needs no login") && !warnings.contains("Host = "), "{warnings}");
    }
    assert_eq!(login.seen(), Vec::<String>::new());
}

#[test]
fn welcome_page_of_a_web_server_is_no_good_check() {
    for (title, is_welcome) in [("Apache2 Debian Default Page: It works", true), ("Welcome to our shop", false)] {
        let server = Recorder::start(move |_| response(200, "", &format!("<title>{title}</title>")));
        let (_, warnings) = with_flags(&["--check-site", &url("www.example.org", &server, "/")]);
        assert_eq!(warnings.contains("the web server's welcome page"), is_welcome, "{warnings}");
    }
}

#[test]
fn terminal_gets_each_warning_before_the_next_question() {
    let dir = tempfile::tempdir().unwrap();
    let steps = [
        ("name that visitors use", "www.example.org", ""),
        ("How many servers", "2", ""),
        ("DNS provider", "hetzner", ""),
        ("Paste it here", "", "publishes 10.0.0.5 (private)"),
        ("should alerts go", "", "resolvers may"),
        (PLAN, "6", ""),
        ("a URL, or HOST:PORT", "https://www.example.org/", ""),
        (PLAN, "12", "a dead server stays in DNS, and `picored status` warns"),
        ("The witness", "none", "with two servers, a dead one stays published"),
        (PLAN, "", ""),
    ];
    let ended =
        talk(dir.path(), &["--publish=10.0.0.5", "--try=no"], &steps.map(|(prompt, answer, _)| (prompt, answer)));
    assert!(ended.code == Some(0) && !ended.result.contains("note: "), "{}{}", ended.shown, ended.result);
    let mut rest = ended.shown.as_str();
    for pair in steps.windows(2) {
        let [(prompt, _, warning), (next, ..)] = pair else { unreachable!() };
        rest = rest.split_once(prompt).unwrap().1;
        let between = unwrapped(rest.split_once(next).unwrap().0);
        assert!(between.contains(warning), "{warning} after {prompt} in {}", ended.shown);
    }
    assert_eq!(ended.shown.matches("with two servers").count(), 1, "{}", ended.shown);
    let config = fs::read_to_string(dir.path().join("p.toml")).unwrap();
    assert!(!config.contains("two_node"), "that line would silence the warning of `status`: {config}");
}

#[test]
fn refusal_is_not_accepted_but_gets_its_remedy() {
    for (status, page, remedy) in [
        (401, "", "add auth = {"),
        (403, "", "`allow 127.0.0.1;`"),
        (400, "No required SSL certificate was sent", "add client_cert = "),
    ] {
        let server = Recorder::start(move |_| response(status, "", page));
        let (check, warnings) = with_flags(&["--check-site", &url("www.example.org", &server, "/")]);
        assert_eq!(check, site_check("www.example.org", &server, "/"));
        assert!(warnings.contains(remedy) && warnings.contains("application's own port"), "{warnings}");
    }
}

#[test]
fn site_that_leaves_https_to_a_cdn_gets_the_cdns_header() {
    let (closed, _port) = silent();
    let location = format!("location: https://{}/\r\n", closed.replace("127.0.0.1", "www.example.org"));
    let server = Recorder::start(move |request| {
        response(if request.to_lowercase().contains("x-forwarded-proto: https") { 200 } else { 301 }, &location, "")
    });

    let (check, warnings) = with_flags(&["--check-site", &url("www.example.org", &server, "/")]);
    assert!(check.contains(&server.origin()) && check.contains("X-Forwarded-Proto = \"https\""), "{check}");
    assert!(warnings.contains("as a CDN does") && !warnings.contains("fails now"), "{warnings}");
}

#[test]
fn check_has_the_default_pace_and_only_a_tight_rate_limit_is_questioned() {
    let dir = tempfile::tempdir().unwrap();
    let server = Recorder::start(|request| {
        let requests = if http::path(request) == "/" { 100 } else { 5000 };
        response(200, &format!("ratelimit-policy: {requests};w=900\r\n"), "")
    });
    let [home, health] = ["/", "/health"].map(|path| server.origin() + path);

    let answers = [("visitors use", "none"), ("HOST:PORT", &home), ("100 requests in 900 s", &health), ACCEPT];
    talk(dir.path(), &[&FLAGS[..], &["--chat=none"]].concat(), &answers);

    let app = written(dir.path()).apps.remove(0);
    assert_eq!(written_check(dir.path()), format!("{{ http = \"{health}\" }}"));
    assert_eq!((app.interval, app.retry_interval), (Duration::from_secs(5), None));
}

#[test]
fn refusal_behind_a_redirect_is_no_good_check() {
    let server = Recorder::start(|request| match http::path(request) {
        "/" => response(302, "location: /login\r\n", ""),
        _ => response(401, "", ""),
    });
    let (_, warnings) = with_flags(&["--check-site", &url("www.example.org", &server, "/")]);
    assert!(warnings.contains("only gets status 401") && warnings.contains("add auth = {"), "{warnings}");
}

#[test]
fn terminal_asks_for_the_clients_port_if_the_check_has_an_unusual_one() {
    for (check, answers, expected) in [
        ("http://127.0.0.1:9000/", &[(CLIENT_PORT, "0"), (CLIENT_PORT, "9000")][..], Some(9000)),
        ("http://127.0.0.1:9000/", &[(CLIENT_PORT, "")], Some(80)),
        ("127.0.0.1:25", &[(CLIENT_PORT, "")], Some(25)),
        ("127.0.0.1:25", &[(CLIENT_PORT, ""), (PLAN, "6"), ("a URL, or HOST:PORT", "http://127.0.0.1/")], None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let flags = [&FLAGS[..], &["--try=no", "--chat=none", "--check", check]].concat();
        let ended = talk(dir.path(), &flags, &[answers, &[ACCEPT]].concat());
        assert_eq!(written(dir.path()).apps[0].port, expected, "{}", ended.shown);
        assert!(expected.is_none_or(|port| ended.result.contains(&format!(" --port {port} "))), "{}", ended.result);
    }
}

#[test]
fn script_gets_a_port_only_with_the_flag() {
    for (flag, expected) in [("--web=no", None), ("--port=9000", Some(9000))] {
        let dir = tempfile::tempdir().unwrap();
        init(dir.path(), "", &[&FLAGS[..], &["--yes", "--try=no", "--check=http://127.0.0.1:9000/", flag]].concat());
        assert_eq!(written(dir.path()).apps[0].port, expected);
    }
}

#[test]
fn tcp_check_expects_the_status_code_of_a_greeting() {
    for (greeting, keys, fails) in [
        ("220 mail.example.org ESMTP\r\n", ", expect_body = \"220\"", false),
        ("421 Service not available\r\n", ", expect_body = \"220\"", true),
        ("SSH-2.0-Example\r\n", "", false),
    ] {
        let address = Listener::new().serve_blocking(|mut it| drop(it.write(greeting.as_bytes()))).to_string();

        let (check, warnings) = with_flags(&["--check", &address]);
        assert_eq!(check, format!("{{ tcp = \"{address}\"{keys} }}"));
        assert_eq!(warnings.contains("fails now"), fails, "{warnings}");
    }
}
