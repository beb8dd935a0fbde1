//! What the check of an application knows about its server's certificate.

use std::time::Duration;

use super::time::Wall;

/// No certificate is reported earlier than this before its expiry.
const MAX_WARNING: Duration = Duration::from_secs(14 * 24 * 3600);

/// The state of the certificate that a check sees. A renewal in time does not change it, so it causes no gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Certificate {
    /// It does not expire soon, or the check sees none.
    #[default]
    Fine,
    /// The check has had no response since the node started or the check changed, so an earlier warning may still apply.
    Unchecked,
    /// It expires soon, or has expired since the check saw it valid.
    Expiring {
        /// The name or address that the check has asked for.
        host: String,
        /// When it expires.
        until: Wall,
    },
}

impl Certificate {
    /// The host and the end to warn of. An expired certificate needs no warning while it fails the check, which reports it.
    pub(crate) fn warning(&self, is_check_failing: bool, now: Wall) -> Option<(&String, Wall)> {
        let Self::Expiring { host, until } = self else { return None };
        (*until > now || !is_check_failing).then_some((host, *until))
    }
}

/// Whether the renewal of a certificate that is valid `from` one time `until` another is overdue. ACME clients renew
/// with a third of the lifetime left, so a quarter leaves them time to retry.
pub fn expires_soon(from: Wall, until: Wall, now: Wall) -> bool {
    until.since(now) < MAX_WARNING.min(until.since(from) / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_starts_at_a_quarter_of_the_lifetime_and_at_most_14_days_ahead() {
        let hours = |count: u64| Duration::from_secs(count * 3600);
        let until = Wall(1_800_000_000_000);
        for (lifetime, warning) in [(12, 3), (6 * 24, 36), (45 * 24, 270), (90 * 24, 14 * 24), (398 * 24, 14 * 24)] {
            let (from, start) = (until.before(hours(lifetime)), until.before(hours(warning)));
            let verdicts = [from, start, start.after(Duration::from_secs(1))].map(|now| expires_soon(from, until, now));
            assert_eq!(verdicts, [false, false, true], "{lifetime} h");
        }
    }
}
