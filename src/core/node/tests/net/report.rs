//! What a test asks of the simulated network: what the nodes did, reported and see.

use super::start::{node_name, www};
use super::{EPOCH_MS, Net};
use crate::node::{Invocation, Notice};
use crate::types::event::{DeliveryId, Event, EventKind, Outcome};
use crate::types::time::Wall;

/// One thing that a node did or reported.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) at_ms: u64,
    pub(crate) node: usize,
    pub(crate) what: What,
}

#[derive(Clone, Debug)]
pub(crate) enum What {
    Notice(Notice),
    /// A run, with the published set that it saw.
    Run(Box<Invocation>),
    /// This delivery was kept on the disk.
    Kept(DeliveryId),
}

impl Net {
    /// A time of day, as milliseconds since the start of the simulation.
    pub(crate) fn since_epoch(&self, wall: Wall) -> u64 {
        wall.0 - EPOCH_MS
    }

    pub(crate) fn has_left(&self, slot: usize) -> bool {
        self.slots[slot].left
    }

    /// The running nodes whose application answers.
    pub(crate) fn healthy(&self) -> Vec<String> {
        let good = self.running().filter(|slot| self.slots[*slot].app_good);
        let mut names: Vec<_> = good.map(|slot| node_name(slot).to_string()).collect();
        names.sort();
        names
    }

    /// When the first hold that this disk keeps ends.
    pub(crate) fn held_until(&self, slot: usize) -> Option<Wall> {
        self.held.get(&slot)?.first()?.1
    }

    pub(crate) fn is_running(&self, slot: usize) -> bool {
        self.slots[slot].node.is_some()
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.slots.len()).filter(|slot| self.slots[*slot].node.is_some())
    }

    /// Whether every running node is joined and sees `count` members alive with their application up.
    pub(crate) fn all_see_up(&self, count: usize) -> bool {
        self.running().all(|slot| self.sees_up(slot, count))
    }

    /// Whether this node is joined and sees `count` members alive with their application up.
    pub(crate) fn sees_up(&self, slot: usize, count: usize) -> bool {
        let status = self.node(slot).status();
        let up = status.members.iter().filter(|member| {
            member.state == "alive" && member.apps.iter().all(|app| app.state == "up") && !member.apps.is_empty()
        });
        status.state == "joined" && up.count() == count
    }

    /// How `slot` sees `other`.
    pub(crate) fn sees(&self, slot: usize, other: usize) -> Option<String> {
        let name = node_name(other).to_string();
        self.node(slot).status().members.into_iter().find(|member| member.name == name).map(|member| member.state)
    }

    /// The reported events of this kind, each as the node that reported it and the member.
    pub(crate) fn events(&self, kind: EventKind) -> Vec<(usize, String)> {
        let member = |event: &Event| event.member.as_ref().map(ToString::to_string).unwrap_or_default();
        let events = self.trace.iter().filter_map(|line| match &line.what {
            What::Notice(Notice::Event(event)) if event.kind == kind => Some((line.node, member(event))),
            _ => None,
        });
        events.collect()
    }

    /// All runs: the time, the node and the invocation.
    pub(crate) fn runs(&self) -> Vec<(u64, usize, &Invocation)> {
        let runs = self.trace.iter().filter_map(|line| match &line.what {
            What::Run(run) => Some((line.at_ms, line.node, &**run)),
            _ => None,
        });
        runs.collect()
    }

    pub(crate) fn outcomes(&self) -> Vec<Outcome> {
        let ended = self.trace.iter().filter_map(|line| match &line.what {
            What::Notice(Notice::Ended { outcome, .. }) => Some(*outcome),
            _ => None,
        });
        ended.collect()
    }
}

/// The members in the published set that a run saw.
pub(crate) fn wanted(run: &Invocation) -> Vec<String> {
    run.snapshot.apps[&www()].endpoints.iter().map(|endpoint| endpoint.member.to_string()).collect()
}

impl Drop for Net {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let test = std::thread::current().name().unwrap_or_default().to_owned();
            let seed = self.seed;
            let lines: Vec<String> = self.trace.iter().rev().take(60).rev().map(|line| format!("{line:?}")).collect();
            let replay = format!("replay: PICORED_SEED={seed} cargo test -p picored-core {test}");
            std::io::Write::write_all(&mut std::io::stderr(), format!("{}\n{replay}\n", lines.join("\n")).as_bytes())
                .expect("stderr");
        }
    }
}
