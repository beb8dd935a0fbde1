//! Finds out whether the daemon is gone on a silent server whose site still answers.
//!
//! A broken link drops connections, but a machine on which nothing listens refuses them. `jobs` needs the difference, because only
//! a running daemon can let a job start.

use crate::boundary::visit::Question;
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::visit::Connection;

#[derive(Debug, Default)]
pub(super) struct GossipPort {
    running: Option<u64>,
    is_refusing: bool,
}

impl GossipPort {
    pub(super) const fn is_refusing(&self) -> bool {
        self.is_refusing
    }

    pub(super) fn awaits(&self, number: u64) -> bool {
        self.running == Some(number)
    }

    pub(super) fn start(&mut self, known: &Known, member: &NodeName, number: u64) -> Option<Question> {
        if self.running.is_some() || known.absent.as_ref() != Some(member) {
            return None;
        }

        let remembered = || known.remembered.iter().find(|(name, _)| name == member).map(|(_, address)| *address);
        let address = known.view.members().get(member).map(|it| it.address).or_else(remembered)?;
        self.running = Some(number);
        Some(Question::Port(address))
    }

    pub(super) fn finish(&mut self, connection: Connection) {
        *self = Self { running: None, is_refusing: connection == Connection::Refused };
    }
}
