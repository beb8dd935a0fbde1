//! Which other servers a visitor can try, if a DNS answer from before this node's removal has led it here.
//!
//! A handler with files or actions gets them with its own instance, as `cached-with`. It can then turn such visitors away
//! without leaving them stranded. All doubt counts against that: the list is empty without a confirmed DNS record, after
//! a restart, and while an answer with only this node may be cached, as when a backup has replaced it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{RecordStore, Records};
use crate::dispatcher::facts::Context;
use crate::dispatcher::instances::is_held_here;
use crate::types::instance::NoCompanion;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Snapshot;
use crate::types::time::Instant;

/// Most browsers and operating systems keep an answer for at most this long after its TTL.
const USUAL_CLIENT_CACHE: Duration = Duration::from_secs(120);
/// Firefox keeps an answer for a minute, and then uses the expired one for ten more.
const LONGEST_CLIENT_CACHE: Duration = Duration::from_secs(660);
/// Resolvers keep no answer for longer, whatever its TTL.
const MAX_CACHE_TIME: Duration = Duration::from_secs(86_400);

/// What this node knows about the DNS answers that lead to it.
#[derive(Debug, Default)]
pub(super) struct CachedAnswers {
    by_app: BTreeMap<AppName, CachedAnswer>,
    /// Until then this node did not follow the records, so they may have had no other server.
    unfollowed_until: Option<Instant>,
    has_had_majority: bool,
}

/// The DNS answers with this node that may still be cached.
#[derive(Debug)]
struct CachedAnswer {
    /// The other members of the last record that had this node. Each counts from the time at which the last answer without it
    /// expires. While web1 reboots, web2 is alone in DNS. If web2 fails right after web1's return, many visitors still know no
    /// other address.
    others: BTreeMap<NodeName, Instant>,
    /// It counts from the last time that this node saw itself in a record, so it may be early, but never late.
    expires: Instant,
}

impl RecordStore {
    /// Follows the records that have this node. A failure begins with a change of its own health, so the call for that
    /// change sees the last answer before the removal.
    pub(crate) fn follow_own_answers(&mut self, cx: Context<'_>) {
        let known = cx.known;
        let is_wanted = known.settings.handlers.iter().any(|handler| known.mode(handler).changes_machine);
        let is_restarting = !known.remembered.is_empty() && !self.cached_answers.has_had_majority;
        self.cached_answers.has_had_majority |= cx.facts.has_quorum;
        if !is_wanted || is_restarting {
            self.cached_answers.unfollowed_until = Some(cx.now.at);
        }
        if !is_wanted {
            self.cached_answers.by_app.clear();
            return;
        }

        let mut answers = std::mem::take(&mut self.cached_answers.by_app);
        answers.retain(|_, answer| answer.expires > cx.now.at);
        let mut records: Vec<_> = self.records(known).into_iter().flat_map(Records::by_state).collect();
        // A node that is cut off or has stood still sees itself in the record long after the others have removed it.
        records.retain(|record| cx.facts.has_quorum && record.has(known, &known.settings.name) == Some(true));

        for app in &known.settings.apps {
            let listing: Vec<_> = records.iter().filter(|record| record.scope.1 == app.name).collect();
            let Some(ttl) = listing.iter().map(|record| record.cache_time()).max() else { continue };
            // An operator whose name servers lag more than their handler knows says so with `drain_wait`.
            let cache_time = ttl.max(known.settings.turns.drain.wait.unwrap_or_default()).min(MAX_CACHE_TIME);
            let expires = cx.now.at + cache_time + LONGEST_CLIENT_CACHE;

            // Once the cluster has removed this node, a receipt may list it together with its successor, although no
            // answer ever had both. From then on, only a failing update delays the expiry, because the receipt of a
            // successful one may reach this node minutes late.
            if cx.facts.governor.is_published(&app.name, &known.settings.name) {
                let others = self.companions(cx, &listing, answers.get(&app.name), cache_time + USUAL_CLIENT_CACHE);
                answers.insert(app.name.clone(), CachedAnswer { others, expires });
            } else if let Some(answer) = answers.get_mut(&app.name)
                && listing.iter().any(|record| !record.works)
            {
                answer.expires = answer.expires.max(expires);
            }
        }
        self.cached_answers.by_app = answers;
    }

    /// The other published members in all of these records, which are those of one application. An answer stays in the caches for
    /// `cache_time`.
    fn companions(
        &self,
        cx: Context<'_>,
        records: &[&Records<'_>],
        before: Option<&CachedAnswer>,
        cache_time: Duration,
    ) -> BTreeMap<NodeName, Instant> {
        let published = cx.facts.governor.published(&records[0].scope.1);
        let mut companions = BTreeMap::new();
        for member in published.filter(|member| **member != cx.known.settings.name) {
            if records.iter().any(|record| record.has(cx.known, member) != Some(true)) {
                continue;
            }

            let counts_from = match before.map(|before| before.others.get(member)) {
                Some(Some(counts_from)) => *counts_from,
                // The provider may hang for minutes, while the answers go on having only this node.
                Some(None) if records.iter().any(|record| record.is_being_extended()) => continue,
                Some(None) => cx.now.at + cache_time,
                None => self.cached_answers.unfollowed_until.map_or(cx.now.at, |until| until + cache_time),
            };
            companions.insert(member.clone(), counts_from);
        }
        companions
    }

    /// Completes this node's own instances in the snapshot of a handler with files or actions.
    pub(crate) fn add_cached_answers(&mut self, cx: Context<'_>, snapshot: &mut Arc<Snapshot>) {
        self.follow_own_answers(cx);

        let own = &cx.known.settings.name;
        for app in cx.known.settings.apps.iter().filter(|app| !cx.facts.governor.is_published(&app.name, own)) {
            let Some(instances) = Arc::make_mut(snapshot).instances.get_mut(&app.name) else { continue };
            let Some(instance) = instances.iter_mut().find(|instance| instance.member == *own) else { continue };
            match self.cached_with(cx, &app.name) {
                Ok(members) => instance.cached_with = members,
                Err(reason) => instance.no_companion = Some(reason),
            }
        }
    }

    fn cached_with(&self, cx: Context<'_>, app: &AppName) -> Result<Vec<NodeName>, NoCompanion> {
        // A hold says that the site works whatever its check says, even if it comes too late to keep this node in DNS.
        if is_held_here(cx.known, app) {
            return Err(NoCompanion::Held);
        }

        let answer = self.cached_answers.by_app.get(app).ok_or(NoCompanion::NotCached)?;
        let in_all = answer.others.iter().filter(|(_, counts_from)| **counts_from <= cx.now.at);
        let members: Vec<_> = in_all.map(|(member, _)| member.clone()).collect();
        if members.is_empty() || self.has_older_answers(cx, app) {
            return Err(NoCompanion::Alone);
        }
        Ok(members)
    }

    /// Whether answers with an earlier, longer TTL are still cached. A site that had one server and a TTL of an hour
    /// until today has visitors who know no other address, and nobody has told this node what the record had then.
    fn has_older_answers(&self, cx: Context<'_>, app: &AppName) -> bool {
        let records = self.records(cx.known);
        let mut successes = records.iter().filter(|record| record.scope.1 == *app).filter_map(|record| record.success);

        successes.any(|success| success.earlier_ttl(cx.now.at).is_some())
    }
}

impl Records<'_> {
    /// Whether the receipt lists members that a run has only begun to add.
    fn is_being_extended(&self) -> bool {
        self.states.is_empty() && self.receipt.is_some_and(|receipt| receipt.revision.is_empty())
    }
}
