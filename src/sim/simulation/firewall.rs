//! A firewall closes the site's port on one machine, whose check and gossip go on: [`Invariant::ClosedPortIsReported`].
//!
//! The judge reads only the firewall's history and the chat. It presumes a working chat, and another server in service.
//!
//! A firewall can also ban only the other servers, which cannot tell that from a closed port. The visitors can, and judge both by
//! [`Invariant::NoWorseThanFixed`].

use std::time::Duration;

use picored_core::types::time::Instant;

use super::Simulation;
use crate::{Invariant, What, published};

/// The chat must have heard of a port that has been closed for this long.
const MAX_UNREPORTED: Duration = Duration::from_secs(130);
/// A web server may restart for this long without an alert.
const MAX_RESTART: Duration = Duration::from_secs(30);

/// The time in which a machine's port is closed.
#[derive(Debug)]
#[must_use]
pub struct Closure {
    machine: usize,
    since: Instant,
    /// How many messages the chat had before.
    earlier_messages: usize,
    /// How often the records had changed before.
    earlier_writes: u64,
}

/// Whom a machine's firewall keeps from the site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    /// Nobody.
    Open,
    /// The other servers, because it has banned them or admits only a CDN.
    BansPeers,
    /// Everybody.
    Closed,
}

impl Simulation {
    /// Sets the firewall at all addresses of a machine that has been started.
    pub fn set_firewall(&mut self, machine: usize, firewall: Firewall) {
        let (text, admits_peers) = match firewall {
            Firewall::Open => ("its firewall opens the site's port", true),
            Firewall::BansPeers => ("its firewall bans the other servers", false),
            Firewall::Closed => ("its firewall closes the site's port", false),
        };
        self.fault(Some(machine), text);
        self.machines[machine].has_closed_port = firewall == Firewall::Closed;

        let state = &self.machines[machine];
        for address in state.apps.iter().flat_map(|app| state.addresses_of(app)) {
            if admits_peers {
                self.checks.broken.remove(&address);
            } else {
                self.checks.broken.insert(address);
            }
        }
    }

    /// Closes the port of a machine that is in service, and has a fixed address.
    pub fn close_port(&mut self, machine: usize) -> Closure {
        self.set_firewall(machine, Firewall::Closed);
        Closure {
            machine,
            since: self.now,
            earlier_messages: self.handlers.chat.len(),
            earlier_writes: self.report().writes,
        }
    }

    /// Opens it again, and judges what the chat has heard meanwhile.
    pub fn open_port(&mut self, &Closure { machine, since, earlier_messages, earlier_writes }: &Closure) {
        self.set_firewall(machine, Firewall::Open);

        let address = published(machine, 0)[0];
        let place = format!("{address}:80 ({})", self.machines[machine].name);
        let messages = &self.handlers.chat[earlier_messages..];
        let count =
            |state| messages.iter().filter(|it| it.state == state && it.pages() && it.text.contains(&place)).count();
        // Each change of DNS may earn one update.
        let writes = (self.report().writes - earlier_writes) as usize;
        let alerts = count("open") + count("update").saturating_sub(writes);

        let incident = format!("port/{}", self.machines[machine].name);
        if messages.iter().any(|message| message.incident == incident && message.state == "resolved") {
            let text = format!("{incident} was resolved while {place} was closed");
            self.note(None, What::Broken(Invariant::ClosedPortIsReported.broken(text)));
        }

        let length = self.now.since(since);
        let expected = usize::from(length >= MAX_UNREPORTED)..=usize::from(length > MAX_RESTART);
        if !expected.contains(&alerts) {
            let text = format!("{place} was closed for {length:?}, and had {alerts} alerts");
            self.note(None, What::Broken(Invariant::ClosedPortIsReported.broken(text)));
        }
    }
}
