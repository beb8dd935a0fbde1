//! Test visits: whether a site answers at its published addresses, and whether its check sees that site.
//!
//! Each node reports what it has seen itself. `plan` derives the requests from the
//! config, `addresses` judges the published addresses, and `own_check` judges this node's check. These visits start during the
//! node's housekeeping and use no randomness, so they cost no wake-up of their own.
//!
//! Between visits, `watch` connects to the addresses that have answered. With three servers or more, its findings are gossiped,
//! and can take a server out of DNS. `admission` keeps a new address out until it has answered. `absent` asks for the site of a
//! member that is `missing`.

mod absent;
mod addresses;
mod admission;
mod ipv4;
mod missing;
mod own_check;
mod plan;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::absent::Absent;
use self::addresses::Addresses;
use self::admission::Test;
use self::own_check::OwnCheck;
use self::watch::Watch;
use crate::boundary::effect::{AddressNews, Doubt, Effect, Outbox};
use crate::boundary::visit::{Question, Visit};
use crate::boundary::{Notice, Output};
use crate::cluster::app_health::AppCondition;
use crate::cluster::known::Known;
use crate::cluster::known::ports::ClosedPort;
use crate::config::{App, Mode};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::visit_reports::VisitReport;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{Level, ProblemKind, ProblemStatus};
use crate::types::time::{Instant, Now};
use crate::types::visit::{Connection, Finding, PortState, WatchedPort};

/// The pause while all is well. A visit can cost as much traffic as a minute of gossip.
const INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The pause while a fault is being confirmed, and the first step of the backoff.
const RETRY: Duration = Duration::from_secs(5);
/// The pause while there is a warning.
const RECHECK: Duration = Duration::from_secs(30);
/// A warning needs the same fault in this many visits in a row.
const REPEATS: u32 = 3;
/// The plans are renewed at most this often after a change of the view, because that takes all members.
const MIN_PLAN_AGE: Duration = Duration::from_secs(3);
/// They are also renewed at this age, because a handler's report can add names.
const MAX_PLAN_AGE: Duration = Duration::from_secs(60);

/// When a question is asked next. Only one visit for it runs at a time.
#[derive(Debug, Default)]
struct Schedule {
    due: Instant,
    running: Option<u64>,
    backoff: Duration,
}

impl Schedule {
    fn is_due(&self, now: Instant) -> bool {
        self.running.is_none() && self.due <= now
    }

    /// Asks as soon as the running visit has ended.
    fn hurry(&mut self) {
        (self.due, self.backoff) = Default::default();
    }

    fn start(&mut self, now: Instant, number: u64) {
        (self.due, self.running) = (now + INTERVAL, Some(number));
    }

    fn finish(&mut self, now: Instant, pause: Duration) {
        (self.due, self.running, self.backoff) = (self.due.min(now + pause), None, Duration::ZERO);
    }

    /// Finishes a visit that has shown nothing. The pause doubles each time.
    fn back_off(&mut self, now: Instant) {
        let pause = (self.backoff * 2).clamp(RETRY, INTERVAL);
        self.finish(now, pause);
        self.backoff = pause;
    }
}

/// The visits for one of this node's applications.
#[derive(Debug)]
struct Visited {
    app: AppName,
    addresses: Option<Addresses>,
    check: Option<OwnCheck>,
    redirect: Option<OwnCheck>,
    watch: Option<Watch>,
}

#[derive(Debug, Default)]
pub(crate) struct Visits {
    apps: Vec<Visited>,
    /// When the plans were made, and the revision of the view then. `None` if they are outdated.
    planned: Option<(Instant, u64)>,
    /// The applications that have a published name.
    named: BTreeSet<AppName>,
    started: u64,
    absent: BTreeMap<NodeName, Absent>,
    /// One of two servers reports a lost address itself, because the runner may be the one that is cut off.
    is_pair: bool,
    /// Whether there was a start or a reload, whose config may accept the closed ports.
    has_new_config: bool,
    /// Whether the operator has asked to accept them. Without a notifier, that is the only way.
    is_acceptance_requested: bool,
    /// The tests of this node's untested applications.
    tests: BTreeMap<AppName, Test>,
    /// Whether the operator has just accepted the tests that have failed.
    is_failure_accepted: bool,
    /// The watched ports, as they are on disk.
    stored_ports: Vec<WatchedPort>,
    /// What this node gossips about the ports that it watches.
    port_reports: Vec<(ShortDigest, VisitReport)>,
    /// Those of them that it reports as an observer.
    observations: Vec<ShortDigest>,
    /// What it gossips about the responses to its visits.
    responses: Vec<(ShortDigest, VisitReport)>,
    /// The ports that any member reports as closed, while their servers are in service.
    closed_ports: Vec<ClosedPort>,
    /// The warnings that have been logged, each with the time at which it began.
    warnings: Vec<ProblemStatus>,
    pub(crate) out: Outbox,
}

impl Visits {
    pub(crate) fn new(known: &Known, stored_ports: Vec<WatchedPort>) -> Self {
        Self { stored_ports, tests: admission::unfinished_tests(known), has_new_config: true, ..Self::default() }
    }

    /// Follows the config and the members, and starts one visit that is due. `names` lists the published names, each with
    /// its application. Called about once a second.
    pub(crate) fn tick(
        &mut self,
        known: &Known,
        now: Now,
        is_pair: bool,
        names: impl FnOnce() -> Vec<(AppName, String)>,
    ) {
        if !known.is_ready() {
            return;
        }
        if self.has_new_config && known.has_loaded_handlers() {
            self.has_new_config = false;
            let is_requested = std::mem::take(&mut self.is_acceptance_requested);
            if known.are_ports_closed_on_purpose() || is_requested && known.accepts_closed_ports() {
                self.is_failure_accepted = true;
                self.forget_closed_ports();
            }
        }

        let revision = known.view.revision();
        let lacks_name = self.lacks_name_for_test(known);
        let max_age = |planned| if planned == revision && !lacks_name { MAX_PLAN_AGE } else { MIN_PLAN_AGE };
        if self.planned.is_none_or(|(at, planned)| now.at.since(at) >= max_age(planned)) {
            self.planned = Some((now.at, revision));
            self.is_pair = is_pair;
            self.plan(known, &names());
            self.persist_ports(known);
            self.report(known, now);
        }
        self.exchange_port_reports(known, now);

        let number = self.started + 1;
        // The applications take turns, so that the retries of some do not starve the others.
        let first = self.started.checked_rem(self.apps.len() as u64).unwrap_or(0);
        let (later, sooner) = self.apps.split_at_mut(first as usize);
        let visit = sooner.iter_mut().chain(later).find_map(|visited| {
            let question = visited.check.as_mut().and_then(|it| it.start(now.at, number));
            let question = question.or_else(|| visited.redirect.as_mut()?.start(now.at, number));
            let question = question.or_else(|| visited.addresses.as_mut()?.start(now.at, number));
            let app = known.settings.apps.iter().find(|app| app.name == visited.app)?;
            let question = question.or_else(|| visited.watch.as_mut()?.start(known, app, now.at, number))?;
            Some((app, question))
        });
        if let Some((app, question)) = visit {
            self.start(known, app, question);
        }
    }

    /// Gossips what the visits and the watches have found, and follows the reports of all members.
    fn exchange_port_reports(&mut self, known: &Known, now: Now) {
        let mut reports = Vec::new();
        let mut observations = Vec::new();
        for visited in &mut self.apps {
            visited.addresses.iter_mut().for_each(|addresses| addresses.compare_directions(known));

            let Some(watch) = visited.watch.as_ref().filter(|_| !self.is_pair) else { continue };
            reports.extend(watch.reports(known, &visited.app));
            if !known.are_ports_closed_on_purpose() {
                observations.extend(watch.observations(known, &visited.app));
            }
        }

        let responses = self.responses(known);
        if reports != self.port_reports || observations != self.observations || responses != self.responses {
            self.port_reports = reports;
            self.observations = observations;
            self.responses = responses;
            self.out.push(Effect::Announce);
        }

        let mut closed = known.closed_ports();
        closed.retain(|it| known.passes_check(&it.server, &it.app));
        // A warning says what a closed port has done to DNS, which changes later.
        let has_closed_port = self.warnings.iter().any(|it| it.kind == ProblemKind::UnreachableAddress);
        if closed != self.closed_ports || has_closed_port {
            self.closed_ports = closed;
            self.report(known, now);
        }
    }

    /// Treats the ports that fail like those that have never answered.
    fn forget_closed_ports(&mut self) {
        if self.stored_ports.iter().any(|port| port.state != PortState::Open) {
            self.stored_ports.retain(|port| port.state == PortState::Open);
            self.out.output(Output::PersistPorts(self.stored_ports.clone()));
        }

        for visited in &mut self.apps {
            if let (Some(watch), Some(addresses)) = (&mut visited.watch, &mut visited.addresses) {
                watch.forget_closed(addresses);
            }
        }
    }

    fn persist_ports(&mut self, known: &Known) {
        let mut ports = Vec::new();
        for app in &known.settings.apps {
            match self.apps.iter().find(|visited| visited.app == app.name).and_then(|visited| visited.watch.as_ref()) {
                Some(watch) => ports.extend(watch.stored(&app.name)),
                // After a start, a site may have no visits until a handler has reported its name.
                None => ports.extend(self.stored_ports.iter().filter(|port| port.app == app.name).cloned()),
            }
        }

        if ports != self.stored_ports {
            self.stored_ports.clone_from(&ports);
            self.out.output(Output::PersistPorts(ports));
        }
    }

    /// The reports about ports, and those about responses.
    pub(crate) fn reports(&self) -> [&[(ShortDigest, VisitReport)]; 2] {
        [&self.port_reports, &self.responses]
    }

    pub(crate) fn observations(&self) -> &[ShortDigest] {
        &self.observations
    }

    fn start(&mut self, known: &Known, app: &App, question: Question) {
        self.started += 1;
        let app = App { publish: known.addresses.published(app), ..app.clone() };
        self.out.output(Output::Visit(Box::new(Visit { number: self.started, app, question })));
    }

    /// What the notifiers need to know about the other one of two servers. `None` while there is no plan.
    pub(crate) fn address_news(&self, known: &Known) -> Option<AddressNews> {
        let state = |app: &App| {
            let watch = self.apps.iter().find(|it| it.app == app.name)?.watch.as_ref().filter(|_| self.is_pair)?;
            Some((app.name.clone(), watch.state(known, app)))
        };
        self.planned.map(|_| known.settings.apps.iter().filter_map(state).collect())
    }

    /// Repeats all visits, with the config that the node has at the next tick.
    pub(crate) fn repeat(&mut self) {
        self.planned = None;
        self.has_new_config = true;
        for visited in &mut self.apps {
            visited.addresses.iter_mut().for_each(|it| it.schedule.hurry());
            visited.check.iter_mut().chain(&mut visited.redirect).for_each(|it| it.schedule.hurry());
        }
    }

    /// Forgets the closed ports at the next tick. A mere reload does not, or each push would put such a server back into DNS.
    pub(crate) fn accept_closed_ports(&mut self) {
        self.repeat();
        self.is_acceptance_requested = true;
    }

    fn plan(&mut self, known: &Known, names: &[(AppName, String)]) {
        let mut before = std::mem::take(&mut self.apps);
        self.named = names.iter().map(|(app, _)| app.clone()).collect();
        for app in &known.settings.apps {
            let names = plan::names_of(app, names);
            let old = before.iter_mut().find(|it| it.app == app.name);
            let (addresses, check, redirect, watch) = old
                .map(|it| (it.addresses.take(), it.check.take(), it.redirect.take(), it.watch.take()))
                .unwrap_or_default();
            let is_trial = known.membership.identity().address.ip().is_loopback();
            let site = plan::site(app, &names, is_trial).filter(|_| known.settings.test_visits);
            let is_alone = known.view.claims(&app.name).len() < 2;
            let check = plan::check_question(app, &names, site.as_ref(), is_alone)
                .map(|question| OwnCheck::update(check, known, app, question));
            let redirect = plan::redirect_question(app, &names)
                .filter(|_| site.is_some())
                .map(|question| OwnCheck::update(redirect, known, app, question));
            let mut addresses = site.map(|site| Addresses::update(addresses, known, app, site, is_trial));
            // Observers take a closed address out of DNS, so an alert would page somebody about an address without visitors.
            let needs_watch = self.is_pair || app.observe.is_none();
            let mut watch = match addresses.as_mut().filter(|_| needs_watch) {
                Some(addresses) if watch.is_none() => {
                    addresses.schedule.hurry();
                    Some(Watch::restore(&app.name, &self.stored_ports))
                }
                Some(_) => watch,
                None => None,
            };
            if let (Some(watch), Some(addresses)) = (&mut watch, &addresses) {
                watch.retain_visited(known, app, addresses);
            }
            if addresses.is_some() || check.is_some() {
                self.apps.push(Visited { app: app.name.clone(), addresses, check, redirect, watch });
            }
        }
    }

    /// Takes the result of a visit, unless its plan has changed since.
    pub(crate) fn on_finding(&mut self, known: &Known, now: Now, number: u64, finding: &Finding) {
        for absent in self.absent.values_mut() {
            absent.finish(known, now.at, number, finding, &self.apps);
        }

        // Ten sites behind one web server need one connection, not ten.
        let asked = self.apps.iter().find_map(|it| it.watch.as_ref()?.asked_port(number));
        if let (Some(address), Finding::Connection(Connection::Accepted)) = (asked, finding) {
            for watch in self.apps.iter_mut().filter_map(|it| it.watch.as_mut()) {
                watch.record_accepted(now.at, address);
            }
        }

        for visited in &mut self.apps {
            let app = known.settings.apps.iter().find(|app| app.name == visited.app);
            let mut watch = visited.watch.as_mut().zip(app);
            if let (Some((watch, app)), Finding::Connection(connection)) = (&mut watch, finding)
                && let Some(addresses) = &mut visited.addresses
            {
                watch.finish(known, app, now.at, number, *connection, addresses);
            }

            if let Some(addresses) = visited.addresses.as_mut().filter(|it| it.schedule.running == Some(number)) {
                let results = if let Finding::Addresses(results) = finding { &results[..] } else { &[] };
                addresses.finish(now.at, results);
                if let Some((watch, app)) = watch {
                    watch.record_visit(known, app, now.at, results, addresses);
                }
            } else if let Some(check) =
                visited.check.iter_mut().chain(&mut visited.redirect).find(|it| it.schedule.running == Some(number))
            {
                check.finish(now.at, finding);
            }
        }
        self.persist_ports(known);
        self.report(known, now);
    }

    fn findings(&self, known: &Known) -> Vec<ProblemStatus> {
        let mut found = Vec::new();
        let mut closed = self.closed_ports.clone();
        for visited in &self.apps {
            let Some(app) = known.settings.apps.iter().find(|app| app.name == visited.app) else { continue };
            found.extend(visited.check.as_ref().and_then(|it| it.problem(app)));
            if let Some(problem) = self.stopgap_problem(known, &app.name) {
                found.push(problem);
                continue;
            }
            if closed.iter().any(|it| it.app == app.name) {
                continue;
            }

            match visited.watch.as_ref().and_then(|it| it.closed_port(known, app)) {
                Some(port) => closed.push(port),
                None => found.extend(visited.addresses.iter().flat_map(|it| it.problems(known, app))),
            }
        }

        for port in closed {
            let remedy = format!("{} {}", port.remedy(known), known.acceptance_advice());
            found.push(ProblemKind::UnreachableAddress.about(&port.app, port.text(), remedy));
        }
        found
    }

    /// Why the visits do not confirm that the checks of `app` mean what visitors get.
    pub(crate) fn doubt(&self, known: &Known, app: &AppName) -> Option<Doubt> {
        let closed = self.closed_ports.iter().find(|it| it.app == *app).map(|it| &it.server);
        // A new server reaches the other one, and would call the site protected although visitors cannot reach it. So would the
        // other one after a restart, until its first visit has failed.
        let mut claims = known.view.claims(app).iter();
        let untested =
            claims.find_map(|(name, it)| (it.is_untested && it.standing == AppCondition::Up).then_some(name));
        let Some(visited) = self.apps.iter().find(|it| it.app == *app) else {
            return closed.or(untested).cloned().map(Doubt::Address);
        };
        let app = known.settings.apps.iter().find(|it| it.name == *app)?;
        let check = visited.check.as_ref().and_then(|it| it.problem(app)).map(|_| Doubt::Check);
        let redirect =
            visited.redirect.as_ref().and_then(OwnCheck::other_site).map(|host| Doubt::Redirect(host.into()));
        let lost = closed.or_else(|| visited.watch.as_ref()?.unanswered());
        let unanswered = lost.or_else(|| visited.addresses.as_ref()?.unanswered());
        check.or(redirect).or(unanswered.or(untested).cloned().map(Doubt::Address))
    }

    /// The notes for a cluster of two servers that may each act alone.
    pub(crate) fn split_risks(&self, known: &Known) -> Vec<ProblemStatus> {
        // A database's primary has its own rule for a split.
        let is_shared = |app: &&App| app.selection.mode != Mode::Primary && known.view.claims(&app.name).len() > 1;
        let unvisited = |app: &App| {
            let name = &app.name;
            let text = format!(
                "if only the link between the servers breaks, each removes the other, because {name} gets no test visits"
            );
            ProblemKind::SplitRisk.about(name, text, "Only websites get them. A third node prevents this.")
        };
        let note = |app: &App| {
            let addresses = self.apps.iter().find(|it| it.app == app.name).and_then(|it| it.addresses.as_ref());
            match addresses {
                Some(addresses) => addresses.split_risk(app),
                None => self.named.contains(&app.name).then(|| unvisited(app)),
            }
        };
        known.settings.apps.iter().filter(is_shared).filter_map(note).collect()
    }

    /// The warnings and the notes.
    pub(crate) fn problems(&self, known: &Known) -> impl Iterator<Item = ProblemStatus> {
        self.warnings.iter().cloned().chain(self.findings(known).into_iter().filter(|it| it.level == Level::Note))
    }

    /// Renews the warnings, and logs those that have begun or ended.
    fn report(&mut self, known: &Known, now: Now) {
        let mut before = std::mem::take(&mut self.warnings);
        for warning in self.findings(known).into_iter().filter(|it| it.level != Level::Note) {
            match before.iter().position(|it| (&it.kind, &it.subject) == (&warning.kind, &warning.subject)) {
                Some(index) => self.warnings.push(ProblemStatus { since: before.remove(index).since, ..warning }),
                None => {
                    let warning = warning.since(now.wall);
                    self.out.notice(Notice::Problem { problem: Box::new(warning.clone()), is_over: false });
                    self.warnings.push(warning);
                }
            }
        }
        before.into_iter().for_each(|it| self.out.notice(Notice::Problem { problem: Box::new(it), is_over: true }));
    }
}
