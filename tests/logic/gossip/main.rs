//! Feeds mutated input to everything that parses data from the network: recorded datagrams, and messages that a member
//! with the key changed before it sealed them. Both are sent as datagrams and as frames.
//!
//! Nothing may panic or loop, and one input may allocate little, whatever length it claims. `PICORED_INPUTS` sets the number
//! of inputs (default 200 000), and `PICORED_SEED` changes them. The fuzzer in `tests/fuzz` starts from the same messages.

#![allow(clippy::unwrap_used, reason = "a test's own values")]

mod allocator;
mod generator;
mod messages;
mod pair;
mod properties;

use std::fs;
use std::path::Path;
use std::time::Duration;

use picored_core::node::Input;
use picored_core::protocol::envelope::{MAX_DATAGRAM, MAX_FRAME};
use picored_core::protocol::route::Connection;
use rand::RngExt;
use rand::seq::IndexedRandom;

use self::generator::Generator;
use self::pair::{Pair, address};
use self::properties::{MAX_PAYLOAD, PARSERS, SEPARATOR, check_encoding};

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// An input from the stranger, often with mistakes, as a datagram or a frame.
fn input(generator: &mut Generator, pair: &mut Pair, kinds: &[u8]) -> Input {
    let from = address(*[1, 2, 7].choose(&mut generator.rng).unwrap());
    if generator.rng.random_bool(0.3) {
        let mut data = pair.overheard.choose(&mut generator.rng).cloned().unwrap_or_default();
        generator.mutate(&mut data, 2 * MAX_DATAGRAM);
        return Input::Datagram { from, data };
    }

    // Foca's packets have kinds of their own.
    let kind = if generator.rng.random_bool(0.1) { 0 } else { *kinds.choose(&mut generator.rng).unwrap() };
    let mut payload = generator.message(kind).encode();
    let is_frame = generator.rng.random_bool(0.3);
    generator.mutate(&mut payload, if is_frame { MAX_FRAME - 200 } else { MAX_PAYLOAD });
    check_encoding(&payload);

    let (stranger, mut data) = pair.seal(None, &payload);
    if generator.rng.random_bool(0.1) {
        generator.mutate(&mut data, 2 * MAX_FRAME);
    }
    match is_frame {
        true => Input::Frame { connection: Connection::Accepted(generator.rng.random_range(0..3)), from, data },
        false => Input::Datagram { from: stranger, data },
    }
}

#[test]
fn no_input_panics_or_allocates_too_much() {
    let seed = number("PICORED_SEED").unwrap_or(7);
    let inputs = number("PICORED_INPUTS").unwrap_or(200_000);
    println!("replay: PICORED_SEED={seed} PICORED_INPUTS={inputs} cargo test --test gossip");

    let (mut pair, kinds) = (Pair::new(), messages::kinds());
    let mut generator = Generator::new(seed, &pair);
    for count in 1..=inputs {
        let input = input(&mut generator, &mut pair, &kinds);
        pair.deliver(0, input);
        if count % 100 == 0 {
            pair.live(Duration::from_millis(500));
            generator.gossip.clone_from(&pair.gossip);
        }
    }

    let fates = pair.nodes[0].status().datagrams;
    assert!(fates["accepted"] > inputs / 10 && fates["malformed"] > 0 && fates["forged"] > 0, "{fates:?}");
}

/// `PICORED_CORPUS` names a directory that gets these messages as the fuzzer's seeds.
#[test]
fn the_generator_builds_each_kind() {
    let mut generator = Generator::new(1, &Pair::new());
    for kind in messages::kinds() {
        let mut seed = Vec::new();
        for flags in 0..8 {
            let payload = generator.message(kind).encode();
            assert!(payload[0] == kind && check_encoding(&payload), "kind {kind}");
            seed.extend([&[flags], &payload[..], &SEPARATOR].concat());
        }

        if let Some(corpus) = std::env::var_os("PICORED_CORPUS") {
            fs::write(Path::new(&corpus).join(format!("nodes/kind-{kind}")), seed).unwrap();
            fs::write(Path::new(&corpus).join(format!("encoding/kind-{kind}")), generator.message(kind).encode())
                .unwrap();
        }
    }
}

#[test]
fn the_attacker_passes_for_a_member() {
    let mut pair = Pair::new();
    let accepted = pair.nodes[0].status().datagrams["accepted"];

    let (from, data) = pair.seal(Some(1), &Generator::new(1, &pair).message(32).encode());
    pair.deliver(0, Input::Datagram { from, data });
    assert_eq!(pair.nodes[0].status().datagrams["accepted"], accepted + 1);
}

#[test]
fn the_fuzzers_findings_stay_fixed() {
    for (name, check) in PARSERS {
        for entry in fs::read_dir(format!("{}/../fuzz/inputs/gossip/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
            let path = entry.unwrap().path();
            println!("{}", path.display());
            check(&fs::read(path).unwrap());
        }
    }
}
