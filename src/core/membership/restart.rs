//! Suspicions that outlast a restart of this node. Otherwise each restart would give a dead member its whole time again.

use super::Membership;
use super::suspicion::Suspicion;
use crate::protocol::restart::Silence;
use crate::types::time::Instant;

impl Membership {
    /// The members that have been silent since their suspicion began. Nothing before `awake_since` counts. Slow members
    /// are left out, as the next life does not know that they need more time.
    pub fn silences(&self, now: Instant, awake_since: Instant) -> Vec<Silence> {
        let suspected = self.suspects().filter_map(|(member, _)| self.suspicions.get(&member.name));
        let down = self.verdicts.values().filter_map(|verdict| verdict.suspicion.as_ref());
        let is_slow =
            |held: &Suspicion| self.refutes_within(&held.identity.name, held.since) > self.timing.probe_period;
        let silent = suspected.chain(down).filter(|held| !self.is_cut_off && held.heard.is_none() && !is_slow(held));
        silent.map(|held| held.silence(now, awake_since)).collect()
    }

    /// Goes on with the suspicions from before the restart that other members still hold. Makes up for the probes that the
    /// restart has cost.
    pub fn resume(&mut self, now: Instant, silences: &[Silence]) {
        self.look_at_suspects(now);
        for silence in silences {
            self.suspicions.recall(now, silence);
            if let Some(verdict) =
                self.verdicts.get_mut(&silence.member.name).filter(|it| it.identity == silence.member)
            {
                verdict.suspicion = Some(Suspicion::recalled(now, silence));
            }
        }
        self.probe_quickly(now);
    }
}
