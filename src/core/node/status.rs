//! The status that a node reports when asked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Node;
use crate::cluster::known::websites::website_ports;
use crate::cluster::view::{Member, MemberApp};
use crate::config::App;
use crate::local::Local;
use crate::protocol::envelope::VERSION;
use crate::protocol::keys::Fingerprints;
use crate::protocol::node_state::{AppState, LocalHealth, NodeState, ShortDigest, Symptom};
use crate::protocol::receipt::MAX_AGE;
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{
    AppStatus, CertificateStatus, FaultStatus, HoldStatus, Level, MaintenanceStatus, MemberStatus, ProblemKind,
    ProblemStatus, Status, UnreachedFamily, state,
};
use crate::types::time::Wall;
use crate::types::uptime::length;

/// How long a node may need after its start to join the others and to find their leader.
const JOIN_GRACE: Duration = Duration::from_secs(10);

impl Node {
    /// The names under which any member's handlers publish `app`.
    pub fn published_names(&self, app: &AppName) -> Vec<String> {
        let all = self.dispatcher.records.published_names(&self.known);
        all.into_iter().filter(|(of, _)| of == app).map(|(_, name)| name).collect()
    }

    /// The ports at which visitors ask this node for `app`, if it is a website. `None` if test visits are turned off.
    pub fn visitor_ports(&self, app: &App) -> Option<Vec<u16>> {
        let address = self.known.membership.identity().address.ip();
        self.known.settings.test_visits.then(|| website_ports(app, address))
    }

    /// A snapshot of what this node knows and does.
    pub fn status(&self) -> Status {
        let state = match (self.known.is_leaving, self.local.is_draining(), self.known.is_joined()) {
            (true, ..) => state::Node::Leaving,
            (_, true, _) => state::Node::Draining,
            (.., true) => state::Node::Joined,
            (.., false) => state::Node::Joining,
        };
        let members = self.known.view.members().iter().map(|(name, member)| self.member_status(name, member));
        let (name_claim, renewed) = self.peers.name_status(&self.known);
        let facts = super::wiring::rollout_facts(self.known.seen.at, &self.known, &self.election);
        let (turns, deploys) = self.turn_status();
        let (protection, gaps) = self.protection_status();
        let dns = self.dispatcher.records.dns_status(&self.known);
        let drills = self.drill_status(&dns);
        let quorum = self.election.has_quorum(&self.known, self.known.seen.at);

        let drill_problems = drills.iter().filter_map(|drill| self.drill_problem(drill));
        let reported = self.reported_problems().chain(gaps).chain(self.overdue_stops()).chain(drill_problems);
        let (notes, problems) = reported.partition(|problem| problem.level == Level::Note);

        Status {
            name_claim,
            renewed,
            node: self.known.settings.name.to_string(),
            cluster: self.known.settings.cluster.to_string(),
            state,
            just_started: self.known.seen.at.since(self.known.started) < JOIN_GRACE,
            members: members.collect(),
            quorum,
            changing_leader: !quorum && self.election.led_since().is_some(),
            known_size: self.election.known_size(&self.known),
            unseen: self.unseen().into_iter().map(ToString::to_string).collect(),
            unseen_by_app: self.unseen_by_app(),
            protection,
            drills,
            missing_votes: self.election.missing_votes(&self.known).into_iter().map(ToString::to_string).collect(),
            leader: self.election.leader_status(&self.known),
            witness: self.local.witness_status(),
            holds: self.hold_status(),
            selections: self.publisher.selection_status(&self.known),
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

    fn member_status(&self, name: &NodeName, member: &Member) -> MemberStatus {
        let known = &self.known;
        let node_state = known.node_states.get(name);
        let (state, departure) = member.presence.spelling();

        MemberStatus {
            name: name.to_string(),
            address: member.address.to_string(),
            state: state.as_str().into(),
            departure: departure.map(|departure| departure.as_str().into()),
            generation: member.generation,
            release: node_state.map(|node_state| node_state.release.to_string()),
            stopping: member.presence.is_running() && known.is_stopping(name),
            protocol: if *name == known.settings.name { Some(VERSION) } else { self.peers.protocol(name) },
            round_trip_us: known.membership.round_trip(name).and_then(|took| u64::try_from(took.as_micros()).ok()),
            evidence: if member.presence.has_departed() { None } else { known.evidence(known.seen, name) },
            agreed: self.election.agreed_on(known, name, member),
            tags: node_state.map(|node_state| node_state.tags.clone()).unwrap_or_default(),
            keys: self.key_status(name),
            apps: member.apps.keys().map(|app| self.app_status(name, member, app)).collect(),
        }
    }

    /// The changes that a gate delays.
    fn hold_status(&self) -> Vec<HoldStatus> {
        let mut holds = Vec::new();
        for app in self.known.view.all_apps() {
            for (member, gate) in self.publisher.governor().delays(app) {
                holds.push(HoldStatus { app: app.to_string(), member: member.to_string(), reason: gate.to_string() });
            }
        }
        holds
    }

    /// The problems and notes that the parts of this node report.
    fn reported_problems(&self) -> impl Iterator<Item = ProblemStatus> {
        let known = &self.known;
        self.peers
            .problem_status(known)
            .into_iter()
            .chain(self.dispatcher.scheduler.versions.problems())
            .chain(self.dispatcher.scheduler.notes(known))
            .chain(self.peers.name_conflicts(known.seen.at))
            .chain(self.publisher.problems(known.seen))
            .chain(self.dispatcher.role_problems(known))
            .chain(self.dispatcher.guards.split_problems(known))
            .chain(self.split_risks())
            .chain(self.dispatcher.records.served().problems())
            .chain(self.visits.problems(known))
            .chain(self.dispatcher.incidents.overflows(known))
            .chain(self.old_servers())
            .chain(self.drift.problems(known))
    }

    /// Reports the members whose release is not supported. One that is down or stopped counts too, since it would come
    /// back with that release.
    fn old_servers(&self) -> Vec<ProblemStatus> {
        let mut problems = Vec::new();
        for NodeState { node, release, .. } in self.known.node_states.iter() {
            if release.is_supported() || self.known.is_former_member(node) {
                continue;
            }

            let text = format!("{node} runs picored {release}, which is too old to run beside this release");
            problems.push(ProblemKind::OldServer.about(node, text, "Upgrade it now. See `picored help upgrade`."));
        }
        problems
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
        let mut faults = Vec::new();
        for (name, _) in self.known.view.running() {
            let Some(state) = self.known.node_states.get(name) else { continue };
            let health = state.local_health;
            if health < LocalHealth::Warning {
                continue;
            }

            // The text in the node state may be shortened.
            let own = if *name == self.known.settings.name { self.dispatcher.fault_text(&self.known) } else { None };
            let text = own.unwrap_or_else(|| self.known.fault(name).unwrap_or_default().to_owned());
            faults.push(FaultStatus { node: name.to_string(), is_warning: health == LocalHealth::Warning, text });
        }
        faults
    }

    /// The certificates of running members that expire soon, or have expired without failing their check.
    fn certificates(&self) -> Vec<CertificateStatus> {
        let mut expiring = Vec::new();
        for (name, _) in self.known.view.running() {
            let Some(state) = self.known.node_states.get(name) else { continue };
            for app in &state.apps {
                if let Some((host, until)) = app.certificate.warning(app.state == AppState::Down, self.known.seen.wall)
                {
                    expiring.push(CertificateStatus {
                        node: state.node.to_string(),
                        app: Some(app.name.to_string()),
                        handler: None,
                        host: host.clone(),
                        until: until.rfc3339(),
                    });
                }
            }
        }
        expiring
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
        let check_failure =
            if has_failed { own_failure.or_else(|| self.known.check_failure(app, member)) } else { None };

        AppStatus {
            wanted: self.publisher.governor().published(app).any(|published| published == member),
            standby: self.publisher.governor().is_standby(app, member)
                || state.presence.is_running() && self.known.is_turn_standby(member, app),
            priority: self.publisher.governor().policy(app).and_then(|policy| policy.priorities.get(member).copied()),
            check_failure: check_failure.map(str::to_owned),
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

        let mut reporters = Vec::new();
        for (name, member) in self.known.view.members() {
            if (is_upheld || member.presence.is_running()) && member.sees_down.contains(&tag) {
                reporters.push(name.to_string());
            }
        }
        reporters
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
