//! Keeps one record of each set alive, so that two writers cannot delete a name between them. Called by `records`.
//!
//! Two servers that have lost contact may both list the records 1 and 2, and each delete the other's. No order of reads
//! prevents that, because the other deletion can arrive after the last read. So the cluster's record with the smallest id is
//! the set's *anchor*, and if its address is dead, it gets a healthy one instead of being deleted.
//!
//! A run thus deletes a record only if it has listed one with a smaller id. The smallest id that has ever existed therefore
//! stays, whatever the order of the requests and however stale a listing is.

use std::net::IpAddr;

use super::{Entry, Records, Zone};
use crate::http::{Failed, is_rate_limit, reason};
use crate::record::Family;
use crate::rrset::Target;
use crate::{Failure, log};

/// One status 500 during a split must not cost the anchor, but an edit that never works must not block the failover.
const MAX_EDIT_ATTEMPTS: u32 = 3;

/// The edits of one run.
#[derive(Debug)]
pub(super) struct Anchors<'a> {
    zone: &'a Zone,
    /// Learnt from the run's earlier sets.
    refuses_duplicates: bool,
}

/// The edit of an anchor whose address is dead.
struct Edit {
    anchor: Entry,
    address: IpAddr,
    /// The record that has this address now.
    holder: Option<Entry>,
}

/// The request that has kept an anchor from getting its new address.
enum Obstacle {
    Edit(Failed),
    HolderDeletion(Failed),
}

impl<'a> Anchors<'a> {
    pub(super) fn new(zone: &'a Zone) -> Self {
        Self { zone, refuses_duplicates: false }
    }

    /// Gives a dead anchor a published address, and updates `entries`, which are the records of `target`. The caller
    /// deletes the duplicate that this may leave.
    ///
    /// If the provider allows no edit, or the edit keeps failing, the anchor stays as it is, and the caller deletes it. A token
    /// without that permission must still be able to remove a dead server.
    pub(super) fn repoint(
        &mut self,
        provider: &mut impl Records,
        target: &Target,
        family: Family,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        let Some(edit) = plan(target, family, entries) else { return Ok(()) };

        let Err(obstacle) = self.send(provider, target, &edit, entries) else {
            entries.retain(|entry| entry.id != edit.anchor.id);
            entries.push(Entry { value: edit.address.to_string(), ..edit.anchor });
            return Ok(());
        };

        let (Obstacle::Edit(failed) | Obstacle::HolderDeletion(failed)) = &obstacle;
        if !matches!(failed.failure, Failure::Permanent(_)) {
            if !self.is_out_of_attempts(target, &obstacle) {
                return Err(failed.failure.clone());
            }

            // The edit may have been applied in spite of its error. Or another server's edit has made it fail, and that
            // server is about to delete all records but the anchor.
            self.list_again(provider, target, &edit, entries)?;
            if !entries.contains(&edit.anchor) {
                return Err(failed.failure.clone());
            }
        }

        log::warn(&format!("{} cannot be edited, so it is deleted: {}", edit.anchor.value, reason(&failed.failure)));
        Ok(())
    }

    /// Whether to give up on the edit after a temporary error. A rate limit or a lost race does not show that edits are broken.
    fn is_out_of_attempts(&self, target: &Target, obstacle: &Obstacle) -> bool {
        let Obstacle::Edit(failed) = obstacle else { return false };
        if is_rate_limit(&failed.failure) || names_duplicate(target, failed) {
            return false;
        }
        self.zone.attempt >= MAX_EDIT_ATTEMPTS
    }

    /// Replaces the anchor's set in `entries` by what the provider lists now.
    fn list_again(
        &self,
        provider: &mut impl Records,
        target: &Target,
        edit: &Edit,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        // Some APIs take a request for each record, so a second listing of all names could use up the run's requests.
        let one_name = Zone { targets: vec![target.clone()], ..self.zone.clone() };
        let mut set = one_name.list_records(provider)?;
        set.retain(|entry| target.is_named(&entry.name) && entry.kind == edit.anchor.kind);

        // A stale listing still shows the holder that this run has deleted. Relying on it would leave the name empty.
        if let Some(deleted) = edit.holder.as_ref().filter(|holder| !entries.contains(holder)) {
            set.retain(|entry| entry.id != deleted.id);
        }

        entries.retain(|entry| entry.kind != edit.anchor.kind);
        entries.extend(set);
        Ok(())
    }

    fn send(
        &mut self,
        provider: &mut impl Records,
        target: &Target,
        Edit { anchor, address, holder }: &Edit,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Obstacle> {
        let Some(holder) = holder else {
            return retry_duplicate(target, provider.set_address(anchor, *address)).map_err(Obstacle::Edit);
        };

        if !self.refuses_duplicates {
            match provider.set_address(anchor, *address) {
                Err(failed) if may_be_duplicate(target, &failed) => {}
                answer => return answer.map_err(Obstacle::Edit),
            }
        }

        // The provider allows each address only once, so the name lacks this one until the edit arrives.
        let mut answer = provider.delete(holder).map_err(Obstacle::HolderDeletion);
        if answer.is_ok() {
            entries.retain(|entry| entry.id != holder.id);
            answer = retry_duplicate(target, provider.set_address(anchor, *address)).map_err(Obstacle::Edit);
        }
        self.refuses_duplicates = answer.is_ok();
        let Err(Obstacle::Edit(failed) | Obstacle::HolderDeletion(failed)) = &answer else { return Ok(()) };

        // The retry may be a while away, and until then visitors would get only the dead address. A deletion without an answer
        // may have been carried out too.
        let is_missing = !entries.contains(holder) || failed.kind != "status";
        if is_missing && !matches!(failed.failure, Failure::Permanent(_)) {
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
pub(super) fn retry_duplicate(target: &Target, answer: Result<(), Failed>) -> Result<(), Failed> {
    let Err(failed) = answer else { return Ok(()) };
    let Failure::Permanent(reason) = &failed.failure else { return Err(failed) };
    if !names_duplicate(target, &failed) {
        return Err(failed);
    }
    Err(Failed { failure: Failure::Retry(reason.clone()), ..failed })
}

/// Whether the provider's words, or the handler's, say that the record exists already.
fn names_duplicate(target: &Target, failed: &Failed) -> bool {
    // These are the host's errors, for a request that it has not sent.
    if matches!(failed.kind.as_str(), "denied" | "invalid") {
        return false;
    }

    // The text may quote the zone's name, which may contain any word.
    let text = failed.explanation().to_ascii_lowercase().replace(target.zone.trim_end_matches('.'), "");
    ["duplicate", "identical", "already exists"].iter().any(|word| text.contains(word))
}

/// Whether the provider has refused the record's content. APIs have no common error for a duplicate, but they do for a
/// missing permission.
fn may_be_duplicate(target: &Target, failed: &Failed) -> bool {
    if !failed.is_refusal() {
        return false;
    }
    match failed.status() {
        Some(status) => !matches!(status, 401 | 403 | 405),
        None => names_duplicate(target, failed),
    }
}
