//! The bytes of turns.

use super::{Wire, fields, kinds, read_optional, read_sized, write_sized};
use crate::protocol::turn::{OpenTurn, Turn, TurnResponse, WorkReport};
use crate::types::status::{TurnPhase, TurnWork};

fields!(growing Turn { work, job, phase, ticket, has_failed });
fields!(growing WorkReport {
    deployed, is_pending, watched, is_worse, is_held_back, standby, is_stuck, cleared;
    optional release_length
});
fields!(growing TurnResponse { round, is_granted, open, is_recorded });
kinds!(TurnWork { 0 Action, 1 Command, 2 Reboot });
kinds!(TurnPhase { 0 Waiting, 1 Claiming, 2 Draining, 3 Working, 4 Recovering, 5 Returning, 6 Failed, 7 Done });

/// `is_reported` may be missing at the end, as in the turns that some state directories have.
impl Wire for OpenTurn {
    fn write(&self, to: &mut Vec<u8>) {
        write_sized(to, |to| {
            ((self.version, self.work), (self.job, self.has_failed)).write(to);
            if self.is_reported {
                true.write(to);
            }
        });
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let mut fields = read_sized(from)?;
        let ((version, work), (job, has_failed)) = Wire::read(&mut fields)?;
        Some(Self { version, work, job, has_failed, is_reported: read_optional(&mut fields)? })
    }
}
