//! Anti-entropy for values: pulls the store of one member at a time, page by page, and merges it when it is complete.
//!
//! The member's store may change between two pages. That does no harm: each page is at least as new as the store was
//! at the first one, and the member announces a new digest afterwards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::RngExt;
use rand::seq::IteratorRandom;

use super::Values;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::protocol::values::{Page, Store};
use crate::types::name::{NodeName, ValueKey};
use crate::types::time::{Instant, Now};

/// After this many requests for one page, the node tries any member again.
const MAX_REQUESTS: u8 = 5;
/// This many members are passed over after one request. If more stay silent, the network is slow or loses datagrams.
const MAX_SILENT: usize = 3;
/// Handlers wait at most this many probe periods for a store that is being pulled.
const MAX_WAIT_PROBES: u32 = 5;
/// The number of digests of merged stores that are remembered.
const MAX_MERGED: usize = 16;

#[derive(Debug)]
struct Transfer {
    member: NodeName,
    /// The digest in the member's node state when the transfer started.
    announced: u64,
    /// The digest on the first page.
    digest: Option<u64>,
    received: Store,
    /// The number of the current request, how often it was sent, and when to send it again.
    request: u64,
    requests: u8,
    retry_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct State {
    transfer: Option<Transfer>,
    /// Since when there has been a transfer without a break.
    behind_since: Option<Instant>,
    /// The members that have left a request unanswered since then.
    silent: BTreeSet<NodeName>,
    /// Digests of stores that have nothing new for this node.
    merged: VecDeque<u64>,
    /// The digest that each member had announced when it was last pulled. Its pages may have had a newer one.
    pulled: BTreeMap<NodeName, u64>,
}

impl State {
    pub(super) fn record_merged(&mut self, digest: u64) {
        self.merged.truncate(MAX_MERGED - 1);
        self.merged.push_front(digest);
    }

    pub(super) fn is_catching_up(&self, known: &Known) -> bool {
        let limit = known.membership.probe_period() * MAX_WAIT_PROBES;
        self.behind_since.is_some_and(|since| known.seen.at.since(since) < limit)
    }
}

impl Values {
    /// When a request has to be repeated.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.pull.transfer.as_ref().map(|transfer| transfer.retry_at)
    }

    /// Repeats a request that was not answered, or gives up on its member.
    pub(crate) fn handle_timeout(&mut self, known: &Known, now: Instant) {
        let Some(transfer) = self.pull.transfer.take_if(|transfer| transfer.retry_at <= now) else { return };
        // A member that has not answered at all may be dead, and handlers do not wait for long.
        let is_untried =
            |(member, _): &(NodeName, u64)| *member != transfer.member && !self.pull.silent.contains(member);
        let tries_another = transfer.digest.is_none()
            && self.pull.silent.len() < MAX_SILENT
            && self.sources(known).iter().any(is_untried);
        if transfer.requests < MAX_REQUESTS && !tries_another {
            return self.request_page(known, now, transfer);
        }
        self.pull.silent.insert(transfer.member);
        self.pull(known, now);
    }

    /// Forgets which stores were merged, so that a difference that remains is pulled again. Also does the other periodic
    /// work: it ends idle polls, and follows changes of the wall clock.
    pub(crate) fn resync(&mut self, known: &Known, now: Now) {
        (self.pull.merged, self.pull.pulled) = Default::default();
        self.polls.retain(|_, poll| poll.is_in_use(now.at));
        self.recheck_signatures(now.wall);
        self.announce_clock(known, now);
        self.pull(known, now.at);
    }

    /// The members that may have something new, each with the digest that it has announced.
    fn sources(&self, known: &Known) -> Vec<(NodeName, u64)> {
        let mut sources = Vec::new();
        for node_state in known.node_states.iter() {
            let Some(values) = node_state.values else { continue };
            let node = &node_state.node;
            let digest = values.digest;

            let is_news = ![0, self.summary.digest].contains(&digest)
                && !self.pull.merged.contains(&digest)
                && self.pull.pulled.get(node) != Some(&digest);
            if is_news && *node != known.settings.name && known.is_running(node) {
                sources.push((node.clone(), digest));
            }
        }
        sources
    }

    /// Follows the node states: starts a transfer if none is under way and a member may have something new.
    pub(crate) fn pull(&mut self, known: &Known, now: Instant) {
        self.advance_clock(known, now);
        if self.pull.transfer.is_some() {
            return;
        }
        let (silent, untried): (Vec<_>, Vec<_>) =
            self.sources(known).into_iter().partition(|(member, _)| self.pull.silent.contains(member));
        let sources = if untried.is_empty() { silent } else { untried };
        let Some((member, announced)) = sources.into_iter().choose(&mut self.rng) else {
            (self.pull.behind_since, self.pull.silent) = Default::default();
            return;
        };
        self.pull.behind_since.get_or_insert(now);
        let (received, request) = (Store::default(), self.rng.random());
        let transfer = Transfer { member, announced, digest: None, received, request, requests: 0, retry_at: now };
        self.request_page(known, now, transfer);
    }

    fn request_page(&mut self, known: &Known, now: Instant, mut transfer: Transfer) {
        transfer.requests += 1;
        transfer.retry_at = now + known.membership.probe_period() / 2;
        let after = transfer.received.entries.keys().next_back().cloned();
        let request = Message::ValuesRequest { request: transfer.request, after };

        // A node that gets no datagrams takes longer to notice that than its handlers wait for the values.
        let is_repeated = transfer.requests > 1 || !self.pull.silent.is_empty();
        if is_repeated
            && let Some(member) = known.view.members().get(&transfer.member)
            && member.presence != Presence::Running(Reach::TcpOnly)
        {
            self.out.push(Effect::Fetch(member.address, request.clone()));
        }

        self.out.push(Effect::Tell(transfer.member.clone(), request));
        self.pull.transfer = Some(transfer);
    }

    pub(crate) fn on_request(&mut self, known: &Known, from: Route, request: u64, after: Option<&ValueKey>) {
        let (entries, is_last) = self.store.page(after, known.budget(from));
        let page = Page { request, digest: self.summary.digest, floor: self.store.floor, is_last, entries };
        self.out.send(from, Message::ValuesPage(page));
    }

    pub(crate) fn on_page(&mut self, known: &Known, now: Instant, from: Route, sender: &NodeName, page: Page) {
        self.out.push(Effect::Close(from));
        let is_answer = |transfer: &mut Transfer| transfer.member == *sender && transfer.request == page.request;
        let Some(mut transfer) = self.pull.transfer.take_if(is_answer) else { return };
        if transfer.digest.is_some() && transfer.received.floor != page.floor {
            // A floor only applies to the store that it came with.
            return self.pull(known, now);
        }
        let digest = *transfer.digest.get_or_insert(page.digest);
        let count = transfer.received.entries.len();
        transfer.received.floor = page.floor;
        transfer.received.entries.extend(page.entries);
        let is_valid = transfer.received.is_valid() && (page.is_last || transfer.received.entries.len() > count);
        if is_valid && !page.is_last {
            let request = self.rng.random();
            return self.request_page(known, now, Transfer { request, requests: 0, ..transfer });
        }
        if is_valid {
            self.merge(known.seen.wall, &transfer.received);
            self.pull.record_merged(digest);
        }
        self.pull.pulled.insert(transfer.member, transfer.announced);
        self.pull(known, now);
    }
}
