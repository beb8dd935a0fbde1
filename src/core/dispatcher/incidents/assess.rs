//! Finds the next notice of a notifier: a difference between the site as it is and the incidents reported so far.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::condition::{Cause, Condition, Health, Obstacle};
use super::departures::Departures;
use super::outages::Outages;
use super::refusal;
use super::subject::Subject;
use super::troubles::Troubles;
use super::turns::is_part_of_turn;
use super::warnings::WarningTimes;
use super::wording::{self, Attributes};
use crate::boundary::effect::FailedRollout;
use crate::cluster::rendezvous;
use crate::cluster::view::Member;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::Records;
use crate::governor::Gate;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::protocol::reports::{Reported, SubjectNames};
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// How long a notice waits for DNS to follow, or for the other applications of a returning server.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(30);
/// How long an all-clear waits for a new server's test. By then, a closed port has an alert and an all-clear of its own.
const MAX_TEST_WAIT: Duration = Duration::from_secs(150);
/// A rollback is reported only if it happened this recently, so that a new notifier does not report old ones.
const RECENT_ROLLBACK: Duration = Duration::from_secs(3600);

/// Changes to the open incidents. `None` resolves one.
pub(super) type Changes = Vec<(ShortDigest, Option<Reported>)>;

/// One message.
pub(super) struct Notice {
    pub(super) kind: EventKind,
    pub(super) app: Option<AppName>,
    /// `None` for a notice about DNS or a rollout.
    pub(super) server: Option<NodeName>,
    /// The attribute `incident`, which is the same for all notices about one subject.
    pub(super) incident: String,
    /// `open`, `update` or `resolved`.
    pub(super) state: &'static str,
    pub(super) attributes: Attributes,
    /// What counts as reported once it is sent.
    pub(super) changes: Changes,
}

/// What an assessment reads, and the waits that it finds.
pub(super) struct Assessment<'a> {
    pub(super) cx: Context<'a>,
    pub(super) handler: &'a Handler,
    pub(super) records: &'a [Records<'a>],
    /// What the publishers outside DNS maintain.
    pub(super) without_records: &'a [Records<'a>],
    pub(super) open: BTreeMap<ShortDigest, Reported>,
    /// The subjects of those entries, as far as this node can name them.
    pub(super) subjects: BTreeSet<Subject>,
    pub(super) names: &'a BTreeMap<ShortDigest, SubjectNames>,
    /// The open subjects for which a kind has had a finding so far.
    pub(super) found: BTreeSet<Subject>,
    /// The applications that have several servers, but no healthy one.
    pub(super) none_healthy: BTreeSet<&'a AppName>,
    /// The applications whose failed checks share the incident `no-healthy-server`.
    pub(super) all_failing: BTreeSet<&'a AppName>,
    /// The servers whose failure is due to be reported.
    pub(super) due: BTreeSet<NodeName>,
    /// The removals of servers that were lately reported, and the alerts that could not be sent.
    pub(super) tombstones: BTreeSet<ShortDigest>,
    /// The servers that have lately stopped, or whose applications have lately gone down.
    pub(super) recent: BTreeSet<&'a NodeName>,
    pub(super) dead: &'a BTreeSet<NodeName>,
    /// The subjects whose site has answered on a silent server since their last notice.
    pub(super) answered: &'a BTreeSet<ShortDigest>,
    pub(super) outages: &'a Outages,
    pub(super) departures: &'a Departures,
    pub(super) troubles: &'a Troubles,
    pub(super) warnings: &'a WarningTimes,
    /// Whether the handler gets warnings and reminders.
    pub(super) wants_warnings: bool,
    /// Since when notices have waited: before and after this assessment.
    pub(super) waited: BTreeMap<Wait, Instant>,
    pub(super) waiting: BTreeMap<Wait, Instant>,
}

/// What a waiting notice is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    Finding {
        subject: Subject,
        is_failure: bool,
    },
    Vanished(Subject),
    Server(NodeName),
    /// Covered trouble, for `notify_after`.
    Deferred(Subject),
    /// A record that is getting a working server.
    Successor(Scope),
    /// A record from which a failed server cannot be removed.
    Removal(Scope),
    /// The checks of the other servers, after those of this one have failed.
    OtherFailures(NodeName),
    /// A failed server's word on whether it refuses connections.
    Refusal(NodeName),
    /// The other servers of an application that one of them serves again.
    Recovery(AppName),
    /// The test of a new server that has recovered.
    Test(NodeName),
    /// The last notice about a lost member.
    Lost(NodeName),
    /// The servers whose failures a shared one covers.
    Covered,
    Dns,
}

/// The subject of an incident on a server.
pub(super) fn subject(server: &NodeName, app: Option<&AppName>) -> ShortDigest {
    app.map_or_else(|| ShortDigest::of_node(server), |app| ShortDigest::of_sight(app, server))
}

fn key(condition: &Condition<'_>) -> ShortDigest {
    subject(condition.server, condition.app)
}

impl<'a> Assessment<'a> {
    /// How long a notice about `subject` has waited. Each call continues that wait.
    pub(super) fn waited(&mut self, subject: Wait) -> Duration {
        let now = self.cx.known.seen.at;
        let since = self.waited.get(&subject).copied().unwrap_or(now);
        self.waiting.insert(subject, since);
        now.since(since)
    }

    /// Whether a notice about a server, or else about DNS, may still wait.
    pub(super) fn may_wait(&mut self, server: Option<&NodeName>) -> bool {
        self.waited(server.cloned().map_or(Wait::Dns, Wait::Server)) < MAX_WAIT
    }

    /// Whether a change of `records` is under way, or its receipt has not arrived yet.
    pub(super) fn is_changing(&self, records: &Records<'_>) -> bool {
        if !records.states.is_empty() {
            let wanted: BTreeSet<_> = self.cx.facts.governor.published(&records.scope.1).collect();
            let differs = |member| records.published().is_some_and(|it| it.contains(member) != wanted.contains(member));
            let members = self.cx.known.view.members().iter().filter(|(_, it)| it.apps.contains_key(&records.scope.1));
            return records.failure.is_none() && members.map(|(name, _)| name).any(differs);
        }
        let wanted = rendezvous::revision(self.cx.facts.governor.wanted(&records.scope.1).unwrap_or_default());
        records.failure.is_none() && records.receipt.is_some_and(|receipt| receipt.revision != wanted)
    }

    /// Whether a notice about `condition` would soon be outdated.
    fn is_unsettled(&self, condition: &Condition<'_>) -> bool {
        condition.obstacle == Some(Obstacle::Pending)
            || self.may_become_shared(condition)
            || condition.records.iter().any(|it| self.is_changing(it))
    }

    /// The next notice about one server. It is no `member` if this node has not seen it since it started.
    pub(super) fn server(&mut self, server: &'a NodeName, member: Option<&'a Member>) -> Option<Notice> {
        let conditions = self.conditions(server, member);
        if member.is_some_and(|member| !member.presence.is_member()) {
            return self.departure(server, &conditions);
        }

        if let Some(notice) = self.failure(server, &conditions) {
            return Some(notice);
        }
        if let Some(notice) = self.dns_update(server, &conditions) {
            return Some(notice);
        }
        self.recovery(server, &conditions)
    }

    /// The conditions on one server that concern the handler.
    pub(super) fn conditions(&self, server: &'a NodeName, member: Option<&'a Member>) -> Vec<Condition<'a>> {
        let known = self.cx.known;
        let apps: Vec<_> = match member {
            Some(member) => member.apps.keys().collect(),
            None => known.view.all_apps().filter(|app| known.has_claimed(server, app)).collect(),
        };
        // A handler for certain applications only hears of the servers that have them.
        let is_subject = apps.is_empty() && self.handler.apps.is_empty();
        let apps = apps.into_iter().filter(|app| self.handler.sees(app)).map(Some);
        // A sender that lacked the server's node state has reported the server itself.
        let itself = (is_subject || self.open.contains_key(&subject(server, None))).then_some(None);
        let of = |app| Condition::of(self.cx, (self.records, self.dead), (server, member), app);
        apps.chain(itself).map(of).collect()
    }

    /// The event kind under which the handler subscribes to a failure, if it does.
    fn failure_kind(&self, condition: &Condition<'_>, cause: Cause<'_>) -> Option<EventKind> {
        let of_server = match cause {
            Cause::Unreachable | Cause::Link(_) => Some(EventKind::MemberDown),
            Cause::Stop => Some(EventKind::MemberLeft),
            _ => None,
        };
        let kinds = condition.app.map(|_| EventKind::AppDown).into_iter().chain(of_server);
        kinds.into_iter().find(|kind| self.handler.on.contains(kind))
    }

    /// What was reported about this failure. That of a whole server counts for all its applications, because a sender may
    /// not know them.
    fn reported(&self, condition: &Condition<'_>, cause: Cause<'_>) -> Option<Reported> {
        let of = |app| self.open.get(&subject(condition.server, app)).copied();
        let of_server = || match condition.app {
            Some(_) => of(None),
            None => self.cx.known.view.all_apps().find_map(|app| of(Some(app))),
        };
        of(condition.app).or_else(|| of_server().filter(|it| it.is_server_wide && cause.is_server_wide()))
    }

    /// The failures that the handler subscribes to, and has not heard of.
    pub(super) fn new_failures<'c, 'd>(
        &mut self,
        server: &NodeName,
        conditions: &'c [Condition<'d>],
    ) -> Vec<&'c Condition<'d>> {
        let mut new = Vec::new();
        let is_unseen = !self.cx.known.view.members().contains_key(server);
        for condition in conditions {
            let Health::Down(cause) = condition.health else { continue };
            let before = self.reported(condition, cause);
            let is_new = match before {
                _ if self.is_covered(condition, before) => false,
                _ if is_part_of_turn(self.cx.known, server, cause) => false,
                // After a restart of all nodes, only the last notice says why a server is away.
                Some(before) if before.is_planned && is_unseen => {
                    before.is_server_wide
                        && self.cx.known.outlasts_reboot(server, self.cx.known.started, self.cx.known.seen)
                }
                // A server that left long ago is no news.
                None => !cause.is_planned() || self.recent.contains(server),
                Some(before) => before.is_planned && !cause.is_planned(),
            };
            if is_new && self.failure_kind(condition, cause).is_some() {
                new.push(condition);
            }
        }
        new
    }

    /// The notice of new failures. It waits until it can say what has happened to DNS.
    pub(super) fn failure(&mut self, server: &NodeName, conditions: &[Condition<'_>]) -> Option<Notice> {
        let mut new = self.new_failures(server, conditions);
        let is_unseen = !self.cx.known.view.members().contains_key(server);
        let (mut changes, mut kind, mut is_unsettled) = (Changes::new(), None, false);
        let is_deferred = self.may_defer_failures(&new);
        for condition in &new {
            let Health::Down(cause) = condition.health else { continue };
            // After planned work, an application may need a moment to start.
            // Servers also need different times to start after a power cut.
            is_unsettled |= self.reported(condition, cause).is_some() || is_unseen || self.is_unsettled(condition);
            if is_deferred && condition.has_failed() {
                continue;
            }

            // The all-clear of a DNS failure says what the records have then.
            let is_in_dns =
                matches!(condition.obstacle, Some(Obstacle::Gate(_) | Obstacle::Primary | Obstacle::Pending));
            let reported = Reported {
                is_planned: cause.is_planned(),
                is_server_wide: cause.is_server_wide(),
                is_in_dns,
                is_tombstone: false,
            };
            changes.push((key(condition), Some(reported)));
            kind = kind.or(self.failure_kind(condition, cause));
        }

        // These waits run beside that of `notify_after`, so that they do not add up.
        let is_waiting = is_unsettled && self.may_wait(Some(server));
        let spread = new.iter().map(|it| self.wait_for_other_failures(it)).max().unwrap_or_default();
        let awaits_others = !spread.is_zero() && self.waited(Wait::OtherFailures(server.clone())) < spread;
        let awaits_refusal = !is_waiting && self.awaits_refusal(&new);
        let kind = kind.filter(|_| !is_waiting && !awaits_refusal && (is_deferred || !awaits_others))?;
        new.retain(|it| !(is_deferred && it.has_failed()));

        // A notifier may ignore planned work, so a failure among it decides the attributes.
        let failed = new.iter().find(|it| it.has_failed());
        let duration = failed.map(|it| self.duration_sentence(it)).unwrap_or_default();
        let advice = self.takeover_sentence(&new) + &refusal::sentence(self.cx.known, &new);
        let text =
            self.no_healthy_server_sentence(&new) + &wording::conditions(self.cx.known, &new) + &duration + &advice;
        if failed.is_some() {
            self.report_failure_of(server, &mut changes);
        }
        Some(Self::notice(kind, "open", &text, failed.unwrap_or(&new[0]), changes))
    }

    fn has_stopped_answering(&self, condition: &Condition<'_>) -> bool {
        condition.health == Health::Down(Cause::Unreachable) && self.answered.contains(&key(condition))
    }

    /// Whether a stopped server is in DNS while a new one awaits its test. No other server has failed, whose notice would say so.
    fn serves_for_new_server(&self, condition: &Condition<'_>) -> bool {
        let known = self.cx.known;
        let Some(app) = condition.app else { return false };

        condition.health == Health::Down(Cause::Stop)
            && condition.obstacle == Some(Obstacle::Gate(Gate::SiteAnswers))
            && condition.is_in_dns == Some(true)
            && known.view.claims(app).iter().any(|(name, claim)| claim.is_untested && known.passes_check(name, app))
    }

    /// Failed applications that have stopped answering or left DNS since their last notice, or have returned because no server
    /// is healthy.
    pub(super) fn dns_update(&mut self, server: &NodeName, conditions: &[Condition<'_>]) -> Option<Notice> {
        let (mut moved, mut changes, mut kind) = (Vec::new(), Changes::new(), None);
        for condition in conditions.iter().filter(|it| !it.records.is_empty()) {
            let is_in_dns = match condition.obstacle {
                None => false,
                Some(Obstacle::Gate(Gate::NeverEmpty)) => true,
                Some(_) if self.has_stopped_answering(condition) || self.serves_for_new_server(condition) => true,
                Some(_) => continue,
            };
            if let (Health::Down(cause), Some(before)) = (condition.health, self.open.get(&key(condition)).copied())
                && (before.is_in_dns != is_in_dns || self.has_stopped_answering(condition))
                && !self.is_covered(condition, Some(before))
                // An update would page for a failure that is still deferred.
                && !(before.is_planned && self.may_defer_failures(&[condition]))
            {
                changes.push((key(condition), Some(Reported { is_in_dns, ..before })));
                moved.push(condition);
                kind = kind.or(self.failure_kind(condition, cause));
            }
        }
        let kind =
            kind.filter(|_| !(conditions.iter().any(|it| self.is_unsettled(it)) && self.may_wait(Some(server))))?;
        if self.awaits_refusal(&moved) {
            return None;
        }
        let has_stopped = moved.iter().any(|it| self.has_stopped_answering(it));
        let describe = if has_stopped { wording::conditions } else { wording::dns_update };
        let text = format!("Update: {}{}", describe(self.cx.known, &moved), refusal::sentence(self.cx.known, &moved));
        Some(Self::notice(kind, "update", &text, moved[0], changes))
    }

    /// Incidents that are over. A flapping server has its all-clear when it is back in DNS.
    fn recovery(&mut self, server: &NodeName, conditions: &[Condition<'_>]) -> Option<Notice> {
        let open: Vec<_> = conditions.iter().filter(|it| self.open.contains_key(&key(it))).collect();
        let (over, left): (Vec<_>, Vec<_>) = open.into_iter().partition(|it| {
            matches!(it.health, Health::Up | Health::Standby)
                && it.obstacle != Some(Obstacle::Gate(Gate::Flap))
                && !self.is_covered(it, Some(self.open[&key(it)]))
        });
        let kind = if over.first()?.app.is_some() && self.handler.on.contains(&EventKind::AppUp) {
            EventKind::AppUp
        } else {
            EventKind::MemberUp
        };
        // No later notice would say that a new server has entered DNS.
        let awaits_test = over.iter().any(|it| it.obstacle == Some(Obstacle::Gate(Gate::Untested)));
        if awaits_test && self.waited(Wait::Test(server.clone())) < MAX_TEST_WAIT {
            return None;
        }

        let is_unsettled =
            over.iter().any(|it| self.is_unsettled(it)) || left.iter().any(|it| self.open[&key(it)].is_server_wide);
        if is_unsettled && self.may_wait(Some(server)) {
            return None;
        }
        // An application that was removed meanwhile ends with the others.
        let ended = if left.is_empty() { self.open_subjects(server) } else { over.iter().map(|it| key(it)).collect() };
        let changes = ended.into_iter().map(|subject| (subject, None)).collect();
        // An operator who has rebooted a server for its closed port would take an all-clear for the repair.
        let has_closed_port = self.open.contains_key(&ShortDigest::of_closed_ports(server));
        let is_clear = left.is_empty() && !has_closed_port && over.iter().all(|it| it.obstacle.is_none());
        let state = if left.is_empty() { "resolved" } else { "update" };
        let mut text = wording::conditions(self.cx.known, &[&over[..], &left].concat());
        if left.is_empty() {
            // The time as a replica would count as an outage.
            let timed = over.iter().filter(|it| it.app.is_some_and(|app| !self.cx.facts.governor.follows_primary(app)));
            text += &self.outages.sentence(timed.map(|it| key(it)));
        }
        if has_closed_port {
            text += " Its port was closed when the other servers last tried it.";
        }
        Some(Self::notice(
            kind,
            state,
            &format!("{}: {text}", if is_clear { "All clear" } else { "Update" }),
            over[0],
            changes,
        ))
    }

    fn notice(kind: EventKind, state: &'static str, text: &str, first: &Condition<'_>, changes: Changes) -> Notice {
        let mut attributes = wording::attributes(first);
        attributes.push(wording::message(text));
        let (server, incident) = (Some(first.server.clone()), format!("server/{}", first.server));
        Notice { kind, app: first.app.cloned(), server, incident, state, attributes, changes }
    }

    /// The next notice about a new version of a handler that has failed. The rollback has resolved it already.
    pub(super) fn rollback(&self, failed: &[FailedRollout]) -> Option<Notice> {
        let key = |it: &FailedRollout| ShortDigest::of_scope(&it.handler, &format!("order {}", it.sequence));
        let is_recent = |it: &FailedRollout| self.cx.known.seen.wall.since(it.time) < RECENT_ROLLBACK;
        let failed = failed.iter().find(|it| is_recent(it) && !self.open.contains_key(&key(it)))?;
        let FailedRollout { handler, reason, .. } = failed;
        let text = format!(
            "The rollout of handler {handler} is rolled back on all servers. The new version failed on {reason}"
        );
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: format!("rollout/{handler}"),
            state: "resolved",
            attributes: vec![("cause".into(), "rollout".into()), wording::message(&text)],
            changes: vec![(key(failed), Some(Reported::default()))],
        })
    }
}
