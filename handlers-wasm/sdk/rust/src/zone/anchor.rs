//! Keeps one record of each set alive, so that two writers cannot delete a name between them. Called by `records`.
//!
//! Two servers that have lost contact may both list the records 1 and 2, and each delete the other's. No order of reads
//! prevents that, because the other deletion can arrive after the last read. So the cluster's record with the smallest id is
//! the set's *anchor*, and if its address is dead, it gets a healthy one instead of being deleted.
//!
//! A run thus deletes a record only if it has listed one with a smaller id. The smallest id that has ever existed therefore
//! stays, whatever the order of the requests and however stale a listing is.

use std::net::IpAddr;

use super::{Entry, Records};
use crate::http::Failed;
use crate::record::Family;
use crate::rrset::Target;
use crate::{Failure, log};

/// What a run has learnt about edits from its earlier sets.
#[derive(Debug, Default)]
pub(super) struct Anchors {
    refuses_duplicates: bool,
}

/// The edit of an anchor whose address is dead.
struct Edit {
    anchor: Entry,
    address: IpAddr,
    /// The record that has this address now.
    holder: Option<Entry>,
}

impl Anchors {
    /// Gives a dead anchor a published address, and updates `entries`, which are the records of `target`. The caller
    /// deletes the duplicate that this may leave.
    ///
    /// If the provider allows no edit, the anchor stays as it is, and the caller deletes it. A token without that permission
    /// must still be able to remove a dead server.
    pub(super) fn repoint(
        &mut self,
        provider: &mut impl Records,
        target: &Target,
        family: Family,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        let Some(edit) = plan(target, family, entries) else { return Ok(()) };

        match self.send(provider, target, &edit, entries) {
            Ok(()) => {
                entries.retain(|entry| entry.id != edit.anchor.id);
                entries.push(Entry { value: edit.address.to_string(), ..edit.anchor });
                Ok(())
            }
            Err(Failed { failure: Failure::Permanent(reason), .. }) => {
                log::warn(&format!("{} cannot be edited, so it is deleted: {reason}", edit.anchor.value));
                Ok(())
            }
            Err(failed) => Err(failed.into()),
        }
    }

    fn send(
        &mut self,
        provider: &mut impl Records,
        target: &Target,
        Edit { anchor, address, holder }: &Edit,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failed> {
        let Some(holder) = holder else { return provider.set_address(anchor, *address).map_err(retry_duplicate) };

        if !self.refuses_duplicates {
            match provider.set_address(anchor, *address) {
                Err(failed) if may_be_duplicate(&failed) => {}
                answer => return answer,
            }
        }

        // The provider allows each address only once, so the name lacks this one until the edit arrives.
        let mut answer = provider.delete(holder);
        if answer.is_ok() {
            entries.retain(|entry| entry.id != holder.id);
            answer = provider.set_address(anchor, *address).map_err(retry_duplicate);
        }
        self.refuses_duplicates = answer.is_ok();

        // The retry may be a while away, and until then visitors would get only the dead address. A deletion without an answer
        // may have been carried out too.
        let is_missing = |failed: &Failed| !entries.contains(holder) || failed.kind != "status";
        if answer.as_ref().is_err_and(|failed| is_missing(failed) && !matches!(failed.failure, Failure::Permanent(_))) {
            _ = provider.add(target, *address, holder.ttl);
        }
        answer
    }
}

/// `None` if the anchor is healthy, or if the whole set must go because no published address is of this family.
fn plan(target: &Target, family: Family, entries: &[Entry]) -> Option<Edit> {
    let mut own = Vec::new();
    for entry in entries.iter().filter(|entry| entry.kind == family.name()) {
        let address = family.parse(&entry.value).ok()?;
        if target.wanted.foreign([address]).is_empty() {
            own.push((entry, address));
        }
    }
    // The order of `is_duplicate`, which therefore spares the anchor.
    own.sort_by_key(|(entry, _)| (entry.id.len(), &entry.id));

    let published = target.wanted.published(family);
    let (anchor, current) = *own.first()?;
    if published.contains(&current) {
        return None;
    }

    let holder = |wanted: &IpAddr| own.iter().find(|(_, address)| address == wanted).map(|(entry, _)| *entry);
    let missing = published.iter().find(|address| holder(address).is_none());
    let address = missing.or(published.first())?;
    Some(Edit { anchor: anchor.clone(), address: *address, holder: holder(address).cloned() })
}

/// Turns the refusal of a duplicate into a retry, for a write whose address the run knows in no other record.
///
/// Another server has then added the address since the listing. If the run took that for a lasting refusal, it would delete
/// the anchor, while the other server deletes the remaining record.
pub(super) fn retry_duplicate(failed: Failed) -> Failed {
    let Failure::Permanent(reason) = &failed.failure else { return failed };
    let Some((_, answer)) = reason.split_once(": ") else { return failed };

    // The part before the answer has the URL, and a zone's name may contain any word.
    let answer = answer.to_ascii_lowercase();
    if !["duplicate", "identical", "already exists"].iter().any(|word| answer.contains(word)) {
        return failed;
    }
    Failed { failure: Failure::Retry(reason.clone()), ..failed }
}

/// Whether the provider has refused the record's content. APIs have no common error for a duplicate, but they do for a
/// missing permission.
fn may_be_duplicate(failed: &Failed) -> bool {
    let Failure::Permanent(reason) = &failed.failure else { return false };
    let is_forbidden = [": status 401", ": status 403", ": status 405"].iter().any(|status| reason.contains(status));
    failed.is_refusal() && !is_forbidden
}
