//! The site as seen from outside: a visitor that resolves and fetches all the time, and a watcher of the record. Both
//! run in a thread on the network's bridge. They only know from the test which addresses must not change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hickory_proto::rr::Name;
use picored::demo::client::{Tally, Visit, resolve, visit_repeatedly};
use picored_testkit::network::Network;
use tokio::sync::watch;

use crate::powerdns::RECORD;

/// The pause between two checks of the record.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// An authoritative server that is one hop away answers within this time.
const PATIENCE: Duration = Duration::from_secs(2);

/// The findings so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    /// The record at the last check.
    pub(crate) record: BTreeSet<IpAddr>,
    /// The time of the record's last change.
    pub(crate) since: Option<Instant>,
    /// The number of checks that found an empty record after it had addresses.
    pub(crate) empty: u32,
    /// Addresses in the record that no machine ever had.
    pub(crate) strange: BTreeSet<IpAddr>,
    /// Addresses that came or went without a reason.
    pub(crate) moved: BTreeMap<IpAddr, &'static str>,
    /// The addresses that must not change now, and whether each belongs in the record.
    settled: BTreeMap<IpAddr, bool>,
    looked: Option<Instant>,
}

impl Seen {
    fn look(&mut self, now: Instant, record: BTreeSet<IpAddr>, known: &BTreeSet<IpAddr>) {
        if self.record != record || self.since.is_none() {
            self.since = Some(now);
        }
        self.empty += u32::from(record.is_empty() && !self.record.is_empty());
        self.strange.extend(record.difference(known));
        let moved = self.settled.iter().filter(|(address, belongs)| record.contains(*address) != **belongs);
        self.moved.extend(moved.map(|(address, belongs)| (*address, if *belongs { "went" } else { "came back" })));
        self.looked = Some(now);
        self.record = record;
    }
}

/// The watching thread's findings.
pub(crate) struct Watch {
    seen: Arc<Mutex<Seen>>,
    visits: watch::Receiver<Tally>,
    started: Instant,
}

impl Watch {
    /// Starts to watch the record at the DNS server `dns`, and to visit the site at port 80 of its addresses. `known`
    /// has all addresses that may ever be in the record.
    pub(crate) fn start(network: &Network, dns: SocketAddr, known: BTreeSet<IpAddr>) -> anyhow::Result<Self> {
        let seen = Arc::new(Mutex::new(Seen::default()));
        let (tally, visits) = watch::channel(Tally::default());
        let name: Name = RECORD.parse()?;
        let (namespace, found) = (network.bridge(), Arc::clone(&seen));
        let (ready, entered) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let _entered = namespace.enter();
            match runtime {
                Ok(runtime) => {
                    let _ = ready.send(Ok(()));
                    let visit = Visit { dns, name: name.clone(), port: 80, timeout: picored::demo::client::TIMEOUT };
                    let looks = look_all_along(dns, &name, &found, &known);
                    // Without a fixed record, whose dead addresses would slow the visitor down.
                    let visits = visit_repeatedly(visit, BTreeSet::new(), tally);
                    runtime.block_on(async { tokio::join!(visits, looks).0 }).expect("the system has random numbers");
                }
                Err(error) => drop(ready.send(Err(error))),
            }
        });
        entered.recv().context("the watching thread has ended")??;
        Ok(Self { seen, visits, started: Instant::now() })
    }

    /// From now on, each of these addresses must stay in the record, or out of it, until the next call.
    pub(crate) fn settle(&self, addresses: BTreeMap<IpAddr, bool>) {
        self.seen().settled = addresses;
    }

    /// From now on, this address may come or go.
    pub(crate) fn release(&self, address: IpAddr) {
        self.seen().settled.remove(&address);
    }

    /// Waits until the record is `expected` and has been so for `hold`, and keeps calling `meanwhile`. Returns how long
    /// after `begun` it became so, which may be at most `within`.
    pub(crate) fn wait_for(
        &self,
        expected: &BTreeSet<IpAddr>,
        begun: Instant,
        within: Duration,
        hold: Duration,
        mut meanwhile: impl FnMut(),
    ) -> anyhow::Result<Duration> {
        let called = Instant::now();
        loop {
            meanwhile();
            let seen = self.seen().clone();
            let since = seen.since.unwrap_or(called).max(begun);
            // While PowerDNS hangs, there are no results.
            let held = seen.looked.map_or(Duration::ZERO, |looked| looked.saturating_duration_since(since.max(called)));
            if seen.record == *expected && held >= hold {
                return Ok(since - begun);
            }
            ensure!(
                begun.elapsed() < within + hold,
                "the record is {:?}, not {expected:?}, after {within:?}",
                seen.record
            );
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// The findings about the record.
    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The findings of the visitor.
    pub(crate) fn visits(&self) -> Tally {
        self.visits.borrow().closed(self.started.elapsed())
    }
}

async fn look_all_along(dns: SocketAddr, name: &Name, seen: &Mutex<Seen>, known: &BTreeSet<IpAddr>) {
    loop {
        // A lost query says nothing about the record.
        if let Ok(Ok(record)) = tokio::time::timeout(PATIENCE, resolve(dns, name)).await {
            let record = record.into_iter().collect();
            seen.lock().unwrap_or_else(PoisonError::into_inner).look(Instant::now(), record, known);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
