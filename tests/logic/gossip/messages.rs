//! A random valid message of each kind that this release knows. A new kind fails the tests until it is added here.

use picored_core::protocol::job::{JobChoice, JobRelay};
use picored_core::protocol::message::{CheckRequest, Digest, DigestLine, Entry, MaintenanceOrder, Message, Part, Rest};
use picored_core::protocol::reports::HandlerInfo;
use picored_core::protocol::rollout::{Chunk, Item};
use picored_core::protocol::turn::TurnResponse;
use picored_core::protocol::values::{Page, Write};
use picored_core::protocol::vote::{LeaderUpdate, Phase, VoteRequest, VoteResponse};
use picored_core::types::name::{AppName, HandlerName, ValueKey};
use picored_core::types::value_status::{ResultState, ValueResult};
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::generator::Generator;
use crate::pair::{address, name};

/// The numbers of all kinds, as the protocol itself has them.
pub(crate) fn kinds() -> Vec<u8> {
    (0..=u8::MAX).filter(|kind| !Message::is_later(&[*kind]) && !Message::is_retired(&[*kind])).collect()
}

impl Generator {
    pub(crate) fn message(&mut self, kind: u8) -> Message {
        let (nonce, id, flag) = (self.rng.random(), self.number(), self.rng.random::<bool>());
        let app = AppName::new("www").unwrap();
        let key: ValueKey = "release".parse().unwrap();

        match kind {
            0 => Message::Gossip(self.gossip.choose(&mut self.rng).cloned().unwrap_or_default()),
            1 => Message::Hello { nonce, identity: self.identity() },
            2 => Message::Welcome { nonce, identity: self.identity() },
            4 => Message::Challenge { nonce },
            5 => Message::Response { nonce },
            6 => {
                let line =
                    DigestLine { node: self.name(), standing: Some(self.standing()), node_state: Some((1, nonce)) };
                let (from, to) = (Some(self.name()), None);
                Message::Digest(Digest { from, to, reply: true, joined: true, lines: vec![line; 3] })
            }
            7 => {
                let member = Some((self.identity(), self.standing()));
                Message::Entries(vec![Entry { member, node_state: Some(self.report()) }])
            }
            8 => Message::Suspected { identity: self.identity(), incarnation: self.rng.random() },
            9 => Message::Summary(vec![Part { to: Some(self.name()), hash: nonce }, Part { to: None, hash: nonce }]),
            10 => Message::Differing(vec![(None, Some(self.name())), (Some(self.name()), None)]),
            11 => {
                let told = vec![self.receipt(); self.rng.random_range(0..3)];
                Message::Receipts {
                    told,
                    rest: Some(Rest { known: self.rng.random(), unseen: vec![(name("gone"), address(9)); 3] }),
                }
            }
            12 => Message::Claims(vec![(app, address(self.rng.random()).ip()); 3]),
            14 => Message::Unreached { address: self.identity().address },
            15 => Message::Outdated { latest: self.identity().generation, scatter: self.rng.random() },
            16 => Message::NameContested { nonce: flag.then_some(nonce), holder: address(9), claimant: address(8) },
            17 => Message::Namesake { majority_for: id, address: address(9) },
            18 => Message::VoteRequest(self.vote_request()),
            19 => Message::VoteResponse(self.vote_response()),
            20 => Message::Follow { known: (Some(self.ballot()), id), sent: self.duration() },
            21 => Message::LeaderUpdate(self.leader_update()),
            22 => Message::RunReport(Box::new(self.run_report())),
            23 => Message::DescribeHandlers(vec![self.digest()]),
            24 => {
                let name = HandlerName::new("dns").unwrap();
                let section = Some((self.digest(), vec![("timeout".into(), self.digest())]));
                Message::Handlers(vec![HandlerInfo { name, is_notifier: flag, section, publishes: Some(!flag) }])
            }
            25 => Message::Notified(self.notified()),
            26 => Message::ValuesRequest { request: id, after: Some(key) },
            27 => {
                let write = Write { counter: self.number(), node: self.name(), text: "v2".parse().ok() };
                let entries = vec![(key, write)];
                Message::ValuesPage(Page { request: id, digest: nonce, floor: self.number(), is_last: flag, entries })
            }
            28 => Message::ResultRequest(key),
            29 => {
                let result = ValueResult { state: ResultState::Failed, text: "no".into() };
                Message::ResultResponse { key, revision: "1-a".into(), result }
            }
            30 => Message::ChunkRequest { item: Item::Report(id), offset: self.number() },
            31 => {
                let (offset, size) = (self.number(), Some(self.number()));
                Message::Chunk(Chunk { item: Item::Report(id), offset, size, is_last: flag, bytes: vec![2, 0, 0] })
            }
            32 => Message::AddressRequest { nonce },
            33 => Message::AddressResponse { nonce, address: address(9).ip() },
            34 => {
                let order = MaintenanceOrder {
                    app: Some(app),
                    on: flag,
                    limit: Some(self.duration()),
                    note: "disk".parse().ok(),
                };
                Message::MaintenanceRequest { id, order }
            }
            35 => Message::MaintenanceResponse { id, applied_in: (1, self.number()) },
            36 => Message::CheckRequest(CheckRequest { id, app, is_delayed: flag }),
            37 => Message::CheckResponse { id, has_passed: Some(flag) },
            38 => Message::FilesRequest { id, member: self.name() },
            39 => Message::FilesResponse { id, listed: [self.digest()].into() },
            40 => Message::TurnRequest { round: id, turn: self.open_turn() },
            41 => Message::TurnResponse(TurnResponse {
                round: id,
                is_granted: flag,
                open: vec![self.digest()],
                is_recorded: true,
            }),
            42 => Message::AbsentTurns(vec![(self.name(), self.open_turn())]),
            43 => Message::JobRequest { id, app },
            44 => Message::JobResponse { id, choice: JobChoice::Node(self.name()) },
            45 => Message::ExchangeNotified(self.notified()),
            46 => {
                Message::JobRelay(JobRelay { id, app, asker: self.name(), choice: flag.then_some(JobChoice::Changing) })
            }
            48 => Message::WrittenWith { handler: self.digest(), token: self.rng.random() },
            49 => Message::Feed(Box::new(self.feed_message())),
            _ => panic!("the generator lacks the message kind {kind}"),
        }
    }

    fn vote_request(&mut self) -> VoteRequest {
        let phase = match self.rng.random() {
            true => Phase::Promise((Some(self.ballot()), self.number())),
            false => Phase::Lease(self.number(), Some(self.decisions())),
        };
        let (sent, lease, owed_for) = (self.duration(), self.duration(), self.duration());
        VoteRequest { ballot: self.ballot(), sent, lease, leads: self.rng.random(), owed_for, phase }
    }

    fn vote_response(&mut self) -> VoteResponse {
        VoteResponse {
            ballot: self.ballot(),
            sent: self.duration(),
            granted: self.rng.random(),
            step: self.number(),
            promised: Some(self.ballot()),
            newer: Some((Some(self.ballot()), self.number())),
            state: Some(self.decisions()),
            silent: vec![self.digest()],
        }
    }

    fn leader_update(&mut self) -> LeaderUpdate {
        let state = self.decisions();
        LeaderUpdate {
            sent: self.duration(),
            leads_for: self.duration(),
            owed_for: self.duration(),
            stamp: (state.ballot.clone(), state.step),
            is_accepted: self.rng.random(),
            state: Some(state),
        }
    }
}
