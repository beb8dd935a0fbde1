//! How a node that was cut off comes back: it forgets what it believed of the others while it was alone, before that
//! spreads.
//!
//! Down is final in SWIM. A node whose cable was unplugged holds the others for dead, and other nodes would believe it.
//! So when it hears from one of them again, it starts over with a new instance of foca. That one knows the active
//! members and has a new identity, because the others hold the old one for dead. Members that stay silent are
//! remembered as down, but not reported.

use foca::{AccumulatingRuntime, Foca, Identity as _, Member, PostcardCodec, State};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::Membership;
use crate::protocol::broadcast::Broadcasts;
use crate::protocol::identity::Identity;
use crate::types::ablation::Safeguard;
use crate::types::dirty::Dirty;
use crate::types::time::{Instant, TimerQueue};

impl Membership {
    /// Sets whether this node holds most others for dead, so that it may itself be the one that is wrong.
    pub fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
    }

    /// Starts over if the cluster took this node for dead while this node held most others for dead. Foca already has a
    /// new identity then, but would spread its old verdicts under it. None of these packets are sent.
    pub(super) fn start_over_if_needed(&mut self, now: Instant, sent_before: usize) {
        if std::mem::take(&mut self.must_start_over) && self.safeguards.has(Safeguard::StartingOver) {
            self.sends.truncate(sent_before);
            self.start_over(now);
        }
    }

    /// Forgets this node's verdicts and takes a new identity. Waiting broadcasts are lost too, so the caller must
    /// announce this node's own state again.
    pub fn start_over(&mut self, now: Instant) {
        let renewed = self.identity().renew().filter(|_| self.safeguards.has(Safeguard::StartingOver));
        if let Some(identity) = renewed {
            self.start_over_as(now, identity);
        }
    }

    /// Starts over with this generation, because the others know a later one than this node's, or soon may.
    pub fn start_over_with(&mut self, now: Instant, generation: u64) {
        self.sends.clear();
        self.start_over_as(now, Identity { generation, ..self.identity().clone() });
    }

    /// Takes a new generation at another address.
    pub fn move_to(&mut self, now: Instant, address: std::net::SocketAddr) {
        if let Some(renewed) = self.identity().renew() {
            self.sends.clear();
            self.start_over_as(now, Identity { address, ..renewed });
        }
    }

    /// The latest identity of this node that others know, if it is later than its own.
    pub fn later_self(&self) -> Option<&Identity> {
        let own = self.identity();
        let known = self.foca.iter_membership_state().map(Member::id).filter(|other| other.name == own.name);
        known.max_by_key(|other| other.generation).filter(|other| other.generation > own.generation)
    }

    fn start_over_as(&mut self, now: Instant, identity: Identity) {
        let own = identity.name.clone();
        let rng = StdRng::from_rng(&mut self.rng);
        let (broadcasts, news) = Broadcasts::new(own.clone());
        let config = self.foca_config(self.sized_for);
        let foca = Foca::with_custom_broadcast(identity, config, rng, PostcardCodec, broadcasts);
        let before = std::mem::replace(&mut self.foca, foca);
        (self.runtime, self.timers, self.news) = (AccumulatingRuntime::new(), TimerQueue::default(), news);
        (self.round, self.probe, self.under_way, self.failed) = (None, None, None, None);
        self.suspicions.forget();
        self.incarnation = 0;
        let is_down = |member: &&Member<Identity>| member.state() == State::Down && member.id().name != own;
        self.unsure.extend(before.iter_membership_state().filter(is_down).map(|member| member.id().clone()));
        let _ = self.foca.apply_many(before.iter_members().cloned(), false, &mut self.runtime);
        // Nodes that were cut off together with this one must not hear first that its old identity is dead.
        let _ = self.foca.gossip(&mut self.runtime);
        (self.changes.members, self.changes.rejoined) = (Dirty::All, true);
        self.collect(now);
        // These members were known all the time.
        self.changes.returned.clear();
        self.look_at_suspects(now);
    }

    /// The members that this node took for dead while it was cut off, and has heard nothing of since.
    pub(super) fn unsure(&self) -> impl Iterator<Item = &Identity> {
        let is_known = |identity: &Identity| self.foca.iter_membership_state().any(|it| it.id().name == identity.name);
        self.unsure.iter().filter(move |identity| !is_known(identity))
    }

    /// Stops waiting: members that nothing was heard of are down.
    pub fn give_up_on_silent(&mut self, now: Instant) {
        if !self.unsure.is_empty() {
            self.changes.members = Dirty::All;
        }
        let down: Vec<_> = self.unsure().cloned().map(|identity| Member::new(identity, 0, State::Down)).collect();
        self.unsure.clear();
        // Also if there are none: under a new identity foca probes nobody until it is told something.
        let _ = self.foca.apply_many(down.into_iter(), false, &mut self.runtime);
        self.collect(now);
    }
}
