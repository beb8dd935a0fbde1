//! Assesses every kind of incident for one notifier, and chooses the most urgent notice.

use std::collections::{BTreeMap, BTreeSet};

use super::assess::{self, Assessment, Notice};
use super::{Incidents, Sources};
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::Records;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::node_state::ShortDigest;
use crate::types::delivery::ScopeKey;
use crate::types::name::NodeName;
use crate::types::status::{Chat, Incident, ProblemKind};

impl Incidents {
    /// The next notice of `handler`, if this node is its runner.
    pub(super) fn assess(
        &mut self,
        sources: Sources<'_>,
        scheduler: &mut Scheduler,
        handler: &Handler,
    ) -> Option<Notice> {
        let Sources { cx, records: store, turns } = sources;
        let Context { known, facts, .. } = cx;
        let key = ScopeKey { handler: handler.name.clone(), app: None };
        let waited = std::mem::take(&mut self.notifiers.entry(handler.name.clone()).or_default().waiting);
        self.notifiers.entry(handler.name.clone()).or_default().due.clear();
        let answered = &mut self.notifiers.entry(handler.name.clone()).or_default().answered;
        match known.lost_peer() {
            Some(other) => answered.extend(known.answering.iter().map(|app| assess::subject(other, Some(app)))),
            None => answered.clear(),
        }

        if scheduler.runner(cx, &key) != Some(&known.settings.name) {
            return None;
        }
        let replication = self.notifiers.get(&handler.name).and_then(|it| it.replication.as_ref());
        let has_list = !known.mode(handler).has_one_runner() || replication.is_some_and(|it| it.has_caught_up);
        if !(known.is_ready() && facts.has_quorum && has_list) {
            self.is_timed = true;
            self.notifiers.entry(key.handler).or_default().waiting = waited;
            return None;
        }

        self.update_names(cx, store, &mut scheduler.out);
        let maintained = store.maintained(known).into_iter().flat_map(Records::by_state);
        let (records, others): (Vec<_>, Vec<_>) = maintained.partition(Records::is_dns);
        let notified = self.notified.get(&ShortDigest::of_name(&handler.name));
        let entries = notified.into_iter().flat_map(|it| it.open.iter().copied());
        let (tombstones, open): (BTreeMap<_, _>, _) = entries.partition(|(_, reported)| reported.is_tombstone);
        let mut assessment = Assessment {
            cx,
            handler,
            records: &records,
            without_records: &others,
            subjects: self.subjects(&handler.name, &open),
            names: &self.names,
            found: BTreeSet::new(),
            none_healthy: BTreeSet::new(),
            all_failing: BTreeSet::new(),
            due: BTreeSet::new(),
            open,
            tombstones: tombstones.into_keys().collect(),
            recent: self.recent.keys().collect(),
            dead: &self.dead,
            answered: &self.notifiers[&handler.name].answered,
            outages: &self.outages,
            departures: &self.departures,
            troubles: &self.troubles,
            warnings: &self.warnings,
            wants_warnings: self.wants_warnings(handler),
            waited,
            waiting: BTreeMap::new(),
        };
        let is_subject = known.mode(handler).is_for_subject;
        let has_app = |server: &NodeName| {
            known.view.members().get(server).is_none_or(|it| it.apps.keys().any(|app| handler.sees(app)))
        };
        let concerns =
            |it: &NodeName| (!is_subject || *it == known.settings.name) && (handler.apps.is_empty() || has_app(it));
        let apps = || known.view.apps().filter(|app| handler.sees(app));
        // After a restart of all nodes, a server that has not returned is known by its name alone.
        let unseen = facts.unseen.iter().map(|(name, _)| (name, None)).filter(|_| !known.awaits_returns);
        let all = known.view.members().iter().map(|(name, member)| (name, Some(member))).chain(unseen);
        let servers = || all.clone().filter(|(it, _)| !is_subject || **it == known.settings.name);
        // The reminder comes first, because any other notice moves the epoch into this week.
        let reminder = notified.and_then(|list| assessment.reminder(list.epoch));
        // Everything is assessed, so that each wait continues.
        let notices = reported_incidents().into_iter().map(|incident| match incident {
            // Its sender need not be the runner: see `majority`, and `address` for two servers.
            Incident::Majority => None,
            Incident::Address => assessment.closed_ports(concerns),
            Incident::Updates
            | Incident::Fallback
            | Incident::Primary
            | Incident::Shared
            | Incident::Served
            | Incident::Takeover
            | Incident::Protection
                if is_subject =>
            {
                None
            }
            Incident::Updates => assessment.updates(),
            Incident::Fallback => apps().map(|app| assessment.fallback(app)).fold(None, Option::or),
            Incident::Primary => apps().map(|app| assessment.primary(app)).fold(None, Option::or),
            Incident::Shared => {
                let none_healthy = apps().map(|app| assessment.no_healthy_server(app)).fold(None, Option::or);
                apps().map(|app| assessment.shared_failure(app)).fold(none_healthy, Option::or)
            }
            Incident::Server => {
                let down = servers().map(|(name, it)| assessment.server(name, it)).fold(None, Option::or);
                let down = down.or_else(|| assessment.earlier_departure());
                servers().map(|(name, it)| assessment.intermittent(name, it?)).fold(down, Option::or)
            }
            Incident::Served => assessment.still_served(store.served()),
            Incident::Local => assessment.local_work(concerns),
            Incident::Turn => assessment.turns(turns, concerns),
            Incident::Certificate => assessment.certificates(concerns),
            Incident::Takeover => {
                known.settings.handlers.iter().map(|it| assessment.takeover(it)).fold(None, Option::or)
            }
            Incident::Protection => assessment.protection(self.protection.as_ref()),
        });
        let first = notices.fold(reminder, Option::or);
        let first = first.or_else(|| assessment.missed_alerts());
        // A rollback is over when it is reported, so it is no problem.
        let first =
            first.or_else(|| assessment.rollback(&scheduler.versions.rollouts().failed).filter(|_| !is_subject));
        let switches = self.notifiers.get(&handler.name).into_iter().flat_map(|it| &it.switches);
        let first = first.or_else(|| switches.filter(|_| !is_subject).find_map(|app| assessment.switch(app)));
        let first = first.or_else(|| assessment.lasting_warnings(concerns));
        let first = first.or_else(|| assessment.vanished());
        let Assessment { waiting, due, .. } = assessment;
        let has_failure = store.failing(known).next().is_some();
        self.is_timed |= has_failure || !waiting.is_empty();
        let notifier = self.notifiers.entry(key.handler).or_default();
        notifier.waiting = waiting;
        notifier.due = due;
        first
    }
}

/// The incidents that cover a kind of problem, the most urgent first.
fn reported_incidents() -> BTreeSet<Incident> {
    let incident = |kind: &ProblemKind| match kind.chat() {
        Chat::Hears(incident) => Some(incident),
        Chat::Warns | Chat::Silent(_) => None,
    };
    ProblemKind::KNOWN.iter().filter_map(incident).collect()
}
