//! Which members count as down, and how soon: never a live one, and a dead one in time.

use std::time::Duration;

use picored_core::config::Profile;
use picored_core::node::{Notice, Settings};
use picored_core::types::event::EventKind;
use picored_sim::What;
use rand::RngExt;

use crate::net::{Net, node_name, seeds};

#[test]
fn a_node_without_cpu_time_marks_nobody_down() {
    for seed in seeds(2) {
        for nodes in [3, 5] {
            let (mut net, busy) = (Net::settled(seed, nodes), seed as usize % nodes);
            let end = net.ms() + 600_000;
            while net.ms() < end {
                let (stall, works) = (net.rng().random_range(100..2_000), net.rng().random_range(1..60));
                net.pause_for(busy, Duration::from_millis(stall));
                net.run(stall + works);
            }
            let wrong: Vec<_> =
                net.events(EventKind::MemberDown).into_iter().filter(|(node, _)| *node == busy).collect();
            assert_eq!(wrong, []);
        }
    }
}

#[test]
fn an_outage_of_two_and_a_half_seconds_is_no_failure() {
    let mut refuted = Vec::new();
    for seed in seeds(40) {
        let nodes = 2 + seed as usize % 2;
        let mut net = Net::settled(seed, nodes);
        net.isolate(seed as usize / 2 % nodes);
        net.run(2_500);
        net.mend_all();
        net.run(20_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        refuted.extend(net.lines().filter_map(|line| match &line.what {
            What::Notice(Notice::Refuted { evidence, .. }) => Some(evidence.clone()),
            _ => None,
        }));
    }
    assert!(!refuted.is_empty(), "a long suspicion is reported");
    assert!(refuted.iter().all(|it| it.suspected_ms > Some(1000) && it.verdict.is_none()), "{refuted:?}");
    assert!(refuted.iter().any(|it| !it.accusers.is_empty()), "with the nodes that suspected it: {refuted:?}");
}

#[test]
fn a_restart_while_suspected_does_not_count_as_slow() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 2);
        net.kill(1);
        net.run_until("suspected", 10_000, |net| net.sees(0, 1).is_some_and(|state| state == "suspect"));
        net.run(3_000);
        net.start(1);
        net.run_until("back", 20_000, |net| net.all_see_up(2));
        net.run(10_000);
        net.kill(1);
        net.run_until("down", 20_000, |net| !net.events(EventKind::MemberDown).is_empty());
        let waited = net.lines().find_map(|line| match &line.what {
            What::Notice(Notice::Verdict { evidence, .. }) => evidence.suspected_ms,
            _ => None,
        });
        assert!(waited.is_some_and(|ms| (3_500..4_000).contains(&ms)), "{waited:?}");
    }
}

#[test]
fn a_slow_member_of_two_is_detected_soon_after_death() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 2);
        net.set_slow(1, Duration::from_secs(3));
        net.run(300_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        net.kill(1);
        net.run_until("down", 20_000, |net| !net.events(EventKind::MemberDown).is_empty());
    }
}

#[test]
fn a_verdict_is_reported_with_its_evidence() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        net.kill(4);
        net.run_until("suspected", 10_000, |net| net.sees(0, 4).is_some_and(|state| state == "suspect"));
        net.run(100);
        let shown = |net: &Net, slot: usize| {
            let member = net.node(slot).status().members.into_iter().find(|it| it.name == node_name(4).as_str());
            member.unwrap().evidence.unwrap()
        };
        let evidence = shown(&net, 0);
        assert!(evidence.suspected_since.is_some() && evidence.verdict.is_none() && evidence.down_since.is_none());
        assert!((1..=4).contains(&evidence.accusers.len()), "{evidence:?}");
        net.run_until("down", 10_000, |net| net.events(EventKind::MemberDown).len() == 4);
        let mut own = 0;
        for slot in 0..4 {
            let evidence = shown(&net, slot);
            let told = net.lines().find_map(|line| match &line.what {
                What::Notice(Notice::Verdict { member, evidence }) if line.machine == Some(slot) => {
                    Some((member, evidence))
                }
                _ => None,
            });
            assert_eq!(told, Some((&node_name(4), &Box::new(evidence.clone()))));
            let is_own = evidence.verdict.as_deref() == Some("own");
            // A node that takes over another node's verdict may not know all that led to it.
            let accusers = if is_own { 2 } else { 1 };
            assert!(evidence.suspected_ms.unwrap() >= 3_000 && evidence.accusers.len() >= accusers, "{evidence}");
            let others = (0..4).map(|slot| node_name(slot).to_string()).collect::<Vec<_>>();
            assert!(evidence.accusers.iter().all(|it| others.contains(&it.name) && it.asked == 3), "{evidence}");
            own += u32::from(is_own);
        }
        assert!(own >= 1, "at least one node gave the verdict itself");
        net.start(4);
        net.run_until("back", 20_000, |net| net.all_see_up(5));
        assert!(net.node(0).status().members.iter().all(|member| member.evidence.is_none()));
    }
}

#[test]
fn the_fast_profile_is_fast_and_accurate() {
    let start = |seed: u64| {
        let mut net = Net::new(seed);
        for slot in 0..3 {
            let settings = Settings { profile: Profile::Fast, ..net.settings(slot) };
            net.start_as(slot, settings);
        }
        net.run_until("all are joined and up", 30_000, |net| net.all_see_up(3));
        net.run(12_000);
        net.trace.lines.clear();
        net
    };
    for seed in seeds(2) {
        let mut net = start(seed);
        net.network.conditions.loss = 0.05;
        net.run(1_200_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
    }
    let mut times: Vec<_> = seeds(10)
        .into_iter()
        .map(|seed| {
            let mut net = start(seed);
            let pause = net.rng().random_range(0..5_000);
            net.run(pause);
            let killed = net.ms();
            net.kill(seed as usize % 3);
            net.run_until("all know", 10_000, |net| net.events(EventKind::MemberDown).len() == 2);
            (net.ms() - killed, seed)
        })
        .collect();
    times.sort_unstable();
    assert!(times[times.len() / 2].0 <= 2_500, "times and seeds: {times:?}");
}
