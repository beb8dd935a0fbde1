//! Judges what a pager receives by what was done to the site. All times are in seconds.
//!
//! A person is needed if a trouble lasts, if a failed server cannot be removed, or if no visitor is served and no failover is
//! about to end that.

use std::collections::BTreeSet;

use picored_sim::ChatMessage;

const NOTIFY_AFTER: u64 = 300;
/// Troubles add up over this time.
const WINDOW: u64 = 3600;
/// By this much the nodes may misjudge the length of one trouble.
const DETECTION: u64 = 25;
/// A notice waits this long for DNS to follow.
const NOTICE_WAIT: u64 = 30;
/// Two good checks show this soon that a site is back. A page that is sent before them cannot know.
const RECOVERY: u64 = 12;
/// A lasting trouble must have paged by then. The provider's is noticed only by the next regular run.
const PAGE_WITHIN: u64 = NOTIFY_AFTER + DETECTION + NOTICE_WAIT;
const RECONCILE_EVERY: u64 = 330;
/// After this time a dead server may be forgotten, which ends its alert.
const FORGET_AFTER: u64 = 72 * 3600;

/// The state of a site.
pub(super) struct Facts {
    /// The incident for each thing that is wrong.
    pub(super) troubles: Vec<String>,
    /// Whether no server in the provider's record works.
    pub(super) is_site_down: bool,
    /// Whether some server works, and the provider would accept it.
    pub(super) can_fail_over: bool,
    /// Whether the record has a server in trouble, while the provider fails.
    pub(super) is_removal_blocked: bool,
}

struct Trouble {
    incident: String,
    start: u64,
    /// The last time at which it was true.
    end: u64,
    /// Since when nothing else has been wrong. A sender that fails itself may have to begin its wait again.
    alone_since: u64,
}

#[derive(Default)]
pub(super) struct Pager {
    /// Whether enough servers remain to forget a dead one.
    pub(super) may_forget: bool,
    troubles: Vec<Trouble>,
    now: u64,
    /// When the record last had a working server.
    last_served: u64,
    /// When the site was last down without a failover to end that.
    last_outage: Option<u64>,
    /// When a removal was last blocked. Its retry may come a while after the provider is back.
    last_blocked: Option<u64>,
    /// The incidents that have paged, and are not resolved.
    alerts: BTreeSet<String>,
    /// The same for all incidents, also those that page nobody.
    open: BTreeSet<String>,
    pub(super) pages: usize,
    pub(super) messages: usize,
}

impl Pager {
    pub(super) fn observe(&mut self, now: u64, facts: &Facts) {
        self.troubles.retain(|it| it.end + WINDOW + DETECTION > now);

        for incident in &facts.troubles {
            match self.troubles.iter_mut().find(|it| it.incident == *incident && it.end == self.now) {
                Some(trouble) if facts.troubles.len() > 1 => (trouble.end, trouble.alone_since) = (now, now),
                Some(trouble) => trouble.end = now,
                None => {
                    self.troubles.push(Trouble { incident: incident.clone(), start: now, end: now, alone_since: now });
                }
            }
        }

        if facts.is_removal_blocked {
            self.last_blocked = Some(now);
        }

        self.now = now;
        if !facts.is_site_down {
            self.last_served = now;
        } else if !facts.can_fail_over || now - self.last_served > NOTICE_WAIT {
            self.last_outage = Some(now);
        }
    }

    pub(super) fn has_alert(&self, incident: &str) -> bool {
        self.alerts.contains(incident)
    }

    /// Returns the mistake, if the message wakes somebody without need.
    pub(super) fn receive(&mut self, message: &ChatMessage) -> Option<String> {
        let ChatMessage { incident, state, text, .. } = message;
        self.messages += 1;

        if state == "resolved" {
            self.open.remove(incident);
            if !message.is_harmless {
                self.alerts.remove(incident);
            }
        } else if incident != "reminder" {
            self.open.insert(incident.clone());
        }

        if !message.pages() || self.alerts.contains(incident) {
            return None;
        }

        self.alerts.insert(incident.clone());
        self.pages += 1;
        (!self.may_page(incident)).then(|| format!("needless page: {incident}: {text}"))
    }

    fn may_page(&self, incident: &str) -> bool {
        let own = self.troubles.iter().filter(|it| it.incident == incident);
        let at_most: u64 = own.map(|it| it.end - it.start).map(|length| length + length.min(DETECTION)).sum();

        at_most >= NOTIFY_AFTER
            || self.last_outage.is_some_and(|at| self.now - at <= RECOVERY)
            || self.last_blocked.is_some_and(|at| self.now - at <= RECOVERY)
    }

    /// An outage or a lasting trouble that has no alert now.
    pub(super) fn unreported(&self) -> Option<&str> {
        if self.alerts.is_empty() && self.now - self.last_served > DETECTION + NOTICE_WAIT {
            return Some("the site is down");
        }

        let current = self.troubles.iter().find(|it| it.end == self.now && !self.alerts.contains(&it.incident))?;
        let limit = if current.incident == "dns" { PAGE_WITHIN + RECONCILE_EVERY } else { PAGE_WITHIN };
        let is_forgotten = self.may_forget && self.now - current.start >= FORGET_AFTER;

        (self.now - current.alone_since > limit && !is_forgotten).then_some(&current.incident)
    }

    /// An incident that has had no all-clear.
    pub(super) fn unresolved(&self) -> Option<&String> {
        self.alerts.first().or(self.open.first())
    }
}
