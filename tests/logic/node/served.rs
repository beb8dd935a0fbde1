//! Nodes compare what their resolver serves with what was written.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::Source;
use picored_core::types::event::RunEnd;
use picored_core::types::lookup::LookupResult;
use picored_core::types::status::{ProblemKind, Protection};
use picored_sim::published;
use rand::RngExt;

use crate::net::{Net, names, seeds_with_variants, www};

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
fn answer_cached_with_an_earlier_ttl_is_no_problem_and_costs_one_lookup() {
    let mut net = after_removal(None);
    net.resolver.cache = (all_addresses(), net.now().at + Duration::from_secs(600));
    assert_eq!(net.messages(1000), [""; 0]);
    assert_eq!(net.resolver.lookups, 3 * (3 + 2), "after the start, the removal and the expiry, and two regular ones");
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
fn foreign_record_is_not_called_protected_and_reaches_the_chat() {
    let mut net = Net::new(1);
    net.resolver.forced = Some(LookupResult::Skipped);
    report(&mut net, ("dns-foreign-record", "www.example.org LUA"));
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
    net.run(50_000);
    assert_protection(&net, "www.example.org has a record of type LUA, whose addresses picored never removes");
    for machine in 0..3 {
        let shown = net.node(machine).status().foreign[0].to_string();
        assert!(shown.starts_with("www.example.org also has a record of type LUA"), "{shown}");
    }

    picored_sim::run_with_problems(&mut net, 700, &[]);
    let messages = net.messages(1);
    assert!(messages.len() == 1 && messages[0].contains("an address that picored does not control"), "{messages:?}");

    report(&mut net, ("dns-ttl", "60"));
    net.run(400_000);
    assert!((0..3).all(|machine| net.node(machine).status().foreign.is_empty()));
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

/// Three servers with a stock handler, which reports this sum of the TTL and the lag.
fn reporting_ttl(seconds: &str) -> Net {
    let mut net = Net::new(1);
    net.configure(|it| drop(it.handlers[0].config.insert("ttl".into(), "60".into())));
    net.resolver.forced = answer(all_addresses());
    report(&mut net, ("dns-ttl", seconds));
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
    net
}

#[test]
fn name_is_looked_up_after_the_lag_and_then_once_in_each_period() {
    let mut net = reporting_ttl("180");
    net.run(145_000);
    assert_eq!(net.resolver.lookups, 0);
    net.run(55_000);
    assert_eq!(net.resolver.lookups, 3);
    assert_eq!((net.messages(900), net.resolver.lookups), (Vec::new(), 3 * 4));
}

#[test]
fn later_change_of_the_answers_is_noticed_unless_they_are_internal() {
    let mut net = reporting_ttl("60");
    net.run(100_000);
    for (addresses, expected) in [
        ("203.0.113.99", "resolves to 203.0.113.99, which picored has not written"),
        ("10.0.0.7 127.0.1.1 ::1 fd00::7 100.64.0.7 0.0.0.0", "any one server"),
        ("", "resolves to no address"),
        ("10.0.0.7 2001:db8:9::9", "resolves to 2001:db8:9::9, which picored has not written"),
    ] {
        net.resolver.forced = answer(addresses.split_whitespace().map(|it| it.parse().unwrap()).collect());
        net.run(310_000);
        assert_protection(&net, expected);
    }
}

#[test]
fn internal_or_empty_answer_is_no_all_clear() {
    for addresses in [vec![[10, 0, 0, 7].into()], vec![]] {
        let mut net = after_removal(answer(all_addresses()));
        assert_eq!(net.messages(300).len(), 1);
        net.resolver.forced = answer(addresses);
        assert_eq!(net.messages(200), [""; 0]);
        net.resolver.forced = None;
        assert_eq!(net.messages(70), ["All clear: www.example.org no longer resolves to a removed address."]);
    }
}

/// The layout, the failovers before and after the move, and their lengths are drawn.
#[test]
fn old_copy_of_the_zone_gets_an_all_clear_only_after_its_repair() {
    for seed in seeds_with_variants(4, 2) {
        let mut net = Net::new(seed);
        net.configure(|it| it.priorities = vec![1, 1 + (seed % 2) as u8, 2]);
        (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
        net.run(60_000);

        let fail_over = |net: &mut Net, times: u32| {
            let mut messages = Vec::new();
            for is_up in (0..times).flat_map(|_| [false, true]) {
                net.set_apps(0, is_up);
                let seconds = net.rng().random_range(300..400);
                messages.extend(net.messages(seconds));
            }
            ["no effect", "no longer resolves"].map(|words| messages.iter().filter(|it| it.contains(words)).count())
        };
        let (before, after) = (net.rng().random_range(0..2), net.rng().random_range(1..3));
        assert_eq!(fail_over(&mut net, before), [0, 0], "seed {seed}");

        net.resolver.forced =
            answer(all_addresses().into_iter().filter(|it| net.addresses(&www()).contains(it)).collect());
        assert_eq!(fail_over(&mut net, after), [1, 0], "seed {seed}");

        net.resolver.forced = None;
        assert_eq!(fail_over(&mut net, 1), [0, 1], "seed {seed}");
    }
}

fn restart_all(net: &mut Net) {
    (0..3).for_each(|machine| net.kill(machine));
    (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
}

#[test]
fn problem_outlasts_a_restart_of_all_servers_until_a_removal_works() {
    let mut net = after_removal(answer(all_addresses()));
    assert_eq!(net.messages(300).len(), 1);
    net.maintain(2, false, None).unwrap();
    assert_eq!(net.messages(30).len(), 1);

    restart_all(&mut net);
    assert_eq!(net.messages(600), [""; 0]);
    assert_kinds(&net, &[ProblemKind::StillServed]);
    assert!(net.node(0).status().protection.iter().all(|it| it.state != Protection::Protected));

    net.resolver.forced = None;
    net.maintain(2, true, None).unwrap();
    assert_eq!(net.messages(240).iter().filter(|it| it.starts_with("All clear: www.example.org")).count(), 1);

    restart_all(&mut net);
    net.run(60_000);
    assert_kinds(&net, &[]);
}

#[test]
fn repair_during_a_restart_ends_the_problem() {
    let mut net = after_removal(answer(all_addresses()));
    assert_eq!(net.messages(300).len(), 1);

    net.resolver.forced = None;
    restart_all(&mut net);
    assert_eq!(net.messages(300), ["All clear: www.example.org no longer resolves to a removed address."]);
    assert_kinds(&net, &[]);
}
