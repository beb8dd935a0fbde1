//! Runs of a real handler that `two_writers` can advance by one request at a time.
//!
//! A run's next request depends only on its healthy addresses and on the answers so far. Thousands of orders give a run
//! the same answers, so the handler runs once for each sequence of answers, and its requests are cached in a tree. To
//! extend the tree, the handler starts again and gets the earlier answers replayed. No two runs overlap in real time.
//! Requests that a run sends in parallel stay in the order in which they first arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use picored::handler::{Host, Loaded};
use picored_core::types::event::RunEnd;
use picored_testkit::support::{cluster, run_in};

use super::CLAIMED;
use super::zone::{Provider, Sent, State, Zone};

/// The only name that the writers maintain.
pub(super) const NAME: &str = "www";

pub(super) type Addresses = &'static [&'static str];

/// How far a run has come, as an index into the tree.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(usize);

pub(super) enum Next {
    Request(Sent),
    End(RunEnd),
}

struct Node {
    healthy: Addresses,
    /// The requests so far, each with a zone that gives its answer.
    past: Vec<(String, Zone)>,
    next: Next,
    /// The position after each known answer to `next`.
    children: BTreeMap<String, Position>,
}

/// A handler for [`NAME`], and all that its runs have done so far.
pub(super) struct Writers {
    loaded: Arc<Loaded>,
    provider: Provider,
    roots: BTreeMap<Addresses, Position>,
    nodes: Vec<Node>,
}

impl Writers {
    /// Loads the same handler as `loaded`, for one name.
    pub(super) async fn load(host: &Host, loaded: &Loaded, provider: &Provider) -> Self {
        Self::load_with_record(host, loaded, provider, NAME).await
    }

    /// Like [`Self::load`], for a handler whose setting `record` must spell the name in another way.
    pub(super) async fn load_with_record(host: &Host, loaded: &Loaded, provider: &Provider, record: &str) -> Self {
        let mut section = loaded.handler().clone();
        section.config.insert("record".into(), record.into());

        let loaded = host.load(&section).await.unwrap();
        Self { loaded, provider: provider.clone(), roots: BTreeMap::new(), nodes: Vec::new() }
    }

    /// Runs the handler without the cache, and returns the provider's state after the run.
    pub(super) async fn run(&self, healthy: Addresses, state: State) -> (RunEnd, State) {
        *self.provider.state() = state;
        let end = run_in(&self.loaded, cluster(healthy, &CLAIMED)).await;
        (end, std::mem::take(&mut *self.provider.state()))
    }

    /// The position of a run before its first request.
    pub(super) async fn start(&mut self, healthy: Addresses, zone: &Zone) -> Position {
        if let Some(root) = self.roots.get(healthy) {
            return *root;
        }

        let root = self.extend(healthy, Vec::new(), zone.clone()).await;
        self.roots.insert(healthy, root);
        root
    }

    pub(super) fn next(&self, position: Position) -> &Next {
        &self.nodes[position.0].next
    }

    /// Applies the run's next request to `zone`.
    pub(super) async fn advance(&mut self, position: Position, zone: &mut Zone) -> Position {
        let node = &self.nodes[position.0];
        let Next::Request(request) = &node.next else { panic!("the run has ended") };

        let before = zone.clone();
        let answer = (request.apply)(zone);
        if let Some(child) = node.children.get(&answer) {
            return *child;
        }

        let mut past = node.past.clone();
        past.push((request.text.clone(), before));
        let child = self.extend(node.healthy, past, zone.clone()).await;
        self.nodes[position.0].children.insert(answer, child);
        child
    }

    /// Replays `past`, lets the run finish alone on `zone`, and caches that rest. Returns the position after `past`.
    async fn extend(&mut self, healthy: Addresses, mut past: Vec<(String, Zone)>, mut zone: Zone) -> Position {
        let state = State { zone: zone.clone(), replayed: past.clone(), ..State::default() };
        let (end, state) = self.run(healthy, state).await;
        assert!(state.replayed.is_empty(), "the same answers have led to other requests: {end:?}");

        let first = Position(self.nodes.len());
        for request in state.sent {
            let step = (request.text.clone(), zone.clone());
            let children = BTreeMap::from([((request.apply)(&mut zone), Position(self.nodes.len() + 1))]);
            self.nodes.push(Node { healthy, past: past.clone(), next: Next::Request(request), children });
            past.push(step);
        }
        self.nodes.push(Node { healthy, past, next: Next::End(end), children: BTreeMap::new() });
        first
    }
}
