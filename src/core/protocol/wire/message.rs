//! The bytes of messages.

use super::{Later, Wire, alone, bytes, fields, kinds, read_sized, write_optional, write_sized};
use crate::protocol::identity::Identity;
use crate::protocol::job::{JobChoice, JobRelay};
use crate::protocol::message::{
    CheckRequest, Digest, DigestLine, Entry, MaintenanceOrder, Message, Part, Rest, Standing,
};
use crate::protocol::name_state::NameState;
use crate::protocol::reports::{HandlerInfo, Notified, Reported, RunFailure, RunReport, StateOfNames};
use crate::types::dns_report::{DnsReport, MAX_RECORDS};

fields!(fixed Identity { name, generation, address });
fields!(fixed Standing { generation, down, incarnation, suspect });
fields!(fixed DigestLine { node, standing, node_state });
fields!(fixed Digest { from, to, reply, joined, lines });
fields!(fixed Part { to, hash });
fields!(fixed Entry { member, node_state });
fields!(fixed Rest { known, unseen });
fields!(fixed StateOfNames { names, state });
fields!(growing NameState { published, epoch, attempted, is_complete });
fields!(growing MaintenanceOrder { app, on, limit, note });
fields!(growing CheckRequest { id, app, is_delayed });
fields!(fixed Notified { handler, epoch, open });
fields!(fixed JobRelay { id, app, asker, choice });
kinds!(JobChoice { 0 Node(name), 1 Changing, 2 NoCandidate });

/// The proxied names travel as one bit for each name, the lowest for the first. The foreign record has its name's index.
impl Wire for DnsReport {
    fn write(&self, to: &mut Vec<u8>) {
        let mut proxied = 0_u8;
        for (index, (name, _)) in self.names.iter().take(MAX_RECORDS).enumerate() {
            proxied |= u8::from(self.proxied.contains(name)) << index;
        }
        let foreign_record = self.foreign_record.as_ref().and_then(|(owner, kind)| {
            let index = self.names.iter().position(|(name, _)| name == owner)?;
            Some((u8::try_from(index).ok()?, kind.clone()))
        });

        write_sized(to, |to| {
            self.foreign.write(to);
            self.names.write(to);
            self.ttl.write(to);
            self.warning.write(to);
            self.disabled.write(to);
            write_optional(to, &[bytes(&proxied), bytes(&foreign_record)], &Later::default());
        });
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let fields = &mut read_sized(from)?;
        let mut report = Self {
            foreign: Wire::read(fields)?,
            names: Wire::read(fields)?,
            ttl: Wire::read(fields)?,
            warning: Wire::read(fields)?,
            disabled: Wire::read(fields)?,
            proxied: Vec::new(),
            foreign_record: None,
        };

        let proxied: u8 = super::read_optional(fields)?;
        for (index, (name, _)) in report.names.iter().take(MAX_RECORDS).enumerate() {
            // A name that is listed twice has two bits, which may differ. The first one counts.
            let is_first = report.names[..index].iter().all(|(earlier, _)| earlier != name);
            if is_first && proxied & 1 << index != 0 {
                report.proxied.push(name.clone());
            }
        }

        let foreign_record: Option<(u8, String)> = super::read_optional(fields)?;
        if let Some((index, kind)) = foreign_record {
            report.foreign_record = report.names.get(usize::from(index)).map(|(name, _)| (name.clone(), kind));
        }
        Some(report)
    }
}

/// It ends its message, so it can grow without a length.
impl Wire for RunFailure {
    fn write(&self, to: &mut Vec<u8>) {
        write_sized(to, |to| {
            self.age.write(to);
            self.is_delay.write(to);
            self.reason.write(to);
            write_optional(to, &[bytes(&self.is_unreached), bytes(&self.is_permanent)], &Later::default());
        });
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let fields = &mut read_sized(from)?;
        Some(Self {
            age: Wire::read(fields)?,
            is_delay: Wire::read(fields)?,
            reason: Wire::read(fields)?,
            is_unreached: super::read_optional(fields)?,
            is_permanent: super::read_optional(fields)?,
        })
    }
}

impl Wire for RunReport {
    fn write(&self, to: &mut Vec<u8>) {
        self.handler.write(to);
        self.app.write(to);
        self.epoch.write(to);
        self.dns.write(to);
        self.failure.write(to);
        write_optional(
            to,
            &[
                bytes(&self.unusable),
                bytes(&self.states),
                bytes(&self.component),
                bytes(&self.late_for),
                bytes(&self.cached_for),
            ],
            &Later::default(),
        );
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some(Self {
            handler: Wire::read(from)?,
            app: Wire::read(from)?,
            epoch: Wire::read(from)?,
            dns: Wire::read(from)?,
            failure: Wire::read(from)?,
            unusable: Wire::read(from)?,
            states: Wire::read(from)?,
            component: Wire::read(from)?,
            late_for: Wire::read(from)?,
            cached_for: Wire::read(from)?,
        })
    }
}

impl Wire for HandlerInfo {
    fn write(&self, to: &mut Vec<u8>) {
        write_sized(to, |to| {
            self.name.write(to);
            self.is_notifier.write(to);
            write_optional(to, &[bytes(&self.publishes), bytes(&self.section)], &Later::default());
        });
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let fields = &mut read_sized(from)?;
        Some(Self {
            name: Wire::read(fields)?,
            is_notifier: Wire::read(fields)?,
            publishes: Wire::read(fields)?,
            section: Wire::read(fields)?,
        })
    }
}

/// One bit for each field.
impl Wire for Reported {
    fn write(&self, to: &mut Vec<u8>) {
        to.push(
            u8::from(self.is_planned)
                | u8::from(self.is_server_wide) << 1
                | u8::from(self.is_in_dns) << 2
                | u8::from(self.is_tombstone) << 3,
        );
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let bits = u8::read(from)?;
        Some(Self {
            is_planned: bits & 1 != 0,
            is_server_wide: bits & 2 != 0,
            is_in_dns: bits & 4 != 0,
            is_tombstone: bits & 8 != 0,
        })
    }
}

kinds!(Message {
    0 Gossip(packet),
    1 Hello { nonce, identity },
    2 Welcome { nonce, identity },
    4 Challenge { nonce },
    5 Response { nonce },
    6 Digest(digest),
    7 Entries(entries),
    8 Suspected { identity, incarnation },
    9 Summary(parts),
    10 Differing(ranges),
    11 Receipts { told, rest },
    12 Claims(claims),
    14 Unreached { address },
    15 Outdated { latest, scatter },
    16 NameContested { nonce, holder, claimant },
    17 Namesake { majority_for, address },
    18 VoteRequest(ask),
    19 VoteResponse(answer),
    20 Follow { known, sent },
    21 LeaderUpdate(word),
    22 RunReport(report),
    23 DescribeHandlers(names),
    24 Handlers(handlers),
    25 Notified(notified),
    26 ValuesRequest { request, after },
    27 ValuesPage(page),
    28 ResultRequest(key),
    29 ResultResponse { key, revision, result },
    30 ChunkRequest { item, offset },
    31 Chunk(chunk),
    32 AddressRequest { nonce },
    33 AddressResponse { nonce, address },
    34 MaintenanceRequest { id, order },
    35 MaintenanceResponse { id, applied_in },
    36 CheckRequest(request),
    37 CheckResponse { id, has_passed },
    38 FilesRequest { id, member },
    39 FilesResponse { id, listed },
    40 TurnRequest { round, turn },
    41 TurnResponse(response),
    42 AbsentTurns(turns),
    43 JobRequest { id, app },
    44 JobResponse { id, choice },
    45 ExchangeNotified(notified),
    46 JobRelay(relay),
    48 WrittenWith { handler, token },
    49 Feed(message),
});

alone!(Message, 50 kinds);

impl Message {
    /// Whether these bytes are of a kind that this release has no use for. Other nodes may still send it, so its number must
    /// never get another meaning.
    pub fn is_retired(bytes: &[u8]) -> bool {
        matches!(bytes.first(), Some(3 | 13 | 47))
    }
}
