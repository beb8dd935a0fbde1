//! Tests the shapes with tables of hostile texts, and against a matcher that simply tries every split.

use std::net::{IpAddr, SocketAddr};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::matcher::Scope;
use super::*;
use crate::config::{Action, Config, ManagedFile};
use crate::seeds::seeds;

fn config(section: &str) -> Config {
    let text = format!("[node]\nname = \"a\"\nbind = \"127.0.0.1:1\"\n[cluster]\nname = \"c\"\n{section}");
    Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}"))
}

fn file(keys: &str) -> ManagedFile {
    config(&format!("[file.f]\npath = \"/f\"\n{keys}")).files.pop_first().unwrap().1
}

fn action(keys: &str) -> Action {
    config(&format!("[action.a]\ncommand = [\"/a\"]\n{keys}")).actions.pop_first().unwrap().1
}

fn members() -> Members {
    Members {
        names: ["web1", "web10"].map(str::to_owned).into(),
        addresses: ["10.0.0.1", "192.0.2.1", "fd00::1"].map(|text| text.parse().unwrap()).into(),
        endpoints: ["10.0.0.1:80", "[fd00::1]:80"].map(|text| text.parse().unwrap()).into(),
    }
}

fn refusal(file: &ManagedFile, text: &str) -> String {
    file.admit(text, Some(&members())).expect_err(text).to_string()
}

#[test]
fn placeholders_match_their_syntax_only() {
    let (word, base64, value) = ("w".repeat(64), "b".repeat(1025), "v".repeat(257));
    let table: [(&str, &[&str], &[&str]); 15] = [
        (
            "{ip}",
            &["10.0.0.1", "fd00::1", "::"],
            &[
                "010.0.0.1",
                "10.0.1",
                "0xa.0.0.1",
                "FD00::1",
                "fd00:0::1",
                "fe80::1%1",
                "::ffff:10.0.0.1",
                "::ffff:a00:1",
            ],
        ),
        (
            "{ips}",
            &["10.0.0.1", "10.0.0.1,fd00::1,10.0.0.1"],
            &["10.0.0.1,", ",10.0.0.1", "10.0.0.1,,fd00::1", "10.0.0.1, fd00::1", "10.0.0.1,a", "10.0.0.1fd00::1"],
        ),
        ("{ipv4}", &["10.0.0.1"], &["fd00::1", "10.0.0.1/8"]),
        ("{ipv6}", &["fd00::1"], &["10.0.0.1", "[fd00::1]"]),
        (
            "{endpoint}",
            &["10.0.0.1:80", "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535"],
            &["10.0.0.1:0", "10.0.0.1:080", "10.0.0.1:65536", "[fe80::1%1]:80", "[::ffff:10.0.0.1]:80", "fd00::1:80"],
        ),
        ("{member}", &["web1", "a.b"], &["-a", "a.", "a b", &word]),
        ("{number}", &["0", "007", "999999999999999999"], &["-1", "+1", "1.0", "٣", "1000000000000000000"]),
        ("{word}", &["v2.1_a-b", &word[1..]], &["-a", ".a", "a/b", "é", &word]),
        ("{base64}", &["a+/9", "ab==", &base64[1..]], &["=", "a===", "a=b", "a-b", &base64]),
        (
            "{value}",
            &["1.2.0+build5", "host/acme/redis:7.2", "redis@sha256:ab", "a..b", "a/..b/.../c", "a../b", &value[1..]],
            &["/etc", "-a", "@a", "..", "../a", "a/..", "a/../b", "a:../b", "a=..", "a b", "a;", "é", &value],
        ),
        ("/srv/{value}{value}", &["/srv/a/b"], &["/srv/a/../b", "/srv/a/..", "/srv/../ab"]),
        ("{any_ip}", &["10.0.0.1", "fd00::1"], &["010.0.0.1", "::ffff:10.0.0.1", "10.0.0.0/8"]),
        (r"${lbrace}host} {lbrace}ip{rbrace} \{word}", &[r"${host} {ip} \a"], &[r"${host} 10.0.0.1 \a"]),
        ("{{word}} {IP} { a }", &["{a} {IP} { a }"], &["a {IP} { a }", "{a} 10.0.0.1 { a }"]),
        ("é{word}.{number}\t{word}", &["éa.b.1\tc"], &["éa.b\tc", "éa.1 c"]),
    ];
    for (source, good, bad) in table {
        let shape = Shape::parse(source).unwrap();
        good.iter().for_each(|line| assert!(shape.matches(line, Scope::default()), "{source} refuses {line}"));
        bad.iter().chain(&[""]).for_each(|line| assert!(!shape.matches(line, Scope::default()), "{source}: {line}"));
    }
}

#[test]
fn no_character_can_be_added_anywhere_in_a_line() {
    let (file, line) = (file("lines = [\"server {endpoint} id={word};\"]"), "server 10.0.0.1:80 id=a;");
    assert_eq!(file.admit(&format!("\n{line}\n\n{line}"), Some(&members())), Ok(()));
    for added in " \t\r\0\u{b}\u{c}\u{1b}\u{7f}\u{85}\u{2028}\u{2029}\u{202e}\u{feff};#\"'{}$\\/".chars() {
        let last = if matches!(added, ' ' | '\t') { line.len() - 1 } else { line.len() };
        for at in 0..=last {
            let reason = refusal(&file, &format!("{line}\n{}{added}{}\n", &line[..at], &line[at..]));
            assert!(
                reason.starts_with("line 2, ") && reason.is_ascii() && !reason.contains(char::is_control),
                "{reason}"
            );
        }
    }
}

#[test]
fn addresses_must_be_a_members_own_and_in_the_ranges() {
    let file = file("lines = [\"{ip} {member}\", \"{endpoint}\"]\naddresses = [\"10.0.0.0/24\", \"::/0\"]");
    assert_eq!(file.admit("10.0.0.1 web1\nfd00::1 web10\n[fd00::1]:80", Some(&members())), Ok(()));
    for foreign in ["10.0.0.10 web1", "10.0.0.1 web100", "10.0.0.1:8080"] {
        assert!(refusal(&file, foreign).ends_with("belongs to no server of the cluster"), "{foreign}");
        assert_eq!(file.admit(foreign, None), Ok(()), "the privileged part does not know the members");
    }
    assert_eq!(
        refusal(&file, "192.0.2.1 web1"),
        "line 1, \"192.0.2.1 web1\", has an address outside the ranges in `addresses`"
    );
    for outside in ["192.0.2.1 web1", "192.0.2.1:80", "::ffff:192.0.2.1 web1"] {
        assert!(file.admit(outside, None).is_err(), "{outside}");
    }
}

#[test]
fn any_ip_needs_no_member_but_stays_in_the_ranges() {
    let file = file("lines = [\"allow {any_ip}\"]\naddresses = [\"10.8.0.0/24\"]");
    assert_eq!(file.admit("allow 10.8.0.77", Some(&members())), Ok(()));
    assert!(refusal(&file, "allow 10.0.0.1").ends_with("outside the ranges in `addresses`"));
    assert!(file.admit("allow 10.0.0.1", None).is_err());
}

#[test]
fn an_argument_may_have_any_of_its_own_shapes() {
    let action = action("arguments = [[\"start\", \"stop\"], \"{number}\"]");
    let admit = |arguments: [&str; 2]| action.admit(&arguments.map(str::to_owned), None).map_err(|it| it.to_string());
    assert_eq!([admit(["start", "1"]), admit(["stop", "1"])], [Ok(()), Ok(())]);
    assert_eq!(admit(["1", "1"]).unwrap_err(), "argument 1, \"1\", does not match \"start\" or \"stop\"");
    assert!(admit(["start", "stop"]).is_err());
}

#[test]
fn unknown_parts_of_a_line_stand_for_any_value() {
    for (source, line, expected) in [
        ("color blue", "color ?", true),
        ("color blue", "color b?e", true),
        ("color dark blue", "color ?", false),
        ("color", "color?", false),
        ("peer {ip}:{number} key={base64};", "peer ? key=?;", true),
        ("peer {ip}:{number} key={base64};", "peer ? key=?", false),
        ("server {endpoint} weight={number};", "server 10.0.0.1:80 weight=?;", true),
        ("server {endpoint} weight={number};", " server 10.0.0.1:80 weight=?;", false),
        ("weight={number}", "weight=?x", false),
        ("{ipv4}", "1.2", false),
    ] {
        assert_eq!(Shape::parse(source).unwrap().could_match(line, "?"), expected, "{source} and {line}");
    }
}

#[test]
fn any_text_has_limits_too() {
    let (whole, block) = (file("any_text = true"), file("any_text = true\nblock = true"));
    assert_eq!(whole.admit("\tfree; text\r\n# END picored f\n", None), Ok(()));
    assert_eq!(whole.admit(&"x".repeat(MAX_FILE_LEN), None), Ok(()));
    assert_eq!(refusal(&whole, &"x".repeat(MAX_FILE_LEN + 1)), "the text has 262145 bytes, the limit is 262144");
    assert_eq!(refusal(&whole, "a\nb\0"), "line 2, \"b\\0\", has a zero byte");
    for marker in ["# END picored f", "; BEGIN picored other", "a\r# END picored f"] {
        assert!(refusal(&block, marker).ends_with("marks the limits of a block"), "{marker}");
    }
    let words = file("lines = [\"# {word} {word} {word}\"]\nblock = true");
    assert!(refusal(&words, "# END picored f").ends_with("marks the limits of a block"));
}

#[test]
fn a_line_may_end_with_blanks_unless_they_follow_a_backslash() {
    let file = file(r"lines = ['server {endpoint};', 'allow {ip} \', 'prompt = ']");
    assert_eq!(file.admit(" \nserver 10.0.0.1:80; \t\nallow 10.0.0.1 \\\nprompt = \n", Some(&members())), Ok(()));

    assert!(refusal(&file, "allow 10.0.0.1 \\ ").contains("does not match"));
    assert!(refusal(&file, "server 10.9.9.9:80; ").contains("belongs to no server"));
    assert!(refusal(&file, " \n\t\n").contains("allow_empty"));
}

#[test]
fn an_empty_text_needs_permission() {
    for (content, text) in [("lines = [\"{ip}\"]", ""), ("lines = [\"{ip}\"]", "\n\n"), ("any_text = true", " \n")] {
        assert!(refusal(&file(content), text).contains("allow_empty"), "{content}");
        assert_eq!(file(&format!("{content}\nallow_empty = true")).admit(text, None), Ok(()));
    }
}

#[test]
fn an_action_takes_one_argument_for_each_shape() {
    let action = action("arguments = [\"{word}\", \"--to={ip}\"]\naddresses = [\"10.0.0.0/8\"]");
    let admit = |arguments: &[&str]| {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        action.admit(&arguments, Some(&members())).map_err(|error| error.to_string())
    };
    assert_eq!(admit(&["v2", "--to=10.0.0.1"]), Ok(()));
    assert_eq!(admit(&["v2"]).unwrap_err(), "the action takes 2 arguments, not 1");
    assert_eq!(admit(&["v2", "--to=10.0.0.1", "x"]).unwrap_err(), "the action takes 2 arguments, not 3");
    assert_eq!(admit(&["-rf", "--to=10.0.0.1"]).unwrap_err(), "argument 1, \"-rf\", does not match \"{word}\"");
    for wrong in [["", "--to=10.0.0.1"], ["v2\n", "--to=10.0.0.1"], ["v2", "--to=10.0.0.2"], ["v2", "--to=192.0.2.1"]] {
        assert!(admit(&wrong).is_err(), "{wrong:?}");
    }
}

/// A backtracking matcher would not finish this test.
#[test]
fn adjacent_placeholders_refuse_a_huge_line() {
    for placeholder in Shape::placeholders() {
        let ranges = if placeholder == "{any_ip}" { "addresses = [\"0.0.0.0/0\"]" } else { "" };
        let file = file(&format!("{ranges}\nlines = [\"{}\"]", placeholder.repeat(MAX_PLACEHOLDERS)));
        for line in ["1".repeat(MAX_FILE_LEN), "1".repeat(200) + ";", "1.1".repeat(MAX_FILE_LEN / 3)] {
            assert!(refusal(&file, &line).len() < 300, "{placeholder}");
        }
    }
}

/// The definition of a match, in exponential time.
fn reference(parts: &[Part], line: &str, scope: Scope<'_>) -> bool {
    let Some((first, rest)) = parts.split_first() else { return line.is_empty() };
    let mut splits = (1..=line.len()).filter_map(|end| line.split_at_checked(end));
    splits.any(|(head, tail)| is_part(first, head, scope) && reference(rest, tail, scope))
}

fn is_part(part: &Part, text: &str, Scope { members, ranges }: Scope<'_>) -> bool {
    let has_only = |text: &str, more: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c));
    let is_open = |ip: IpAddr| {
        !matches!(ip, IpAddr::V6(ip) if ip.to_bits() >> 32 == 0xffff)
            && (ranges.is_empty() || ranges.iter().any(|range| range.contains(ip)))
    };
    let ip = text.parse::<IpAddr>().ok().filter(|ip| ip.to_string() == text && is_open(*ip));
    let is_any_ip = ip.is_some();
    let ip = ip.filter(|ip| members.is_none_or(|members| members.addresses.contains(ip)));
    match part {
        Part::Literal(literal) => text == literal,
        Part::Placeholder(Placeholder::Ip) => ip.is_some(),
        Part::Placeholder(Placeholder::Ips) => {
            text.split(',').all(|one| is_part(&Part::Placeholder(Placeholder::Ip), one, Scope { members, ranges }))
        }
        Part::Placeholder(Placeholder::AnyIp) => is_any_ip,
        Part::Placeholder(Placeholder::Value) => {
            crate::types::tag::Text::new(text).is_ok()
                && text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text.split(['/', ':', '=', '@']).all(|segment| segment != "..")
        }
        Part::Placeholder(Placeholder::Ipv4) => ip.is_some_and(|ip| ip.is_ipv4()),
        Part::Placeholder(Placeholder::Ipv6) => ip.is_some_and(|ip| ip.is_ipv6()),
        Part::Placeholder(Placeholder::Endpoint) => text.parse::<SocketAddr>().is_ok_and(|endpoint| {
            let is_plain = SocketAddr::new(endpoint.ip(), endpoint.port()).to_string() == text && endpoint.port() > 0;
            is_plain && is_open(endpoint.ip()) && members.is_none_or(|members| members.endpoints.contains(&endpoint))
        }),
        Part::Placeholder(Placeholder::Member) => {
            crate::types::name::NodeName::new(text).is_ok()
                && members.is_none_or(|members| members.names.contains(text))
        }
        Part::Placeholder(Placeholder::Number) => text.len() <= 18 && text.chars().all(|c| c.is_ascii_digit()),
        Part::Placeholder(Placeholder::Word) => {
            text.len() <= 63 && has_only(text, "._-") && !text.starts_with(['.', '_', '-'])
        }
        Part::Placeholder(Placeholder::Base64) => {
            let body = text.trim_end_matches('=');
            (1..=1024).contains(&body.len()) && text.len() - body.len() <= 2 && has_only(body, "+/")
        }
    }
}

#[test]
fn the_matcher_agrees_with_its_definition() {
    const PIECES: [(&str, &[&str]); 16] = [
        ("{ips}", &["10.0.0.1,fd00::1", "10.0.0.1,192.0.2.1", "10.0.0.1,10.0.0.11", "10.0.0.1,"]),
        ("{any_ip}", &["10.0.0.9", "192.0.2.9"]),
        ("{value}", &["a/b:1+c", "a/../b", "a/.", "a=..", "a/...b"]),
        ("{ip}", &["10.0.0.1", "192.0.2.1", "fd00::1", "10.0.0.11"]),
        ("{ipv4}", &["10.0.0.1", "10.0.0.01"]),
        ("{ipv6}", &["fd00::1", "::ffff:10.0.0.1", "fd00::0:1"]),
        ("{endpoint}", &["10.0.0.1:80", "[fd00::1]:80", "[fd00::1%1]:80", "10.0.0.1:0"]),
        ("{member}", &["web1", "web10", "web2"]),
        ("{number}", &["1", "007", "123456789012345678"]),
        ("{word}", &["a", "v1.2-b_", "a23456789-123456789-123456789-123456789-123456789-123456789-123"]),
        ("{base64}", &["a+/", "ab=", "a=="]),
        (".", &["."]),
        ("1", &["1"]),
        ("=", &["="]),
        (":", &[":"]),
        (" é", &[" é"]),
    ];
    let (members, ranges) = (members(), ["10.0.0.0/8", "::/0"].map(|range| range.parse().unwrap()));
    let noise: Vec<char> = "01af.:-_=/%[] ;\r\0é".chars().collect();
    for seed in seeds(2) {
        let (mut rng, mut verdicts) = (StdRng::seed_from_u64(seed), [0; 2]);
        for _ in 0..1000 {
            let pieces: Vec<_> = (0..rng.random_range(1..=4)).map(|_| PIECES.choose(&mut rng).unwrap()).collect();
            let shape = Shape::parse(&pieces.iter().map(|(source, _)| *source).collect::<String>()).unwrap();
            let mut line: Vec<char> = pieces.iter().flat_map(|(_, it)| it.choose(&mut rng).unwrap().chars()).collect();
            match rng.random_range(0..4) {
                0 => line.insert(rng.random_range(0..=line.len()), *noise.choose(&mut rng).unwrap()),
                1 => drop(line.remove(rng.random_range(0..line.len()))),
                _ => {}
            }
            let line = String::from_iter(line);
            let ranges = if rng.random() { &ranges[..] } else { &[] };
            let scope = Scope { members: rng.random::<bool>().then_some(&members), ranges };
            let expected = reference(&shape.parts, &line, scope);
            assert_eq!(shape.matches(&line, scope), expected, "PICORED_SEED={seed}: {shape} on {line:?} in {scope:?}");
            verdicts[usize::from(expected)] += 1;
        }
        assert!(verdicts.iter().all(|count| *count > 200), "both verdicts are common: {verdicts:?}");
    }
}
