//! Connects the owner `visits` with the rest of the node.

use super::Node;
use crate::types::name::AppName;
use crate::types::time::Now;
use crate::types::visit::Finding;

impl Node {
    /// Repeats all test visits soon, because an operator may have repaired something.
    pub fn repeat_visits(&mut self) {
        self.visits.repeat();
    }

    /// Treats the ports that are closed now as closed on purpose, unless a notifier reports closed ports.
    pub fn accept_closed_ports(&mut self) {
        self.visits.accept_closed_ports();
    }

    pub(super) fn tick_visits(&mut self, now: Now) {
        let is_pair = self.election.known_size(&self.known) == 2 || self.stopped_peer().is_some();
        self.visits.tick(&self.known, now, is_pair, || self.dispatcher.records.published_names(&self.known));
        self.known.port_observations = self.visits.observations().to_vec();
        self.visits.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));

        let is_in_dns = |app: &AppName| self.dispatcher.records.has_own_address(&self.known, app);
        for app in self.visits.admit(&self.known, now.at, is_in_dns) {
            self.local(now, |it, known| it.admit_addresses(known, &app));
        }

        if let Some(news) = self.visits.address_news(&self.known) {
            self.dispatcher.incidents.set_addresses(now.wall, news);
        }
    }

    pub(super) fn on_visited(&mut self, now: Now, number: u64, finding: &Finding) {
        self.visits.on_finding(&self.known, now, number, finding);
        self.visits.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
    }
}
