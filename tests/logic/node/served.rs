//! Nodes compare what their resolver serves with what was written.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::Source;
use picored_core::types::event::RunEnd;
use picored_core::types::lookup::LookupResult;
use picored_core::types::status::ProblemKind;
use picored_sim::published;

use crate::net::{Net, names};

fn all_addresses() -> Vec<IpAddr> {
    (0..3).map(|machine| published(machine, 0)[0]).collect()
}

fn answer(addresses: Vec<IpAddr>) -> Option<LookupResult> {
    Some(LookupResult::Answer(addresses.into_iter().map(|it| (it, Duration::from_secs(60))).collect()))
}

/// Three servers, of which the last has just left DNS.
fn after_removal(forced: Option<LookupResult>) -> Net {
    let mut net = Net::new(1);
    net.resolver.forced = forced;
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
    net.run(50_000);
    net.maintain(2, true, None).unwrap();
    assert_eq!(net.messages(10).len(), 1);
    net
}

/// Lets all further runs report this attribute.
fn report(net: &mut Net, attribute: (&str, &str)) {
    let attributes = [("dns-record", "www.example.org"), attribute].map(|(key, value)| (key.into(), value.into()));
    let end = RunEnd::Done { changed: false, text: String::new(), attributes: attributes.into() };
    net.run_ends = (0..3).map(|machine| (machine, end.clone())).collect();
}

/// Asserts that the answer of all nodes about the protection ends with `expected`, and that none warns.
#[track_caller]
fn assert_protection(net: &Net, expected: &str) {
    for status in (0..3).map(|machine| net.node(machine).status()) {
        assert!(status.protection[0].text.ends_with(expected), "{:?}", status.protection);
        assert_eq!(status.problems, []);
    }
}

#[track_caller]
fn assert_kinds(net: &Net, expected: &[ProblemKind]) {
    for status in (0..3).map(|machine| net.node(machine).status()) {
        assert_eq!(status.problems.into_iter().chain(status.notes).map(|it| it.kind).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn removed_address_that_is_still_served_is_one_incident_across_restarts() {
    let mut net = after_removal(answer(all_addresses()));
    assert_eq!(net.messages(180), [""; 0]);
    let expected = format!("www.example.org still resolves to {}", published(2, 0)[0]);
    let messages = net.messages(60);
    assert!(matches!(&messages[..], [it] if it.contains(&expected)), "{messages:?}");
    assert_kinds(&net, &[ProblemKind::StillServed]);
    for machine in 0..3 {
        net.stop_for_restart(machine);
        net.start_with_chat(machine, |_, _| {});
        net.run(20_000);
    }
    assert_eq!((net.messages(300), net.record()), (Vec::new(), names(0..2)));
    assert_kinds(&net, &[ProblemKind::StillServed]);
    net.resolver.forced = None;
    assert_eq!(net.messages(70), ["All clear: www.example.org no longer resolves to a removed address."]);
    assert_kinds(&net, &[]);
}

#[test]
fn problem_outlasts_the_removal_until_another_one_works_or_lookups_are_turned_off() {
    for (forced, start) in [(Some(LookupResult::Skipped), "Update: "), (None, "All clear: www.example.org")] {
        let mut net = after_removal(answer(all_addresses()));
        assert_eq!(net.messages(300).len(), 1);
        net.maintain(2, false, None).unwrap();
        assert_eq!(net.messages(200).len(), 1, "only the server's own all-clear");
        assert_kinds(&net, &[ProblemKind::StillServed]);
        net.resolver.forced = forced;
        net.maintain(2, true, None).unwrap();
        assert_eq!(net.messages(240).iter().filter(|it| it.starts_with(start)).count(), 1);
        assert_kinds(&net, &[]);
    }
}

#[test]
fn resolver_that_gives_no_answer_twice_is_only_a_note() {
    let mut net = after_removal(None);
    net.resolver.forced = Some(LookupResult::Failed);
    let lookups = net.resolver.lookups;
    net.run_until("each server has asked once", 200_000, |net| net.resolver.lookups == lookups + 3);
    net.run(1000);
    assert_kinds(&net, &[]);
    assert_eq!(net.messages(400), [""; 0]);
    assert_kinds(&net, &[ProblemKind::Unresolved]);
    assert!(net.node(0).status().notes[0].text.starts_with("the resolver gives no answer for www.example.org"));
    // The note also ends if no removal is left to look up.
    net.maintain(2, false, None).unwrap();
    net.run(10_000);
    net.resolver.forced = None;
    net.run(70_000);
    assert_kinds(&net, &[]);
}

#[test]
fn proxied_record_and_skipped_lookup_are_ignored() {
    for forced in [answer(vec![[198, 18, 0, 1].into()]), Some(LookupResult::Skipped)] {
        let mut net = after_removal(forced);
        report(&mut net, ("dns-proxied", "www.example.org"));
        assert_eq!(net.messages(400), [""; 0]);
        assert_kinds(&net, &[]);
    }
}

#[test]
fn answer_cached_with_an_earlier_ttl_is_no_problem_and_lookups_end() {
    let mut net = after_removal(None);
    net.resolver.cache = (all_addresses(), net.now().at + Duration::from_secs(600));
    assert_eq!(net.messages(1000), [""; 0]);
    assert_eq!(net.resolver.lookups, 3 * 3, "after the start, after the removal, and after the expiry");
}

#[test]
fn name_that_has_never_resolved_is_only_a_note() {
    let mut net = after_removal(answer(Vec::new()));
    assert_eq!((net.messages(300), net.node(0).status().problems), (Vec::new(), Vec::new()));
    assert_kinds(&net, &[ProblemKind::Unresolved]);
    net.resolver.forced = None;
    net.run(70_000);
    assert_kinds(&net, &[]);
}

#[test]
fn name_that_resolves_elsewhere_is_not_called_protected_unless_it_may_be_proxied() {
    let own = published(0, 0)[0];
    let other = "2001:db8:9::9".parse().unwrap();
    let by_dns64 = format!("64:ff9b::{own}").parse().unwrap();
    let (stray, protected) = ("resolves to 2001:db8:9::9, which picored has not written", "any one server");
    for (addresses, is_stock, expected) in [
        (vec![other], true, stray),
        (vec![other], false, protected),
        (vec![own, other], false, stray),
        (vec![own, by_dns64], true, protected),
        (vec![], true, "www.example.org resolves to no address"),
    ] {
        let mut net = Net::new(1);
        if !is_stock {
            net.configure(|it| it.handlers[0].source = Source::File("dns.wasm".into()));
        }
        net.resolver.forced = answer(addresses);
        report(&mut net, ("dns-ttl", "60"));
        (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
        net.run(130_000);
        assert_protection(&net, expected);
        assert!(net.resolver.lookups <= 3 * 2, "at most one lookup a minute");

        net.resolver.forced = answer(vec![own]);
        assert_eq!(net.messages(70), [""; 0]);
        assert_protection(&net, protected);
    }
}

#[test]
fn foreign_address_in_the_record_is_not_called_protected() {
    let mut net = Net::new(1);
    net.resolver.forced = Some(LookupResult::Skipped);
    report(&mut net, ("dns-foreign", "2001:db8:9::9"));
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
    net.run(50_000);
    assert_protection(&net, "www.example.org has 2001:db8:9::9, which picored never removes");
}

#[test]
fn address_of_another_application_under_the_same_name_is_not_foreign() {
    let mut net = Net::new(1);
    let other = published(0, 0)[1];
    net.configure(|it| {
        let app =
            picored_core::config::App { name: "www6".parse().unwrap(), publish: vec![other], ..it.apps[0].clone() };
        it.apps.push(app);
        it.handlers[0].apps.clear();
    });
    net.resolver.forced = answer(vec![published(0, 0)[0], other]);
    report(&mut net, ("dns-foreign", &other.to_string()));
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
    net.run(90_000);
    assert_protection(&net, "any one server");
}
