//! Draining: a node that is about to stop first takes its applications out of DNS, and stays until clients no longer
//! use its addresses.
//!
//! The applications count as in maintenance, so only the gate `never-empty` can delay their removal. Meanwhile the node
//! is a normal member and goes on running its scopes. When no DNS name can have it any more, it waits
//! while resolvers may still remember the old DNS record, and then leaves.
//!
//! A leave that an operator has typed is cancelled if the other servers fail meanwhile, because the operator stops the site next.

use std::time::Duration;

use super::Local;
use crate::boundary::Notice;
use crate::boundary::effect::{Effect, Listing};
use crate::cluster::known::Known;
use crate::config::{App, Drain};
use crate::protocol::node_state::AppState;
use crate::types::name::AppName;
use crate::types::time::{Instant, Now};

/// The node stays at least this long, so that it can be asked whether it is still published.
const SHOWN: Duration = Duration::from_secs(3);
/// A node that does not wait for its visitors waits at most this long until it is out of the DNS record.
const MAX_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Draining {
    rules: Drain,
    /// When it stops waiting until it is no longer published.
    deadline: Instant,
    /// When it leaves. Set once it is no longer published, or the deadline is over.
    leaves_at: Option<Instant>,
    /// Whether it waits for nothing but the change of the DNS record.
    is_brief: bool,
}

impl Local {
    /// Whether this node waits until it is out of DNS, to leave then.
    pub(crate) const fn is_draining(&self) -> bool {
        self.draining.is_some()
    }

    pub(crate) fn drain(&mut self, known: &Known, now: Now, rules: Drain) {
        self.relieved.clear();
        if !known.is_leaving && self.draining.is_none() {
            let deadline = now.at + rules.timeout;
            self.draining = Some(Draining { rules, deadline, leaves_at: None, is_brief: false });
            self.out.push(Effect::Announce);
        }
    }

    /// Like [`Self::drain`], but the node stays if its visitors lose the other servers meanwhile.
    pub(crate) fn drain_unless_needed(&mut self, known: &Known, now: Now, rules: Drain) {
        if known.is_leaving || self.draining.is_some() {
            return;
        }

        self.drain(known, now, rules);
        let apps = known.settings.apps.iter().map(|app| &app.name);
        self.relieved = apps.filter(|app| is_up_elsewhere(known, app)).cloned().collect();
    }

    /// An application that works here, and no longer on the servers that were to take its visitors.
    fn needed_app(&self, known: &Known) -> Option<AppName> {
        let checks = known.settings.apps.iter().zip(&self.health);
        let working = checks.filter(|(_, health)| health.state() == AppState::Up).map(|(app, _)| &app.name);
        let mut relieved = working.filter(|app| self.relieved.contains(app) && !known.maintained.contains_key(*app));
        relieved.find(|app| !is_up_elsewhere(known, app)).cloned()
    }

    fn cancel_leave(&mut self, known: &Known, app: AppName) {
        self.draining = None;
        self.gives_up_vote = false;
        self.is_retired = false;
        self.maintenance_changed(known);
        self.out.notice(Notice::LeaveCancelled { app });
    }

    /// Stops. The node has its addresses taken out first, while it still votes: others may be stopping too, and leave no
    /// majority behind. It does not wait for a name that the provider refuses.
    pub(crate) fn stop(&mut self, known: &Known, now: Instant, listing: &Listing) {
        self.relieved.clear();
        if known.is_leaving || !Self::is_removable(known, listing) {
            self.out.push(Effect::Leave);
        } else if self.draining.as_ref().is_none_or(|draining| !draining.is_brief) {
            let rules = Drain { timeout: MAX_DURATION, wait: Some(Duration::ZERO) };
            self.draining = Some(Draining { rules, deadline: now + MAX_DURATION, leaves_at: None, is_brief: true });
            self.out.push(Effect::Announce);
        }
    }

    /// Leaves for good. The majority shrinks, so the others can take its addresses out afterwards, unless too few of them
    /// are alive.
    pub(crate) fn leave(&mut self, known: &Known, now: Instant, is_irreplaceable: bool, listing: &Listing) {
        self.give_up_vote();
        if is_irreplaceable { self.stop(known, now, listing) } else { self.out.push(Effect::Leave) }
    }

    /// Advances the drain.
    pub(crate) fn drain_due(&mut self, known: &Known, now: Instant, listing: &Listing) {
        let Some(draining) = self.draining.as_ref().filter(|_| !known.is_leaving) else { return };
        if let Some(app) = self.needed_app(known) {
            return self.cancel_leave(known, app);
        }

        let is_published = if draining.is_brief { !listing.writable.is_empty() } else { listing.is_listed };
        let safe_at = draining.rules.wait.map_or(listing.cached_until, |wait| listing.final_at.map(|at| at + wait));
        let safe_at = safe_at.filter(|_| now < draining.deadline && !draining.is_brief && listing.is_handled);
        match draining.leaves_at {
            _ if draining.is_brief && is_published && !Self::is_removable(known, listing) => {
                self.out.push(Effect::Leave);
            }
            // A receipt of a run that published it came late.
            Some(_) if now < draining.deadline && is_published => {
                self.draining = Some(Draining { leaves_at: None, ..*draining });
            }
            // A report has said that an older write may still arrive.
            Some(at) if safe_at > Some(at.max(now) + SHOWN) => {
                self.draining = Some(Draining { leaves_at: safe_at, ..*draining });
                self.out.notice(Notice::Drained { is_out: true, wait: safe_at.unwrap_or(at).since(now) });
            }
            Some(at) if at <= now => self.out.push(Effect::Leave),
            Some(_) => {}
            None => {
                let is_out = !listing.is_possible;
                if is_out || draining.is_brief && !is_published || draining.deadline <= now {
                    // If no handler publishes the applications, no client has to forget them. Otherwise `SHOWN` lets
                    // the waiting command see the result.
                    let waits = Self::is_handled(known, listing) && !draining.is_brief;
                    let wait = if waits {
                        let cached =
                            listing.cached_until.filter(|_| is_out && listing.is_handled).map(|it| it.since(now));
                        let full = draining.rules.wait_for(listing.ttl.filter(|_| is_out));
                        cached.filter(|_| draining.rules.wait.is_none()).unwrap_or(full).max(SHOWN)
                    } else {
                        Duration::ZERO
                    };
                    self.draining = Some(Draining { leaves_at: Some(now + wait), ..*draining });
                    self.out.notice(Notice::Drained { is_out, wait });
                }
            }
        }
    }

    pub(super) fn drain_ends(&self, known: &Known) -> Option<Instant> {
        let draining = self.draining.as_ref().filter(|_| !known.is_leaving)?;
        Some(draining.leaves_at.unwrap_or(draining.deadline))
    }

    /// Whether a handler, here or on another node, publishes an application of this node.
    fn is_handled(known: &Known, listing: &Listing) -> bool {
        let is_seen = |app: &App| known.settings.handlers.iter().any(|handler| known.publishes(handler, &app.name));
        known.settings.apps.iter().any(is_seen) || listing.is_handled
    }

    /// Whether waiting can get this node out of a DNS record: there is a leader, and the application is up elsewhere.
    fn is_removable(known: &Known, listing: &Listing) -> bool {
        known.sees_majority() && listing.writable.iter().any(|app| is_up_elsewhere(known, app))
    }
}

fn is_up_elsewhere(known: &Known, app: &AppName) -> bool {
    let mut others = known.view.members().iter().filter(|(name, _)| **name != known.settings.name);
    others.any(|(name, it)| it.apps.get(app).is_some_and(|app| app.up) || known.site_answers(app, name))
}
