//! Finds out whose IPv4 is broken, when the missing one of two servers answers only over IPv6.
//!
//! Both servers see the same then. So each asks its witness over IPv4, and only the one that reaches it may remove the other.

use super::REPEATS;
use crate::boundary::visit::Question;
use crate::cluster::known::Known;
use crate::types::address::Family;
use crate::types::visit::Connection;

#[derive(Debug, Default)]
pub(super) struct OwnIpv4 {
    running: Option<u64>,
    /// The last result, and how often it has come in a row.
    last: Option<(Connection, u32)>,
}

impl OwnIpv4 {
    /// Whether the witness has answered for so long that the site would have done so too.
    pub(super) fn works(&self) -> bool {
        matches!(self.last, Some((Connection::Accepted, REPEATS..)))
    }

    pub(super) fn is_broken(&self) -> bool {
        matches!(self.last, Some((Connection::Silent, _)))
    }

    pub(super) fn awaits(&self, number: u64) -> bool {
        self.running == Some(number)
    }

    pub(super) fn start(&mut self, known: &Known, number: u64) -> Option<Question> {
        let witness = known.settings.witness.clone().filter(|_| self.running.is_none() && !self.works())?;
        self.running = Some(number);
        Some(Question::Witness(witness, Family::Ipv4))
    }

    pub(super) fn finish(&mut self, connection: Connection) {
        let before = self.last.filter(|(last, _)| *last == connection).map_or(0, |(_, count)| count);
        *self = Self { running: None, last: Some((connection, before.saturating_add(1))) };
    }
}
