//! Writes all names in one atomic request.
//!
//! One refused name fails the whole batch, so after a failure each name is written by itself.
//!
//! A provider may be too slow for one run to read all names. The run then writes those that it has read, and each run
//! reads in another order, so that the retries reach all names.

use std::cell::RefCell;
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::Zone;
use crate::http::{Failed, is_rate_limit};
use crate::rrset::Target;
use crate::write::{Extent, Step, write};
use crate::{Failure, Outcome};

/// The kinds of errors that no single name can cause.
const NO_ANSWER: [&str; 5] = ["resolve", "connect", "tls", "timeout", "protocol"];

/// After this time, which is half of the usual `timeout`, a name's change no longer waits for the other names.
const MAX_READING: Duration = Duration::from_secs(15);

/// Names, each with the result of reading it.
type Reads<'a, P> = Vec<(&'a Target, Result<<P as Batches>::Found, Failure>)>;

/// An API that applies the changes of several names as a whole or not at all. [`RecordSets`](super::RecordSets) is
/// simpler, if the API has no more than values and a TTL.
pub trait Batches {
    /// The provider's name, for messages.
    const NAME: &'static str;
    /// The seconds that the name servers may need to serve an accepted change. They are added to the reported TTL.
    const PROPAGATION_DELAY: u32 = 0;
    /// The current records of one name.
    type Found;
    /// The change of one name.
    type Change: Clone + PartialEq;

    /// Reads the records of one name.
    fn read(&mut self, target: &Target) -> Result<Self::Found, Failure>;

    /// Computes the change of one name.
    fn compare(&self, target: &Target, found: &Self::Found, extent: Extent) -> Result<Step<Self::Change>, Failure>;

    /// Sends the changes in one request.
    fn write(&mut self, changes: &[(&Target, &Self::Change)]) -> Result<(), Failed>;

    /// Adds the [DNS attributes](Outcome::with_dns_record) of one name, after the `written` changes.
    fn report(
        &self,
        target: &Target,
        found: &Self::Found,
        written: &[Self::Change],
        outcome: Outcome,
    ) -> Result<Outcome, Failure>;
}

/// What became of the batch of all names.
enum Together {
    /// It was not sent, or failed.
    No,
    Written,
    /// Only the addresses were written, after this refusal of the whole change.
    Addresses(Failed),
}

impl Zone {
    /// Reads all names, and writes those that differ in one request if the provider accepts it.
    pub fn write_batches<P: Batches>(&self, provider: &mut P) -> Result<Outcome, Failure> {
        let started = Instant::now();
        let mut unread: Vec<_> = self.targets.iter().rev().collect();
        let mut results = Vec::new();
        'run: while !unread.is_empty() {
            let reads = read_some(provider, &mut unread, started)?;
            let together = write_together(provider, &reads)?;

            for (target, found) in reads {
                let result = found.and_then(|found| write_name(provider, target, &found, &together));
                let must_stop = result.as_ref().is_err_and(is_rate_limit);
                results.push((&target.record, result));
                if must_stop {
                    break 'run;
                }
            }
        }

        self.each(|target| {
            // A name without a result shares the rate limit that has ended the run.
            let own = results.iter().find(|(name, _)| **name == target.record);
            own.or(results.last()).expect("a zone has a name").1.clone()
        })
    }
}

/// Reads at least one name from the end of `unread`, and more while there is time.
fn read_some<'a, P: Batches>(
    provider: &mut P,
    unread: &mut Vec<&'a Target>,
    started: Instant,
) -> Result<Reads<'a, P>, Failure> {
    let mut reads = Vec::new();
    while let Some(target) = unread.pop() {
        let asked = Instant::now();
        match provider.read(target) {
            Err(failure) if is_rate_limit(&failure) => return Err(failure),
            found => reads.push((target, found)),
        }

        let count = unread.len();
        if count > 1 && started.elapsed() + asked.elapsed() * count as u32 > MAX_READING {
            // Runs share no state, so the clock chooses the next name.
            let random = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_millis() as usize;
            unread.swap(random % count, count - 1);
        }
        if started.elapsed() >= MAX_READING {
            break;
        }
    }
    Ok(reads)
}

/// Writes the part of one name's change that was not written `together` with the others.
fn write_name<P: Batches>(
    provider: &mut P,
    target: &Target,
    found: &P::Found,
    together: &Together,
) -> Result<Outcome, Failure> {
    let provider = RefCell::new(provider);
    let step = |extent| provider.borrow().compare(target, found, extent);
    let mut written = Vec::new();
    let outcome = write(P::NAME, step, |change| {
        match together {
            Together::No => provider.borrow_mut().write(&[(target, change)])?,
            Together::Addresses(refusal) if step(Extent::Addresses)?.change.as_ref() != Some(change) => {
                return Err(refusal.clone());
            }
            Together::Written | Together::Addresses(_) => {}
        }
        written.push(change.clone());
        Ok(())
    })?;

    let outcome = provider.borrow().report(target, found, &written, outcome)?;
    Ok(outcome.with_propagation_delay(P::PROPAGATION_DELAY))
}

/// Sends the changes of all names, if there are several. After a refusal it sends their addresses alone, because a
/// refused TTL is the same for all names.
fn write_together<P: Batches>(
    provider: &mut P,
    all: &[(&Target, Result<P::Found, Failure>)],
) -> Result<Together, Failure> {
    let [whole, addresses] = [Extent::Whole, Extent::Addresses].map(|extent| {
        let change = |target, found| provider.compare(target, found, extent).ok()?.change;
        let changes = all.iter().filter_map(|(target, found)| Some((*target, change(target, found.as_ref().ok()?)?)));
        changes.collect::<Vec<_>>()
    });
    let mut send = |changes: &[(&Target, P::Change)]| match provider
        .write(&changes.iter().map(|(target, change)| (*target, change)).collect::<Vec<_>>())
    {
        Err(failed) if is_rate_limit(&failed.failure) || NO_ANSWER.contains(&failed.kind.as_str()) => {
            Err(failed.failure)
        }
        sent => Ok(sent),
    };
    if whole.len() < 2 {
        return Ok(Together::No);
    }
    let Err(failed) = send(&whole)? else { return Ok(Together::Written) };
    let is_less = !whole.iter().map(|(_, change)| change).eq(addresses.iter().map(|(_, change)| change));
    if failed.is_refusal() && is_less && addresses.len() > 1 && send(&addresses)?.is_ok() {
        return Ok(Together::Addresses(failed));
    }
    Ok(Together::No)
}
