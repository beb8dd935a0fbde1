//! Tests the description of a site. The tests of other commands use its example site too.

use picored_core::governor::Gate;
use picored_core::types::status::{AppStatus, DnsStatus, ForeignStatus, HoldStatus, WitnessStatus};

use super::*;

pub(super) fn text(status: &Status, app: &str, all: bool, now: Wall) -> String {
    view(status, app, all, now).to_string()
}

/// Ten minutes after the last write.
pub(crate) fn noon() -> Wall {
    Wall::from_rfc3339("2026-01-31T12:00:00.000Z").unwrap()
}

pub(crate) fn server(number: usize, state: &str, app_state: &str) -> MemberStatus {
    let publish = vec![format!("192.0.2.{number}").parse().unwrap()];
    let wanted = (state, app_state) == ("alive", "up");
    let app = AppStatus { name: "www".into(), state: app_state.into(), publish, wanted, ..AppStatus::default() };
    let (name, address) = (format!("web{number}"), format!("192.0.2.{number}:7946"));
    MemberStatus { name, address, state: state.into(), apps: vec![app], ..MemberStatus::default() }
}

/// Four servers: one is unreachable, and another fails its check.
pub(crate) fn site() -> Status {
    let mut members =
        vec![server(1, "alive", "up"), server(2, "alive", "down"), server(3, "down", "up"), server(4, "alive", "up")];
    members[1].apps[0].since = Some("2026-01-31T11:49:59.000Z".into());
    members[2].apps[0].since = Some("2026-01-29T08:00:00.000Z".into());
    let receipt = ReceiptStatus {
        handler: Some("dns".into()),
        app: "www".into(),
        node: "web4".into(),
        time: "2026-01-31T11:50:00.000Z".into(),
        revision: "8b86".into(),
        published: vec!["web1".into(), "web4".into()],
        fallback: false,
        record: Some("www.example.org.".into()),
        records: vec!["www.example.org.".into()],
    };
    let (node, state) = ("web1".into(), "joined".into());
    let (app, handler, records) = ("www".into(), Some("dns".into()), vec!["www.example.org".into()]);
    let dns = vec![DnsStatus { app, handler, records, ..DnsStatus::default() }];
    Status { node, state, members, dns, receipts: vec![receipt], quorum: true, known_size: 4, ..Status::default() }
}

pub(super) fn held(status: &mut Status, server: usize, reason: Gate) {
    let member = format!("web{server}");
    if reason != Gate::Flap {
        status.receipts[0].published.push(member.clone());
    }
    status.holds.push(HoldStatus { app: "www".into(), member, reason: reason.to_string() });
}

#[test]
fn each_server_is_in_dns_or_not_and_the_reason_is_named() {
    let mut status = site();
    status.foreign = vec![ForeignStatus {
        app: "www".into(),
        record: Some("www.example.org.".into()),
        addresses: vec!["198.51.100.9".parse().unwrap()],
        ..ForeignStatus::default()
    }];
    assert_eq!(
            text(&status, "www", false, noon()),
            "\
www (www.example.org): 2 of 4 servers in DNS
  web1  in DNS      192.0.2.1
  web2  not in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails
  web3  not in DNS  192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer
  web4  in DNS      192.0.2.4
  confirmed by web4 at 11:50:00 UTC (10 min ago)
  www.example.org also has 198.51.100.9, which belongs to no server of this cluster. picored never removes it: if visitors must not be \
             sent there, delete it at the DNS provider. If picored runs there, join the two \
             clusters: use one name and key, add that server to cluster.seeds, and restart
"
        );
}

#[test]
fn held_server_is_shown_with_the_reason() {
    let mut status = site();
    status.members[3].state = "left".into();
    status.members[3].apps[0].state = "up".into();
    status.receipts[0].published.clear();
    held(&mut status, 1, Gate::Flap);
    held(&mut status, 2, Gate::Panic);
    assert_eq!(
            text(&status, "www", false, noon()),
            "\
www (www.example.org): 1 of 4 servers in DNS
  web1  not in DNS  192.0.2.1  it stays out of DNS: it failed repeatedly, and must stay healthy for a while first
  web2  in DNS      192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails; it stays in DNS: too many checks fail at \
             once to be believed
  web3  not in DNS  192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer
  web4  not in DNS  192.0.2.4  it left the cluster, was forgotten, or picored was stopped there
  confirmed by web4 at 11:50:00 UTC (10 min ago)
"
        );
}

#[test]
fn a_site_without_a_healthy_server_says_so_first() {
    let mut status = site();
    status.members.truncate(2);
    status.members[0].apps[0].state = "down".into();
    status.receipts[0].published.clear();
    held(&mut status, 1, Gate::NeverEmpty);
    let text = text(&status, "www", false, noon());
    assert!(text.starts_with("www (www.example.org): 1 of 2 servers in DNS; NONE is healthy\n"), "{text}");
}

#[test]
fn pending_dns_write_is_explained() {
    let mut status = site();
    status.receipts[0].published = vec!["web2".into()];
    let text = text(&status, "www", false, noon());
    assert!(text.contains("web1  not in DNS  192.0.2.1  it is healthy and will be added next\n"), "{text}");
    assert!(text.contains("its check fails; it will be removed next\n"), "{text}");
    status.quorum = false;
    let text = self::text(&status, "www", false, noon());
    assert!(text.contains("its check fails; it will be removed when there is a majority\n"), "{text}");
}

#[test]
fn only_a_dns_handler_confirms_dns() {
    let mut status = site();
    (status.receipts[0].handler, status.receipts[0].record) = (Some("chat".into()), None);
    let unconfirmed = text(&status, "www", false, noon());
    let expected = "www (www.example.org): 2 of 4 servers up; no handler has confirmed the record\n  web1  up  ";
    assert!(unconfirmed.starts_with(expected), "{unconfirmed}");
    status.dns.clear();
    held(&mut status, 2, Gate::NeverEmpty);
    let page = serde_json::to_string(&Site::of(&status, noon())).unwrap();
    let text = text(&status, "www", false, noon());
    assert!(text.starts_with("www: 2 of 4 servers up\n"), "{text}");
    assert!(![text, page].iter().any(|it| it.contains("DNS") || it.contains("record")));
}

#[test]
fn check_failure_and_disabled_address_are_explained() {
    let mut status = site();
    status.members[1].apps[0].check_failure = Some("status 502".into());
    status.dns[0].disabled = status.members[3].apps[0].publish.clone();
    let text = text(&status, "www", false, noon());
    assert!(text.contains("(10 min ago): its check fails (status 502)\n"), "{text}");
    assert!(text.contains("web4  not in DNS  192.0.2.4  it is healthy, but its addresses are disabled"), "{text}");
}

#[test]
fn in_a_large_cluster_healthy_servers_are_counted() {
    let mut status = site();
    status.members.extend((5..=40).map(|number| server(number, "alive", "up")));
    status.receipts[0].published.extend((5..=40).map(|number| format!("web{number}")));
    assert_eq!(
        text(&status, "www", false, noon()),
        "\
www (www.example.org): 38 of 40 servers in DNS
  web2  not in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails
  web3  not in DNS  192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer
  38 others are healthy
  confirmed by web4 at 11:50:00 UTC (10 min ago)
"
    );
    assert_eq!(text(&status, "www", true, noon()).lines().count(), 42);
}

#[test]
fn members_that_only_the_config_counts_cannot_be_forgotten() {
    let mut status = Status { quorum: false, ..site() };
    status.members.truncate(2);
    assert!(cut_off(&status).unwrap().contains("run `picored reload` with a lower `expect`"));
}

#[test]
fn members_that_have_not_returned_from_a_power_cut_are_named() {
    let status = Status { unseen: vec!["web7".into()], ..site() };
    let found = Site::of(&status, noon()).attention;
    assert!(found.iter().any(|(text, _)| text.starts_with("web1 has not seen web7 since it started")), "{found:?}");
}

#[test]
fn a_node_without_a_majority_says_how_many_members_it_sees() {
    let mut status = site();
    assert_eq!(cut_off(&status), None);
    status.quorum = false;
    let told = |status: &Status| cut_off(status).unwrap();
    assert_eq!(
        told(&status),
        "web1 sees 3 of 4 servers; changes nothing until they have elected a leader. If the dead ones are switched \
             off, run `picored forget web3`. A forgotten server joins again by itself when it starts."
    );
    status.members.iter_mut().skip(1).for_each(|member| member.state = "down".into());
    assert!(
        told(&status)
            .starts_with("web1 sees 1 of 4 servers, so it cannot change DNS. Its view may be out of date. Check")
    );
    let others = status.members.split_off(1);
    assert!(told(&status).contains("Set up the next server"), "it has never seen another one");
    status.unseen = vec!["web7".into()];
    assert!(told(&status).contains("run `picored forget web7`"), "it alone is back from a power cut");
    status.unseen.clear();
    status.members.extend(others);
    status.known_size = 2;
    assert!(told(&status).contains("run `picored forget web2 web3 web4`"));
    status.state = "joining".into();
    let starting = "web1 sees 1 of 2 servers; it is starting, and changes nothing while it looks for other servers.";
    let said = told(&status);
    assert!(said.starts_with(starting), "no seed is known to be silent: {said}");
    assert!(said.contains("port 7946") && said.contains("`bind = \"192.0.2.1:7946\"`"), "{said}");
    let others = status.members.split_off(1);
    assert_eq!(told(&status), starting, "no other server is known");
    status.members.extend(others);
    status.problems = vec![ProblemStatus { kind: "seed".into(), ..Default::default() }];
    assert_eq!(
        told(&status),
        "web1 sees 1 of 2 servers; changes nothing until one of its seeds answers. To go on alone after the other server \
             was stopped, empty `seeds`, remove `expect` and run `picored reload`."
    );
    status.members.truncate(1);
    status.unseen = vec!["web7".into()];
    assert_eq!(
        told(&status),
        "web1 sees 1 of 2 servers; changes nothing until it finds another one. If you know that the others are \
             switched off, run `picored forget web7`. A forgotten server joins again by itself when it starts."
    );
}

#[test]
fn departures_are_told_apart_and_only_a_stopped_server_counts() {
    let departed =
        |number, departure: &str| MemberStatus { departure: Some(departure.into()), ..server(number, "left", "up") };
    let members = vec![server(1, "alive", "up"), departed(2, "stopped"), departed(3, "left"), departed(4, "forgotten")];
    let text = text(&Status { members, ..Status::default() }, "www", false, noon());
    let ends =
        ["1 of 2 servers up", "192.0.2.1", "picored was stopped there", "it left the cluster", "it was forgotten"];
    assert!(text.lines().count() == 5 && text.lines().zip(ends).all(|(line, end)| line.ends_with(end)), "{text}");
}

#[test]
fn stopped_servers_that_block_the_majority_are_named() {
    let members =
        vec![server(1, "alive", "up"), server(2, "left", "up"), server(3, "left", "up"), server(4, "left", "up")];
    let missing_votes = vec!["web2".into(), "web3".into()];
    let status = Status { members, missing_votes, quorum: false, known_size: 3, ..site() };
    assert_eq!(
        cut_off(&status).unwrap(),
        "web1 sees 1 of 3 servers; changes nothing. Start the stopped servers. If they stay off for now, run \
             `picored forget web2 web3`. A forgotten server joins again by itself when it starts. \
             Missing votes: web2 (stopped), web3 (stopped)."
    );
    assert_eq!(text(&status, "www", false, noon()).matches("picored was stopped there; it keeps its vote").count(), 2);
}

#[test]
fn only_a_witness_that_is_down_is_blamed_for_the_missing_majority() {
    for (state, is_blamed) in [("up", false), ("unknown", false), ("down", true)] {
        let witness = Some(WitnessStatus { address: "192.0.2.1:443".into(), state: state.into() });
        let mut status = Status { quorum: false, known_size: 2, witness, unseen: vec!["web2".into()], ..site() };
        status.members.truncate(1);

        let text = cut_off(&status).unwrap();
        assert_eq!(text.contains("its witness does not answer"), is_blamed, "{text}");
    }
}
