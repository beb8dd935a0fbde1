//! What `picored init` proposes for two servers.

use std::path::Path;

use super::init::{ACCEPT, PLAN, Server, init, silent, talk, unwrapped, written};

const RISK: &str = "If both reach the witness but not each other, each publishes itself";

#[test]
fn two_servers_get_a_third_server_or_a_witness() {
    let (server, (silent, _port)) = (Server::start(), silent());
    let flags = [
        "--name=web1",
        "--publish=203.0.113.5",
        "--seed=none",
        "--dns=none",
        "--web=no",
        "--chat=none",
        "--check",
        &server.address,
    ];
    let dir = tempfile::tempdir().unwrap();
    let third =
        talk(dir.path(), &flags, &[("How many", ""), (PLAN, "7"), ("How many", "2"), ("third server", "yes"), ACCEPT]);
    assert_eq!((third.code, written(dir.path()).cluster.expect), (Some(0), 3), "{}", third.shown);
    assert!(third.result.contains("on the third server") && third.result.contains("--check none"), "{}", third.result);

    let dir = tempfile::tempdir().unwrap();
    let answers = [("How many", "2"), ("The witness", &silent), ("The witness", &server.address), ACCEPT];
    let witness = talk(dir.path(), &flags, &answers);
    assert!(witness.code == Some(0) && witness.shown.contains("does not answer now"), "{}", witness.shown);
    assert!(unwrapped(&witness.shown).contains(RISK), "{}", witness.shown);
    assert_eq!((written(dir.path()).cluster.expect, self::witness(dir.path())), (2, Some(server.address)));
}

fn witness(dir: &Path) -> Option<String> {
    written(dir).cluster.witness.map(|witness| format!("{}:{}", witness.host, witness.port))
}

/// The flags of one of two servers, which contacts nothing.
const ONE_OF_TWO: &str = "--try=no --name=web1 --publish=203.0.113.5 --check=127.0.0.1:80 --expect=2 --web=no --chat=none \
                          --record=www.example.org --zone=example.org";

#[test]
fn terminal_proposes_the_providers_api_as_the_witness() {
    let own_server = "--dns=rfc2136 --dns-api=ns1.example.org";
    for (dns, answers, expected) in [
        ("--dns=hetzner", &[][..], Some("api.hetzner.cloud:443")),
        ("--dns=hetzner", &[(PLAN, "12"), ("or none [api.hetzner.cloud:443]", "none")], None),
        (own_server, &[], Some("ns1.example.org:53")),
        ("--dns=rfc2136 --dns-api=203.0.113.5", &[("HOST:PORT or none [none]", "")], None),
    ] {
        let (dir, flags) = (tempfile::tempdir().unwrap(), format!("{ONE_OF_TWO} --seed=none {dns}"));
        let ended = talk(
            dir.path(),
            &Vec::from_iter(flags.split(' ')),
            &[&[("Paste it here", "")], answers, &[ACCEPT]].concat(),
        );
        assert_eq!((ended.code, witness(dir.path()).as_deref()), (Some(0), expected), "{}", ended.shown);
        let accepted = unwrapped(ended.shown.rsplit("The plan").next().unwrap());
        assert_eq!(accepted.contains(RISK), expected.is_some(), "{accepted}");
        assert_eq!(accepted.contains("must not be one of your two servers"), dns == own_server, "{accepted}");
        assert_eq!(ended.shown.contains("a dead one stays published"), expected.is_none(), "{}", ended.shown);
        assert!(ended.result.contains(&format!(" --witness {} ", expected.unwrap_or("none"))), "{}", ended.result);
    }
}

#[test]
fn script_gets_a_hosted_api_as_the_witness_unless_it_declines_or_has_more_servers() {
    let without_size = ONE_OF_TWO.replace(" --expect=2", "");
    for (flags, more, expected) in [
        (ONE_OF_TWO, "--dns=hetzner", Some("api.hetzner.cloud:443")),
        (ONE_OF_TWO, "--dns=hetzner --seed=203.0.113.6", Some("api.hetzner.cloud:443")),
        (ONE_OF_TWO, "--dns=hetzner --witness=none", None),
        (ONE_OF_TWO, "--dns=powerdns --witness=none", None),
        (ONE_OF_TWO, "--dns=hetzner --seed=203.0.113.6 --seed=203.0.113.7", None),
        (&without_size, "--dns=hetzner", Some("api.hetzner.cloud:443")),
        (&without_size, "--dns=hetzner --expect=3", None),
        (&without_size, "--dns=rfc2136 --dns-api=203.0.113.53", None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let flags = format!("--yes {flags} {more}");
        let output = init(dir.path(), "", &Vec::from_iter(flags.split(' ')));
        assert!(output.status.success(), "{flags}: {output:?}");
        assert_eq!(witness(dir.path()).as_deref(), expected, "{flags}");

        let said = unwrapped(&String::from_utf8_lossy(&output.stdout));
        assert!(expected.is_none() || said.contains(RISK) && !said.contains("a dead one stays published"), "{said}");
    }
}

#[test]
fn script_for_two_servers_stops_without_a_witness_and_learns_of_an_api_outside_both() {
    for (more, proposed) in [
        ("--dns=powerdns --dns-api=https://ns1.example.org:8443 --seed=203.0.113.6", "ns1.example.org:8443"),
        ("--dns=rfc2136 --dns-api=2001:db8::53", "[2001:db8::53]:53"),
        ("--dns=rfc2136 --dns-api=203.0.113.53:80", "203.0.113.53:80"),
        ("--dns=none", "HOST:PORT"),
        ("--dns=powerdns", "HOST:PORT"),
        ("--dns=rfc2136", "HOST:PORT"),
        ("--dns=powerdns --dns-api=http://localhost:8081", "HOST:PORT"),
        ("--dns=powerdns --dns-api=https://www.example.org:8443", "HOST:PORT"),
        ("--dns=rfc2136 --dns-api=::1", "HOST:PORT"),
        ("--dns=rfc2136 --dns-api=203.0.113.5", "HOST:PORT"),
        ("--dns=rfc2136 --dns-api=203.0.113.6 --seed=203.0.113.6", "HOST:PORT"),
        ("--dns=rfc2136 --dns-api=web2.example.org --seed=WEB2.example.org", "HOST:PORT"),
    ] {
        let (dir, flags) = (tempfile::tempdir().unwrap(), format!("--yes {ONE_OF_TWO} {more}"));
        let output = init(dir.path(), "", &Vec::from_iter(flags.split(' ')));
        let said = unwrapped(&String::from_utf8_lossy(&output.stderr));
        assert!(!output.status.success() && said.contains(&format!("pass --witness {proposed},")), "{more}: {said}");
        assert_eq!(dir.path().read_dir().unwrap().count(), 0, "{more}");
    }
}
