//! Deliveries on the disk: written to the journal when the node says so, and read from it at the next start.
//!
//! The loop does not wait for the disk. Only reports do: the end of a delivery is reported after the disk has it, or
//! has refused it. Later reports about the same handler's runs and versions wait as well. Part of the driver.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use picored_core::dispatcher::ledger::Delivery;
use picored_core::dispatcher::stored_delivery::StoredDelivery;
use picored_core::node::Notice;
use picored_core::types::digest::Digest;
use picored_core::types::event::DeliveryId;
use picored_core::types::name::HandlerName;
use picored_core::types::time::Wall;
use tokio::task::JoinSet;

use crate::storage::journal::{Journal, Values};

const PREFIX: &str = "delivery/";
/// How many reports may wait for the disk. With more, the first is sent before it is kept.
const HELD: usize = 1024;

/// The deliveries that a journal has kept.
pub fn letters(journal: &Journal, values: &Values) -> Vec<StoredDelivery> {
    let kept = values.iter().filter(|(key, _)| key.starts_with(PREFIX));
    let read = kept.filter_map(|(key, value)| match serde_json::from_slice::<StoredDelivery>(value) {
        Ok(letter) => Some(letter),
        Err(error) => {
            tracing::error!(target: "picored::store", key, %error, "a delivery cannot be read and is forgotten");
            drop(journal.write(key.clone(), None));
            None
        }
    });
    read.collect()
}

fn key(id: &DeliveryId) -> String {
    format!("{PREFIX}{id}")
}

/// A report to an operator or to the log.
pub(super) enum Word {
    Notice(Notice),
    /// A run has started: of what, after how long, with which version.
    Started(Box<Delivery>, Duration, Digest),
}

impl Word {
    /// The delivery that it is about.
    fn delivery(&self) -> Option<&Delivery> {
        match self {
            Self::Notice(Notice::Ended { delivery, .. }) | Self::Started(delivery, ..) => Some(delivery),
            Self::Notice(_) => None,
        }
    }

    /// The handler whose runs, or the version of whose runs, it is about.
    fn handler(&self) -> Option<&HandlerName> {
        match self {
            Self::Notice(Notice::Takeover { handler, .. } | Notice::RolledBack { handler, .. }) => Some(handler),
            _ => self.delivery().map(|delivery| &delivery.key.handler),
        }
    }
}

pub(super) struct Kept {
    /// None where it cannot be used.
    journal: Option<Journal>,
    /// How many writes were handed over, and how many of them the disk has.
    written: u64,
    durable: u64,
    /// The latest write of each delivery that the disk does not have yet.
    open: BTreeMap<DeliveryId, u64>,
    waits: JoinSet<u64>,
    /// Reports, each with the number of writes that it waits for.
    held: VecDeque<(u64, Word, Wall)>,
}

impl Kept {
    pub(super) fn new(journal: Option<Journal>) -> Self {
        let (open, waits, held) = Default::default();
        Self { journal, written: 0, durable: 0, open, waits, held }
    }

    pub(super) fn keep(&mut self, letter: &StoredDelivery) {
        let value = serde_json::to_vec(letter).expect("plain data has a JSON form");
        self.write(letter.id(), Some(value));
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

    /// The report to send now: this one, none yet, or the oldest if too many wait.
    pub(super) fn hold(&mut self, word: Word, time: Wall) -> Option<(Word, Wall)> {
        let is_open = word.delivery().is_some_and(|delivery| self.open.contains_key(&delivery.id));
        let is_behind =
            || word.handler().is_some_and(|it| self.held.iter().any(|(_, word, _)| word.handler() == Some(it)));
        if !is_open && !is_behind() {
            return Some((word, time));
        }
        self.held.push_back((self.written, word, time));
        if self.held.len() <= HELD {
            return None;
        }
        self.held.pop_front().map(|(_, word, time)| (word, time))
    }

    /// Waits until the disk has more than before. None if nothing is being written.
    pub(super) async fn more(&mut self) -> Option<u64> {
        self.waits.join_next().await.map(|number| number.unwrap_or(self.written))
    }

    /// The next report that no longer has to wait.
    pub(super) fn release(&mut self, number: u64) -> Vec<(Word, Wall)> {
        // Writes reach the disk in their order.
        self.durable = self.durable.max(number);
        self.open.retain(|_, number| *number > self.durable);
        let some = self.held.iter().take_while(|(wanted, ..)| *wanted <= self.durable).count();
        self.held.drain(..some).map(|(_, word, time)| (word, time)).collect()
    }

    /// Waits until the disk has every write, or has refused it. The end of the process would lose the rest.
    pub(super) async fn all_written(&mut self) {
        while self.more().await.is_some() {}
    }

    /// The reports that still wait.
    pub(super) fn rest(&mut self) -> Vec<(Word, Wall)> {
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
        // The one thread that may wait does so, as it would for a disk.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let read = || Journal::open(&dir.path().join("journal"), &[1; 32]).unwrap();
            let mut kept = Kept::new(Some(read().0));
            let (disk, hangs) = mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || hangs.recv());
            kept.write("dns/1".parse().unwrap(), Some(b"owed".to_vec()));
            {
                let mut written = pin!(kept.all_written());
                assert!(poll_fn(|context| Poll::Ready(written.as_mut().poll(context).is_pending())).await);
                drop(disk);
                written.await;
            }
            assert_eq!(read().1["delivery/dns/1"], b"owed");
        });
    }
}
