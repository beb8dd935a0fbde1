//! The seeds that a test runs with.

/// The seeds of a test: the one to replay, or the first `count`, or more if `PICORED_SEEDS` asks for them.
#[expect(clippy::disallowed_methods, reason = "the one way to replay a seed, and to try more")]
pub(crate) fn seeds(count: u64) -> Vec<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match number("PICORED_SEED") {
        Some(seed) => vec![seed],
        None => (1..=number("PICORED_SEEDS").map_or(count, |asked| asked.max(count))).collect(),
    }
}
