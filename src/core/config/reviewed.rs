//! What a component said about its role when an operator signed its section.
//!
//! A description can depend on the clock or on chance, so the nodes follow the order instead of asking again. The record is
//! a comment in the first line of the section, because earlier releases refuse an order with an unknown field or key.

use serde::{Deserialize, Serialize};

const PREFIX: &str = "# reviewed attributes: ";

/// The attributes of a description that give a right without a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reviewed {
    /// Whether it has `writes`, which can make it a publisher.
    pub writes: bool,
    /// Whether it has `incidents`, which makes it a notifier.
    pub incidents: bool,
}

impl Reviewed {
    /// Reads the first line of a section. `None` if that is no record, as in the orders of earlier releases.
    pub(super) fn of_section(section: &str) -> Option<Self> {
        let names = section.lines().next()?.strip_prefix(PREFIX)?;
        let has = |name| names.split(", ").any(|it| it == name);
        Some(Self { writes: has("writes"), incidents: has("incidents") })
    }

    pub(super) fn to_line(self) -> String {
        let names = match (self.writes, self.incidents) {
            (true, true) => "writes, incidents",
            (true, false) => "writes",
            (false, true) => "incidents",
            (false, false) => "none",
        };
        format!("{PREFIX}{names}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Handler;

    #[test]
    fn record_is_only_a_comment_and_survives_a_rewrite() {
        let text = "[[handler]]\nname = 'a'\nsource = 'builtin:a'\n# reviewed attributes: writes";
        let earlier = Handler::parse_section(text).unwrap();
        assert_eq!(earlier.derived.reviewed, None);
        for (writes, incidents) in [(false, false), (false, true), (true, false), (true, true)] {
            let reviewed = Some(Reviewed { writes, incidents });
            let text = earlier.clone().with_reviewed(reviewed).to_section();
            assert_eq!(Handler::parse_section(&text).unwrap().derived.reviewed, reviewed);
            let (first, rest) = text.split_once('\n').unwrap();
            assert!(first.starts_with('#') && rest == earlier.to_section(), "{text}");
        }
    }
}
