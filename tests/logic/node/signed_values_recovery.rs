//! Signed values after a wrong clock or a stolen key: the operator can write again, and replays still change nothing.

use std::time::Duration;

use picored_core::node::ValueError;
use picored_core::protocol::values::ValueSignature;
use picored_core::types::name::ValueKey;

use crate::net::{Net, seeds};
use crate::signed_values::{Operator, STRICT, configure};
use crate::single_scope::{settled, with_file_handler};
use crate::values::{deployed, results};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const DEMAND: &str = "signed_values = [\"release\"]";

/// A text for `release`, and its signature.
struct Signed(&'static str, ValueSignature);

fn release() -> ValueKey {
    "release".parse().unwrap()
}

fn sign_at(operator: &Operator, text: &'static str, counter: u64) -> Signed {
    Signed(text, operator.sign("shop", "release", Some(text), counter))
}

fn sign(net: &Net, operator: &Operator, text: &'static str) -> Signed {
    sign_at(operator, text, net.now().wall.0)
}

fn next_year(net: &Net) -> u64 {
    net.now().wall.after(YEAR).0
}

/// Lists these keys on the first node, and on the one that demands signatures.
fn trust(net: &mut Net, operators: &[&Operator]) {
    configure(net, 0, operators, "");
    configure(net, STRICT, operators, DEMAND);
}

/// Writes as `picored set --sign` does.
fn submit(net: &mut Net, slot: usize, Signed(text, signature): &Signed) -> Result<(), ValueError> {
    let result =
        net.with_node(slot, |node, now| node.write_signed_value(now, &release(), text.parse().ok(), Some(signature)));
    net.run(5000);
    result.map(drop)
}

/// Writes without any check, as a faulty member does, or a thief who also has the cluster's key.
fn inject(net: &mut Net, Signed(text, signature): &Signed) {
    let key = ValueSignature::key(&release());
    net.with_node(1, |node, _| {
        node.overwrite_value(&key, &signature.to_string());
        node.overwrite_value(&release(), text);
    });
    let has_arrived = |net: &Net| net.disk(STRICT).values.entries == net.disk(1).values.entries;
    net.run_until("the write has arrived", 60_000, |net| !net.is_running(STRICT) || has_arrived(net));
    net.run(5000);
}

fn restart(net: &mut Net, operators: &[&Operator]) {
    net.kill(STRICT);
    net.start_with(STRICT, with_file_handler);
    configure(net, STRICT, operators, DEMAND);
    net.run(30_000);
}

/// The values that the demanding node's handler has seen, without the repetitions that restarts cause.
fn history(net: &Net) -> Vec<&str> {
    let mut texts = deployed(net, STRICT);
    texts.dedup();
    texts
}

/// A cluster that trusts one key, which has signed `v1`.
fn cluster(seed: u64) -> (Net, Operator) {
    let (mut net, operator) = (settled(seed, 3), Operator::new(1));
    trust(&mut net, &[&operator]);
    let first = sign(&net, &operator, "v1");
    submit(&mut net, 0, &first).unwrap();
    (net, operator)
}

#[test]
fn signature_from_the_future_is_refused_where_it_enters() {
    for seed in seeds(1) {
        let (mut net, operator) = cluster(seed);
        let future = sign_at(&operator, "future", next_year(&net));
        for slot in [0, STRICT] {
            assert!(matches!(submit(&mut net, slot, &future), Err(ValueError::FutureSignature { .. })));
        }
        let skewed = sign_at(&operator, "v2", net.now().wall.0 + 60_000);
        submit(&mut net, 0, &skewed).unwrap();
        assert_eq!(history(&net), ["v1", "v2"]);
    }
}

#[test]
fn node_whose_clock_is_behind_follows_and_admits_signed_values() {
    for seed in seeds(1) {
        let (mut net, operator) = cluster(seed);
        net.set_clock_back(STRICT, Duration::from_secs(3600));
        let second = sign(&net, &operator, "v2");
        submit(&mut net, 0, &second).unwrap();
        // Until then, a new signature is close enough to the last one.
        net.run(300_000);
        let third = sign(&net, &operator, "v3");
        let Err(ValueError::FutureSignature { next, .. }) = submit(&mut net, STRICT, &third) else { panic!("refused") };
        submit(&mut net, STRICT, &sign_at(&operator, "v3", next)).unwrap();
        assert_eq!(history(&net), ["v1", "v2", "v3"]);
    }
}

#[test]
fn same_key_passes_its_signature_from_the_future_with_the_advised_number() {
    for seed in seeds(1) {
        let (mut net, operator) = cluster(seed);
        let counter = next_year(&net);
        let (future, next) = (sign_at(&operator, "future", counter), sign(&net, &operator, "v3"));
        inject(&mut net, &future);
        for slot in [0, STRICT] {
            assert_eq!(submit(&mut net, slot, &next), Err(ValueError::OldSignature(release(), counter)));
        }
        // An older release lets the write in.
        inject(&mut net, &next);
        assert!(results(&mut net)[STRICT].text.contains(&format!("--sequence {}", counter + 1)));
        submit(&mut net, STRICT, &sign_at(&operator, "v3", counter + 1)).unwrap();
        inject(&mut net, &future);
        assert_eq!(history(&net), ["v1", "future", "v3"]);
    }
}

#[test]
fn removed_key_blocks_nothing_and_its_signatures_stay_void_when_it_returns() {
    for seed in seeds(2) {
        let ((mut net, old), new) = (cluster(seed), Operator::new(2));
        let stolen = [sign_at(&old, "stolen1", u64::MAX - 1), sign_at(&old, "stolen2", u64::MAX)];
        stolen.iter().for_each(|signed| inject(&mut net, signed));
        trust(&mut net, &[&old, &new]);
        let early = sign(&net, &new, "early");
        assert_eq!(submit(&mut net, STRICT, &early), Err(ValueError::OldSignature(release(), u64::MAX)));

        trust(&mut net, &[&new]);
        restart(&mut net, &[&new]);
        assert_eq!(history(&net), ["v1", "stolen1", "stolen2"], "handlers keep the value until the next write");
        let second = sign(&net, &new, "v2");
        submit(&mut net, 0, &second).unwrap();

        trust(&mut net, &[&old, &new]);
        restart(&mut net, &[&old, &new]);
        [&early].into_iter().chain(&stolen).for_each(|signed| inject(&mut net, signed));
        let third = sign(&net, &new, "v3");
        submit(&mut net, STRICT, &third).unwrap();
        inject(&mut net, &second);
        assert_eq!(history(&net), ["v1", "stolen1", "stolen2", "v2", "v3"]);
    }
}

#[test]
fn removing_a_key_does_not_revive_an_older_signature_that_the_node_has_missed() {
    for (seed, error) in seeds(1).into_iter().flat_map(|seed| [(seed, Duration::ZERO), (seed, YEAR)]) {
        let ((mut net, old), other) = (cluster(seed), Operator::new(2));
        trust(&mut net, &[&old, &other]);
        net.kill(STRICT);
        let missed = sign(&net, &other, "missed");
        submit(&mut net, 0, &missed).unwrap();
        let latest = sign_at(&old, "v2", net.now().wall.after(error).0);
        inject(&mut net, &latest);
        net.start_with(STRICT, with_file_handler);
        configure(&mut net, STRICT, &[&old, &other], DEMAND);
        net.run(30_000);
        trust(&mut net, &[&other]);
        inject(&mut net, &missed);
        assert_eq!(history(&net), ["v1", "v2"]);
    }
}

#[test]
fn cut_off_node_accepts_the_new_key_when_its_config_lists_it() {
    for seed in seeds(2) {
        let ((mut net, old), new) = (cluster(seed), Operator::new(2));
        inject(&mut net, &sign_at(&old, "stolen", u64::MAX));
        net.isolate(STRICT);
        configure(&mut net, 0, &[&new], "");
        let second = sign(&net, &new, "v2");
        submit(&mut net, 0, &second).unwrap();
        net.run(30_000);
        net.mend_all();
        net.run(60_000);
        assert_eq!(history(&net), ["v1", "stolen"]);
        restart(&mut net, &[&new]);
        assert_eq!(history(&net), ["v1", "stolen", "v2"]);
    }
}

#[test]
fn new_key_counts_once_the_clock_that_accepted_the_old_signature_is_corrected() {
    for seed in seeds(1) {
        let ((mut net, old), new) = (cluster(seed), Operator::new(2));
        let future = sign_at(&old, "future", next_year(&net));
        net.set_clock_forward(STRICT, YEAR);
        submit(&mut net, STRICT, &future).unwrap();
        trust(&mut net, &[&new]);
        let second = sign(&net, &new, "v2");
        submit(&mut net, 0, &second).unwrap();
        net.set_clock_back(STRICT, YEAR);
        net.run(60_000);
        assert_eq!(history(&net), ["v1", "future", "v2"]);
    }
}

#[test]
fn new_cluster_id_ends_the_old_signatures_also_when_it_is_taken_back() {
    for seed in seeds(1) {
        let (mut net, operator) = cluster(seed);
        let future = sign_at(&operator, "future", next_year(&net));
        inject(&mut net, &future);
        configure(&mut net, STRICT, &[&operator], &format!("{DEMAND}\ncluster_id = \"two\""));
        let second = Signed("v2", operator.sign("shop/two", "release", Some("v2"), net.now().wall.0));
        submit(&mut net, STRICT, &second).unwrap();
        trust(&mut net, &[&operator]);
        inject(&mut net, &future);
        assert_eq!(history(&net), ["v1", "future", "v2"]);
    }
}

/// Restarts the demanding node with its values as 0.3.0 stores them, and with this `[operator]`.
fn upgrade(net: &mut Net, operator: &Operator, more: &str) {
    let mut file = serde_json::to_value(&net.disk(STRICT).values).unwrap();
    file["accepted"]["release"].as_object_mut().unwrap().remove("signers").unwrap();
    net.kill(STRICT);
    net.disk_mut(STRICT).values = serde_json::from_value(file).unwrap();
    net.start_with(STRICT, with_file_handler);
    configure(net, STRICT, &[operator], &format!("{DEMAND}\n{more}"));
    net.run(30_000);
}

#[test]
fn signature_that_an_older_release_accepted_binds_until_its_key_is_replaced() {
    for (seed, is_overwritten) in seeds(1).into_iter().flat_map(|seed| [(seed, false), (seed, true)]) {
        let ((mut net, old), new) = (cluster(seed), Operator::new(2));
        let counter = next_year(&net);
        let (older, future) = (sign_at(&old, "older", counter - 1), sign_at(&old, "future", counter));
        inject(&mut net, &future);
        if is_overwritten {
            inject(&mut net, &older);
        }
        upgrade(&mut net, &old, "");
        inject(&mut net, &older);
        trust(&mut net, &[&new]);
        let second = sign(&net, &new, "v2");
        submit(&mut net, 0, &second).unwrap();
        trust(&mut net, &[&old, &new]);
        inject(&mut net, &future);
        assert_eq!(history(&net), ["v1", "future", "v2"]);
    }
}

#[test]
fn key_or_cluster_id_that_was_replaced_before_the_upgrade_blocks_nothing() {
    for (seed, is_key_replaced) in seeds(1).into_iter().flat_map(|seed| [(seed, false), (seed, true)]) {
        let ((mut net, old), new) = (cluster(seed), Operator::new(2));
        inject(&mut net, &sign_at(&old, "stolen", u64::MAX));
        let (operator, label, more) =
            if is_key_replaced { (&new, "shop", "") } else { (&old, "shop/two", "cluster_id = \"two\"") };
        upgrade(&mut net, operator, more);
        let second = Signed("v2", operator.sign(label, "release", Some("v2"), net.now().wall.0));
        submit(&mut net, STRICT, &second).unwrap();
        assert_eq!(history(&net), ["v1", "stolen", "v2"]);
    }
}
