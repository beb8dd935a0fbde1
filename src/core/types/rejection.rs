//! A text that made the reload of its service fail, and which later texts repeat that change.
//!
//! A second try would prove nothing, because many reload commands succeed once the service is dead. It could also stop
//! a service that somebody has just started again. So `picored apply` stores the text beside the managed file, and refuses
//! it. Only a recovery run (`dispatcher::single::recovery`) is exempt.

use std::collections::BTreeSet;

/// Numbers with this many digits count as equal: a serial number or a time is new in each try.
const MIN_SERIAL_LEN: usize = 10;

/// A failed reload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The error of the reload.
    pub reason: String,
    /// The text that was not loaded.
    pub text: String,
}

impl Rejection {
    /// The reason on one line, then the text.
    pub fn encode(&self) -> Vec<u8> {
        format!("{}\n{}", self.reason.replace('\n', " "), self.text).into_bytes()
    }

    /// Reads what [`Self::encode`] has written.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let content = String::from_utf8_lossy(bytes);
        content.split_once('\n').map(|(reason, text)| Self { reason: reason.to_owned(), text: text.to_owned() })
    }

    /// Whether going from the `accepted` text to `new` repeats the change that failed: `new` has all lines that the
    /// rejected text added. A change that only removes lines is tried again.
    pub fn is_repeated(&self, accepted: &str, new: &str) -> bool {
        let masked = [self.text.as_str(), accepted, new].map(without_serials);
        let [rejected_lines, accepted_lines, new_lines] =
            masked.each_ref().map(|text| text.lines().collect::<BTreeSet<_>>());
        let added = &rejected_lines - &accepted_lines;
        if rejected_lines == accepted_lines {
            // Only long numbers or the order of the lines have changed.
            new == self.text && new != accepted
        } else {
            !added.is_empty() && added.is_subset(&new_lines)
        }
    }

    /// The rejection after a recovery run has replaced the `accepted` text by `new`. It still holds back the lines that
    /// neither of them has.
    pub fn after_recovery(self, accepted: &str, new: &str) -> Option<Self> {
        let loaded: BTreeSet<_> = accepted.lines().chain(new.lines()).map(without_serials).collect();
        let held: Vec<_> = self.text.lines().filter(|line| !loaded.contains(&without_serials(line))).collect();
        let text = new.lines().chain(held.iter().copied()).flat_map(|line| [line, "\n"]).collect();
        (!held.is_empty()).then_some(Self { reason: self.reason, text })
    }
}

fn without_serials(text: &str) -> String {
    let runs = text.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit());
    let masked =
        runs.flat_map(|run| if run.len() >= MIN_SERIAL_LEN && run[0].is_ascii_digit() { &b"0"[..] } else { run });
    String::from_utf8_lossy(&masked.copied().collect::<Vec<_>>()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_recognized_among_other_changes() {
        for (accepted, rejected, new, expected) in [
            ("a", "a,bad", "a,bad", true),
            ("a", "a,bad", "bad,c", true),
            ("a", "a,bad", "a,good", false),
            ("a", "a,b,bad", "a,b", false),
            ("a,bad", "a,bad", "a,bad", false),
            ("a,b", "a", "a", false),
            ("a,b", "a", "a,c", false),
            ("soa 1700000000,a", "soa 1700000005,bad", "soa 1700000009,bad", true),
            ("soa 1700000000,a,b", "soa 1700000005,a", "soa 1700000009,a", false),
            ("max 1700000000", "max 9900000000", "max 9900000000", true),
            ("max 1700000000", "max 9900000000", "max 1800000000", false),
            ("weight 1", "weight 999", "weight 2", false),
        ] {
            let [accepted, text, new] = [accepted, rejected, new].map(|text| text.replace(',', "\n"));
            let rejection = Rejection { reason: String::new(), text };
            assert_eq!(rejection.is_repeated(&accepted, &new), expected, "{accepted:?}, {rejected:?}, {new:?}");
        }
    }
}
