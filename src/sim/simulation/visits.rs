//! The answers to test visits. They use no randomness, so a history is the same with and without them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::node::Input;
use picored_core::protocol::node_state::Symptom;
use picored_core::types::visit::{AddressResult, Finding, Question, Reply, Visit};

use super::Simulation;

/// How long the daemon waits for a silent address.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Faults that only test visits notice, and what nodes have asked.
#[derive(Debug, Default)]
pub struct Visits {
    /// Addresses at which the web server gives this reply to everybody.
    pub replies: BTreeMap<IpAddr, Reply>,
    /// Machines, each with an address at which it gets this reply.
    pub paths: BTreeMap<(usize, IpAddr), Reply>,
    /// Machines that do not have their published addresses themselves.
    pub behind_nat: BTreeSet<usize>,
    /// What a machine finds out about its own check, if that is not right.
    pub own_checks: BTreeMap<usize, Finding>,
    /// The other site to which a machine's check is redirected.
    pub redirects: BTreeMap<usize, String>,
    /// How long a visit takes.
    pub takes: Duration,
    /// Whether a visit to a silent address takes its timeout instead.
    pub has_timeouts: bool,
    /// How many addresses were asked.
    pub requests: usize,
    /// How many questions about a check were asked.
    pub questions: usize,
}

impl Simulation {
    pub(super) fn visit(&mut self, visitor: usize, visit: &Visit) {
        let finding = if let Question::Addresses { addresses, .. } = &visit.question {
            self.visits.requests += addresses.len();
            Finding::Addresses(addresses.iter().map(|address| self.visit_address(visitor, *address)).collect())
        } else if matches!(visit.question, Question::Redirect(_)) {
            self.visits.redirects.get(&visitor).cloned().map_or(Finding::Right, Finding::OtherSite)
        } else {
            self.visits.questions += 1;
            self.visits.own_checks.get(&visitor).cloned().unwrap_or(Finding::Right)
        };
        let is_silent = |it: &AddressResult| matches!(it.reply, Reply::Silent(_));
        let hangs =
            self.visits.has_timeouts && matches!(&finding, Finding::Addresses(all) if all.iter().any(is_silent));
        self.schedule_input(
            visitor,
            if hangs { TIMEOUT } else { self.visits.takes },
            Input::Visited(visit.number, Box::new(finding)),
        );
    }

    fn visit_address(&self, visitor: usize, address: IpAddr) -> AddressResult {
        let is_local = self.machines[visitor].has_address(&address) && !self.visits.behind_nat.contains(&visitor);
        let server = self.publishers.get(&address).map(|it| &self.machines[*it]).filter(|it| it.has_address(&address));
        let is_open = !self.checks.broken.contains(&address);
        let is_cut = self.publishers.get(&address).is_some_and(|server| !self.truth().has_site_path(visitor, *server));
        let usual = || match server {
            _ if is_cut => Reply::Silent("timed out".into()),
            Some(server) if server.refuses => Reply::Failed(Symptom::REFUSAL.into()),
            Some(server) if (is_local && server.serves()) || (is_open && server.is_reached()) => Reply::Status(200),
            _ => Reply::Silent("timed out".into()),
        };
        let forced = self.visits.paths.get(&(visitor, address)).or_else(|| self.visits.replies.get(&address));
        AddressResult { address, is_local, reply: forced.cloned().unwrap_or_else(usual) }
    }
}
