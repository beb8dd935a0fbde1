//! Dynamic updates at Debian's BIND and Knot. The tests here run daemons, and those in `host` single runs.
//!
//! `PICORED_KILLS` sets the number of kills.

mod host;
mod primary;

use std::fs;
use std::process::Command;

use picored::handler::Limits;
use picored::handler::case::Cases;
use picored_testkit::cases::cases_in;
use picored_testkit::node::{Line, has_ended, program};
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::support::{guest, handler, host};
use picored_testkit::wait::{found, until};
use picored_testkit::website::Website;
use rustix::process::Signal;

use self::primary::Primary;

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";
const HANDLERS: [&str; 2] = ["bind", "knot"];

/// Adds one handler for each server, in the short form, and turns the flap gate off.
fn with_handlers(setup: Setup, [bind, knot]: &[Primary; 2]) -> Setup {
    let section = |name: &str, server: &Primary| {
        format!(
            "name = {name:?}\nprovider = \"rfc2136\"\nserver = \"{}\"\nzone = \"example.org\"\n\
             record = [\"@\", \"www\"]\ntoken_file = {:?}\ntimeout = \"1m\"\n",
            server.address,
            server.key("picored")
        )
    };
    let last = section(HANDLERS[1], knot) + "[governor]\nflap_hold = \"0s\"";
    setup.short_handler(&section(HANDLERS[0], bind)).short_handler(&last)
}

/// Waits until both names have exactly the addresses of the nodes with these numbers, and the foreign one.
async fn until_published(site: &Site, servers: &[Primary], numbers: &[usize]) {
    let records = |name: &'static str| numbers.iter().map(move |number| format!("{name} 60 A 192.0.2.{number}"));
    let expected: Vec<_> = records("@").chain(records("www")).chain(["www 60 A 198.51.100.9".to_owned()]).collect();
    for server in servers {
        let has_them = found(async || {
            let zone = server.zone().await;
            assert!(zone.last() == expected.last(), "the foreign address is gone: {zone:?}");
            (zone == expected).then_some(())
        });
        until(&format!("the zone has {expected:?}"), || site.last_lines() + &server.log(), has_them).await;
    }
}

#[tokio::test]
async fn the_live_test_passes_and_keeps_nothing() {
    for server in Primary::both("").await {
        let (address, key, mut report) = (server.address, server.key("picored"), String::new());
        let section = format!(
            "[[handler]]\nprovider = \"rfc2136\"\nserver = \"{address}\"\nzone = \"example.org\"\nrecord = \"www\"\n\
             token_file = {key:?}\n"
        );
        let result = picored_testkit::live::test(&section, Some(address), &mut |line| report += &(line + "\n")).await;
        assert!(result.is_ok() && report.matches("\nok ").count() == 6, "{result:?}\n{report}{}", server.log());
        assert_eq!(server.zone().await, [""; 0]);
    }
}

#[tokio::test]
async fn records_stay_right_while_servers_are_killed() {
    let kills = std::env::var("PICORED_KILLS").map_or(1, |count| count.parse().unwrap());
    let (site, servers) = (Site::new().on_lan(), Primary::both("www A 198.51.100.9").await);
    let (website, _) = Website::switched().await;
    let addresses = [1, 2, 3].map(|number| free_address(&format!("127.0.53.{number}")));
    let setup = |(number, address)| {
        let setup = addresses.iter().fold(site.setup(&format!("web{number}"), address), Setup::seed);
        with_handlers(setup.app(&website, &format!("192.0.2.{number}"), APP), &servers)
    };
    let setups: Vec<_> = (1..).zip(addresses).map(setup).collect();
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    until_published(&site, &servers, &[1, 2, 3]).await;

    for kill in 0..kills {
        for node in &nodes {
            node.shows("three voters", |status| status.leader.as_ref().filter(|it| it.voters.len() == 3).map(drop))
                .await;
        }
        let leader = nodes[0].shows("a leader", |status| status.leader.clone()).await.name;
        let index = (setups.iter().position(|setup| setup.name == leader).unwrap() + kill % 2) % 3;
        let victim = nodes.remove(index);
        victim.signal(Signal::KILL);
        victim.end().await;
        until_published(&site, &servers, &(1..=3).filter(|number| *number != index + 1).collect::<Vec<_>>()).await;
        nodes.insert(index, site.start(&setups[index]));
        until_published(&site, &servers, &[1, 2, 3]).await;
    }
}

#[tokio::test]
async fn dry_run_changes_nothing_and_replays_as_a_case() {
    let (site, servers) = (Site::new().on_lan(), Primary::both("www A 198.51.100.9").await);
    let (website, _) = Website::switched().await;
    let setup = with_handlers(site.setup("web1", "127.0.53.4:0").app(&website, "192.0.2.1", APP), &servers);
    let node = site.start(&setup);
    until_published(&site, &servers, &[1]).await;
    // A live run that is still due may repair the record at any moment.
    let case = site.path("case.toml");
    let text = site
        .until(
            "a dry run finds the record wrong",
            found(async || {
                servers[0].update("update delete example.org A").await;
                let _ = fs::remove_file(&case);
                let arguments = ["handler", "run", "bind", "--dry-run", "--write-case", case.to_str().unwrap()];
                let (code, text, errors) = node.told(&arguments).await;
                assert_eq!(code, Some(0), "{text}{errors}");
                let is_unchanged = !servers[0].zone().await.iter().any(|record| record.starts_with('@'));
                is_unchanged.then_some(text)
            }),
        )
        .await;
    let zone = format!("{} example.org.", servers[0].address);
    for line in [
        format!("sent: QUERY {zone} example.org. -> no records\n"),
        format!("sent: QUERY {zone} www.example.org. -> 60 A 192.0.2.1, 60 A 198.51.100.9\n"),
        format!("not sent: UPDATE {zone} -> NOERROR\n    example.org. A [] -> [192.0.2.1] ttl 60\n"),
    ] {
        assert!(text.contains(&line), "{line}{text}");
    }
    let loaded = host(Limits::default()).load(&handler(guest("dns-rfc2136"))).await.unwrap();
    let mut case = cases_in(&case).cases.remove(0);
    assert_eq!(loaded.test(&case).await, []);
    case.dns[2].changes = Some(Vec::new());
    assert_eq!(loaded.test(&case).await[0].place, "DNS call 3, changes");
}

#[tokio::test]
async fn skewed_clock_is_reported_with_its_size_and_recorded() {
    let (site, servers) = (Site::new().on_lan(), Primary::both("").await);
    let (website, _) = Website::switched().await;
    let setup = with_handlers(site.setup("web1", "127.0.53.5:0").app(&website, "192.0.2.1", APP), &servers);
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketime.so.1", std::env::consts::ARCH);
    assert!(fs::exists(&library).unwrap(), "apt-get install libfaketime");
    let mut command = Command::new(program());
    command.env("LD_PRELOAD", library).env("FAKETIME", "+1h").env("DONT_FAKE_MONOTONIC", "1");
    let node = site.start_by(command, &setup);
    for (name, server) in HANDLERS.into_iter().zip(&servers) {
        let has_failed = |line: &Line| has_ended(line, name) && line.to_string().contains("BADTIME");
        let ended = node.logs("a run that fails for the clock", 1, has_failed).await[0].to_string();
        let seconds = ended.split_once(&format!("the clock of {} is ", server.address)).map(|(_, rest)| &rest[..4]);
        assert!(seconds.is_some_and(|it| it.parse::<u32>().unwrap().abs_diff(3600) < 300), "{ended}");
        assert!(ended.contains("s behind this machine's") && ended.contains("synchronize both with NTP"), "{ended}");
        assert_eq!(server.zone().await, [""; 0]);
    }
    let arguments = ["handler", "run", "bind", "--last-failure", "--write-case", "-"];
    let is_recorded = found(async || Some(node.told(&arguments).await).filter(|(_, text, _)| text.contains("BADTIME")));
    let (_, text, _) = site.until("the failure is recorded", is_recorded).await;
    let case = Cases::parse(&text).unwrap().cases.remove(0);
    assert_eq!(case.dns[0].answer.as_ref().unwrap_err().kind, "clock", "{text}");
    let loaded = host(Limits::default()).load(&handler(guest("dns-rfc2136"))).await.unwrap();
    let differences = loaded.test(&case).await;
    assert!(differences.len() == 1 && differences[0].found.contains("BADTIME"), "{differences:?}");
}
