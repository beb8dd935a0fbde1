//! Fetches reports, orders and components from other members by their digests, and serves them.
//!
//! The receiver asks for each part, so it sets the pace and holds one block of a file at most. Files travel over TCP and
//! reports by datagram; each falls back to the other. A member that is silent, lacks the item or sends other bytes is
//! passed over until all have been asked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::seq::IteratorRandom;

use super::Rollouts;
use super::replicate::participants;
use crate::boundary::effect::Effect;
use crate::boundary::rollout::{Read, Task, WriteError};
use crate::cluster::known::Known;
use crate::protocol::message::Message;
use crate::protocol::rollout::{Chunk, Item, MAX_ORDER_BYTES, MAX_REPORT_BYTES, Report};
use crate::protocol::route::Route;
use crate::protocol::wire;
use crate::types::digest::Digest;
use crate::types::name::NodeName;
use crate::types::status::Step;
use crate::types::time::Instant;

/// How many items are fetched at a time.
const MAX_ACTIVE: usize = 8;
/// The number of frames that answer one request over TCP.
const FRAMES_PER_REQUEST: usize = 8;
/// A file is written to the disk in blocks of at least this size, and at most three times this size.
const BLOCK_BYTES: usize = 64 << 10;
/// After this many unanswered requests the other transport is tried, and after twice as many another member.
const MAX_REQUESTS: u8 = 2;
/// A connection is used for this long, which is well within its lifetime.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(2);
/// The pause after no member could supply the item. It doubles with each round.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(60);
const PAUSE_AFTER_DISK_ERROR: Duration = Duration::from_secs(20);
/// After this many rounds, about 15 seconds, a file counts as unavailable.
const MAX_ROUNDS: u32 = 6;

/// An item that this node wants.
#[derive(Debug)]
pub(super) struct Transfer {
    max_bytes: u64,
    /// The order that the file belongs to.
    order: Option<Digest>,
    source: Option<Source>,
    /// The members that have failed in this round.
    passed_over: BTreeSet<NodeName>,
    rounds: u32,
    /// When to repeat the request, or to choose a source.
    due: Instant,
}

/// The member that an item comes from, and what has arrived.
#[derive(Debug)]
struct Source {
    member: NodeName,
    by_stream: bool,
    /// The connection on which it has answered, and since when.
    connection: Option<(Route, Instant)>,
    /// The number of requests since the last answer.
    requests: u8,
    /// The number of bytes before `block`, which the shell has.
    written: u64,
    block: Vec<u8>,
    /// Set while the shell writes a block: whether it is the last one.
    writing: Option<bool>,
}

impl Transfer {
    fn pass_over(&mut self, now: Instant) {
        self.passed_over.extend(self.source.take().map(|source| source.member));
        self.due = now;
    }

    const fn is_writing(&self) -> bool {
        matches!(self.source, Some(Source { writing: Some(_), .. }))
    }
}

impl Rollouts {
    /// Whether this node is about to learn more of the members' orders.
    pub(super) fn is_catching_up(&self) -> bool {
        let is_component = |item: &Item| matches!(item, Item::File(file) if !self.checks.contains_key(file));
        self.transfers.iter().any(|(item, transfer)| transfer.rounds <= 1 && !is_component(item))
            || self.checks.values().any(|check| check.is_verifying())
    }

    pub(super) fn is_unavailable(&self, file: Digest) -> bool {
        self.transfers.get(&Item::File(file)).is_some_and(|transfer| transfer.rounds >= MAX_ROUNDS)
    }

    /// The items that this node lacks, each with its maximum size and its order.
    fn wanted(&self, known: &Known) -> BTreeMap<Item, (u64, Option<Digest>)> {
        let digests = participants(known).map(|(_, digest)| digest).filter(|_| self.is_enabled);
        let reports = digests.filter(|digest| !self.reports.contains_key(digest));
        let orders = self.checks.iter().filter(|(_, check)| check.is_fetching());
        let files = self.rollouts.values().filter_map(|rollout| Some((rollout.missing?, rollout.record.order)));
        reports
            .map(|digest| (Item::Report(digest), (MAX_REPORT_BYTES, None)))
            .chain(orders.map(|(order, _)| (Item::File(*order), (MAX_ORDER_BYTES, Some(*order)))))
            .chain(files.map(|((file, max_bytes), order)| (Item::File(file), (max_bytes, Some(order)))))
            .collect()
    }

    /// Starts, repeats and drops requests. Returns when this is due again.
    pub(super) fn run_transfers(&mut self, known: &Known, now: Instant) -> Option<Instant> {
        let wanted = self.wanted(known);
        self.transfers.retain(|item, transfer| wanted.contains_key(item) || transfer.is_writing());
        for (item, (max_bytes, order)) in wanted {
            let new = Transfer { max_bytes, order, source: None, passed_over: BTreeSet::new(), rounds: 0, due: now };
            self.transfers.entry(item).or_insert(new);
        }
        for item in self.due_transfers(now, true) {
            self.repeat_request(known, now, item);
        }
        let active = |it: &Self| it.transfers.values().filter(|transfer| transfer.source.is_some()).count();
        for item in self.due_transfers(now, false) {
            if active(self) < MAX_ACTIVE {
                self.choose_source(known, now, item);
            }
        }
        // A transfer that is overdue now waits for the end of an active one.
        self.transfers.values().filter(|it| !it.is_writing() && it.due > now).map(|it| it.due).min()
    }

    /// The transfers with or without a source whose time has come, the longest waiting first.
    fn due_transfers(&self, now: Instant, has_source: bool) -> Vec<Item> {
        let is_due = |it: &Transfer| it.due <= now && !it.is_writing() && it.source.is_some() == has_source;
        let due: BTreeSet<_> =
            self.transfers.iter().filter(|(_, it)| is_due(it)).map(|(item, it)| (it.due, *item)).collect();
        due.into_iter().map(|(_, item)| item).collect()
    }

    fn choose_source(&mut self, known: &Known, now: Instant, item: Item) {
        let Some(transfer) = self.transfers.get_mut(&item) else { return };
        let candidates = || participants(known).filter(|(member, _)| !transfer.passed_over.contains(*member));
        let should_have_it = |(_, digest): &(&NodeName, u64)| match (item, transfer.order) {
            (Item::File(file), Some(order)) => {
                let line = self.reports.get(digest).and_then(|report| report.line(&order));
                line.is_some_and(|line| file == order || !matches!(line.step, Step::Waiting | Step::Fetching))
            }
            _ => item == Item::Report(*digest),
        };
        // A member may still have a file from an earlier order.
        let by_stream = matches!(item, Item::File(_));
        let chosen = candidates().filter(should_have_it).choose(&mut self.rng);
        let Some((member, _)) = chosen.or_else(|| candidates().filter(|_| by_stream).choose(&mut self.rng)) else {
            transfer.due = now + MAX_PAUSE.min(FIRST_PAUSE * (1 << transfer.rounds.min(16)));
            (transfer.rounds, transfer.passed_over) = (transfer.rounds.saturating_add(1), BTreeSet::new());
            return;
        };
        let (member, block) = (member.clone(), Vec::new());
        transfer.source =
            Some(Source { member, by_stream, connection: None, requests: 0, written: 0, block, writing: None });
        self.request(known, now, item);
    }

    fn repeat_request(&mut self, known: &Known, now: Instant, item: Item) {
        let Some(transfer) = self.transfers.get_mut(&item) else { return };
        match &mut transfer.source {
            Some(source) if source.requests < 2 * MAX_REQUESTS => {
                source.by_stream ^= source.requests == MAX_REQUESTS;
                source.connection.take().into_iter().for_each(|(route, _)| self.out.push(Effect::Close(route)));
                self.request(known, now, item);
            }
            _ => transfer.pass_over(now),
        }
    }

    /// Asks for the next part of `item`.
    fn request(&mut self, known: &Known, now: Instant, item: Item) {
        let Some(Transfer { source: Some(source), due, .. }) = self.transfers.get_mut(&item) else { return };
        source.requests += 1;
        *due = now + known.membership.probe_period() / if source.by_stream { 1 } else { 2 };
        if let Some((route, _)) = source.connection.take_if(|(_, since)| now.since(*since) >= MAX_CONNECTION_AGE) {
            self.out.push(Effect::Close(route));
        }
        let request = Message::ChunkRequest { item, offset: source.written + source.block.len() as u64 };
        self.out.push(match (source.connection, known.view.members().get(&source.member)) {
            (Some((route, _)), _) => Effect::Send(route, request),
            (None, Some(member)) if source.by_stream => Effect::Fetch(member.address, request),
            (None, _) => Effect::Tell(source.member.clone(), request),
        });
    }

    pub(crate) fn on_chunk(&mut self, known: &Known, now: Instant, from: Route, sender: &NodeName, chunk: Chunk) {
        let (item, is_last) = (chunk.item, chunk.is_last);
        self.take_chunk(known, now, from, sender, chunk);
        let source = self.transfers.get(&item).and_then(|transfer| transfer.source.as_ref());
        let connection = source.filter(|source| source.writing != Some(true)).and_then(|source| source.connection);
        if is_last && connection.is_none_or(|(route, _)| route != from) {
            self.out.push(Effect::Close(from));
        }
    }

    fn take_chunk(&mut self, known: &Known, now: Instant, from: Route, sender: &NodeName, chunk: Chunk) {
        let Chunk { item, offset, size, is_last, bytes } = chunk;
        let Some(transfer) = self.transfers.get_mut(&item) else { return };
        let is_next = |it: &&mut Source| {
            it.member == *sender && it.writing.is_none() && offset == it.written + it.block.len() as u64
        };
        let Some(source) = transfer.source.as_mut().filter(is_next) else { return };
        let end = offset + bytes.len() as u64;
        let Some(size) = size.filter(|size| !bytes.is_empty() && (end..=transfer.max_bytes).contains(size)) else {
            self.due = Some(now);
            return transfer.pass_over(now);
        };
        source.block.extend(bytes);
        (source.requests, transfer.due) = (0, now + known.membership.probe_period());
        if from.connection().is_some() && source.connection.is_none_or(|(route, _)| route != from) {
            source.connection = Some((from, now));
        }
        let is_full = source.block.len() >= if is_last { BLOCK_BYTES } else { 2 * BLOCK_BYTES };
        match item {
            Item::Report(digest) if end == size => {
                self.due = Some(now);
                if wire::short_hash(&source.block) != digest {
                    return transfer.pass_over(now);
                }
                self.reports.insert(digest, Report::decode(&source.block).unwrap_or_default());
                self.transfers.remove(&item);
            }
            Item::File(file) if end == size || is_full => {
                let (offset, bytes) = (source.written, std::mem::take(&mut source.block));
                (source.written, source.writing) = (end, Some(end == size));
                self.start(Task::Write { file, offset, bytes, is_last: end == size });
            }
            _ if is_last => self.request(known, now, item),
            _ => {}
        }
    }

    pub(super) fn on_written(&mut self, known: &Known, now: Instant, file: Digest, written: Result<(), WriteError>) {
        let item = Item::File(file);
        let Some(transfer) = self.transfers.get_mut(&item) else { return };
        let Some(is_last) = transfer.source.as_mut().and_then(|source| source.writing.take()) else { return };
        let failure = match written {
            Ok(()) if !is_last => return self.request(known, now, item),
            Err(WriteError::Altered) => return transfer.pass_over(now),
            Ok(()) => None,
            Err(WriteError::Disk(reason)) => Some(reason),
        };
        if failure.is_some() && self.checks.contains_key(&file) {
            (transfer.source, transfer.rounds, transfer.due) = (None, MAX_ROUNDS, now + PAUSE_AFTER_DISK_ERROR);
        } else {
            self.transfers.remove(&item);
        }
        for rollout in self.rollouts.values_mut().filter(|it| it.missing.is_some_and(|(missing, _)| missing == file)) {
            match &failure {
                None => rollout.set_step(Step::Waiting),
                Some(reason) => self.out.notice(rollout.refuse(now, reason)),
            }
        }
        match failure {
            None => self.verify(file),
            Some(reason) => self.on_unstored(file, &reason),
        }
    }

    pub(crate) fn on_request(&mut self, known: &Known, from: Route, item: Item, offset: u64) {
        let length = known.budget(from) * if from.connection().is_some() { FRAMES_PER_REQUEST } else { 1 };
        let report = match item {
            Item::File(file) if self.is_enabled => {
                return self.start(Task::Read(Read { route: from, file, offset, length }));
            }
            Item::File(_) => None,
            Item::Report(digest) => self.reports.get(&digest).map(Report::encode),
        };
        let part = report.and_then(|report| {
            let rest = report.get(usize::try_from(offset).ok()?..)?;
            Some((report.len() as u64, rest[..rest.len().min(length)].to_vec()))
        });
        self.answer(known, from, (item, offset), part);
    }

    pub(super) fn on_read(&mut self, known: &Known, read: Read, part: Option<(u64, Vec<u8>)>) {
        self.answer(known, read.route, (Item::File(read.file), read.offset), part);
    }

    fn answer(&mut self, known: &Known, to: Route, (item, mut offset): (Item, u64), part: Option<(u64, Vec<u8>)>) {
        let Some((size, bytes)) = part.filter(|(_, bytes)| !bytes.is_empty()) else {
            return self
                .out
                .send(to, Message::Chunk(Chunk { item, offset, size: None, is_last: true, bytes: Vec::new() }));
        };
        let end = offset + bytes.len() as u64;
        for bytes in bytes.chunks(known.budget(to)) {
            let is_last = offset + bytes.len() as u64 == end;
            self.out.send(to, Message::Chunk(Chunk { item, offset, size: Some(size), is_last, bytes: bytes.to_vec() }));
            offset += bytes.len() as u64;
        }
    }
}
