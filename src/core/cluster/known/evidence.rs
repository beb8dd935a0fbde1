//! Why a member is suspected or down, for people: what membership keeps, with wall clock times.

use super::Known;
use crate::membership::{Accuser, Suspicion};
use crate::types::name::NodeName;
use crate::types::status::{AccuserStatus, Evidence};
use crate::types::time::{Instant, Now, Wall};

/// The wall clock time of `at`.
fn rfc3339(now: Now, at: Instant) -> String {
    let ms = |at: Instant| u64::try_from(at.since_origin().as_millis()).unwrap_or(u64::MAX);
    Wall(now.wall.0.saturating_sub(ms(now.at).saturating_sub(ms(at)))).rfc3339()
}

impl Known {
    /// Why a member is suspected or down. `None` if it is neither.
    pub(crate) fn evidence(&self, now: Now, name: &NodeName) -> Option<Evidence> {
        if let Some(verdict) = self.membership.verdict(name) {
            let said = if verdict.is_own { "own" } else { "heard" };
            let waited = verdict.suspicion.as_ref().map(|held| verdict.since.since(held.since).as_millis());
            return Some(Evidence {
                down_since: Some(rfc3339(now, verdict.since)),
                suspected_ms: waited.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
                verdict: Some(said.into()),
                ..verdict.suspicion.as_ref().map_or_else(Evidence::default, |held| self.suspected(now, held))
            });
        }
        self.membership.suspicion(name).map(|held| self.suspected(now, held))
    }

    /// The cause and the length of a suspicion that was refuted.
    pub(crate) fn refuted(&self, now: Now, held: &Suspicion) -> Evidence {
        let ms = now.at.since(held.since).as_millis();
        Evidence { suspected_ms: u64::try_from(ms).ok(), ..self.suspected(now, held) }
    }

    fn suspected(&self, now: Now, held: &Suspicion) -> Evidence {
        let accuser = |Accuser { name, since, probe }: &Accuser| AccuserStatus {
            name: name.to_string(),
            since: rfc3339(now, *since),
            probe: if probe.asked == 0 { "direct" } else { "indirect" }.into(),
            asked: probe.asked,
        };
        Evidence {
            suspected_since: Some(rfc3339(now, held.since)),
            accusers: self.membership.accusers(held).iter().map(accuser).collect(),
            ..Evidence::default()
        }
    }
}
