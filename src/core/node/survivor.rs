//! Connects the owners while one of two servers is missing, and the other one may act alone. The site of a missing
//! member is also asked in a larger cluster, while no member is healthy.

use super::Node;
use crate::boundary::effect::Effect;
use crate::cluster::presence::Presence;
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::status::ProblemStatus;
use crate::types::time::Now;

impl Node {
    /// Whether the cluster has two servers, and the config lets this one act without the other.
    fn may_become_survivor(&self) -> bool {
        self.known.may_act_alone() && self.election.known_size(&self.known) == 2
    }

    /// The other one of two servers, if it was stopped and has handed its vote over.
    pub(super) fn stopped_peer(&self) -> Option<&NodeName> {
        self.known.find_stopped_peer().filter(|_| self.election.known_size(&self.known) == 1)
    }

    /// What a split would cost two such servers.
    pub(super) fn split_risks(&self) -> Vec<ProblemStatus> {
        match self.may_become_survivor() {
            true => [self.publisher.split_risks(&self.known), self.visits.split_risks(&self.known)].concat(),
            false => Vec::new(),
        }
    }

    fn absent_member(&self) -> Option<&NodeName> {
        if !(self.may_become_survivor() && self.election.is_one_of_two(&self.known)) {
            return None;
        }

        for (name, member) in self.known.view.members() {
            if member.presence.is_suspect() || member.presence == Presence::Dead {
                return Some(name);
            }
        }
        self.unseen().pop_first()
    }

    fn visit_missing(&mut self, now: Now) {
        let names = || self.dispatcher.records.published_names(&self.known);
        let sites = self.visits.ask_missing(&self.known, now.at, self.publisher.away(), names);
        for effect in self.visits.out.take() {
            self.carry_out(now, effect);
        }

        if sites != self.known.away_sites {
            self.known.away_sites = sites;
            self.publisher.look_again();
            self.carry_out(now, Effect::Announce);
        }
    }

    /// Asks for the sites of the missing member, and acts on a change of their answers.
    pub(super) fn watch_absent(&mut self, now: Now) {
        let absent = self.absent_member().cloned();
        let stopped = self.stopped_peer().filter(|_| self.known.may_act_alone()).cloned();
        let has_changed = absent != self.known.absent || stopped != self.known.stopped_peer;
        if has_changed {
            (self.known.absent, self.known.stopped_peer) = (absent, stopped);
            self.dispatcher(now, |it, cx| it.guards.follow_absence(cx, &mut it.scheduler.out));
            self.jobs.follow_absence(&self.known);
        }

        self.visit_missing(now);
        if !has_changed && self.known.missing_peer().is_none() {
            return;
        }

        self.jobs(now, |it, known, facts| it.assume_silent_leases(known, facts, now.at));

        let was_back = std::mem::replace(&mut self.known.is_peer_back, self.dispatcher.guards.is_peer_back());
        if self.known.is_peer_back && !was_back {
            self.publisher.look_again();
        }

        let mut answering = self.visits.answering(&self.known);
        answering.retain(|_| self.known.safeguards.has(Safeguard::SiteAnswers));
        let lacks_ipv4 = self.visits.lacks_ipv4(&self.known);
        let lacked_ipv4 = std::mem::replace(&mut self.known.lacks_ipv4, lacks_ipv4);
        if lacked_ipv4 && !self.known.lacks_ipv4 {
            self.carry_out(now, Effect::Reconcile(answering.iter().cloned().collect()));
        }

        let recognised = self.visits.recognised(&self.known, now.at);
        if recognised != self.known.recognised {
            self.known.recognised = recognised;
            self.publisher.look_again();
        }

        let before = std::mem::replace(&mut self.known.answering, answering);
        let changed = Vec::from_iter(&before ^ &self.known.answering);
        let Some(member) = self.known.missing_peer().filter(|_| !changed.is_empty()).cloned() else { return };
        if !before.is_subset(&self.known.answering) {
            // This node's own network may be the cause.
            self.local.doubt_witness(now.at);
        }
        self.known.dirty.add(&member);
        if !self.known.is_running(&member) {
            self.carry_out(now, Effect::Reconcile(changed));
        }
    }

    /// Gives the silent members another chance to answer, because this node may have been offline itself.
    pub(super) fn probe_again(&mut self, now: Now) {
        if self.known.safeguards.has(Safeguard::SecondProbe) {
            self.peers(now, |it, known| it.ask_silent_again(known, now.at));
            self.visits.hurry_absent(now.at);
            self.dispatcher.guards.on_probe(now.at);
        }
    }
}
