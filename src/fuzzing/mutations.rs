//! Seeded mutations of a sample, for the tests of parsers. `PICORED_SEEDS` raises the number of seeds.

use rand::prelude::*;

const MIN_SEEDS: u64 = 4;

/// Mutations of `sample`, each with its seed. Some have one of `pieces` inserted, which should mean something to the parser.
pub(crate) fn mutations(sample: &[u8], pieces: &[&str], per_seed: usize) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let seeds = std::env::var("PICORED_SEEDS").ok().and_then(|text| text.parse().ok()).unwrap_or(0).max(MIN_SEEDS);
    (1..=seeds).flat_map(move |seed| {
        let mut rng = StdRng::seed_from_u64(seed);
        (0..per_seed).map(move |_| (seed, mutate(sample.to_vec(), pieces, &mut rng)))
    })
}

fn mutate(mut data: Vec<u8>, pieces: &[&str], rng: &mut StdRng) -> Vec<u8> {
    for _ in 0..rng.random_range(0..4) {
        let at = rng.random_range(0..=data.len());
        let end = rng.random_range(at..=data.len());
        match rng.random_range(0..5) {
            0 if at < data.len() => data[at] ^= 1 << rng.random_range(0..8),
            1 => drop(data.drain(at..end)),
            2 => data = [&data[..end], &data[at..]].concat(),
            _ => drop(data.splice(at..at, pieces.choose(rng).unwrap().bytes())),
        }
    }
    data
}
