//! The bytes of turns.

use super::{Wire, fields, kinds, read_sized, write_sized};
use crate::protocol::turn::{OpenTurn, Turn, TurnResponse};
use crate::types::status::{TurnPhase, TurnWork};

fields!(growing Turn { work, job, phase, ticket, has_failed });
fields!(growing OpenTurn { version, work, job, has_failed });
fields!(growing TurnResponse { round, is_granted, open, is_recorded });
kinds!(TurnWork { 0 Action, 1 Command, 2 Reboot });
kinds!(TurnPhase { 0 Waiting, 1 Claiming, 2 Draining, 3 Working, 4 Recovering, 5 Returning, 6 Failed, 7 Done });
