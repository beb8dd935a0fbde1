//! Persists deliveries, the roles of handlers, the watched ports and what the servers' configs have had in common: writes them to
//! the journal when the node asks for it, and reads them at the next start.
//!
//! The loop does not wait for the disk, but log events do: the end of a delivery is logged only after its write has
//! succeeded or failed. Later log events about the same handler wait too, to stay in order. Part of the driver.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use picored_core::boundary::agreements::Agreements;
use picored_core::node::Notice;
use picored_core::types::delivery::Delivery;
use picored_core::types::digest::Digest;
use picored_core::types::event::DeliveryId;
use picored_core::types::name::HandlerName;
use picored_core::types::role::{StoredRole, StoredRoles};
use picored_core::types::stored_delivery::StoredDelivery;
use picored_core::types::time::Wall;
use picored_core::types::visit::WatchedPort;
use tokio::task::JoinSet;

use crate::storage::journal::{Journal, Values};

const PREFIX: &str = "delivery/";
const ROLE_PREFIX: &str = "role/";
const PORTS_KEY: &str = "ports";
const AGREEMENTS_KEY: &str = "agreements";
/// How many log events may wait for the disk. Beyond that, the oldest is released early.
const MAX_DEFERRED: usize = 1024;

/// Reads the deliveries in the journal, and drops those that cannot be parsed.
pub fn stored_deliveries(journal: &Journal, values: &Values) -> Vec<StoredDelivery> {
    let entries = values.iter().filter(|(key, _)| key.starts_with(PREFIX));
    let read = entries.filter_map(|(key, value)| match serde_json::from_slice::<StoredDelivery>(value) {
        Ok(stored) => Some(stored),
        Err(error) => {
            tracing::error!(target: "picored::store", key, %error, "a delivery cannot be read and is forgotten");
            drop(journal.write(key.clone(), None));
            None
        }
    });
    read.collect()
}

/// Reads the roles of handlers in the journal.
pub fn stored_roles(values: &Values) -> StoredRoles {
    let roles = values.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix(ROLE_PREFIX)?.parse().ok()?, serde_json::from_slice(value).ok()?))
    });
    roles.collect()
}

/// Reads the watched ports in the journal.
pub fn stored_ports(values: &Values) -> Vec<WatchedPort> {
    values.get(PORTS_KEY).and_then(|value| serde_json::from_slice(value).ok()).unwrap_or_default()
}

/// Reads what the servers' configs have had in common.
pub fn stored_agreements(values: &Values) -> Agreements {
    values.get(AGREEMENTS_KEY).and_then(|value| serde_json::from_slice(value).ok()).unwrap_or_default()
}

fn key(id: &DeliveryId) -> String {
    format!("{PREFIX}{id}")
}

/// Something to log, add to the event history, or reply to a waiting operator.
pub(super) enum LogEvent {
    Notice(Notice),
    /// A run has started: its delivery, how long it waited, and the handler's version.
    Started(Box<Delivery>, Duration, Digest),
}

impl LogEvent {
    /// The delivery that it is about.
    fn delivery(&self) -> Option<&Delivery> {
        match self {
            Self::Notice(Notice::Ended { delivery, .. }) | Self::Started(delivery, ..) => Some(delivery),
            Self::Notice(_) => None,
        }
    }

    /// The handler whose run or version it is about.
    fn handler(&self) -> Option<&HandlerName> {
        match self {
            Self::Notice(Notice::Takeover { handler, .. } | Notice::RolledBack { handler, .. }) => Some(handler),
            _ => self.delivery().map(|delivery| &delivery.key.handler),
        }
    }
}

pub(super) struct DeliveryStore {
    /// `None` if the journal cannot be used.
    journal: Option<Journal>,
    /// The number of writes submitted, and of those that are durable.
    written: u64,
    durable: u64,
    /// The number of the latest write of each delivery, while that write is not durable.
    open: BTreeMap<DeliveryId, u64>,
    waits: JoinSet<u64>,
    /// Deferred log events, each with the number of the write that it waits for.
    deferred: VecDeque<(u64, LogEvent, Wall)>,
}

impl DeliveryStore {
    pub(super) fn new(journal: Option<Journal>) -> Self {
        let (open, waits, deferred) = Default::default();
        Self { journal, written: 0, durable: 0, open, waits, deferred }
    }

    pub(super) fn persist(&mut self, stored: &StoredDelivery) {
        let value = serde_json::to_vec(stored).expect("plain data has a JSON form");
        self.write(stored.id(), Some(value));
    }

    pub(super) fn persist_role(&self, handler: &HandlerName, role: Option<&StoredRole>) {
        if let Some(journal) = &self.journal {
            let value = role.map(|role| serde_json::to_vec(role).expect("plain data has a JSON form"));
            drop(journal.write(format!("{ROLE_PREFIX}{handler}"), value));
        }
    }

    pub(super) fn persist_ports(&self, ports: &[WatchedPort]) {
        if let Some(journal) = &self.journal {
            let value = serde_json::to_vec(ports).expect("plain data has a JSON form");
            drop(journal.write(PORTS_KEY.to_owned(), Some(value)));
        }
    }

    pub(super) fn persist_agreements(&self, agreements: &Agreements) {
        if let Some(journal) = &self.journal {
            let value = serde_json::to_vec(agreements).expect("plain data has a JSON form");
            drop(journal.write(AGREEMENTS_KEY.to_owned(), Some(value)));
        }
    }

    pub(super) fn settle(&mut self, id: &DeliveryId) {
        self.write(id.clone(), None);
    }

    fn write(&mut self, id: DeliveryId, value: Option<Vec<u8>>) {
        let Some(journal) = &self.journal else { return };
        let receipt = journal.write(key(&id), value);
        self.written += 1;
        let number = self.written;
        self.open.insert(id, number);
        self.waits.spawn(async move {
            receipt.wait().await;
            number
        });
    }

    /// Defers the log event if it depends on an unfinished write. Returns the one to emit now: this one, none, or
    /// the oldest if too many are deferred.
    pub(super) fn defer(&mut self, event: LogEvent, time: Wall) -> Option<(LogEvent, Wall)> {
        let is_open = event.delivery().is_some_and(|delivery| self.open.contains_key(&delivery.id));
        let is_behind =
            || event.handler().is_some_and(|it| self.deferred.iter().any(|(_, event, _)| event.handler() == Some(it)));
        if !is_open && !is_behind() {
            return Some((event, time));
        }
        self.deferred.push_back((self.written, event, time));
        if self.deferred.len() <= MAX_DEFERRED {
            return None;
        }
        self.deferred.pop_front().map(|(_, event, time)| (event, time))
    }

    /// Waits for a write to finish, and returns the number of the latest one that has. `None` if no write is in progress.
    pub(super) async fn next_write(&mut self) -> Option<u64> {
        let first = self.waits.join_next().await?;
        // A delivery needs several writes. With one in each turn of the loop, the log would fall ever further behind.
        let others = std::iter::from_fn(|| self.waits.try_join_next());
        others.chain([first]).map(|number| number.unwrap_or(self.written)).max()
    }

    /// Marks the writes up to `number` as durable, and returns the log events that waited for them.
    pub(super) fn release(&mut self, number: u64) -> Vec<(LogEvent, Wall)> {
        // Writes reach the disk in their order.
        self.durable = self.durable.max(number);
        self.open.retain(|_, number| *number > self.durable);
        let some = self.deferred.iter().take_while(|(wanted, ..)| *wanted <= self.durable).count();
        self.deferred.drain(..some).map(|(_, event, time)| (event, time)).collect()
    }

    /// Waits until every write has succeeded or failed, so that none is lost when the process exits.
    pub(super) async fn all_written(&mut self) {
        while self.next_write().await.is_some() {}
    }

    /// Returns all deferred log events, whether or not their writes have finished.
    pub(super) fn release_all(&mut self) -> Vec<(LogEvent, Wall)> {
        self.release(self.written)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::Poll;

    use super::*;

    #[test]
    fn the_end_waits_for_a_slow_disk() {
        // Occupy the only blocking thread, as a slow disk would.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let read = || Journal::open(&dir.path().join("journal"), &[1; 32]).unwrap();
            let mut store = DeliveryStore::new(Some(read().0));
            let (disk, hangs) = mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || hangs.recv());
            store.write("dns/1".parse().unwrap(), Some(b"owed".to_vec()));
            {
                let mut written = pin!(store.all_written());
                assert!(poll_fn(|context| Poll::Ready(written.as_mut().poll(context).is_pending())).await);
                drop(disk);
                written.await;
            }
            assert_eq!(read().1["delivery/dns/1"], b"owed");
        });
    }
}
