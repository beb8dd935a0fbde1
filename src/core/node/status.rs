//! The status that a node reports when asked.

use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::cluster::view::{Member, MemberApp};
use crate::local::Local;
use crate::protocol::envelope::VERSION;
use crate::protocol::keys::Fingerprints;
use crate::protocol::node_state::{AppState, LocalHealth, ShortDigest, Symptom};
use crate::protocol::receipt::MAX_AGE;
use crate::types::address::Family;
use crate::types::certificate::Certificate;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{
    AppStatus, CertificateStatus, FaultStatus, HoldStatus, Level, MaintenanceStatus, MemberStatus, ProblemKind,
    ProblemStatus, Status, UnreachedFamily, state,
};
use crate::types::time::Wall;
use crate::types::uptime::length;

impl Node {
    /// A snapshot of what this node knows and does.
    pub fn status(&self) -> Status {
        let state = match (self.known.is_leaving, self.local.is_draining(), self.known.is_joined()) {
            (true, ..) => state::Node::Leaving,
            (_, true, _) => state::Node::Draining,
            (.., true) => state::Node::Joined,
            (.., false) => state::Node::Joining,
        };
        let members = self.known.view.members().iter().map(|(name, member)| MemberStatus {
            name: name.to_string(),
            address: member.address.to_string(),
            state: member.presence.spelling().0.as_str().into(),
            departure: member.presence.spelling().1.map(|departure| departure.as_str().into()),
            generation: member.generation,
            release: self.known.node_states.get(name).map(|node_state| node_state.release.to_string()),
            stopping: member.presence.is_running() && self.known.is_stopping(name),
            protocol: if *name == self.known.settings.name { Some(VERSION) } else { self.peers.protocol(name) },
            round_trip_us: self.known.membership.round_trip(name).and_then(|took| u64::try_from(took.as_micros()).ok()),
            evidence: self.known.evidence(self.known.seen, name).filter(|_| !member.presence.has_departed()),
            agreed: self.election.agreed_on(&self.known, name, member),
            tags: self.known.node_states.get(name).map(|node_state| node_state.tags.clone()).unwrap_or_default(),
            keys: self.key_status(name),
            apps: member.apps.keys().map(|app| self.app_status(name, member, app)).collect(),
        });
        let holds = self.known.view.all_apps().flat_map(|app| {
            self.publisher.governor().delays(app).map(move |(member, gate)| HoldStatus {
                app: app.to_string(),
                member: member.to_string(),
                reason: gate.to_string(),
            })
        });
        let (name_claim, renewed) = self.peers.name_status(&self.known);
        let facts = super::wiring::rollout_facts(self.known.seen.at, &self.known, &self.election);
        let (turns, deploys) = self.turn_status();
        let reported =
            self.peers.problem_status(&self.known).into_iter().chain(self.dispatcher.scheduler.versions.problems());
        let reported = reported.chain(self.peers.name_conflicts(self.known.seen.at));
        let reported = reported.chain(self.publisher.problems(self.known.seen));
        let reported = reported.chain(self.dispatcher.role_problems(&self.known));
        let reported = reported.chain(self.dispatcher.guards.split_problems(&self.known));
        let reported = reported.chain(self.split_risks());
        let reported = reported.chain(self.dispatcher.records.served().problems());
        let reported = reported.chain(self.visits.problems(&self.known));
        let reported = reported.chain(self.dispatcher.incidents.overflows(&self.known));
        let (protection, gaps) = self.protection_status();
        let reported = reported.chain(gaps).chain(self.overdue_stops());
        let dns = self.dispatcher.records.dns_status(&self.known);
        let drills = self.drill_status(&dns);
        let reported = reported.chain(drills.iter().filter_map(|drill| self.drill_problem(drill)));
        let (notes, problems) = reported.partition(|problem| problem.level == Level::Note);
        Status {
            name_claim,
            renewed,
            node: self.known.settings.name.to_string(),
            cluster: self.known.settings.cluster.to_string(),
            state,
            members: members.collect(),
            quorum: self.election.has_quorum(&self.known, self.known.seen.at),
            known_size: self.election.known_size(&self.known),
            unseen: self.unseen().into_iter().map(ToString::to_string).collect(),
            unseen_by_app: self.unseen_by_app(),
            protection,
            drills,
            missing_votes: self.election.missing_votes(&self.known).into_iter().map(ToString::to_string).collect(),
            leader: self.election.leader_status(&self.known),
            witness: self.local.witness_status(),
            holds: holds.collect(),
            selections: self.publisher.selection_status(&self.known, self.election.leader(&self.known)),
            operator_holds: Local::operator_holds(&self.known),
            receipts: self
                .known
                .receipt_status(|receipt| self.dispatcher.records.receipt_records(&self.known, receipt)),
            dns,
            failed_updates: self.dispatcher.records.failed_updates(&self.known),
            update_warnings: self.dispatcher.records.update_warnings(&self.known),
            faults: self.faults(),
            listed: self.dispatcher.single.listed_status(self.context(&self.dispatcher_facts())),
            turns,
            deploys,
            absent_handlers: self.known.absent_handlers(),
            problems,
            notes,
            // The shell adds the certificates that handlers have seen, and the compilation.
            certificates: self.certificates(),
            compiling: None,
            foreign: self.dispatcher.records.foreign_status(&self.known),
            handlers: self.dispatcher.handler_status(&self.known, Local::differing_keys),
            rollouts: self.rollouts.status(&self.known, &facts, &self.unseen()),
            rejected_orders: self.rollouts.rejected(),
            datagrams: self.peers.counts().map(|(fate, count)| (fate.to_owned(), count)).collect(),
            deliveries: self.dispatcher.delivery_status(&self.known),
            dead: self.dispatcher.dead_letters().to_vec(),
            values: self.values.status(),
        }
    }

    /// The members that count for the majority although this node has not seen them since it started.
    pub(super) fn unseen(&self) -> BTreeSet<&NodeName> {
        self.peers.unseen().iter().map(|(name, _)| name).chain(self.election.unseen_voters(&self.known)).collect()
    }

    fn unseen_by_app(&self) -> BTreeMap<String, Vec<String>> {
        let unseen = self.unseen();
        let holders = |app| unseen.iter().filter(move |it| self.known.has_claimed(it, app)).map(ToString::to_string);
        let apps = self.known.view.all_apps().map(|app| (app.to_string(), holders(app).collect::<Vec<_>>()));
        apps.filter(|(_, holders)| !holders.is_empty()).collect()
    }

    fn overdue_stops(&self) -> impl Iterator<Item = ProblemStatus> {
        self.known.view.members().keys().filter(|name| self.known.is_overdue(name)).map(|name| {
            let text = format!(
                "{name} was stopped, and has not returned within {}",
                length(self.known.settings.turns.reboot_within)
            );
            let remedy = format!("Start it. If it is gone for good, run `picored forget {name}`.");
            ProblemKind::Unseen.about(name, text, remedy)
        })
    }

    fn faults(&self) -> Vec<FaultStatus> {
        let active = self.known.view.running();
        let faults = active.filter_map(|(name, _)| {
            let health =
                Some(self.known.node_states.get(name)?.local_health).filter(|it| *it >= LocalHealth::Warning)?;
            // The text in the node state may be shortened.
            let own = (*name == self.known.settings.name).then(|| self.dispatcher.fault_text(&self.known)).flatten();
            let text = own.unwrap_or_else(|| self.known.fault(name).unwrap_or_default().to_owned());
            Some(FaultStatus { node: name.to_string(), is_warning: health == LocalHealth::Warning, text })
        });
        faults.collect()
    }

    /// The certificates of running members that expire soon. An expired one fails its check, which reports the reason.
    fn certificates(&self) -> Vec<CertificateStatus> {
        let active = self.known.view.running();
        let states = active.filter_map(|(name, _)| self.known.node_states.get(name));
        let apps = states.flat_map(|state| state.apps.iter().map(move |app| (&state.node, app)));
        let expiring = apps.filter_map(|(node, app)| match &app.certificate {
            Certificate::Expiring { host, until } if *until > self.known.seen.wall => Some(CertificateStatus {
                node: node.to_string(),
                app: Some(app.name.to_string()),
                handler: None,
                host: host.clone(),
                until: until.rfc3339(),
            }),
            _ => None,
        });
        expiring.collect()
    }

    fn key_status(&self, member: &NodeName) -> Vec<String> {
        let keys = self.known.node_states.get(member).and_then(|node_state| node_state.keys);
        keys.into_iter().flat_map(Fingerprints::iter).map(|key| key.to_string()).collect()
    }

    /// The state of an application of `member`.
    fn app_status(&self, member: &NodeName, state: &Member, app: &AppName) -> AppStatus {
        let tag = ShortDigest::of_sight(app, member);
        let seen = &state.apps[app];
        let report = self.known.node_states.get(member).and_then(|node_state| node_state.app(app));
        let own_failure = self.local.check_failure(&self.known, app).filter(|_| *member == self.known.settings.name);
        let has_failed = state.presence.is_running() && (seen.state == AppState::Down || seen.observed.is_some())
            || self.known.failure_before_work(app, member).is_some();
        let check_failure = has_failed.then(|| own_failure.or_else(|| self.known.check_failure(app, member)));
        AppStatus {
            wanted: self.publisher.governor().published(app).any(|published| published == member),
            standby: self.publisher.governor().is_standby(app, member)
                || state.presence.is_running() && self.known.is_turn_standby(member, app),
            priority: self.publisher.governor().policy(app).and_then(|it| it.priorities.get(member).copied()),
            check_failure: check_failure.flatten().map(str::to_owned),
            name: app.to_string(),
            state: seen.state.as_str().into(),
            publish: seen.publish.clone(),
            port: Some(seen.port).filter(|port| *port != 0),
            tags: report.map(|report| report.tags.clone()).unwrap_or_default(),
            unreached_by: self.reporters(tag),
            observed_down: seen.observed.is_some(),
            intermittent: seen.up && state.presence.is_running() && seen.symptom == Symptom::Intermittent,
            unreached_family: self.unreached_family(member, seen, app),
            maintenance: report.and_then(|report| report.maintenance.as_ref()).map(|term| MaintenanceStatus {
                until: term.until.map(Wall::rfc3339),
                note: term.note.as_ref().map(ToString::to_string),
            }),
            since: self.app_since(member, seen, app).map(Wall::rfc3339),
        }
    }

    /// The observers that report this failure. While the leader upholds it, those that are away count too.
    fn reporters(&self, tag: ShortDigest) -> Vec<String> {
        let is_upheld = self.known.verdicts.since(tag).is_some();
        let reports = |it: &Member| (is_upheld || it.presence.is_running()) && it.sees_down.contains(&tag);
        self.known.view.members().iter().filter(|(_, it)| reports(it)).map(|(name, _)| name.to_string()).collect()
    }

    fn unreached_family(&self, member: &NodeName, seen: &MemberApp, app: &AppName) -> Option<UnreachedFamily> {
        let family = *self.known.view.unreached_families.get(app)?.get(member).filter(|_| seen.up)?;
        let wanted = self.publisher.governor().wanted(app).unwrap_or_default().iter().filter(|it| it.member == *member);
        let wanted: Vec<_> = wanted.map(|endpoint| endpoint.address).collect();
        let withdrawn = seen.publish.iter().filter(|it| Family::of(**it) == family && !wanted.contains(*it));
        Some(UnreachedFamily {
            family,
            by: self.reporters(ShortDigest::of_observation(app, member, Some(family))),
            reason: self.known.check_failure(app, member).map(str::to_owned),
            withdrawn: withdrawn.copied().collect(),
        })
    }

    /// When the application came up or went down. If this node did not see it go down, the time comes from the receipts
    /// of others. Ages beyond the longest that a receipt can tell are left out.
    fn app_since(&self, member: &NodeName, seen: &MemberApp, app: &AppName) -> Option<Wall> {
        let failure = self.publisher.governor().failure(app, member, self.known.seen.at);
        let failure = failure.filter(|(ago, _)| !seen.up && *ago < MAX_AGE);
        seen.since.or(failure.map(|(ago, _)| self.known.seen.wall.before(ago)))
    }
}
