//! Messages, in and out, by datagram or frame: what each of them does, and which senders are believed.
//!
//! The envelope and `contacts` tell who sealed a message and whether it is new. From a sender that has not proven to be
//! alive, only answers to this node's own questions count. Refused messages are counted by reason, and reported at most
//! once a minute.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::Peers;
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::protocol::envelope::{Cluster, MAX_DATAGRAM, OpenError};
use crate::protocol::keys::Keyring;
use crate::protocol::message::Message;
use crate::protocol::replay::{Boot, Opened};
use crate::protocol::route::{Connection, Route};
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// Refused datagrams are reported at most this often for each reason.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

impl Peers {
    /// Seals and sends what foca wants to send.
    pub(crate) fn flush(&mut self, known: &mut Known) {
        for (to, data) in known.membership.take_sends() {
            self.send(to.address, &Message::Gossip(data));
        }
    }

    /// Seals and opens with `keys` from the next message on, over UDP and on connections that are already open.
    pub(crate) fn replace_keys(&mut self, known: &mut Known, keys: Keyring) {
        if !known.settings.keys.fingerprints().iter().all(|old| keys.fingerprints().accepts(old)) {
            self.contacts.forget_strangers();
        }
        self.keys = Cluster::new(known.settings.cluster.clone(), keys.clone());
        self.sealer.rekey(&self.keys);
        known.settings.keys = keys;
    }

    fn count(&mut self, what: &'static str) -> u64 {
        let count = self.datagrams.entry(what).or_default();
        *count += 1;
        *count
    }

    pub(crate) fn send(&mut self, to: impl Into<Route>, message: &Message) {
        self.send_bytes(to.into(), &message.encode());
    }

    pub(super) fn send_bytes(&mut self, to: Route, message: &[u8]) {
        let data = self.sealer.seal(message);
        self.count("sent");
        self.out.output(match to {
            Route::Datagram(to) => Output::Send { to, data },
            Route::Stream { connection, .. } => Output::Frame { connection, data },
        });
    }

    pub(crate) fn on_datagram(&mut self, known: &mut Known, now: Now, from: SocketAddr, data: &[u8]) {
        let route = Route::Datagram(from);
        match self.contacts.open(&self.keys, now.at, route, data, MAX_DATAGRAM) {
            Ok(_) if self.is_old_news(now.at) => {}
            Ok(Opened::Confirmed(sender, payload)) => self.on_payload(known, now, route, &sender, &payload),
            Ok(Opened::Stranger(id, payload)) => self.on_stranger(known, now, route, &id, payload),
            Err(refusal) => drop(self.refuse_sealed(known, now, route, refusal, data)),
        }
    }

    pub(crate) fn refuse(&mut self, now: Instant, from: SocketAddr, refusal: OpenError) {
        let count = self.count(refusal.as_str());
        self.record_refused(now, from, refusal);
        let told = self.refusals_told.get(&refusal);
        if told.is_none_or(|told| now.since(*told) >= REFUSAL_LOG_INTERVAL) {
            self.refusals_told.insert(refusal, now);
            self.out.notice(Notice::Refused { refusal, from, count });
        }
    }

    /// Takes a message of a sender that has not proven to be alive yet. Only answers to this node's own questions
    /// count.
    pub(super) fn on_stranger(&mut self, known: &mut Known, now: Now, from: Route, id: &Boot, payload: Vec<u8>) {
        let sender = &id.0;
        self.record_sign_of_life(known, now.at, from, sender, Some(id.1));
        let (lives, answer) = match Message::decode(&payload) {
            None => return self.skip(now.at, from, &payload),
            Some(Message::Challenge { nonce }) => return self.send(from, &Message::Response { nonce }),
            Some(Message::Response { nonce }) if self.is_in_place(id, nonce) => {
                return self.take_in(known, now, from, id, None);
            }
            Some(Message::Response { nonce }) => (self.contacts.answer(now.at, id, nonce), None),
            Some(Message::Welcome { nonce, .. } | Message::NameContested { nonce: Some(nonce), .. })
                if self.exchange.has_greeted(nonce) =>
            {
                (true, Some(payload))
            }
            Some(_) => {
                // It may be a recording, but a slow member must not be declared down before it could answer.
                known.membership.heard(now.at, sender);
                if let Some(nonce) = self.contacts.keep(now.at, id, from, payload, &mut self.rng) {
                    self.send(from, &Message::Challenge { nonce });
                }
                (false, None)
            }
        };
        if lives && self.may_have_name(known, now.at, from, id) {
            self.take_in(known, now, from, id, answer);
        }
    }

    /// Makes a stranger a contact. Then takes `answer`, with which it proved to be alive, and the messages that were
    /// kept for it.
    fn take_in(&mut self, known: &mut Known, now: Now, from: Route, id: &Boot, answer: Option<Vec<u8>>) {
        let sender = &id.0;
        self.end_contest(sender);
        let was_greeted = answer.is_some();
        let Some(kept) = self.contacts.confirm(id, from) else { return };
        for (from, payload) in answer.map(|answer| (from, answer)).into_iter().chain(kept) {
            self.on_payload(known, now, from, sender, &payload);
        }
        if let Route::Datagram(address) = from
            && !known.is_joined()
            && !was_greeted
        {
            // It may have known this node before a restart. Then it is a member to join by, even if it is no seed.
            self.greet(known, now.at, vec![address]);
        }
    }

    pub(super) fn on_payload(&mut self, known: &mut Known, now: Now, from: Route, sender: &NodeName, payload: &[u8]) {
        let Some(message) = Message::decode(payload) else {
            return self.skip(now.at, from, payload);
        };
        self.count("accepted");
        self.record_heard(known, now.at, sender);
        self.record_sign_of_life(known, now.at, from, sender, None);
        self.record_arrival(known, now.at, from, sender, &message);
        // A member that answers this node's own question on a connection is about to clear all doubts.
        if !matches!(from.connection(), Some(Connection::Dialed(_))) {
            self.answer_doubts(known, now.at, from, sender);
        }
        let generation = known.membership.identity().generation;
        match message {
            Message::Gossip(data) => match known.membership.handle_data(now.at, &data) {
                Ok(identity) => self.contacts.record_advertised(sender, identity.address),
                Err(_) => self.refuse(now.at, from.peer(), OpenError::Malformed),
            },
            Message::Hello { nonce, identity } => {
                if identity.name == *sender {
                    self.record_greeter(from);
                    self.on_hello(known, now, from, nonce, &identity);
                }
            }
            Message::Welcome { nonce, identity } => self.on_welcome(known, now.at, from, nonce, identity),
            Message::NameContested { nonce: Some(nonce), holder, claimant } => {
                self.on_name_taken(known, nonce, holder, claimant);
            }
            Message::NameContested { nonce: None, holder, claimant } => self.record_claim(now, holder, claimant),
            Message::Namesake { majority_for, address } => {
                if *sender == known.settings.name {
                    self.on_namesake(known, now.at, from, majority_for, address);
                }
            }
            Message::Outdated { latest, scatter } => {
                if *sender != known.settings.name {
                    self.start_new_boot(known, now.at, latest, scatter, Some((sender, from)));
                }
            }
            Message::VoteRequest(_)
            | Message::VoteResponse(_)
            | Message::Follow { .. }
            | Message::LeaderUpdate(_)
            | Message::Claims(_)
            | Message::MaintenanceRequest { .. }
            | Message::MaintenanceResponse { .. }
            | Message::CheckRequest(_)
            | Message::CheckResponse { .. }
            | Message::FilesRequest { .. }
            | Message::FilesResponse { .. }
            | Message::TurnRequest { .. }
            | Message::TurnResponse(_)
            | Message::AbsentTurns(_)
            | Message::JobRequest { .. }
            | Message::JobResponse { .. }
            | Message::JobRelay(_)
            | Message::ValuesRequest { .. }
            | Message::ValuesPage(_)
            | Message::ResultRequest(_)
            | Message::ResultResponse { .. }
            | Message::ChunkRequest { .. }
            | Message::Chunk(_)
            | Message::RunReport(_)
            | Message::Feed(_)
            | Message::WrittenWith { .. }
            | Message::DescribeHandlers(_)
            | Message::Handlers(_)
            | Message::Notified(_)
            | Message::ExchangeNotified(_) => self.out.push(Effect::Received(from, sender.clone(), message)),
            Message::Challenge { nonce } => self.send(from, &Message::Response { nonce }),
            Message::Response { nonce } => {
                self.record_holder(now.at, from, sender, nonce);
                self.record_outdated_answer(known, from, sender, nonce);
                self.record_datagrams_pass(known, from, sender, nonce);
            }
            Message::Digest(digest) => self.on_digest(known, now.at, from, sender, &digest),
            Message::Entries(entries) => self.take_entries(known, now.at, from, sender, entries),
            Message::Receipts { told, rest } => self.on_receipts(known, now.at, sender, told, rest),
            Message::Unreached { address } => self.record_unreached(known, now.at, sender, address),
            Message::AddressRequest { nonce } => self.on_address_request(from, nonce),
            Message::AddressResponse { nonce, address } => {
                self.on_address_response(known, now.at, from, sender, nonce, address);
            }
            Message::Summary(parts) => self.on_summary(known, from, &parts),
            Message::Differing(ranges) => self.on_differing(known, now.at, from, ranges),
            Message::Suspected { identity, incarnation } => {
                if identity.name == known.settings.name {
                    self.record_own_name(known, now.at, &identity);
                }
                known.membership.refute(now.at, &identity, incarnation, sender);
                self.answer_suspicion(known, from, &identity, incarnation);
            }
        }
        if known.membership.identity().generation != generation && known.is_member() {
            self.reunite(known, now.at, sender, from.dialable());
        }
    }

    /// Skips a message that cannot be read. One of a later release, or of a retired kind, is no fault.
    fn skip(&mut self, now: Instant, from: Route, payload: &[u8]) {
        if Message::is_later(payload) {
            self.count("later");
        } else if !Message::is_retired(payload) {
            self.refuse(now, from.peer(), OpenError::Malformed);
        }
    }

    pub(super) fn notify_suspects(&mut self, known: &Known) {
        if !known.safeguards.has(Safeguard::BuddyNotice) {
            return;
        }
        let suspects: Vec<_> = known.membership.suspects().map(|(id, incarnation)| (id.clone(), incarnation)).collect();
        for (identity, incarnation) in suspects {
            let to = identity.address;
            self.send(to, &Message::Suspected { identity, incarnation });
        }
    }

    /// Asks a member for a sign of life.
    pub(crate) fn challenge(&mut self, to: impl Into<Route>) {
        let nonce = self.rng.random();
        self.send(to, &Message::Challenge { nonce });
    }
}
