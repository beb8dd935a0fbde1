//! The bytes of broadcasts.

use super::{Wire, alone, fields, kinds, read_sized};
use crate::protocol::broadcast::{Accusation, News, Probe};
use crate::protocol::node_state::Version;
use crate::protocol::receipt::{Members, PastFailure, Receipt};
use crate::types::name::NodeName;

fields!(fixed Accusation { suspect, incarnation, accuser, probe });
fields!(fixed Probe { asked });
fields!(fixed Receipt { handler, app, node, epoch, revision, published, failures });
fields!(fixed PastFailure { member, age, weight });
kinds!(Members { 0 These(members), 1 AllBut(members) });
kinds!(News { 0 NodeState(report), 1 Accusation(accusation), 2 Receipt(receipt) });

alone!(News, 3 kinds);

impl News {
    /// The node and the version of an encoded node state, without the cost of reading all of it.
    pub(crate) fn peek_node_state(bytes: &[u8]) -> Option<(NodeName, Version)> {
        let mut fields = read_sized(&mut bytes.strip_prefix(&[0])?)?;
        Some((Wire::read(&mut fields)?, Wire::read(&mut fields)?))
    }
}
