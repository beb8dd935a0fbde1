//! A provider that refuses a stock DNS handler for a while only delays the write.

use std::time::Duration;

use picored_core::config::Source;
use picored_core::types::event::RunEnd;
use rand::RngExt;

use crate::net::{Net, names, seeds_with_variants, wanted};

/// A site whose first server is dead, right after the provider has refused to remove it.
fn refused(seed: u64, handler: &str, count: usize) -> Net {
    let mut net = Net::new(seed);
    net.configure(|it| {
        it.handlers[0].source = Source::Builtin(handler.into());
        it.handlers[0].reconcile_every = Duration::from_secs(7200);
    });
    net.set_witness(count == 2);
    net.settle(count);
    net.run(100_000);

    net.run_ends = (0..count).map(|machine| (machine, RunEnd::Permanent("status 403".into()))).collect();
    net.kill(0);
    net.trace.lines.clear();
    net.run_until("the removal is refused", 60_000, |net| {
        net.runs().iter().any(|(.., run)| wanted(run) == names(1..count))
    });
    net.run(1000);
    assert_eq!(net.record(), names(0..count));
    net
}

#[test]
fn refusal_delays_the_write_by_at_most_its_own_length() {
    for seed in seeds_with_variants(8, 4) {
        let count = 2 + (seed % 2) as usize;
        let mut net = refused(seed, "dns-cloudflare", count);
        let length = if seed % 4 < 2 { 0 } else { net.rng().random_range(1000..200_000) };
        net.run(length);

        net.run_ends.clear();
        net.run_until("the dead server is out", length + 9000, |net| net.record() == names(1..count));
    }
}

#[test]
fn lasting_refusal_costs_few_runs_and_other_handlers_get_none() {
    for (handler, expected) in [("dns-desec", 3..=6), ("ok", 0..=0)] {
        let mut net = refused(1, handler, 2);
        net.run(100_000);

        net.trace.lines.clear();
        net.run(3_600_000);
        assert!(expected.contains(&net.runs().len()), "{handler}: {}", net.runs().len());
    }
}

#[test]
fn try_after_a_refusal_obeys_retry_after() {
    let mut net = refused(1, "dns-cloudflare", 2);
    net.run_ends.insert(1, RunEnd::RetryAfter(Duration::from_secs(600), "status 429".into()));
    net.trace.lines.clear();
    net.run(590_000);
    assert_eq!(net.runs().len(), 1);

    net.run_ends.clear();
    net.run_until("the dead server is out", 20_000, |net| net.record() == names([1]));
}

#[test]
fn servers_that_are_all_refused_slow_down_and_one_that_may_write_still_takes_a_new_event() {
    for seed in seeds_with_variants(4, 2) {
        for handler in ["dns-desec", "ok"] {
            let count = 3 + (seed % 2) as usize;
            let mut net = refused(seed, handler, count);
            net.run(100_000);

            net.trace.lines.clear();
            let length = net.rng().random_range(1_200_000..2_400_000);
            net.run(length);
            // The pause doubles four or five times.
            let runs = net.runs().len();
            assert!(runs <= 5 * (count - 1), "seed {seed}, {handler}: {runs} runs");

            let repaired = net.rng().random_range(1..count);
            net.run_ends.remove(&repaired);
            net.maintain(1, true, None).unwrap();
            net.trace.lines.clear();
            net.run_until("the new set is tried", 5000, |net| !net.runs().is_empty());
            net.run_until("it is written", 70_000, |net| net.record() == names(2..count));
        }
    }
}

#[test]
fn new_token_ends_the_pause() {
    let mut net = refused(1, "dns-desec", 3);
    net.handlers.tokens = [(1, 1), (2, 1)].into();
    net.run(1_500_000);

    net.run_ends.clear();
    net.handlers.tokens = [(1, 2), (2, 2)].into();
    net.run_until("the dead server is out", 70_000, |net| net.record() == names(1..3));
}
