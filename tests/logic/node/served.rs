//! Nodes compare what their resolver serves with what was written.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::types::lookup::LookupResult;
use picored_core::types::status::ProblemKind;
use picored_sim::published;

use crate::net::{Net, names};

fn all_addresses() -> Vec<IpAddr> {
    (0..3).flat_map(|machine| published(machine, 0)).collect()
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
