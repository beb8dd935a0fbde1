//! Checks the table against its invariant, for every combination of evidence.

use super::AppCondition::{CheckFailed, MemberDown, TakenOut, Unknown, Unreached, Up};
use super::Position::{Follower, Leader, Leaderless, Successor};
use super::{Duration, Evidence, InReceipt, Past, take_over};

fn all_evidence() -> Vec<Evidence> {
    let mut all = Vec::new();
    for position in [Leaderless, Follower, Successor, Leader] {
        for decision in [Past::Published, Past::Out, Past::Failed(Duration::from_secs(7), 2.0)] {
            for receipt in [InReceipt::Listed, InReceipt::Omitted, InReceipt::Unclear] {
                for health in [Up, Unknown, TakenOut, MemberDown, CheckFailed, Unreached] {
                    all.extend((0..16).map(|bits| {
                        let [is_new, is_heard, is_awaited, has_known_address] = [1, 2, 4, 8].map(|bit| bits & bit != 0);
                        Evidence {
                            position,
                            decision,
                            receipt,
                            health,
                            is_new,
                            is_heard,
                            is_awaited,
                            has_known_address,
                        }
                    }));
                }
            }
        }
    }
    all
}

/// Whether the member is not this node's own business: neither an operator's order nor its own decision covers it.
fn is_open(it: &Evidence) -> bool {
    it.health != TakenOut && (it.position != Leader || it.is_new)
}

fn removes(evidence: Evidence) -> bool {
    matches!(take_over(evidence), Some(Past::Out | Past::Failed(..)))
}

fn publishes(evidence: Evidence) -> bool {
    take_over(evidence) == Some(Past::Published)
}

/// Asserts that `holds` is true in all cases to which the rule `applies`, and that there are such cases.
#[track_caller]
fn check(applies: impl Fn(&Evidence) -> bool, holds: impl Fn(Evidence) -> bool) {
    let cases: Vec<_> = all_evidence().into_iter().filter(applies).collect();
    assert!(!cases.is_empty());
    for case in cases {
        assert!(holds(case), "{case:?} yields {:?}", take_over(case));
    }
}

#[test]
fn a_member_is_removed_only_if_the_decision_or_the_receipt_says_so() {
    let is_lost_removal = |it: Evidence| it.position == Successor && it.receipt == InReceipt::Omitted && !it.is_heard;
    check(is_open, |it| removes(it) == (it.decision != Past::Published || is_lost_removal(it)));
}

#[test]
fn health_never_decides_a_removal() {
    check(is_open, |it| removes(it) == removes(Evidence { health: Up, ..it }));
}

#[test]
fn a_removal_is_copied_with_its_age_and_weight() {
    check(|it| is_open(it) && it.decision != Past::Published, |it| take_over(it) == Some(it.decision));
}

#[test]
fn orders_and_the_leaders_own_decisions_are_left_alone() {
    check(|it| !is_open(it), |it| take_over(it).is_none());
}

#[test]
fn a_change_of_leader_keeps_a_published_member_whatever_its_health() {
    let was_published = |it: &Evidence| it.decision == Past::Published && it.receipt == InReceipt::Listed;
    let has_leader = |it: &Evidence| matches!(it.position, Follower | Successor);
    let has_moved = |it: &Evidence| it.health == Unknown && !it.has_known_address;
    check(|it| is_open(it) && has_leader(it) && was_published(it) && !has_moved(it), publishes);
}

#[test]
fn a_change_of_leader_keeps_a_healthy_member_that_has_no_receipt_yet() {
    let has_leader = |it: &Evidence| it.position == Follower || it.position == Successor && it.is_heard;
    check(|it| has_leader(it) && it.decision == Past::Published && it.health == Up, publishes);
}

#[test]
fn a_restart_keeps_a_published_member_whatever_its_health() {
    let was_published = |it: &Evidence| it.decision == Past::Published && it.receipt != InReceipt::Omitted;
    let has_returned = |it: &Evidence| it.is_new && it.is_awaited && it.has_known_address;
    check(|it| is_open(it) && was_published(it) && has_returned(it), publishes);
}

#[test]
fn a_published_member_stays_until_its_first_check_however_late_it_returns() {
    let was_published = |it: &Evidence| it.decision == Past::Published && it.receipt == InReceipt::Listed;
    check(|it| is_open(it) && was_published(it) && it.health == Unknown && it.has_known_address, publishes);
}

#[test]
fn a_member_that_is_not_healthy_is_added_only_if_it_was_published() {
    let was_published = |it: Evidence| it.receipt == InReceipt::Listed || it.is_new && it.is_awaited;
    check(|it| it.health != Up && publishes(*it), was_published);
}

#[test]
fn a_new_address_is_not_published_before_its_first_check() {
    check(|it| it.health == Unknown && !it.has_known_address, |it| !publishes(it));
}

#[test]
fn health_adds_no_member_without_the_word_of_a_leader() {
    check(|it| matches!(it.position, Leaderless | Leader) && it.health == Up && !it.is_awaited, |it| !publishes(it));
}
