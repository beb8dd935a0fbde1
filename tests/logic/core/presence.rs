//! Checks that the rules of the core ask `Presence`, instead of working it out from the fields of a node state.

use crate::layers::core_modules;

const RAW_WORDS: [&str; 3] = ["MemberState::Left", "Departure::", "keeps_vote"];

/// The modules that define, encode or announce a departure.
const ALLOWED: [&str; 7] =
    ["cluster::presence", "protocol::", "types::", "config::", "local::leave", "local::forget", "local::own_state"];

#[test]
fn only_presence_interprets_a_departure() {
    for (path, text) in core_modules() {
        if ALLOWED.iter().any(|module| path.starts_with(module)) {
            continue;
        }

        for word in RAW_WORDS {
            assert!(!text.contains(word), "{path} uses `{word}`: ask `cluster::presence::Presence` instead");
        }
    }
}
