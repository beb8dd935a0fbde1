//! Follows the remedies of config errors as an operator would, and checks that no error prints a password.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

use picored_core::config::{Config, ConfigError};
use toml::de::DeValue;

/// A valid config. A test puts its lines into one section, in place of those with the same key.
const SECTIONS: [(&str, &[&str]); 14] = [
    ("[node]", &["name = \"web1\"", "bind = \"0.0.0.0:7000\"", "advertise = \"203.0.113.5:7000\""]),
    ("[cluster]", &["name = \"site\"", "key_file = \"/key\""]),
    ("[governor]", &[]),
    ("[web]", &["listen = \"127.0.0.1:9947\""]),
    ("[secrets]", &[]),
    ("[[registry]]", &[]),
    ("[file.f]", &["path = \"/f\"", "lines = [\"{ip}\"]"]),
    ("[action.a]", &["command = [\"/a\"]"]),
    ("[[app]]", &["name = \"www\"", "publish = [\"203.0.113.5\"]", "check = { tcp = \"127.0.0.1:80\" }"]),
    ("[[ app ]]", &["name = \"shop\"", "publish = [\"203.0.113.5\"]"]),
    ("[app.check]", &["http = \"https://127.0.0.1/\""]),
    ("[[handler]]", &["name = \"dns\"", "source = \"builtin:webhook\""]),
    ("[handler.config]", &[]),
    ("[[handler.http]]", &["allow = \"https://example.org\""]),
];

fn config_with(section: &str, lines: &str) -> String {
    assert!(SECTIONS.iter().any(|(header, _)| *header == section), "{section}");
    // A check has only one of these keys.
    let key = |line: &str| {
        line.split(" = ").next().unwrap().replace("tcp", "http").replace("exec", "http").replace("grpc", "http")
    };
    let mut text = Vec::new();
    for (header, usual) in SECTIONS {
        let own: Vec<&str> = lines.lines().filter(|_| header == section).collect();
        text.push(header);
        text.extend(usual.iter().filter(|usual| own.iter().all(|line| key(line) != key(usual))));
        text.extend(own);
    }
    text.join("\n")
}

/// The longest TOML value at the start of `text`.
fn leading_value(text: &str) -> Option<&str> {
    (1..=text.len()).rev().filter_map(|end| text.get(..end)).find(|value| DeValue::parse(value).is_ok())
}

/// Replaces the error's line by the `key = value` settings of its remedy, or else its value by the remedy's first text.
fn follow(text: &str, error: &ConfigError) -> String {
    let (mut settings, mut rest) = (Vec::new(), error.help.as_str());
    while let Some((front, back)) = rest.split_once(" = ") {
        let value = leading_value(back).unwrap_or_else(|| panic!("not TOML:\n{error}"));
        settings.push(format!("{} = {value}", front.rsplit(' ').next().unwrap()));
        rest = &back[value.len()..];
    }
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let line = &mut lines[error.line - 1];
    if settings.is_empty() {
        let new = error.help.find('"').and_then(|start| leading_value(&error.help[start..]));
        let start = error.column - 1;
        let end = start + leading_value(&line[start..]).unwrap().len();
        line.replace_range(start..end, new.unwrap_or_else(|| panic!("no value:\n{error}")));
    } else {
        *line = settings.join("\n");
    }
    lines.join("\n")
}

/// Each line is `WRONG => MEANT`, below the header of its section. `&&` separates the lines of one side.
const MISTAKES: &str = r#"
[node]
name = "web 1" => name = "web-1"
name = 7 => name = "7"
name = ["web2"] => name = "web2"
bind = 8000 => bind = "0.0.0.0:8000"
bind = ":8000" => bind = "0.0.0.0:8000"
bind = 10.0.0.1:8000 => bind = "10.0.0.1:8000"
bind = "[::ffff:10.0.0.1]:8000" => bind = "10.0.0.1:8000"
advertise = "10.0.0.1" => advertise = "10.0.0.1:7000"
advertise = "udp://10.0.0.1:8000" => advertise = "10.0.0.1:8000"
drain_on_term = "no" => drain_on_term = false
drain_on_term = 1 => drain_on_term = true
drain_on_term = True => drain_on_term = true
drain_wait = 90 => drain_wait = "90s"
tags = ["zone=fra", "rack=7"] => tags = { zone = "fra", rack = 7 }
[cluster]
seeds = "10.0.0.2:1, 10.0.0.3:1" => seeds = ["10.0.0.2:1", "10.0.0.3:1"]
seeds = [a.example:1, b.example:1] => seeds = ["a.example:1", "b.example:1"]
seeds = ["https://web2/", "10.0.0.3/24"] => seeds = ["web2:7000", "10.0.0.3:7000"]
seeds = ["tcp://web2:8000/"] => seeds = ["web2:8000"]
key_file = “/my/key” => key_file = "/my/key"
expect = "7" => expect = 7
witness = "https://example.org/" => witness = "example.org:443"
[governor]
budget_ratio = "0.7" => budget_ratio = 0.7
budget_ratio = "1%" => budget_ratio = 0.01
panic_ratio = 25 => panic_ratio = 0.25
flap_hold = 0 => flap_hold = "0s"
[web]
listen = 8080 => listen = "127.0.0.1:8080"
listen = "http://localhost:8080/" => listen = "127.0.0.1:8080"
hosts = "https://status.example.net:8443/" => hosts = ["status.example.net"]
[secrets]
pdns = "/etc/pdns.key" => pdns = { file = "/etc/pdns.key" }
pdns = "${PDNS_KEY}" => pdns = { env = "PDNS_KEY" }
[[registry]]
prefix = "oci://ghcr.io/me/*" => prefix = "ghcr.io/me"
redirects = ["cdn.example.net"] => redirects = ["https://cdn.example.net"]
[file.f]
lines = 'deny "{ip}", \ all;' => lines = ['deny "{ip}", \ all;']
mode = 640 => mode = "0640"
reload = "/usr/sbin/nginx -s reload" => reload = ["/usr/sbin/nginx", "-s", "reload"]
check = 'test -s "/f" | cat' => check = ["/bin/sh", "-c", 'test -s "/f" | cat']
addresses = "10.0.0.1" => addresses = ["10.0.0.1/32"]
[action.a]
command = "/bin/deploy --now" => command = ["/bin/deploy", "--now"]
timeout = "5 minutes" => timeout = "5m"
[[app]]
fall = "5" => fall = 5
rise = 4.0 => rise = 4
port = "8080" => port = 8080
interval = "30" => interval = "30s"
interval = "1.5s" => interval = "1500ms"
interval = 1m 30s => interval = "90s"
timeout = 500 => timeout = "500ms"
timeout = 0.25 => timeout = "250ms"
publish = ["198.51.100.7:80", "[2001:db8::7]", "198.51.100.8/24"] => publish = ["198.51.100.7", "2001:db8::7", "198.51.100.8"]
publish = ["198.51.100.8/31", "2001:db8::1/64"] => publish = ["198.51.100.8", "2001:db8::1"]
check = "http://127.0.0.1:81/up" => check = { http = "http://127.0.0.1:81/up" }
check = "127.0.0.1:81" => check = { tcp = "127.0.0.1:81" }
observe = "example.net/up" && observers = 3 => observe = "https://example.net/up" && observers = 3
[app.check]
tls_skip_verify = "false" => tls_skip_verify = false
stream = "true" => stream = true
http = "localhost:81/up" => http = "http://localhost:81/up"
http = "example.net:443/up" => http = "https://example.net:443/up"
http = ":81/up" => http = "http://127.0.0.1:81/up"
http = "https:/example.net/up" => http = "https://example.net/up"
http = "htps://example.net/up" => http = "https://example.net/up"
http = "redis://127.0.0.1:6379" => tcp = "127.0.0.1:6379"
http = "unix:/run/a.sock" => http = "http://localhost/" && socket = "/run/a.sock"
http = "http://unix:/run/a.sock:/up" => http = "http://localhost/up" && socket = "/run/a.sock"
grpc = "unix:///run/a.sock" => grpc = "http://localhost/" && socket = "/run/a.sock"
grpc = "0.0.0.0:50051" => grpc = "127.0.0.1:50051"
proxy_protocol = 2 => proxy_protocol = "v2"
tcp = 6379 => tcp = "127.0.0.1:6379"
tcp = "0.0.0.0:6379" => tcp = "127.0.0.1:6379"
tcp = "postgres://me:secret@db:5433/shop" => tcp = "db:5433"
exec = "/bin/check -w 5" => exec = ["/bin/check", "-w", "5"]
method = "head" => method = "HEAD"
expect_status = 204 => expect_status = "204"
expect_status = [200, 204] => expect_status = "200,204"
expect_status = "2xx 404" => expect_status = "200-299,404"
headers = "Host: example.net" => headers = { Host = "example.net" }
headers = { Host = "https://example.net/" } => headers = { Host = "example.net" }
[[handler]]
source = "dns-desec" => source = "builtin:dns-desec"
source = "/srv/my.wasm" => source = "file:/srv/my.wasm"
source = "ghcr.io/me/dns:1" => source = "oci://ghcr.io/me/dns:1"
files = "f" => files = ["f"]
[handler.config]
zone = ["example.org"] => zone = "example.org"
[[handler.http]]
allow = "api.example.net" => allow = "https://api.example.net"
allow = "https://api.example.net/v1/" => allow = "https://api.example.net" && paths = ["/v1"]
methods = "get, put" => methods = ["GET", "PUT"]
paths = ["https://example.org/v1/*", "/v2?a=1"] => paths = ["/v1", "/v2"]
proxy = "squid:8080" => proxy = "http://squid:8080"
"#;

#[test]
fn following_the_remedies_gives_the_config_that_was_meant() {
    let (mut section, mut wrong) = ("", Vec::new());
    for row in MISTAKES.trim().lines() {
        let Some((written, meant)) = row.split_once(" => ") else {
            section = row;
            continue;
        };
        let [mut text, meant] = [written, meant].map(|lines| config_with(section, &lines.replace(" && ", "\n")));
        assert!(Config::parse(&text).is_err(), "{row}");
        for _ in 0..4 {
            if let Err(errors) = Config::parse(&text) {
                text = follow(&text, errors.iter().next().unwrap());
            }
        }
        if Config::parse(&text).ok() != Some(Config::parse(&meant).unwrap()) {
            let differing: Vec<_> = text.lines().filter(|line| !meant.contains(line)).collect();
            wrong.push(format!("{row}, but got {differing:?}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn a_seed_without_a_port_has_that_of_this_server() {
    let parse = |seeds: &str| Config::parse(&config_with("[cluster]", &format!("seeds = [{seeds}]"))).unwrap();
    assert_eq!(
        parse("'Web2', '10.0.0.3', '2001:db8::4', '[2001:db8::5:1]'"),
        parse("'web2:7000', '10.0.0.3:7000', '[2001:db8::4]:7000', '[2001:db8::5:1]:7000'")
    );
}

#[test]
fn an_error_shows_invisible_characters() {
    let errors = Config::parse(&config_with("[cluster]", "seeds = ['10.0.0.3\u{200b}\u{a0}']")).unwrap_err();
    assert!(errors.to_string().contains(r"10.0.0.3\u{200b}\u{a0}"), "{errors}");
}

#[test]
fn remedies_invent_no_value() {
    let rows = [
        ("[app.check]", "tls_skip_verify = \"maybe\"", "write true or false, without quotes"),
        ("[app.check]", "tls_verify = true", "`tls_skip_verify`? It has the opposite meaning, so invert the value"),
        ("[app.check]", "interval = \"1s\"", "move it to [[app]]"),
        ("[app.check]", "tcp = \"10.0.0.1\"", "\"10.0.0.1:PORT\""),
        ("[app.check]", "http = \"/up\"", "\"http://HOST:PORT/up\" with the application's host and port"),
        ("[[app]]", "publish = [\"2001:db8:1:2::/64\", \"198.51.100.8/29\"]", "as `ip address` shows it there"),
        ("[[app]]", "publish = [\"198.51.100.7/2001:db8::7\"]", "only one address here, without `/`"),
        ("[node]", "advertise = \"10.0.0.0/24\"", "as `ip address` shows it there"),
        ("[cluster]", "seeds = [\"10.0.0.0/24\"]", "as `ip address` shows it there"),
        ("[cluster]", "seeds = [\"0.0.0.0\"]", "one server's own address"),
        ("[[handler.http]]", "paths = [\"/v1/{id}\", \"v1/<id>/*\"]", "before it to allow any value"),
        ("[[handler.http]]", "allow = \"https://example.org/v1/{id}\"", "before it to allow any value"),
        ("[[app]]", "fall = 2.5", "write a whole number, without quotes"),
        ("[node]", "advertise = \"web1.example.org:8000\"", "\"ADDRESS:8000\" with an IP address of this server"),
        ("[node]", "advertise = \"[2001:db8::5]:8000\"", "bind = \"[::]:7000\", which listens on IPv4 and IPv6"),
        ("[cluster]", "profile = \"van\"", "did you mean `lan` or `wan`?"),
        ("[file.f]", "reload = \"nginx -t\"", "[\"/PATH/TO/nginx\", \"-t\"]; `command -v nginx` prints the full path"),
        (
            "[handler.config]",
            "zone = [\"a.org\", \"b.org\"]",
            "zone = \"a.org\", and add a [[handler]] for each other value",
        ),
    ];
    for (section, line, remedy) in rows {
        let errors = Config::parse(&config_with(section, line)).unwrap_err();
        assert!(errors.iter().all(|error| error.help.ends_with(remedy)), "{errors}");
    }
}

#[test]
fn no_error_prints_a_password() {
    let long = "hunter".repeat(50);
    let passwords = ["hunter", "a@hunter", "hunter/a#hunter", "hunter,hunter", "hunter\\\"hunter", "hunter\\q", &long];
    let fronts = ["http://me:", "oci://me:", "postgres://me:", "me:", "http:/me:"];
    let mut refused = 0;
    for (name, keys) in picored_core::config::SECTIONS {
        let is_it =
            |header: &&str| header.trim_matches(['[', ']']).trim_end_matches(".f").trim_end_matches(".a") == name;
        let Some(section) = SECTIONS.iter().map(|(header, _)| *header).find(is_it) else { continue };
        for (index, key) in keys.iter().enumerate() {
            // Each key gets each front with two of the passwords, to keep the test quick.
            for (turn, front) in fronts.iter().cycle().take(2 * fronts.len()).enumerate() {
                let url = format!("{front}{}@example.org:81/a:1", passwords[(index + turn) % passwords.len()]);
                for value in [format!("\"{url}\""), format!("[\"{url}\"]"), url] {
                    let Err(errors) = Config::parse(&config_with(section, &format!("{key} = {value}"))) else {
                        continue;
                    };
                    assert!(!format!("{errors} {errors:?}").contains("hunter"), "{errors}");
                    refused += 1;
                }
            }
        }
    }
    assert!(refused > 1500, "{refused}");
    for (section, line) in [
        ("[handler.config]", "api = \"http://me:hunter@example.org"),
        ("[handler.config]", "api = [\"http://me:hunter@example.org\", \"b\"]"),
        ("[handler.config]", "\"http://me:hunter@example.org\" = []"),
        ("[app.check]", "http = \"example.org/?password=hunter\""),
        ("[secrets]", "pdns = \"hunter\""),
    ] {
        let errors = Config::parse(&config_with(section, line)).unwrap_err().to_string();
        assert!(!errors.contains("hunter") && errors.contains("***"), "{errors}");
    }
}

#[test]
fn only_the_first_of_many_mistakes_are_shown() {
    for separator in [" = ", " "] {
        let errors = |count| {
            let lines = String::from_iter((0..count).map(|number| format!("k{number}{separator}1\n")));
            Config::parse(&format!("node.bind = '127.0.0.1:0'\nnode.name = 'a'\ncluster.name = 'a'\n{lines}"))
                .unwrap_err()
        };
        assert_eq!(errors(5000).iter().count(), 100);
        assert!(errors(101).to_string().ends_with("only the first 100 mistakes."));
        assert!(!errors(100).to_string().contains("only the first"));
    }
}
