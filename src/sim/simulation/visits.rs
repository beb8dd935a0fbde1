//! The answers to test visits. They use no randomness, so a history is the same with and without them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::boundary::visit::{Question, Visit};
use picored_core::node::Input;
use picored_core::types::address::Family;
use picored_core::types::visit::{AddressResult, Connection, Finding, Page, Reply};

use super::Simulation;
use crate::network::Tcp;

/// How long the daemon waits for a silent address.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The digest of the site's home page.
const SITE_DIGEST: u64 = 0;

/// Faults that only test visits notice, and what nodes have asked.
#[derive(Debug, Default)]
pub struct Visits {
    /// Addresses at which the web server gives this reply to everybody.
    pub replies: BTreeMap<IpAddr, Reply>,
    /// Machines, each with an address at which it gets this reply.
    pub paths: BTreeMap<(usize, IpAddr), Reply>,
    /// Addresses whose home page redirects to this path, which has the status 200.
    pub pages: BTreeMap<IpAddr, &'static str>,
    /// Addresses whose page has another digest than the site's usual one.
    pub digests: BTreeMap<IpAddr, Option<u64>>,
    /// The addresses that belong to strangers now.
    pub(super) strangers: BTreeSet<IpAddr>,
    /// Machines that visit and are visited only over IPv6. They still reach the witness and the provider that way.
    pub without_ipv4: BTreeSet<usize>,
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
    /// How many connections to a port were tried.
    pub connections: usize,
    /// How many questions about a check were asked.
    pub questions: usize,
}

impl Simulation {
    pub(super) fn visit(&mut self, visitor: usize, visit: &Visit) {
        let finding = if let Question::Addresses { addresses, .. } = &visit.question {
            self.visits.requests += addresses.len();
            Finding::Addresses(addresses.iter().map(|address| self.connect_to(visitor, *address)).collect())
        } else if let Question::Port(address) = &visit.question
            && let Some(server) = self.addresses.get(address)
        {
            Finding::Connection(self.try_gossip_port(visitor, *server))
        } else if let Question::Port(address) = &visit.question {
            self.visits.connections += 1;
            Finding::Connection(match self.connect_to(visitor, address.ip()).reply {
                Reply::NoRoute | Reply::Silent(_) => Connection::Silent,
                Reply::Failed(_) => Connection::Refused,
                _ => Connection::Accepted,
            })
        } else if let Question::Witness(_, family) = &visit.question {
            let lacks_family = *family == Family::Ipv4 && self.visits.without_ipv4.contains(&visitor);
            let is_silent =
                lacks_family || self.checks.unwitnessed.contains(&visitor) || self.machines[visitor].is_offline;
            Finding::Connection(if is_silent { Connection::Silent } else { Connection::Accepted })
        } else if matches!(visit.question, Question::Redirect(_)) {
            self.visits.redirects.get(&visitor).cloned().map_or(Finding::Right, Finding::OtherSite)
        } else {
            self.visits.questions += 1;
            self.visits.own_checks.get(&visitor).cloned().unwrap_or(Finding::Right)
        };
        let is_silent = |it: &AddressResult| matches!(it.reply, Reply::Silent(_));
        let hangs = self.visits.has_timeouts
            && match &finding {
                Finding::Addresses(all) => all.iter().any(is_silent),
                other => *other == Finding::Connection(Connection::Silent),
            };
        self.schedule_input(
            visitor,
            if hangs { TIMEOUT } else { self.visits.takes },
            Input::Visited(visit.number, Box::new(finding)),
        );
    }

    fn try_gossip_port(&self, visitor: usize, server: usize) -> Connection {
        if !self.network.reaches(visitor, server) || !self.network.reaches(server, visitor) {
            return Connection::Silent;
        }
        match self.network.tcp_at(server) {
            Tcp::Open if self.machines[server].runs() => Connection::Accepted,
            Tcp::Open | Tcp::Refused => Connection::Refused,
            Tcp::Dropped | Tcp::Ignored => Connection::Silent,
        }
    }

    /// Visits `address`, and lets the oracle know whether its port was open.
    fn connect_to(&mut self, visitor: usize, address: IpAddr) -> AddressResult {
        let result = self.visit_address(visitor, address);
        if let Some(&server) = self.publishers.get(&address).filter(|server| **server != visitor) {
            let is_accepted = !matches!(result.reply, Reply::NoRoute | Reply::Silent(_) | Reply::Failed(_));
            self.oracle.ports.record(self.now, visitor, server, address, is_accepted);
        }
        result
    }

    fn visit_address(&self, visitor: usize, address: IpAddr) -> AddressResult {
        let is_local = self.machines[visitor].has_address(&address) && !self.visits.behind_nat.contains(&visitor);
        let server = self.publishers.get(&address).map(|it| &self.machines[*it]).filter(|it| it.has_address(&address));
        let server = server.or_else(|| self.machines.iter().find(|it| it.is_forwarded_from(address)));
        let is_open = !self.checks.broken.contains(&address);
        let is_cut = self.publishers.get(&address).is_some_and(|server| !self.truth().has_site_path(visitor, *server));
        let ends = [Some(&visitor), self.publishers.get(&address)];
        let lacks_family =
            address.is_ipv4() && ends.into_iter().flatten().any(|it| self.visits.without_ipv4.contains(it));
        let usual = || match server {
            _ if is_cut || lacks_family && !is_local => Reply::Silent("timed out".into()),
            Some(server) if server.refuses => Reply::Failed("connection refused".into()),
            Some(server) if (is_local && server.serves()) || (is_open && server.is_reached()) => Reply::Status(200),
            _ => Reply::Silent("timed out".into()),
        };
        let forced = self.visits.paths.get(&(visitor, address)).or_else(|| self.visits.replies.get(&address));
        let reply = forced.cloned().unwrap_or_else(usual);

        let digest = self.visits.digests.get(&address).copied().unwrap_or(Some(SITE_DIGEST));
        let page = match (&reply, self.visits.pages.get(&address)) {
            (Reply::Status(_), Some(path)) => Some(Page { port: 80, path: (*path).into(), status: 200, digest }),
            (Reply::Status(status), None) => Some(Page { port: 80, path: "/".into(), status: *status, digest }),
            _ => None,
        };
        AddressResult { address, is_local, reply, page }
    }
}
