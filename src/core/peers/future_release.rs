//! A node of a later release, for tests with simulated and real clusters. It does all that this release does, and says
//! things that only later releases can read.

use rand::seq::IteratorRandom;

use super::Peers;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::protocol::envelope::VERSION;
use crate::protocol::wire::Later;
use crate::types::time::Instant;

/// A number that no message and no broadcast of this release has.
const FUTURE_KIND: u8 = 200;

impl Peers {
    /// Makes this node one of a later release.
    pub(crate) fn fake_future_release(&mut self, known: &mut Known) {
        known.later = Later::new(b"news of tomorrow");
        self.sealer.speak(VERSION + 1);
        self.out.push(Effect::Announce);
    }

    /// Sends a message and a broadcast that this release does not know.
    pub(super) fn speak_of_tomorrow(&mut self, known: &mut Known, now: Instant) {
        if known.later == Later::default() {
            return;
        }
        let text = [&[FUTURE_KIND][..], &now.since_origin().as_millis().to_be_bytes()].concat();
        known.membership.broadcast_later(now, &text);
        let member = known.membership.active().map(|member| member.address).choose(&mut self.rng);
        member.into_iter().for_each(|to| self.send_bytes(to.into(), &text));
    }
}
