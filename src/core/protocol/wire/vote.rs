//! The bytes of votes, and of what the leader has decided.

use super::{Wire, fields, kinds, read_sized, write_sized};
use crate::protocol::vote::{
    Agreed, Ballot, LATEST, LeaderUpdate, Out, Phase, State, VoteRequest, VoteResponse, Voters,
};

fields!(fixed Out { app, member, since, weight });
fields!(fixed Agreed { member, voters });
fields!(growing State { ballot, step, voters, before, out, agreed });
fields!(fixed VoteRequest { ballot, sent, lease, leads, owed_for, phase });
fields!(fixed VoteResponse { ballot, sent, granted, step, promised, newer, state, silent });
fields!(fixed LeaderUpdate { sent, leads_for, owed_for, stamp, is_accepted, state });
kinds!(Voters { 0 Any(size), 1 These(names) });
kinds!(Phase { 0 Promise(known), 1 Lease(step, state) });

impl Wire for Ballot {
    fn write(&self, to: &mut Vec<u8>) {
        self.time.write(to);
        self.node.write(to);
        self.boot.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let ballot = Self { time: Wire::read(from)?, node: Wire::read(from)?, boot: Wire::read(from)? };
        Some(ballot).filter(|ballot| ballot.time <= LATEST)
    }
}
