//! Test visits: which addresses and checks get a warning, which only a note, and what stays quiet.

mod changed_address;
pub(crate) mod closed_port;
mod first_seconds;
mod guessed_port;
mod new_address;
mod port_removal;
mod stranger;

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{Check, HttpCheck, TcpCheck};
use picored_core::node::{Notice, Reconfiguration};
use picored_core::types::status::ProblemKind::{self, UnreachableAddress, UntestedAddress, WrongCheck};
use picored_core::types::status::ProblemStatus;
use picored_core::types::visit::{Finding, OtherPage, Reply};
use picored_sim::{Template, published};

use crate::net::{Net, names, seeds};
use crate::turns::site;

const NONE: [usize; 0] = [];

fn refused() -> Reply {
    Reply::Failed("connection refused".into())
}

fn silent() -> Reply {
    Reply::Silent("timed out".into())
}

fn v4(machine: usize) -> IpAddr {
    published(machine, 0)[0]
}

fn v6(machine: usize) -> IpAddr {
    published(machine, 1)[1]
}

fn dual_stack(template: &mut Template) {
    template.apps[0].publish.push(v6(0));
}

fn http(url: &str) -> Check {
    Check::Http(HttpCheck::get(url.parse().unwrap()))
}

fn other_page(digest: u64) -> Finding {
    let (name, url) = ("www.example.org".to_owned(), "https://127.0.0.1/".parse().unwrap());
    Finding::OtherPage(OtherPage { host: name.clone(), name, digests: [0, digest], url })
}

fn found(net: &Net, machine: usize, kind: &ProblemKind) -> Option<ProblemStatus> {
    let status = net.node(machine).status();
    status.problems.into_iter().chain(status.notes).find(|it| it.kind == *kind)
}

/// The running machines whose status has `kind`.
fn showing(net: &Net, kind: &ProblemKind) -> Vec<usize> {
    (0..net.len()).filter(|it| net.is_running(*it) && found(net, *it, kind).is_some()).collect()
}

/// Starts `count` servers and keeps their whole trace.
fn run(mut net: Net, count: usize, seconds: u64) -> Net {
    net.configure(|template| template.seeds = count.min(2));
    (0..count).for_each(|machine| net.start(machine));
    net.run(seconds * 1000);
    net
}

/// Asserts that no visit has ever led to a warning.
#[track_caller]
fn assert_never_warned(net: &Net) {
    let is_warning = |it: &Notice| matches!(it, Notice::Problem { problem, .. } if [UnreachableAddress, WrongCheck].contains(&problem.kind));
    assert_eq!(net.notices().filter(|(_, it)| is_warning(it)).count(), 0);
}

#[test]
fn web_server_on_ipv4_only_is_a_warning_that_changes_nothing_and_ends_with_its_cause() {
    for count in [1, 3] {
        let mut net = site(1, dual_stack);
        net.visits.replies = (0..count).map(|machine| (v6(machine), refused())).collect();
        let mut net = run(net, count, 70);
        assert_eq!(showing(&net, &UnreachableAddress), Vec::from_iter(0..count));
        let warning = found(&net, 0, &UnreachableAddress).unwrap();
        assert!(
            warning.text.starts_with("web1 does not find www.example.org at 2001:db8::1 (web1: connection refused)")
        );
        assert!(warning.remedy.ends_with("--connect-to '::[2001:db8::1]:' http://www.example.org/"), "{warning:?}");
        assert_eq!((net.messages(100), net.record()), (Vec::new(), names(0..count)));
        assert_eq!(found(&net, 0, &UnreachableAddress).unwrap().since, warning.since);
        let answer = |net: &Net| net.node(0).status().protection.remove(0).state;
        assert!(count == 1 || answer(&net) == "unknown");
        net.visits.replies.clear();
        net.run(32_000);
        assert_eq!(showing(&net, &UnreachableAddress), NONE);
        assert!(count == 1 || answer(&net) == "protected");
    }
}

#[test]
fn port_that_one_firewall_closes_is_a_warning_on_the_others_while_its_server_serves() {
    let mut net = site(1, |_| {});
    net.checks.broken.insert(v4(2));
    let mut net = run(net, 3, 50);
    assert_eq!(showing(&net, &UnreachableAddress), [0, 1]);
    net.maintain(2, true, None).unwrap();
    net.run(6000);
    assert_eq!(showing(&net, &UnreachableAddress), NONE);
}

#[test]
fn address_that_has_answered_gets_a_minute_and_a_reload_visits_at_once() {
    let mut net = run(site(1, |_| {}), 3, 60);
    net.visits.replies.insert(v4(2), Reply::Status(502));
    let config = net.running_config(0);
    net.reconfigure(0, config).unwrap();
    net.run(55_000);
    assert_never_warned(&net);
    net.run(20_000);
    assert_eq!(showing(&net, &UnreachableAddress), [0]);
}

#[test]
fn firewalls_that_admit_only_a_cdn_are_a_note_with_ever_rarer_visits() {
    for reply in [silent(), refused(), Reply::Status(403)] {
        let mut net = site(1, |_| {});
        let pairs = (0..3).flat_map(|from| (0..3).filter(move |to| *to != from).map(move |to| (from, v4(to))));
        net.visits.paths = pairs.map(|pair| (pair, reply.clone())).collect();
        let mut net = run(net, 3, 220);
        assert_eq!(showing(&net, &UntestedAddress), [0, 1, 2]);
        let requests = net.visits.requests;
        net.visits.paths.clear();
        assert_eq!(net.messages(160), [""; 0]);
        assert_eq!((net.visits.requests - requests, showing(&net, &UntestedAddress)), (3 * 3, Vec::new()));
        assert_never_warned(&net);
    }
}

#[test]
fn other_of_two_servers_gets_a_warning_for_an_error_or_for_silence_in_one_direction() {
    for (reply, kind) in [
        (silent(), UnreachableAddress),
        (Reply::Status(502), UnreachableAddress),
        (Reply::LacksName("it does not serve example.org".into()), UnreachableAddress),
    ] {
        let mut net = site(1, |_| {});
        net.visits.paths.insert((0, v4(1)), reply);
        assert_eq!(showing(&run(net, 2, 120), &kind), [0]);
    }
}

#[test]
fn address_that_is_gone_after_a_suspicion_is_a_warning_on_the_other_of_two_servers() {
    for is_gone in [true, false] {
        let mut net = run(site(1, |_| {}), 2, 60);
        if is_gone {
            net.visits.paths.insert((0, v4(1)), silent());
        }
        // The link returns before web2 counts as dead.
        for _ in 0..5 {
            net.cut([(0, 1), (1, 0)]);
            net.run_until("web2 is suspect", 10_000, |net| net.sees(0, 1).as_deref() == Some("suspect"));
            net.run(1100);
            net.cut([]);
            net.run(20_000);
        }
        assert_eq!(showing(&net, &UnreachableAddress), Vec::from_iter(is_gone.then_some(0)));
    }
}

#[test]
fn site_without_a_home_page_answers_unless_another_address_has_one() {
    for (lacking, expected) in [(0..3, &[][..]), (2..3, &[0, 1, 2])] {
        let mut net = site(1, |_| {});
        net.visits.replies = lacking.map(|machine| (v4(machine), Reply::Status(404))).collect();
        let net = run(net, 3, 120);
        assert_eq!((&showing(&net, &UnreachableAddress)[..], showing(&net, &UntestedAddress)), (expected, Vec::new()));
    }
}

#[test]
fn family_that_the_asking_server_lacks_is_a_note() {
    for reply in [Reply::NoRoute, silent()] {
        let mut net = site(1, dual_stack);
        net.visits.paths = (1..3).map(|to| ((0, v6(to)), reply.clone())).collect();
        net.start_with(0, |settings| settings.apps[0].publish.truncate(1));
        (1..3).for_each(|machine| net.start(machine));
        net.run(120_000);
        assert_eq!(showing(&net, &UntestedAddress), [0]);
        assert!(
            found(&net, 0, &UntestedAddress).unwrap().text.starts_with("web1 cannot test www.example.org over IPv6")
        );
        assert_never_warned(&net);
    }
}

#[test]
fn nat_without_hairpin_is_no_fault_of_the_servers_behind_it() {
    for (inside, noted) in [(1, &[][..]), (2, &[0, 1])] {
        let mut net = site(1, |_| {});
        net.visits.behind_nat = (0..inside).collect();
        net.visits.paths =
            (0..inside).flat_map(|from| (0..inside).map(move |to| ((from, v4(to)), refused()))).collect();
        let net = run(net, 3, 120);
        assert_eq!(showing(&net, &UntestedAddress), noted);
        assert_never_warned(&net);
    }
}

#[test]
fn planned_work_and_ordinary_failures_are_no_fault_of_an_address() {
    for seed in seeds(1) {
        let mut net = site(seed, |template| template.apps[0].check = http("http://127.0.0.1/"));
        net.visits.takes = Duration::from_secs(2);
        let mut net = run(net, 3, 60);
        net.deploy("v1");
        net.finish("v1", 3);
        for machine in 0..3 {
            net.power_off(machine);
            net.run(30_000);
            // The web server starts later than the application.
            net.visits.replies.insert(v4(machine), refused());
            net.start(machine);
            net.run(12_000);
            net.visits.replies.clear();
            net.run(20_000);
        }
        let faults: [fn(&mut Net); 2] = [|net| net.set_apps(1, false), |net| net.kill(2)];
        for fault in faults {
            net.set_apps(1, true);
            net.run(60_000);
            fault(&mut net);
            // A server that has just started has no earlier answers.
            net.start(0);
            net.run(120_000);
        }
        assert_never_warned(&net);
        assert_eq!(showing(&net, &UntestedAddress), NONE);
    }
}

#[test]
fn large_site_asks_each_address_from_four_servers_and_then_rests() {
    let mut net = run(site(1, |_| {}), 10, 60);
    let requests = net.visits.requests;
    net.run(70_000);
    assert_eq!(net.visits.requests, requests);
    net.checks.broken.insert(v4(5));
    (0..10).for_each(|machine| net.node_mut(machine).repeat_visits());
    net.run(2000);
    assert_eq!(net.visits.requests - requests, 10 * 4);
    net.run(80_000);
    assert_eq!(showing(&net, &UnreachableAddress).len(), 3);
}

#[test]
fn mail_server_gets_no_visits_and_they_can_be_turned_off() {
    let smtp = Check::Tcp(TcpCheck::new("127.0.0.1", 25));
    assert_eq!(run(site(1, |template| template.apps[0].check = smtp), 3, 60).visits.requests, 0);

    let mut net = site(1, |template| template.apps[0].check = http("http://127.0.0.1/"));
    net.checks.broken.insert(v4(2));
    net.visits.own_checks.insert(0, other_page(1));
    let mut net = run(net, 3, 60);
    assert_eq!([UnreachableAddress, WrongCheck].map(|kind| showing(&net, &kind).len()), [2, 1]);
    for machine in 0..3 {
        let config = Reconfiguration { test_visits: false, ..net.running_config(machine) };
        net.reconfigure(machine, config).unwrap();
    }
    let asked = (net.visits.requests, net.visits.questions);
    net.run(2000);
    assert_eq!([UnreachableAddress, WrongCheck].map(|kind| showing(&net, &kind).len()), [0, 0]);
    net.run(100_000);
    assert_eq!((net.visits.requests, net.visits.questions), asked);
}

#[test]
fn check_of_another_site_is_a_warning_only_if_the_same_difference_repeats() {
    let mut net = run(site(1, |template| template.apps[0].check = http("http://127.0.0.1/")), 3, 60);
    net.node_mut(1).repeat_visits();
    for finding in [other_page(1), other_page(1), Finding::Unclear, other_page(1), other_page(2), other_page(2)] {
        net.visits.own_checks.insert(1, finding);
        let questions = net.visits.questions;
        net.run_until("the next comparison", 100_000, |net| net.visits.questions > questions);
    }
    net.run(1000);
    assert_never_warned(&net);
    assert_eq!((net.messages(6), net.record(), showing(&net, &WrongCheck)), (Vec::new(), names(0..3), vec![1]));
    let line = r#"check = { http = "https://127.0.0.1/", headers = { Host = "www.example.org" } }"#;
    assert!(found(&net, 1, &WrongCheck).unwrap().remedy.contains(line));
    net.visits.own_checks.clear();
    net.run(32_000);
    assert_eq!(showing(&net, &WrongCheck), NONE);
}

#[test]
fn health_endpoint_on_its_own_port_is_not_compared_but_its_site_is_visited() {
    let net = run(site(1, |template| template.apps[0].check = http("http://127.0.0.1:9000/health")), 3, 60);
    assert!(net.visits.questions == 0 && net.visits.requests >= 3 * 3);
}

#[test]
fn check_of_the_published_name_is_a_warning_if_that_leads_to_other_servers() {
    let mut net = site(1, |template| template.apps[0].check = http("http://www.example.org/"));
    net.visits.own_checks = [(0, Finding::OtherServer), (1, Finding::OtherServer)].into();
    let mut net = run(net, 1, 100);
    assert_eq!(net.record(), names([0]));
    assert_never_warned(&net);
    (1..3).for_each(|machine| net.start(machine));
    assert_eq!((net.messages(40), showing(&net, &WrongCheck)), (Vec::new(), vec![0, 1]));
    let mut config = net.running_config(0);
    config.apps[0].check = http("http://127.0.0.1:8080/");
    net.reconfigure(0, config).unwrap();
    net.run(2000);
    assert_eq!(showing(&net, &WrongCheck), [1]);
}

#[test]
fn expired_certificate_is_a_warning_on_both_servers_and_another_untrusted_one_a_note() {
    for (is_expired, kind) in [(true, UnreachableAddress), (false, UntestedAddress)] {
        let mut net = site(1, |_| {});
        net.visits.replies.insert(v4(1), Reply::Untrusted { reason: "its certificate is bad".into(), is_expired });
        let net = run(net, 2, 150);

        assert_eq!(showing(&net, &kind), [0, 1]);
        assert!(found(&net, 0, &kind).unwrap().text.ends_with("(web2: its certificate is bad)"));
        if !is_expired {
            assert_never_warned(&net);
        }
    }
}

#[test]
fn check_that_is_redirected_to_another_site_is_no_protection_and_no_warning() {
    let mut net = site(1, |template| template.apps[0].check = http("http://127.0.0.1/"));
    net.visits.redirects.insert(0, "login.example.net".into());
    let mut net = run(net, 3, 60);
    let note = found(&net, 0, &ProblemKind::Protection).unwrap();
    assert_eq!(note.text, "www is possibly unprotected: this server's check gets only a redirect to login.example.net");

    net.visits.redirects.clear();
    net.run(35_000);
    assert_eq!(net.node(0).status().protection[0].state, "protected");
    assert_never_warned(&net);
}
