//! The bytes of messages.

use super::{Wire, alone, fields, kinds};
use crate::protocol::identity::Identity;
use crate::protocol::message::{Digest, DigestLine, Entry, Message, Part, Rest, Standing};
use crate::types::dns_report::RecordNames;

fields!(fixed Identity { name, generation, address });
fields!(fixed Standing { generation, down, incarnation, suspect });
fields!(fixed DigestLine { node, standing, record });
fields!(fixed Digest { from, to, reply, joined, lines });
fields!(fixed Part { to, hash });
fields!(fixed Entry { member, record });
fields!(fixed Rest { known, unseen });

/// An empty list is omitted, so that the message has the bytes of 0.2.0. A field after it would have to change that.
impl Wire for RecordNames {
    fn write(&self, to: &mut Vec<u8>) {
        if !self.0.is_empty() {
            self.0.write(to);
        }
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Vec::read(from).map(Self)
    }
}

kinds!(Message {
    0 Gossip(packet),
    1 Hello { nonce, identity },
    2 Welcome { nonce, identity },
    3 NameTaken { nonce, holder },
    4 Challenge { nonce },
    5 Response { nonce },
    6 Digest(digest),
    7 Entries(entries),
    8 Suspected { identity, incarnation },
    9 Summary(parts),
    10 Differing(ranges),
    11 Receipts { told, rest },
    12 Claims(claims),
    13 Foreign { handler, app, addresses, names },
    14 Unreached { address },
    15 Outdated { latest, scatter },
    16 NameContested { nonce, holder, claimant },
    17 Namesake { majority_for, address },
    18 VoteRequest(ask),
    19 VoteResponse(answer),
    20 Follow { known, sent },
    21 LeaderUpdate(word),
    26 ValuesRequest { request, after },
    27 ValuesPage(page),
    28 ResultRequest(key),
    29 ResultResponse { key, revision, result },
});

alone!(Message, 30 kinds);
