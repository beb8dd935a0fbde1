//! The seeds that a test runs with.

/// The number in an environment variable.
pub(crate) fn number(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// The seeds of a test that has `count` of them. A plain `cargo test` runs the first, and `.ci/run` asks for all.
/// The tier `storms` always runs all.
pub(crate) fn seeds(count: u64) -> Vec<u64> {
    seeds_with_variants(count, 1)
}

/// The same for a scenario whose seed also selects one of several `variants`. Each of them always runs.
pub(crate) fn seeds_with_variants(count: u64, variants: u64) -> Vec<u64> {
    let is_first_tier = env!("CARGO_CRATE_NAME") != "storms";
    if !is_first_tier || std::env::var_os("PICORED_ALL_SEEDS").is_some() || number("PICORED_SEEDS").is_some() {
        all_seeds(count)
    } else {
        all_seeds(variants)
    }
}

/// The seed in `PICORED_SEED`, or the first `count`, or the first `PICORED_SEEDS` if those are more.
pub(crate) fn all_seeds(count: u64) -> Vec<u64> {
    match number("PICORED_SEED") {
        Some(seed) => vec![seed],
        None => (1..=number("PICORED_SEEDS").map_or(count, |asked| asked.max(count))).collect(),
    }
}
