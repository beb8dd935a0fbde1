//! The bytes of broadcasts.

use super::{Wire, alone, fields, kinds};
use crate::protocol::broadcast::{Accusation, News, Probe};
use crate::protocol::receipt::{Members, PastFailure, Receipt};

fields!(fixed Accusation { suspect, incarnation, accuser, probe });
fields!(fixed Probe { asked });
fields!(fixed Receipt { handler, app, node, epoch, revision, published, failures });
fields!(fixed PastFailure { member, age, weight });
kinds!(Members { 0 These(members), 1 AllBut(members) });
kinds!(News { 0 NodeState(report), 1 Accusation(accusation), 2 Receipt(receipt) });

alone!(News, 3 kinds);
