//! A firewall closes the site's port on one machine, whose check and gossip go on: [`Invariant::ClosedPortIsReported`].
//!
//! The judge reads only the firewall's history and the chat. It presumes a working chat, and another server in service.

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
}

impl Simulation {
    /// Closes the port at the first fixed address of a machine that is in service.
    pub fn close_port(&mut self, machine: usize) -> Closure {
        self.fault(Some(machine), "its firewall closes the site's port");
        self.checks.broken.insert(published(machine, 0)[0]);
        Closure { machine, since: self.now, earlier_messages: self.handlers.chat.len() }
    }

    /// Opens it again, and judges what the chat has heard meanwhile.
    pub fn open_port(&mut self, &Closure { machine, since, earlier_messages }: &Closure) {
        self.fault(Some(machine), "its firewall opens the site's port");
        let address = published(machine, 0)[0];
        self.checks.broken.remove(&address);

        let place = format!("{address}:80 ({})", self.machines[machine].name);
        let messages = &self.handlers.chat[earlier_messages..];
        let alerts = messages.iter().filter(|it| it.pages() && it.text.contains(&place)).count();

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
