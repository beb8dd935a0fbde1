//! Whether each application would survive the next failure. `status` and the chat report the answer; no decision reads it.
//!
//! For each published server, this module assumes that the server dies, and that its application fails. It then asks the
//! rules that would decide: the election whether a majority is left, the dispatcher whether a server could write, and the
//! governor what it would publish. It has no rule of its own, so a new rule there changes the answer too.
//!
//! The questions are first asked as if all planned work had ended. A gap that exists only until then is no fault.

mod failover;
mod gap;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use self::failover::Failover;
use self::gap::{Absence, Gap, StandbyCheck};
use crate::boundary::effect::{AppPublisher, Doubt, ProtectionNews, Unprotected};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::cluster::view::Member;
use crate::config::Handler;
use crate::governor::{Gate, Governor};
use crate::permissions::policy::{Host, HostPattern};
use crate::protocol::node_state::{AppState, ShortDigest, SurvivorRule};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::role::ProviderLocation;
use crate::types::standby;
use crate::types::status::{ProblemStatus, Protection, ProtectionStatus, TurnPhase, TurnWork};
use crate::types::text::list;

/// A text names this many applications or servers.
const MAX_NAMES: usize = 5;

/// The servers that are assumed to run.
pub(crate) type Running<'a> = BTreeSet<&'a NodeName>;
type Claims = BTreeMap<NodeName, AppHealth>;

/// The rules of the other owners.
pub(crate) struct Facts<'a> {
    pub(crate) has_quorum: bool,
    /// How many members the cluster has, dead or alive.
    pub(crate) size: usize,
    /// Whether some of the expected members have never joined.
    pub(crate) is_first_setup: bool,
    /// The members that count although this node has not seen them since it started.
    pub(crate) unseen: BTreeSet<&'a NodeName>,
    pub(crate) governor: &'a Governor,
    /// Whether these members could decide that another one is dead.
    pub(crate) is_majority: &'a dyn Fn(&Running<'_>) -> bool,
    pub(crate) is_voter: &'a dyn Fn(&NodeName) -> bool,
    pub(crate) publishers: &'a dyn Fn(&AppName) -> Vec<AppPublisher>,
    /// Whether one of these members could run the handler with this name, if that is known.
    pub(crate) can_run: &'a dyn Fn(ShortDigest, &Running<'_>) -> Option<bool>,
    /// Where this node's connections for this handler lead.
    pub(crate) provider_location: &'a dyn Fn(&HandlerName) -> ProviderLocation,
    /// Whether dry runs can verify this handler.
    pub(crate) is_verifiable: &'a dyn Fn(&Handler) -> bool,
    pub(crate) doubt: &'a dyn Fn(&AppName) -> Option<Doubt>,
}

/// The answer for one application.
pub(crate) struct Answer<'a> {
    app: &'a AppName,
    gap: Option<Gap<'a>>,
    /// Whether it is published in DNS, and not only elsewhere.
    is_dns: bool,
    failover: Failover,
}

/// Judges each application that a member has.
pub(crate) fn assess<'a>(known: &'a Known, facts: &Facts<'a>) -> Vec<Answer<'a>> {
    let members = known.view.members().iter();
    let absences = members.filter_map(|(name, member)| Some((name, planned_absence(known, name, member)?))).collect();
    let apps = known.view.all_apps().filter(|app| holders(known, app).next().is_some());
    let answers = apps.map(|app| {
        let publishers = (facts.publishers)(app);
        let question = Question { known, facts, app, publishers: &publishers, absences: &absences };
        Answer {
            app,
            gap: question.gap(),
            is_dns: publishers.iter().any(|it| it.is_dns),
            failover: Failover::of(known, facts.governor, app),
        }
    });
    answers.collect()
}

/// The members that have `app`, and have not left for good.
fn holders<'a>(known: &'a Known, app: &AppName) -> impl Iterator<Item = &'a NodeName> {
    known.view.claims(app).keys().filter(|name| known.view.members()[*name].presence.is_member())
}

/// Why a whole server does not take part now, if it is expected back.
fn planned_absence(known: &Known, name: &NodeName, member: &Member) -> Option<Absence> {
    if known.is_overdue(name) {
        return None;
    }

    match member.presence {
        Presence::Running(_) => (!member.ready).then_some(Absence::Starting),
        Presence::Stopped { .. } => Some(Absence::Stopped),
        Presence::Dead => {
            let turn = known.turn(name)?;
            let reboots = turn.work == TurnWork::Reboot && turn.phase == TurnPhase::Working;
            reboots.then_some(Absence::Rebooting)
        }
        Presence::Lost | Presence::Gone(_) => None,
    }
}

struct Question<'q, 'a> {
    known: &'a Known,
    facts: &'q Facts<'a>,
    app: &'a AppName,
    publishers: &'q [AppPublisher],
    absences: &'q BTreeMap<&'a NodeName, Absence>,
}

impl<'a> Question<'_, 'a> {
    /// The most serious reason for a "no".
    fn gap(&self) -> Option<Gap<'a>> {
        let Self { known, facts, app, publishers, .. } = *self;
        let has_unseen = facts.unseen.iter().any(|name| known.has_claimed(name, app));
        if let Some(check) = self.standby_check() {
            return Some(Gap::StandbyCheck(check));
        } else if !facts.has_quorum {
            return Some(Gap::NoMajority);
        } else if publishers.is_empty() {
            return Some(Gap::NoPublisher);
        } else if let Some(publisher) = publishers.iter().find(|it| it.is_failing) {
            return Some(Gap::FailedUpdates(publisher.name.clone()));
        } else if let Some(other) = known.absent.as_ref().filter(|other| known.site_answers(app, other)) {
            return Some(Gap::OnlySite(other));
        } else if let ([only], false) = (&holders(known, app).collect::<Vec<_>>()[..], has_unseen) {
            return Some(if facts.is_first_setup { Gap::FirstServer(only) } else { Gap::OneServer(only) });
        }
        let planned = self.planned_work();
        let present = self.first_gap(false);
        let lasting = match planned {
            // One of two servers hands its vote over when it stops, so no rule can be asked about the time after its return.
            Some(_) if facts.size == 1 => None,
            Some(_) => self.first_gap(true),
            None => present.clone(),
        };
        let planned = present.and(planned).map(|(server, absence)| Gap::Planned(server, absence));
        let unconfirmed = publishers.iter().find(|it| !it.is_confirmed).map(|it| Gap::Unconfirmed(it.name.clone()));
        let missed = publishers.iter().find(|it| it.misses_runs).map(|it| Gap::MissedRuns(it.name.clone()));
        let unproven = publishers.iter().find(|it| it.is_unproven).map(|it| Gap::Unproven(it.name.clone()));
        let doubt = (facts.doubt)(app).map(Gap::Doubt);
        [lasting, planned, missed, unconfirmed, unproven, self.provider_gap(), self.standby_gap(), doubt]
            .into_iter()
            .flatten()
            .min()
    }

    /// Which check of the standby's recipes this application is, if any.
    fn standby_check(&self) -> Option<StandbyCheck> {
        if !self.publishers.is_empty() {
            return None;
        }

        match self.app.as_str() {
            standby::COPY_APP => Some(StandbyCheck::Copy),
            standby::PAGES_APP => Some(StandbyCheck::Pages),
            _ => self.known.is_primary_check(self.app).then_some(StandbyCheck::Primary),
        }
    }

    /// Would a takeover find a usable copy, and would readers find saved pages until then?
    fn standby_gap(&self) -> Option<Gap<'a>> {
        let copy = self.known.failing_server(standby::COPY_APP).map(Gap::FailedCopy);
        let pages = self.known.failing_server(standby::PAGES_APP).map(Gap::FailedPages);

        match Failover::of(self.known, self.facts.governor, self.app) {
            Failover::Automatic => None,
            Failover::Promotion | Failover::Takeover => {
                copy.filter(|_| self.known.standby_candidates().contains(self.app))
            }
            Failover::TakeoverForWrites => copy.or(pages),
        }
    }

    /// A server that is away on purpose, as a whole or with this application.
    fn planned_work(&self) -> Option<(&'a NodeName, Absence)> {
        let members = self.known.view.members();
        for (&name, &absence) in self.absences.iter() {
            if members[name].presence.has_vote() || self.facts.size == 1 {
                return Some((name, absence));
            }
        }

        for name in holders(self.known, self.app) {
            let member = &members[name];
            if !member.presence.is_running() {
                continue;
            }

            let app = &member.apps[self.app];
            match app.state {
                AppState::Maintenance => return Some((name, Absence::Maintenance)),
                AppState::Unknown if !app.up => return Some((name, Absence::Starting)),
                AppState::Unknown | AppState::Up | AppState::Down => {}
            }
        }
        None
    }

    /// The most serious gap now, or `after_work` has ended.
    fn first_gap(&self, after_work: bool) -> Option<Gap<'a>> {
        let Self { known, facts, app, .. } = *self;
        let members = known.view.members();
        let is_back =
            |name: &NodeName| after_work && self.absences.contains_key(name) && members[name].presence.has_vote();
        let running: Running<'a> =
            members.keys().filter(|name| members[*name].presence.is_running() || is_back(name)).collect();

        let mut claims = known.view.claims(app).clone();
        for (name, claim) in &mut claims {
            let is_waiting = matches!(claim.standing, AppCondition::TakenOut | AppCondition::Unknown);
            if after_work && (is_back(name) && !claim.is_running || is_waiting && running.contains(name)) {
                claim.standing = AppCondition::Up;
                claim.is_running = true;
            }
            claim.is_unusable = self.publishers.iter().any(|publisher| publisher.unusable.contains(name));
        }
        let governor = facts.governor.what_if(known.settings.governor, app, &claims);

        // Servers that the rules cannot tell apart have the same answer. So a large cluster needs only a few questions.
        let mut kinds = BTreeSet::new();
        let mut servers = Vec::new();
        for name in holders(known, app) {
            let is_served = if governor.follows_primary(app) {
                // Any replica may become the primary.
                running.contains(name)
            } else {
                claims[name].standing == AppCondition::Up && governor.is_published(app, name)
            };
            if !is_served {
                continue;
            }

            let member = &members[name];
            let priority = governor.policy(app).map(|policy| policy.priority(name));
            let rules = ((facts.is_voter)(name), claims[name].is_held, member.apps[app].observers, priority);
            if facts.size <= 2
                || kinds.insert((rules, self.has_ipv4(name), member.ready, &member.handlers, &member.failing))
            {
                servers.push(name);
            }
        }
        if servers.is_empty() {
            return Some(Gap::NoneHealthy);
        }

        let mut worst = None;
        for server in servers {
            let others: Running<'a> = running.iter().copied().filter(|name| *name != server).collect();
            let writers = others.iter().copied().filter(|name| members[*name].ready || is_back(name)).collect();
            let gaps = [
                worst,
                self.majority_gap(server, &others, is_back),
                self.writer_gap(server, &writers),
                self.record_gap(server, &governor, &claims),
                self.observer_gap(server, &others).filter(|_| !governor.follows_primary(app)),
            ];
            worst = gaps.into_iter().flatten().min();
        }
        worst
    }

    /// Would the `others` decide that `server` is dead?
    fn majority_gap(
        &self,
        server: &'a NodeName,
        others: &Running<'a>,
        is_back: impl Fn(&NodeName) -> bool,
    ) -> Option<Gap<'a>> {
        let Some(survivor) = others.first().copied() else { return Some(Gap::NoSpare(server)) };
        if self.facts.size != 2 {
            let (running, size) = (others.len() + 1, self.facts.size);
            return (!(self.facts.is_majority)(others)).then_some(Gap::LastMajority { running, size });
        }
        match self.known.node_states.get(survivor).map(|it| it.survivor_rule) {
            None => Some(Gap::UnknownRule(survivor)),
            Some(SurvivorRule::Undecided) => Some(Gap::TwoServers { server, survivor }),
            Some(SurvivorRule::WitnessOnPeer) => Some(Gap::WitnessOnPeer { server, survivor }),
            Some(SurvivorRule::Hold) => Some(Gap::Hold { server, survivor }),
            // A server that starts has not asked its witness yet.
            Some(SurvivorRule::SilentWitness) if !is_back(survivor) => Some(Gap::SilentWitness { server, survivor }),
            Some(SurvivorRule::SilentWitness | SurvivorRule::Witness | SurvivorRule::Trust) => None,
        }
    }

    /// Could one of the `others` run each publisher?
    fn writer_gap(&self, server: &'a NodeName, others: &Running<'a>) -> Option<Gap<'a>> {
        self.publishers.iter().filter_map(|publisher| self.publisher_gap(publisher, server, others)).min()
    }

    /// Could one of the `others` run this publisher?
    fn publisher_gap(&self, publisher: &AppPublisher, server: &'a NodeName, others: &Running<'a>) -> Option<Gap<'a>> {
        let tag = publisher.tag?;
        let handler = &publisher.name;

        match (self.facts.can_run)(tag, others) {
            Some(true) => None,
            Some(false) => {
                let has_handler = |member: &Member| member.presence.is_member() && member.has_handler(tag);
                let mut members = self.known.view.members().iter();
                let is_only_one = members.all(|(name, member)| has_handler(member) == (name == server));
                Some(Gap::NoWriter { server, handler: handler.clone(), is_only_one })
            }
            None => match self.known.settings.handlers.iter().find(|own| Some(&own.name) == handler.as_ref()) {
                Some(own) if !(self.facts.is_verifiable)(own) => Some(Gap::Unverifiable(handler.clone())),
                _ => Some(Gap::Unverified(server, handler.clone())),
            },
        }
    }

    /// Would the provider of each publisher outlive each published server? If it runs at an address that a server
    /// neither gossips at nor publishes, only that server finds out.
    fn provider_gap(&self) -> Option<Gap<'a>> {
        let Self { known, facts, app, publishers, .. } = *self;
        // A trial on one machine has its provider there too.
        let is_trial = known.membership.identity().address.ip().is_loopback();
        let is_publisher = |handler: &&Handler| publishers.iter().any(|it| it.name.as_ref() == Some(&handler.name));
        let gaps = known.settings.handlers.iter().filter(is_publisher).filter(|_| !is_trial).filter_map(|handler| {
            let dns_servers = handler.dns.iter().map(|grant| HostPattern::Exact(grant.server.host.clone()));
            let hosts: Vec<_> = handler.http.iter().map(|grant| grant.origin.host.clone()).chain(dns_servers).collect();
            let all_are = |is_one: &dyn Fn(&HostPattern) -> bool| !hosts.is_empty() && hosts.iter().all(is_one);
            let has_provider = |server: &&NodeName| {
                let member = &known.view.members()[*server];
                let has = |it: &IpAddr| *it == member.address.ip() || member.apps[app].publish.contains(it);
                all_are(&|host| matches!(host, HostPattern::Exact(Host::Address(address)) if has(address)))
                    || match (facts.provider_location)(&handler.name) {
                        ProviderLocation::Here => **server == known.settings.name,
                        ProviderLocation::At(address) => has(&address),
                        ProviderLocation::Unknown => false,
                    }
            };
            let name = Some(handler.name.clone());
            if all_are(&HostPattern::is_loopback) {
                return Some(Gap::LocalProvider(name));
            }
            let server = holders(known, app).filter(|it| facts.governor.is_published(app, it)).find(has_provider)?;
            Some(Gap::ProviderOnServer { server, handler: name })
        });
        gaps.min()
    }

    /// Would the governor replace `server` by a healthy one?
    fn record_gap(&self, server: &'a NodeName, governor: &Governor, claims: &Claims) -> Option<Gap<'a>> {
        let gap = |standing| {
            let mut claims = claims.clone();
            let claim = claims.get_mut(server)?;
            (claim.standing, claim.is_running) = (standing, standing != AppCondition::MemberDown);
            let after = governor.what_if(self.known.settings.governor, self.app, &claims);
            let serves = |claim: &AppHealth| claim.standing == AppCondition::Up && !claim.is_unusable;
            let spares = || after.published(self.app).filter(|name| claims.get(*name).is_some_and(serves));
            let has_spare = spares().next().is_some();
            let needs_ipv4 = self.has_ipv4(server) && self.publishers.iter().any(|it| it.is_direct);
            match after.delays(self.app).find(|(name, _)| *name == server).map(|(_, gate)| gate) {
                _ if claims[server].is_held && claims.values().any(serves) => Some(Gap::Held(server)),
                None | Some(Gate::NeverEmpty) if !has_spare => Some(Gap::NoSpare(server)),
                None | Some(Gate::LastIpv4) if needs_ipv4 && !spares().any(|name| self.has_ipv4(name)) => {
                    Some(Gap::NoIpv4Spare(server))
                }
                gate => gate.map(|gate| Gap::Gate(server, gate)),
            }
        };
        // Only the application can choose another primary.
        let failures = [AppCondition::MemberDown, AppCondition::CheckFailed];
        failures.into_iter().filter(|_| !governor.follows_primary(self.app)).filter_map(gap).min()
    }

    fn has_ipv4(&self, server: &NodeName) -> bool {
        self.known.view.members()[server].apps[self.app].publish.iter().any(IpAddr::is_ipv4)
    }

    /// Would enough of the `others` see that visitors cannot reach `server`?
    fn observer_gap(&self, server: &'a NodeName, others: &Running<'a>) -> Option<Gap<'a>> {
        let is_observed = self.known.view.members()[server].apps[self.app].observers > 0;
        (is_observed && !self.known.can_observe(self.app, server, others)).then_some(Gap::FewObservers(server))
    }
}

impl Answer<'_> {
    fn state(&self) -> Protection {
        self.gap.as_ref().map_or(Protection::Protected, Gap::state)
    }

    /// The answer without its subject, such as `not protected: ...`.
    fn text(&self) -> String {
        match &self.gap {
            Some(gap) => gap.text(if self.is_dns { "in DNS" } else { "published" }),
            None => self.failover.text().to_owned(),
        }
    }

    pub(crate) fn status(&self) -> ProtectionStatus {
        ProtectionStatus { app: self.app.to_string(), state: self.state(), text: self.text() }
    }
}

/// The warnings and notes for these answers. Applications with the same answer share one.
pub(crate) fn problems(known: &Known, facts: &Facts<'_>, answers: &[Answer<'_>]) -> Vec<ProblemStatus> {
    let mut groups: BTreeMap<_, Vec<&AppName>> = BTreeMap::new();
    answers.iter().for_each(|it| groups.entry((it.gap.as_ref(), it.text())).or_default().push(it.app));
    let problem = |((gap, text), apps): ((Option<&Gap<'_>>, String), Vec<&AppName>)| {
        let (kind, subject) = gap?.kind(known, apps[0])?;
        let text = format!("{} {} {text}", list(&apps, MAX_NAMES), if apps.len() == 1 { "is" } else { "are" });
        Some(kind.about(subject, text, gap?.remedy(&missing(known, facts))))
    };
    groups.into_iter().filter_map(problem).collect()
}

/// The servers that are expected, and have failed.
fn missing<'a>(known: &'a Known, facts: &Facts<'a>) -> Vec<&'a NodeName> {
    let mut missing = Vec::new();
    for (name, member) in known.view.current() {
        if !member.presence.is_running() && planned_absence(known, name, member).is_none() {
            missing.push(name);
        }
    }

    missing.extend(facts.unseen.iter().copied());
    missing
}

/// What notifiers need to know about these answers.
pub(crate) fn news(known: &Known, facts: &Facts<'_>, answers: &[Answer<'_>]) -> ProtectionNews {
    // Only this node knows its test visits, and behind a CDN they never succeed.
    let is_settled = |it: &Answer<'_>| {
        matches!(it.gap, None | Some(Gap::Doubt(_) | Gap::LocalProvider(_) | Gap::Unverifiable(_)))
            || it.state() == Protection::ByChoice
    };
    let unprotected = answers.iter().filter(|it| it.state() == Protection::Unprotected && !facts.is_first_setup);
    let unprotected = unprotected.filter_map(|answer| {
        let gap = answer.gap.as_ref().filter(|gap| !gap.has_own_notice())?;
        let failing = known.view.claims(answer.app).iter().filter(|(_, it)| it.standing.fails_check());
        let missing = missing(known, facts);
        let servers = missing.iter().copied().chain(failing.map(|(name, _)| name));
        let failed_servers = servers.filter(|_| gap.may_follow_from_a_failure()).cloned().collect();
        let handler = if let Gap::NoWriter { handler, .. } = gap { handler.clone() } else { None };
        let (app, text, remedy) = (answer.app.clone(), answer.text(), gap.remedy(&missing));
        Some(Unprotected { app, text, remedy, failed_servers, handler })
    });
    let unsettled = answers.iter().filter(|it| !is_settled(it)).map(|it| it.app.clone());
    let by_choice = answers
        .iter()
        .filter(|it| it.state() == Protection::ByChoice && !matches!(it.gap, Some(Gap::StandbyCheck(_))))
        .map(|it| it.app.clone());
    ProtectionNews {
        unprotected: unprotected.collect(),
        unsettled: unsettled.collect(),
        by_choice: by_choice.collect(),
    }
}
