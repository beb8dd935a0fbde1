//! Finds the servers that have left or entered DNS, for the event history. The driver calls it.
//!
//! It compares what handlers have confirmed, so every node reports a change, and none reports one that was only decided or
//! tried. The first content that it sees of a name is no change.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::known::Known;
use crate::node::Node;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Members, Scope};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// A run that fails for some names confirms the others without a receipt. Such a change is found after this time.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// A server has left or entered some records of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsChange {
    /// The application.
    pub app: AppName,
    /// The server.
    pub member: NodeName,
    /// Whether the records have the server now.
    pub is_added: bool,
    /// The names of the records.
    pub names: Vec<String>,
}

/// The last confirmed content of each name.
#[derive(Debug, Default)]
pub struct DnsWatch {
    contents: BTreeMap<(Scope, String), Content>,
    next_poll: Instant,
}

#[derive(Debug)]
struct Content {
    published: Members,
    /// The members that it certainly had. [`Members::AllBut`] also contains those that join later.
    listed: Vec<ShortDigest>,
}

impl Content {
    fn new(known: &Known, app: &AppName, published: &Members) -> Self {
        let listed = match published {
            Members::These(members) => members.clone(),
            Members::AllBut(_) => {
                known.view.claims(app).keys().filter(|it| published.contains(it)).map(ShortDigest::of_node).collect()
            }
        };
        Self { published: published.clone(), listed }
    }

    /// Whether `next` adds or removes `member`.
    fn differs(&self, next: &Members, member: &NodeName) -> bool {
        if next.contains(member) {
            !self.published.contains(member)
        } else {
            self.listed.contains(&ShortDigest::of_node(member))
        }
    }
}

impl DnsWatch {
    /// Whether [`Self::changes`] should be called although no receipt has arrived.
    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.next_poll
    }

    /// The changes since the last call.
    pub fn changes(&mut self, node: &Node, now: Instant) -> Vec<DnsChange> {
        self.next_poll = now + POLL_INTERVAL;
        let known = node.known();
        let mut previous = std::mem::take(&mut self.contents);
        let mut changes: BTreeMap<_, Vec<String>> = BTreeMap::new();

        for records in node.record_sets() {
            let app = &records.scope.1;
            for name in &records.names {
                let key = (records.scope.clone(), name.clone());
                let before = previous.remove(&key);
                let is_new = |published: &&Members| before.as_ref().is_none_or(|it| it.published != **published);
                let Some(published) = records.published.as_ref().filter(is_new) else {
                    self.contents.extend(before.map(|content| (key, content)));
                    continue;
                };

                self.contents.insert(key, Content::new(known, app, published));
                let Some(before) = before else { continue };
                for member in known.view.claims(app).keys() {
                    if before.differs(published, member) && !records.disabled.contains(member) {
                        let change = (app.clone(), member.clone(), published.contains(member));
                        changes.entry(change).or_default().push(name.clone());
                    }
                }
            }
        }

        changes.into_iter().map(|((app, member, is_added), names)| DnsChange { app, member, is_added, names }).collect()
    }
}
