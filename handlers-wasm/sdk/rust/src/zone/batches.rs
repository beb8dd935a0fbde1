//! Writes all names in one atomic request.
//!
//! One refused name fails the whole batch, so after a failure each name is written by itself.

use std::cell::RefCell;

use super::Zone;
use crate::http::{Failed, is_rate_limit};
use crate::rrset::Target;
use crate::write::{Extent, Step, write};
use crate::{Failure, Outcome};

/// The kinds of errors that no single name can cause.
const NO_ANSWER: [&str; 5] = ["resolve", "connect", "tls", "timeout", "protocol"];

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
        let mut all = Vec::new();
        for target in &self.targets {
            match provider.read(target) {
                Err(failure) if is_rate_limit(&failure) => return Err(failure),
                found => all.push((target, found)),
            }
        }
        let together = write_together(provider, &all)?;
        let (provider, mut all) = (RefCell::new(provider), all.into_iter());
        self.each(|target| {
            let found = all.next().expect("each name was read").1?;
            let step = |extent| provider.borrow().compare(target, &found, extent);
            let mut written = Vec::new();
            let outcome = write(P::NAME, step, |change| {
                match &together {
                    Together::No => provider.borrow_mut().write(&[(target, change)])?,
                    Together::Addresses(refusal) if step(Extent::Addresses)?.change.as_ref() != Some(change) => {
                        return Err(refusal.clone());
                    }
                    Together::Written | Together::Addresses(_) => {}
                }
                written.push(change.clone());
                Ok(())
            })?;
            let outcome = provider.borrow().report(target, &found, &written, outcome)?;
            Ok(outcome.with_propagation_delay(P::PROPAGATION_DELAY))
        })
    }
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
