//! The bytes of feeds.

use super::{Wire, fields, kinds, read_sized, write_sized};
use crate::protocol::feed::{Belief, Body, Death, Fate, Feed, FeedCopy, FeedMessage, Owed, Stamp, Term, Told};
use crate::types::event::EventKind;

fields!(fixed Term { time, node });
fields!(fixed Stamp { term, step });
fields!(fixed Told { subject, belief, fate, down_id, up_id, again });
fields!(growing Owed { id, kind, app, member, time, attributes, is_silent, tries, tried });
fields!(growing Feed { scope, handler, stamp, delivered, owed, retry, is_mixed, is_alone; optional is_doubted });
fields!(fixed FeedCopy { stamp, length, feed });
fields!(fixed Death { member, generation, time });
fields!(growing FeedMessage { scope, term, body });
kinds!(Belief { 0 Untold, 1 Up, 2 Down, 3 Unknown });
kinds!(Fate { 0 Settled, 1 GivenUp, 2 MadeUp });
kinds!(EventKind { 0 MemberUp, 1 MemberDown, 2 MemberLeft, 3 AppUp, 4 AppDown, 5 Reconcile });
kinds!(Body { 0 Ask, 1 State(copy, deaths), 2 Update(copy), 3 Ack(stamp), 4 Offer(events) });
