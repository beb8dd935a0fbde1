//! Connects `jobs` to the other owners.

use super::Node;
use crate::cluster::known::Known;
use crate::jobs::{self, Jobs, UnknownApp};
use crate::types::name::AppName;
use crate::types::time::Now;

impl Node {
    /// Calls the owner `jobs`, and carries out its effects.
    pub(super) fn jobs<T>(&mut self, now: Now, call: impl FnOnce(&mut Jobs, &Known, &jobs::Facts<'_>) -> T) -> T {
        let Self { known, election, publisher, jobs, visits, .. } = self;
        let (leader, leads) = (election.leader(known), election.leads(now.at));
        let silent_peer = known.lost_peer().filter(|_| !visits.peer_refuses_gossip(known));
        let result = call(jobs, known, &jobs::Facts { leader, leads, governor: publisher.governor(), silent_peer });
        self.jobs.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        result
    }

    /// Asks whether this node is chosen for the jobs of `app`. [`Output::JobVerdict`](super::Output::JobVerdict) with the
    /// returned id follows.
    ///
    /// # Errors
    /// If no member has the application.
    pub fn ask_chosen(&mut self, now: Now, app: &AppName) -> Result<u64, UnknownApp> {
        self.detect_pause(now);
        let id = self.jobs.ask(&self.known, now.at, app);
        self.settle(now);
        id
    }
}
