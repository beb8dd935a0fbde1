//! The text of the config, with comments for later edits.

use std::net::{IpAddr, SocketAddr};

use picored_core::config::DEFAULT_ADMIN_SOCKET;
use picored_core::types::quoting::toml_string;

use super::answers::{Answers, Check, PAGE, PORT, is_url};

/// The main file.
pub(crate) fn config(answers: &Answers) -> String {
    let app = answers.check.as_ref().map(|check| app(answers, check)).unwrap_or_default();
    let dns = answers.dns.as_ref().map_or_else(|| LATER.to_owned(), |dns| dns.section());
    let name = &answers.name;
    let head =
        format!("# picored on {name}. After a change: `picored check` finds mistakes, `picored reload` applies it.\n");
    let operator = answers.operator.as_ref().map(|operator| operator.section()).unwrap_or_default();
    [head, node(answers), cluster(answers), app, page(answers), dns + &operator].join("\n")
}

/// The drop-in for the chat, if there is one.
pub(crate) fn chat(answers: &Answers) -> Option<String> {
    let site = answers.dns.as_ref().and_then(|dns| dns.records.first()).map(String::as_str);
    Some(answers.chat.as_ref()?.section(site))
}

fn node(Answers { name, publish, publish_from, binds_first_address, .. }: &Answers) -> String {
    let (any_v4, any_v6) = (IpAddr::from([0_u8; 4]), IpAddr::from([0_u16; 8]));
    let (bind, advertise) = match publish.first().copied() {
        Some(first) if first.is_loopback() || *binds_first_address => (first, SocketAddr::new(first, PORT).to_string()),
        Some(first) => (if first.is_ipv4() { any_v4 } else { any_v6 }, SocketAddr::new(first, PORT).to_string()),
        None => (if publish_from[0].contains("/ipv6") { any_v6 } else { any_v4 }, publish_from[0].clone()),
    };
    format!(
        "\
[node]
# Unique in the cluster.
name = {}
# Where this server listens for the others, over UDP and TCP, and the address that they use.
bind = \"{}\"
advertise = {}
# state_dir = \"/var/lib/picored\"
# admin_socket = \"{DEFAULT_ADMIN_SOCKET}\"
",
        toml_string(name),
        SocketAddr::new(bind, PORT),
        toml_string(&advertise),
    )
}

fn cluster(Answers { seeds, cluster, key, expect, witness, .. }: &Answers) -> String {
    let expect = match expect {
        Some(expect) => format!("expect = {expect}"),
        // The first node knows no other, and would publish itself alone.
        None if seeds.is_empty() => "expect = 2".to_owned(),
        None => "# expect = 3".to_owned(),
    };
    let witness = witness.as_ref().map_or_else(String::new, |witness| {
        format!(
            "# While one of two servers reaches this address, it may take the other out of DNS. The same on both.\nwitness = {}\n",
            toml_string(witness)
        )
    });
    format!(
        "\
[cluster]
# The same on every server.
name = {}
# Some of the other servers. This server learns of the rest from them.
seeds = [{}]
# The same file on every server. `picored keygen` makes one.
key_file = {}
# How many servers there will be. DNS changes only while more than half of them see each other.
{expect}
{witness}",
        toml_string(cluster),
        seeds.iter().map(|seed| toml_string(seed)).collect::<Vec<_>>().join(", "),
        toml_string(&key.to_string_lossy()),
    )
}

const SITE_CHECK: &str =
    "# Asks this server for the site in `Host`. In the URL, that name could lead to another server.\n";

const USUAL_CHECKS: &str = "\
# A cheap health page allows a check each second. But a few seconds matter little beside a TTL of 60 s.
# interval = \"5s\"";
const FAST_CHECKS: &str = "\
# Visits are lost until the check has failed and this server refuses connections. If the page gets a rate limit, delete this line.
interval = \"1s\"";

fn app(answers: &Answers, check: &Check) -> String {
    let publish: Vec<String> = answers.published().iter().map(|entry| toml_string(entry)).collect();
    let (comment, keys) = match check {
        Check::Site(check) => (SITE_CHECK, check.keys()),
        Check::Given(url) if is_url(url) => ("", format!("http = {}", toml_string(url))),
        Check::Given(place) => ("", format!("tcp = {}", toml_string(place))),
    };
    let greeting = answers.greeting.map(|code| format!(", expect_body = \"{code}\"")).unwrap_or_default();
    let port =
        answers.port.map(|port| format!("# The port that the clients use.\nport = {port}\n")).unwrap_or_default();
    let timeout = match answers.timeout {
        Some(seconds) => format!("# Several times as long as the page took at setup.\ntimeout = \"{seconds}s\""),
        None => "# timeout = \"2s\"".to_owned(),
    };
    let (overlap, interval) =
        if answers.has_fast_checks == Some(true) { (", overlap = true", FAST_CHECKS) } else { ("", USUAL_CHECKS) };
    let name = answers.app();
    let purpose = match answers.is_backend() {
        true => "A backend. It stays out of the website's DNS record, which has the servers of `www`.",
        false => "The website. Its addresses stay in DNS while the check succeeds.",
    };
    format!(
        "\
# {purpose} Each application has a section of its own.
# Other checks: a command, {{ exec = [\"/usr/bin/...\"] }}, or {{ ttl = \"30s\" }}, if something runs `picored beat {name}`
# at least every 30 s.
[[app]]
name = \"{name}\"
publish = [{}]
{port}{comment}check = {{ {keys}{greeting}{overlap} }}
{interval}
{timeout}
# How many checks in a row must succeed before it is up, and fail before it is down.
# rise = 2
# fall = 3
",
        publish.join(", "),
    )
}

fn page(Answers { page, .. }: &Answers) -> String {
    let off = if *page == Some(true) { "" } else { "# " };
    format!(
        "\
# A status page for browsers, without a password: every user of this machine can read it.
{off}[web]
{off}listen = \"{PAGE}\"
"
    )
}

/// The text that replaces the handler's section if there is no DNS provider.
const LATER: &str = "\
# Writes the DNS record. `picored init --help` lists the other providers, and
# `picored handler inspect builtin:dns-powerdns` the settings of this one.
# [[handler]]
# provider = \"powerdns\"
# apps = [\"www\"]
# api = \"https://dns.example.org\"
# zone = \"example.org\"
# record = [\"@\", \"www\"]
# token_file = \"/etc/picored/pdns.key\"
";

/// The line for a key with a text, if there is one.
pub(crate) fn setting(key: &str, value: Option<&str>) -> String {
    value.map(|value| format!("{key} = {}\n", toml_string(value))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_in_the_comments_is_a_good_config() {
        let example: String = LATER
            .lines()
            .skip_while(|line| *line != "# [[handler]]")
            .map(|line| line.trim_start_matches("# ").trim_start_matches('#').to_owned() + "\n")
            .collect();
        let text =
            format!("node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n{example}");
        let parsed = picored_core::config::Config::parse(&text).unwrap();
        assert_eq!(parsed.handlers[0].http.len(), 2, "{text}");
    }
}
