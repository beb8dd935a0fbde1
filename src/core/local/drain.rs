//! Draining: a node that is about to stop first takes its applications out of DNS, and stays until clients no longer
//! use its addresses.
//!
//! The applications count as in maintenance, so only the gate `never-empty` can delay their removal. Meanwhile the node
//! is a normal member and goes on running its scopes. When the receipts say that it is not published any more, it waits
//! while resolvers may still remember the old DNS record, and then leaves.

use std::time::Duration;

use super::Local;
use crate::cluster::known::Known;
use crate::config::{App, Drain};
use crate::node::boundary::Notice;
use crate::node::effect::Effect;
use crate::protocol::receipt::Receipt;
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
        if !known.is_leaving && self.draining.is_none() {
            let deadline = now.at + rules.timeout;
            self.draining = Some(Draining { rules, deadline, leaves_at: None, is_brief: false });
            self.out.push(Effect::Announce);
        }
    }

    /// Stops. The node has its addresses taken out first, while it still votes: others may be stopping too, and leave no
    /// majority behind.
    pub(crate) fn stop(&mut self, known: &Known, now: Instant) {
        if known.is_leaving || !Self::is_removable(known) {
            self.out.push(Effect::Leave);
        } else if self.draining.as_ref().is_none_or(|draining| !draining.is_brief) {
            let rules = Drain { timeout: MAX_DURATION, wait: Some(Duration::ZERO) };
            self.draining = Some(Draining { rules, deadline: now + MAX_DURATION, leaves_at: None, is_brief: true });
            self.out.push(Effect::Announce);
        }
    }

    /// Leaves for good. The majority shrinks, so the others can take its addresses out afterwards, unless too few of them
    /// are alive.
    pub(crate) fn leave(&mut self, known: &Known, now: Instant, is_irreplaceable: bool) {
        self.give_up_vote();
        if is_irreplaceable { self.stop(known, now) } else { self.out.push(Effect::Leave) }
    }

    /// Advances the drain. `ttl` is the longest TTL of the DNS records of this node's applications, if it is known.
    /// While their updates `are_failing`, some names may have addresses that no receipt lists.
    pub(crate) fn drain_due(&mut self, known: &Known, now: Instant, ttl: Option<Duration>, are_failing: bool) {
        let Some(draining) = self.draining.as_ref().filter(|_| !known.is_leaving) else { return };
        match draining.leaves_at {
            _ if draining.is_brief && Self::is_published(known) && !Self::is_removable(known) => {
                self.out.push(Effect::Leave);
            }
            // A receipt of a run that published it came late.
            Some(_) if now < draining.deadline && Self::is_published(known) => {
                self.draining = Some(Draining { leaves_at: None, ..*draining });
            }
            Some(at) if at <= now => self.out.push(Effect::Leave),
            Some(_) => {}
            None => {
                let is_out = !Self::is_published(known) && (draining.is_brief || !are_failing);
                if is_out || draining.deadline <= now {
                    // If no handler publishes the applications, no client has to forget them. Otherwise `SHOWN` lets
                    // the waiting command see the result.
                    let waits = Self::is_handled(known) && !draining.is_brief;
                    let wait =
                        if waits { draining.rules.wait_for(ttl.filter(|_| is_out)).max(SHOWN) } else { Duration::ZERO };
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
    fn is_handled(known: &Known) -> bool {
        let is_seen = |app: &App| known.settings.handlers.iter().any(|handler| handler.sees(&app.name));
        known.settings.apps.iter().any(is_seen) || Self::own_published(known).next().is_some()
    }

    /// The newest receipts of the applications that this node has.
    fn own_published(known: &Known) -> impl Iterator<Item = &Receipt> {
        let is_own = |receipt: &&Receipt| known.settings.apps.iter().any(|app| app.name == receipt.app);
        known.published_last().map(|(receipt, _)| receipt).filter(is_own)
    }

    /// Whether waiting can get this node out of a DNS record: there is a leader, and the application is up elsewhere.
    fn is_removable(known: &Known) -> bool {
        let own = &known.settings.name;
        let is_up_elsewhere = |app: &AppName| {
            known.view.members().iter().any(|(name, it)| name != own && it.apps.get(app).is_some_and(|app| app.up))
        };
        known.sees_majority() && Self::own_published(known).any(|it| it.has_published(own) && is_up_elsewhere(&it.app))
    }

    /// Whether any receipt says that this node is published.
    fn is_published(known: &Known) -> bool {
        Self::own_published(known).any(|receipt| receipt.has_published(&known.settings.name))
    }
}
