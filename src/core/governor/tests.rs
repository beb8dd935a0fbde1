//! Each gate, and the order of the gates.

use super::*;
use AppCondition::{CheckFailed, MemberDown, TakenOut, Unknown, Unreached, Up};

/// One application and a clock.
#[derive(Default)]
struct Site {
    governor: Governor,
    seconds: u64,
    no_quorum: bool,
    rules: GovernorRules,
    /// The members that an operator holds.
    held: &'static str,
    /// The members that are taken out because they have stopped.
    stopped: &'static str,
    /// The members whose failure is shared.
    shared: &'static str,
}

fn at(seconds: u64) -> Instant {
    Instant::from_origin(Duration::from_secs(seconds))
}

fn www() -> AppName {
    AppName::new("www").unwrap()
}

impl Site {
    /// An application that is up on `count` members.
    fn of(count: usize) -> Self {
        let mut site = Self::default();
        site.see(&vec![Up; count]);
        site
    }

    /// Updates with how the application stands on members `a`, `b`, and so on. Returns the published members.
    fn see(&mut self, standings: &[AppCondition]) -> String {
        self.update(standings);
        let wanted = self.governor.wanted(&www()).unwrap_or_default();
        wanted.iter().map(|endpoint| endpoint.member.as_str()).collect()
    }

    fn claims(&self, standings: &[AppCondition]) -> BTreeMap<NodeName, AppHealth> {
        let claims = standings.iter().zip('a'..).map(|(standing, name)| {
            let member = NodeName::new(&name.to_string()).unwrap();
            let address = [192, 0, 2, name as u8].into();
            let endpoints = [Endpoint { member: member.clone(), address, port: 80 }].into();
            (
                member,
                AppHealth {
                    standing: *standing,
                    is_running: *standing != MemberDown && !self.stopped.contains(name),
                    is_shared: self.shared.contains(name),
                    is_unusable: false,
                    is_untested: false,
                    fails_test: false,
                    symptom: Default::default(),
                    is_held: self.held.contains(name),
                    is_unconfirmed: false,
                    is_answering: false,
                    may_serve: false,
                    unreached_family: None,
                    endpoints,
                },
            )
        });
        claims.collect()
    }

    fn update(&mut self, standings: &[AppCondition]) -> Update {
        let conditions = Conditions {
            now: at(self.seconds),
            role: if self.no_quorum { Role::Waits } else { Role::Leads },
            rules: self.rules,
        };
        let seen = std::iter::once((www(), self.claims(standings)));
        let updates = self.governor.update(&conditions, seen);
        updates.into_iter().next().map(|(_, update)| update).unwrap_or_default()
    }

    fn after(&mut self, seconds: u64) -> &mut Self {
        self.seconds += seconds;
        self
    }

    /// The delayed members and their gates.
    fn delayed(&self) -> String {
        let www = www();
        let delays = self.governor.delays(&www).map(|(member, gate)| format!("{member} {gate}"));
        delays.collect::<Vec<_>>().join(", ")
    }

    fn next(&self) -> Option<u64> {
        Some(self.governor.poll_timeout()?.since(at(self.seconds)).as_secs())
    }
}

#[test]
fn failed_members_leave_and_return_at_once() {
    for failed in [CheckFailed, MemberDown, Unreached, TakenOut] {
        let mut site = Site::of(3);
        assert_eq!(site.see(&[Up, failed, Up]), "ac", "{failed:?}");
        assert_eq!(site.after(20).see(&[Up, Up, Up]), "abc", "{failed:?}");
        assert_eq!((site.delayed().as_str(), site.next()), ("", None));
    }
}

#[test]
fn an_unknown_state_neither_removes_nor_adds() {
    let mut site = Site::of(2);
    assert_eq!(site.see(&[Up, Unknown, Unknown]), "ab");
    assert_eq!(site.see(&[Up, CheckFailed, Unknown]), "a");
    assert_eq!(site.see(&[Up, Unknown, Unknown]), "a");
}

#[test]
fn the_published_set_is_never_empty() {
    for standings in [[CheckFailed; 2], [MemberDown; 2], [Unreached; 2], [TakenOut; 2], [CheckFailed, TakenOut]] {
        let mut site = Site::of(2);
        assert_eq!(site.see(&standings), "ab", "{standings:?}");
        assert_eq!(site.delayed(), "a never-empty, b never-empty");
        assert_eq!(site.see(&[CheckFailed, Up]), "b", "b is back");
    }
    let mut never_up = Site::default();
    assert_eq!(never_up.see(&[CheckFailed, Unknown]), "");
    assert_eq!(never_up.governor.wanted(&www()), None);
}

#[test]
fn gates_close_in_order_and_let_operators_pass() {
    // Of ten members the first two have failed, and three may be removed at a time.
    let seen = |first: AppCondition| [&[first, first][..], &[Up; 8]].concat();
    for (no_quorum, gate) in [(true, "quorum"), (false, "")] {
        for (failed, passes) in [(CheckFailed, false), (MemberDown, false), (Unreached, false), (TakenOut, true)] {
            let mut site = Site { no_quorum, ..Site::of(10) };
            let is_out = passes || gate.is_empty();
            assert_eq!(site.see(&seen(failed)).starts_with("ab"), !is_out, "{gate} {failed:?}");
            let held = if is_out { String::new() } else { format!("a {gate}, b {gate}") };
            assert_eq!(site.delayed(), held, "{failed:?}");
            site.no_quorum = false;
            assert_eq!(site.after(9).see(&seen(failed)), "cdefghij", "the gate opens when its cause is over");
            assert_eq!(site.delayed(), "");
        }
    }
}

#[test]
fn all_dead_members_leave_at_once_while_one_is_up() {
    for size in [2, 3, 5, 6, 10, 20] {
        let mut site = Site::of(size);
        for up in [size - 1, 1] {
            let seen = [vec![MemberDown; size - up], vec![Up; up]].concat();
            assert_eq!(site.after(1).see(&seen).len(), up, "{size} members");
            assert_eq!((site.delayed().as_str(), site.next()), ("", None));
        }
    }
}

#[test]
fn in_a_cluster_of_five_all_failed_checks_count_at_once() {
    let mut site = Site::of(5);
    assert_eq!(site.see(&[CheckFailed, Up, MemberDown, CheckFailed, CheckFailed]), "b");
    assert_eq!(site.delayed(), "");
}

#[test]
fn observers_remove_at_most_a_third_within_five_minutes() {
    let mut site = Site::of(10);
    let seen = |gone: usize| [vec![Unreached; gone], vec![Up; 10 - gone]].concat();
    assert_eq!(site.see(&seen(2)), "cdefghij");
    assert_eq!(site.after(100).see(&seen(5)), "defghij");
    assert_eq!((site.delayed().as_str(), site.next()), ("d budget, e budget", Some(200)));
    // The first two no longer count; the third does.
    assert_eq!(site.after(200).see(&seen(5)), "fghij");
    assert_eq!(site.after(1).see(&seen(6)), "fghij");
    assert_eq!(site.delayed(), "f budget", "three removals count");
    let one_returns = [&seen(3)[..3], &[Up, Unreached, Unreached, Up, Up, Up, Up]].concat();
    assert_eq!(site.see(&one_returns), "dghij", "d is back");
}

#[test]
fn in_a_small_cluster_observers_may_remove_one_member() {
    let mut site = Site::of(3);
    assert_eq!(site.see(&[Unreached, Unreached, Up]), "bc");
    assert_eq!(site.delayed(), "b budget");
    assert_eq!(site.after(299).see(&[Unreached, Unreached, Up]), "bc");
    assert_eq!(site.after(1).see(&[Unreached, Unreached, Up]), "c");
}

#[test]
fn any_other_failure_uses_up_the_observers_budget() {
    for failed in [MemberDown, CheckFailed] {
        let mut site = Site::of(5);
        assert_eq!(site.see(&[Unreached, Up, Up, failed, Up]), "abce", "whatever the order of the names");
        assert_eq!(site.delayed(), "a budget");
        assert_eq!(
            site.see(&[CheckFailed, Up, Up, failed, Up]),
            "bce",
            "a failure that the node itself reports needs no budget"
        );
    }
}

#[test]
fn a_member_that_was_back_no_longer_uses_the_budget() {
    let mut site = Site::of(3);
    assert_eq!(site.see(&[MemberDown, Up, Up]), "bc");
    assert_eq!(site.after(60).see(&[Up, Up, Up]), "abc");
    assert_eq!(site.after(60).see(&[TakenOut, Up, Up]), "bc");
    assert_eq!(site.after(60).see(&[TakenOut, Unreached, Up]), "c");
}

#[test]
fn the_panic_gate_delays_failed_checks_but_not_dead_members() {
    for failed in [CheckFailed, Unreached, MemberDown] {
        let mut site = Site::of(6);
        let seen = |gone: usize| [vec![failed; gone], vec![Up; 6 - gone]].concat();
        for gone in 1..=3 {
            site.see(&seen(gone));
            site.after(300);
        }
        assert_eq!(site.see(&seen(3)), "def", "half may go");
        let after = site.see(&seen(4));
        let (expected, gate) = if failed == MemberDown { ("ef", "") } else { ("def", "d panic") };
        assert_eq!((after.as_str(), site.delayed().as_str()), (expected, gate));
    }
    // With five members there is no panic gate.
    let mut site = Site::of(5);
    for gone in 1..=4 {
        site.after(300).see(&[vec![CheckFailed; gone], vec![Up; 5 - gone]].concat());
    }
    assert_eq!(site.delayed(), "");
}

#[test]
fn each_further_failure_doubles_the_flap_delay() {
    let mut site = Site::of(3);
    let mut delays = Vec::new();
    for _ in 0..8 {
        assert_eq!(site.see(&[CheckFailed, Up, Up]), "bc");
        site.after(10).see(&[Up; 3]);
        delays.push(site.next().unwrap_or(0));
        let wait = *delays.last().unwrap();
        if wait > 0 {
            assert_eq!(site.delayed(), "a flap");
            assert_eq!(site.after(wait - 1).see(&[Up; 3]), "bc");
            site.after(1);
        }
        assert_eq!(site.see(&[Up; 3]), "abc");
        site.after(1);
    }
    assert_eq!(delays[..4], [0, 30, 60, 120]);
    assert!(delays.iter().all(|wait| *wait <= 600), "{delays:?}");
    assert_eq!(site.after(7200).see(&[CheckFailed, Up, Up]), "bc");
    assert_eq!(site.after(10).see(&[Up; 3]), "abc", "old failures no longer count");
}

#[test]
fn a_new_failure_restarts_the_flap_delay() {
    let mut site = Site::of(3);
    site.see(&[CheckFailed, Up, Up]);
    site.after(10).see(&[Up; 3]);
    site.after(10).see(&[CheckFailed, Up, Up]);
    for _ in 0..60 {
        assert_eq!(site.after(10).see(&[Up; 3]), "bc");
        assert_eq!(site.after(10).see(&[CheckFailed, Up, Up]), "bc");
    }
}

#[test]
fn a_short_suspicion_does_not_restart_the_flap_delay() {
    let mut site = Site::of(3);
    site.see(&[CheckFailed, Up, Up]);
    site.after(10).see(&[Up; 3]);
    site.after(10).see(&[CheckFailed, Up, Up]);
    site.after(10).see(&[Up; 3]);
    assert_eq!(site.after(20).update(&[Unknown, Up, Up]), Update::default(), "the flap gate stays closed");
    assert_eq!(site.after(20).see(&[Unknown, Up, Up]), "bc", "a suspect is not published before it answers");
    assert_eq!(site.next(), None);
    assert_eq!(site.see(&[Up; 3]), "abc");
}

#[test]
fn a_published_set_of_other_nodes_is_taken_over() {
    let mut site = Site { no_quorum: true, ..Site::of(5) };
    let standings = [Up, CheckFailed, CheckFailed, Up, MemberDown];
    assert_eq!(site.see(&standings), "abcde");
    let claims = site.claims(&standings);
    site.governor.adopt(at(site.seconds), &www(), &claims, |member| match member.as_str() {
        "a" | "e" => Some(Past::Published),
        "b" => Some(Past::Failed(Duration::from_secs(60), 1.0)),
        "c" | "d" => Some(Past::Out),
        _ => None,
    });
    assert_eq!(site.see(&standings), "ae", "d is up, and the others have not published it yet");
}

#[test]
fn a_flapping_member_is_published_if_no_other_is_up() {
    let mut site = Site::of(2);
    site.see(&[CheckFailed, Up]);
    site.after(10).see(&[Up; 2]);
    site.after(10).see(&[CheckFailed, Up]);
    assert_eq!(site.after(10).see(&[Up; 2]), "b");
    assert_eq!(site.after(1).see(&[Up, MemberDown]), "a");
}

#[test]
fn flapping_members_are_published_while_fewer_than_half_serve() {
    for (size, flapping, published) in [(2, 1, 1), (3, 2, 3), (4, 2, 2), (5, 3, 5)] {
        let (mut site, failed) = (Site::of(size), [vec![CheckFailed; flapping], vec![Up; size - flapping]].concat());
        site.see(&failed);
        site.after(10).see(&vec![Up; size]);
        site.after(10).see(&failed);
        assert_eq!(site.after(10).see(&vec![Up; size]).len(), published, "{flapping} of {size}");
    }
}

#[test]
fn a_shared_failure_does_not_count_as_flapping() {
    let mut site = Site::of(3);
    for _ in 0..3 {
        site.shared = "";
        assert_eq!(site.see(&[CheckFailed, Up, Up]), "bc");
        site.shared = "abc";
        assert_eq!(site.after(10).see(&[CheckFailed; 3]), "abc");
        assert_eq!(site.after(10).see(&[CheckFailed, Up, Up]), "bc", "it recovers late");
        assert_eq!(site.after(10).see(&[Up; 3]), "abc");
    }
}

#[test]
fn without_a_healthy_member_those_of_the_same_failure_return() {
    let mut site = Site::of(5);
    for (failed, pause) in [(1, 61), (2, 50), (3, 50), (4, 50)] {
        site.see(&[vec![CheckFailed; failed], vec![Up; 5 - failed]].concat());
        site.after(pause);
    }
    assert_eq!(site.see(&[CheckFailed, Unreached, TakenOut, MemberDown, CheckFailed]), "be");
    assert_eq!(site.delayed(), "b never-empty, e never-empty");
}

#[test]
fn without_a_healthy_member_running_ones_replace_those_that_are_off() {
    for (last, stopped, expected) in
        [(MemberDown, "", "a"), (TakenOut, "c", "a"), (TakenOut, "", "c"), (Unknown, "", "c")]
    {
        let mut site = Site { stopped, ..Site::of(3) };
        site.see(&[CheckFailed, TakenOut, Up]);
        site.no_quorum = true;
        assert_eq!(site.after(600).see(&[CheckFailed, TakenOut, last]), "c", "only a leader decides that");
        site.no_quorum = false;
        assert_eq!(site.see(&[CheckFailed, TakenOut, last]), expected, "{last:?}");
    }
}

#[test]
fn the_rules_can_switch_gates_off() {
    let rules = GovernorRules { budget_ratio: 1.0, panic_ratio: 0.0, flap_hold: Duration::ZERO };
    let mut site = Site { rules, ..Site::of(6) };
    for _ in 0..5 {
        assert_eq!(site.see(&[Up, CheckFailed, CheckFailed, CheckFailed, CheckFailed, CheckFailed]), "a");
        assert_eq!(site.after(1).see(&[Up; 6]), "abcdef");
        site.after(1);
    }
}

#[test]
fn a_changed_address_is_no_removal() {
    let mut site = Site { no_quorum: true, ..Site::of(2) };
    let member = NodeName::new("a").unwrap();
    let endpoints = vec![Endpoint { member: member.clone(), address: [198, 51, 100, 1].into(), port: 80 }];
    let claims = BTreeMap::from([(
        member,
        AppHealth {
            standing: Up,
            is_running: true,
            is_shared: false,
            is_unusable: false,
            is_untested: false,
            fails_test: false,
            symptom: Default::default(),
            is_held: false,
            is_unconfirmed: false,
            is_answering: false,
            may_serve: false,
            unreached_family: None,
            endpoints: endpoints.clone().into(),
        },
    )]);
    let conditions = Conditions { now: at(1), role: Role::Waits, rules: site.rules };
    let updates = site.governor.update(&conditions, std::iter::once((www(), claims)));
    assert!(updates[0].1.changed);
    // The other member no longer has the application: its owner removed it on purpose.
    assert_eq!(site.governor.wanted(&www()), Some(&endpoints[..]));
}

#[test]
fn a_held_member_stays_until_an_operator_takes_it_out() {
    let mut site = Site { held: "ab", no_quorum: true, ..Site::of(4) };
    assert_eq!(site.see(&[CheckFailed, MemberDown, Up, Up]), "abcd");
    assert_eq!(site.delayed(), "a operator, b operator", "before any other reason");
    site.no_quorum = false;
    assert_eq!(site.after(9999).see(&[CheckFailed, TakenOut, Up, Up]), "acd");
    assert_eq!(site.see(&[Up, Up, CheckFailed, Up]), "abd", "members without a hold leave and return");
    site.held = "";
    assert_eq!(site.after(9999).see(&[CheckFailed, Up, Up, Up]), "bcd", "the gate opens when its cause is over");
    site.after(9999).held = "abcd";
    assert_eq!(site.see(&[CheckFailed, TakenOut, CheckFailed, MemberDown]), "cd", "b leaves though nothing is up");
    site.see(&[TakenOut; 4]);
    assert_eq!(site.delayed(), "c never-empty, d never-empty");
}
