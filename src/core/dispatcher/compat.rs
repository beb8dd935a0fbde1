//! Foreign addresses: those in a DNS record that belong to no member. A handler reports them in the text of a
//! successful run.
//!
//! The handler contract has no field for them, but the text of a run names them: `A: 192.0.2.1 (unchanged; kept foreign
//! 198.51.100.9)`. `picored_handler::record` writes these words for every stock handler.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The addresses follow these words, with a space between them, up to the next `;` or `)`.
const WORDS: &str = "kept foreign ";
/// The maximum number of addresses that are read from one text.
pub const MAX_FOREIGN: usize = 16;

/// The foreign addresses that `text` names.
pub fn foreign(text: &str) -> BTreeSet<IpAddr> {
    let lists = text.split(WORDS).skip(1).map(|rest| match rest.find([';', ')']) {
        Some(end) => &rest[..end],
        // The text was cut off here, so the last address may be incomplete.
        None => rest.rsplit_once(' ').map_or("", |(whole, _)| whole),
    });
    lists.flat_map(|list| list.split(' ')).filter_map(|address| address.parse().ok()).take(MAX_FOREIGN).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_addresses_after_the_words_are_foreign() {
        let found = |text: &str| foreign(text).iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ");
        let text = "A: 192.0.2.1 (removed 192.0.2.3; kept foreign 198.51.100.9 203.0.113.7; ttl 300 to 60), AAAA: \
                    2001:db8::1 (unchanged; kept foreign 2001:db8::9)";
        assert_eq!(found(text), "198.51.100.9 203.0.113.7 2001:db8::9");
        assert_eq!(found("A: 192.0.2.1 (unchanged)"), "");
        assert_eq!(found("kept foreign 198.51.100.9 198.51.100.1…"), "198.51.100.9", "cut off");
        assert_eq!(found("kept foreign"), "");
        assert_eq!(found("kept foreign names; all of them)"), "");
        let many = (0..99).map(|last| format!("192.0.2.{last}")).collect::<Vec<_>>().join(" ");
        assert_eq!(foreign(&format!("kept foreign {many})")).len(), MAX_FOREIGN);
    }
}
