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
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Snapshot;
use crate::types::time::Instant;

/// Browsers and operating systems keep an answer for about this long after its TTL.
const CLIENT_CACHE_TIME: Duration = Duration::from_secs(120);
/// Resolvers keep no answer for longer, whatever its TTL.
const MAX_CACHE_TIME: Duration = Duration::from_secs(86_400);

/// The DNS answers with this node that may still be cached.
#[derive(Debug)]
pub(super) struct CachedAnswer {
    /// The other members of the last published set that had this node.
    others: BTreeMap<NodeName, Companion>,
    /// It counts from the last time that this node saw itself in a record, so it may be early, but never late.
    expires: Instant,
}

#[derive(Debug)]
struct Companion {
    /// Whether the records had it too.
    is_confirmed: bool,
    /// When the last answer expires that has this node without it. While web1 reboots, web2 is alone in DNS. If web2
    /// fails right after web1's return, many visitors still know no other address.
    counts_from: Instant,
}

pub(super) type CachedAnswers = BTreeMap<AppName, CachedAnswer>;

impl RecordStore {
    /// Follows the records that have this node. A failure begins with a change of its own health, so the call for that
    /// change sees the last answer before the removal.
    pub(crate) fn follow_own_answers(&mut self, cx: Context<'_>) {
        let known = cx.known;
        if !known.settings.handlers.iter().any(|handler| known.mode(handler).changes_machine) {
            return;
        }

        let mut answers = std::mem::take(&mut self.cached_answers);
        let mut records: Vec<_> = self.records(known).into_iter().flat_map(Records::by_state).collect();
        // A node that is cut off or has stood still sees itself in the record long after the others have removed it.
        records.retain(|record| cx.facts.has_quorum && record.has(known, &known.settings.name) == Some(true));

        for app in &known.settings.apps {
            let listing: Vec<_> = records.iter().filter(|record| record.scope.1 == app.name).collect();
            let Some(ttl) = listing.iter().map(|record| record.cache_time()).max() else { continue };
            // An operator whose name servers lag more than their handler knows says so with `drain_wait`.
            let cache_time = ttl.max(known.settings.turns.drain.wait.unwrap_or_default());
            let expires = cx.now.at + cache_time.min(MAX_CACHE_TIME) + CLIENT_CACHE_TIME;

            // Once the cluster has removed this node, a receipt may list it together with its successor, although no
            // answer ever had both. From then on, only a failing update delays the expiry, because the receipt of a
            // successful one may reach this node minutes late.
            if cx.facts.governor.is_published(&app.name, &known.settings.name) {
                let others = companions(cx, &app.name, &listing, answers.get(&app.name), expires);
                answers.insert(app.name.clone(), CachedAnswer { others, expires });
            } else if let Some(answer) = answers.get_mut(&app.name)
                && listing.iter().any(|record| !record.works)
            {
                answer.expires = answer.expires.max(expires);
            }
        }

        answers.retain(|_, answer| answer.expires > cx.now.at);
        self.cached_answers = answers;
    }

    /// Completes this node's own instances in the snapshot of a handler with files or actions.
    pub(crate) fn add_cached_answers(&mut self, cx: Context<'_>, snapshot: &mut Arc<Snapshot>) {
        self.follow_own_answers(cx);

        let own = &cx.known.settings.name;
        for (app, answer) in &self.cached_answers {
            // A hold says that the site works whatever its check says, even if it comes too late to keep this node in DNS.
            if cx.facts.governor.is_published(app, own)
                || self.has_older_answers(cx, app)
                || is_held_here(cx.known, app)
            {
                continue;
            }

            let Some(instances) = Arc::make_mut(snapshot).instances.get_mut(app) else { continue };
            if let Some(instance) = instances.iter_mut().find(|instance| instance.member == *own) {
                let in_all = answer.others.iter().filter(|(_, it)| it.is_confirmed && it.counts_from <= cx.now.at);
                instance.cached_with = in_all.map(|(member, _)| member.clone()).collect();
            }
        }
    }

    /// Whether answers with an earlier, longer TTL are still cached. A site that had one server and a TTL of an hour
    /// until today has visitors who know no other address, and nobody has told this node what the record had then.
    fn has_older_answers(&self, cx: Context<'_>, app: &AppName) -> bool {
        let records = self.records(cx.known);
        let mut successes = records.iter().filter(|record| record.scope.1 == *app).filter_map(|record| record.success);

        successes.any(|success| success.earlier_ttl(cx.now.at).is_some())
    }
}

/// The other published members. `expires` is when an answer that is served now leaves the caches.
fn companions(
    cx: Context<'_>,
    app: &AppName,
    records: &[&Records<'_>],
    before: Option<&CachedAnswer>,
    expires: Instant,
) -> BTreeMap<NodeName, Companion> {
    let mut companions = BTreeMap::new();
    for member in cx.facts.governor.published(app).filter(|member| **member != cx.known.settings.name) {
        let is_confirmed = records.iter().all(|record| record.has(cx.known, member) == Some(true));
        let counts_from = match before {
            Some(before) => before.others.get(member).map_or(expires, |earlier| earlier.counts_from),
            None if is_confirmed => cx.now.at,
            None => expires,
        };
        companions.insert(member.clone(), Companion { is_confirmed, counts_from });
    }
    companions
}
