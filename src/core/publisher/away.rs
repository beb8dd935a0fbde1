//! A published member whose daemon is away, and whose last check passed, stays published while no member is healthy.
//!
//! web2 is broken, and somebody stops picored on web1, whose site goes on working. Replacing web1 by the running web2 would
//! take down a site that a fixed record keeps half up. So test visits decide, in a cluster of any size:
//!
//! | the site on web1 | published |
//! |---|---|
//! | answers | web1, which counts as healthy |
//! | cannot be tested, as behind a firewall that admits only a CDN | web1 and web2 |
//! | is off, or a stranger's | web2 |
//!
//! An untested member does not count as healthy here, because its port may be closed.
//!
//! This rule adds a member only before the first run, when any of them may be in the record. It does not apply to the modes
//! `single` and `primary`, which have no room for both servers.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::Publisher;
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::cluster::known::away::AwaySite;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

impl Publisher {
    /// The members and applications whose sites need test visits.
    pub(crate) const fn away(&self) -> &BTreeSet<(NodeName, AppName)> {
        &self.away
    }

    /// Applies the rule to the `claims` of `app`.
    pub(super) fn keep_away_members(
        &mut self,
        known: &Known,
        now: Instant,
        app: &AppName,
        claims: &mut Cow<'_, BTreeMap<NodeName, AppHealth>>,
    ) {
        let is_healthy = |claim: &AppHealth| claim.standing == AppCondition::Up && !claim.is_untested;
        if claims.iter().any(|(name, claim)| is_healthy(claim) && !is_away(known, name)) {
            return;
        }

        let is_unwritten = self.governor.wanted(app).is_none() && known.newest_receipt(known.seen, app).is_none();
        let members = known.view.claims(app).keys();
        for name in members.filter(|name| is_unwritten || self.governor.is_published(app, name)) {
            if !is_away(known, name) || known.last_passing_report(app, name).is_none() {
                continue;
            }

            self.away.insert((name.clone(), app.clone()));
            let Some(claim) = claims.to_mut().get_mut(name).filter(|claim| !claim.is_running) else { continue };
            let deadline = first_visit_deadline(known, now, name);
            let is_just_stopped = claim.standing == AppCondition::TakenOut && now < deadline;

            // During a shutdown, a site outlives its daemon for a moment. That is enough to stay, but not to enter.
            let site = known.away_site(app, name);
            match site.filter(|site| !(is_unwritten && is_just_stopped && *site == AwaySite::Answers)) {
                Some(AwaySite::Answers) => {
                    claim.standing = AppCondition::Up;
                    claim.is_answering = true;
                    // Its daemon cannot end its test any more. If the others are new too, the name would get no record.
                    claim.is_untested = false;
                }
                Some(AwaySite::Gone) => {}
                None => {
                    claim.may_serve = true;

                    // A stop has no suspicion during which the site is asked. Its answer would remove the failing members
                    // again after seconds, but resolvers would cache them.
                    if is_just_stopped {
                        claim.is_running = true;
                        self.awaits_site_until = self.awaits_site_until.max(deadline);
                    }
                }
            }
        }
    }
}

/// Whether a member is suspected, down or stopped, and still belongs to the cluster.
fn is_away(known: &Known, name: &NodeName) -> bool {
    let Some(presence) = known.view.presence(name) else { return false };
    presence.is_member() && !presence.answers()
}

/// By when the site of a stopped member has been asked.
fn first_visit_deadline(known: &Known, now: Instant, name: &NodeName) -> Instant {
    let stopped_at = known.membership.verdict(name).map_or(now, |verdict| verdict.since);
    stopped_at + known.failover_time() * 2
}
