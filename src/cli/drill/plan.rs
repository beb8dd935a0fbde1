//! Derives from the status which applications a drill tests, and where their visitors would go. `look` completes the plan.

use std::time::Duration;

use picored_core::config::{App, Drain};
use picored_core::types::name::AppName;
use picored_core::types::status::{AppStatus, DnsStatus, Status, TurnPhase, all, state};

use super::names::{Addresses, addresses_of, instances, receipt};
use super::report::Abort;
use super::sources::Source;
use super::visitor::Target;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) sites: Vec<Site>,
    /// This server's other applications, each with the reason.
    pub(super) excluded: Vec<(AppName, String)>,
    /// Whether a turn would be a real switchover.
    pub(super) only_looks: bool,
    /// What the operator has to confirm.
    pub(super) risks: Vec<String>,
    /// The names whose answers show their records.
    pub(super) compared: Vec<String>,
    /// The longest TTL in their answers before the drill.
    pub(super) served_ttl: Duration,
    pub(super) sources: Vec<Source>,
}

/// An application that the drill tests.
pub(super) struct Site {
    pub(super) app: App,
    /// This server's addresses.
    pub(super) own: Addresses,
    /// The addresses of all other healthy servers.
    pub(super) others: Addresses,
    /// The addresses that are published before the drill.
    pub(super) published: Addresses,
    /// The addresses that are published while this server is out.
    pub(super) remaining: Addresses,
    /// The servers that get visitors only because of the drill.
    pub(super) backups: Vec<String>,
    /// The other servers that should serve the site, but are not healthy now.
    pub(super) unhealthy: Vec<String>,
    /// Whether a server has a certificate that the system's roots accept.
    pub(super) has_public_certificate: bool,
    /// The visits that show whether this server serves the site.
    pub(super) own_targets: Vec<Target>,
    /// The visits that must keep working while it is out.
    pub(super) watched: Vec<Target>,
}

impl Plan {
    pub(super) fn new(status: &Status, apps: &[App], will_stop: bool) -> Result<Self, Abort> {
        check_no_turn(status)?;
        check_no_orders(status, apps)?;
        if !status.quorum {
            return Err(Abort::refused("there is no majority, so DNS cannot change", "See `picored status`."));
        }

        let mut plan = Self::default();
        for app in apps {
            let name = app.name.as_str();
            let is_switchover = status.selections.iter().any(|it| it.app == name && it.mode != state::Mode::All);
            plan.only_looks |= is_switchover;
            match Site::new(status, app) {
                Ok(site) => plan.sites.push(site),
                Err(reason) => plan.excluded.push((app.name.clone(), reason)),
            }
        }

        if plan.sites.is_empty() {
            let reason = plan.excluded.first().map_or("this server has no application", |(_, reason)| reason);
            return Err(Abort::refused(reason, "A drill needs a name in DNS, and two healthy servers for it."));
        }
        plan.add_risks(status, will_stop);
        Ok(plan)
    }

    fn add_risks(&mut self, status: &Status, will_stop: bool) {
        for site in self.sites.iter().filter(|site| !site.backups.is_empty()) {
            let (app, backups) = (&site.app.name, all(&site.backups));
            self.risks.push(format!(
                "The visitors of {app} will move to {backups}, and may write data there. picored cannot know whether a \
                 backup shares this server's data. Drill {backups} first, which moves nobody."
            ));
        }

        for (app, _) in &self.excluded {
            let servers = instances(status, app.as_str());
            if !servers.iter().any(|(server, it)| **server == status.node && is_healthy(status, server, it)) {
                continue;
            }
            if servers.len() > 1 {
                self.risks.push(format!("The turn also takes {app} out, which the drill does not visit."));
            } else if will_stop {
                self.risks.push(format!("Only this server has {app}, so the stop command must not affect it."));
            }
        }
    }

    /// Whether one of `addresses` is this server's.
    pub(super) fn has_own(&self, addresses: &Addresses) -> bool {
        self.sites.iter().any(|site| !site.own.is_disjoint(addresses))
    }

    /// The DNS handlers of the tested applications.
    pub(super) fn dns<'a>(&self, status: &'a Status) -> Vec<&'a DnsStatus> {
        status.dns.iter().filter(|dns| self.sites.iter().any(|site| site.app.name.as_str() == dns.app)).collect()
    }

    /// For how long an old answer can last according to the handlers, with the provider's lag.
    pub(super) fn reported_ttl(&self, status: &Status) -> Duration {
        self.dns(status).iter().filter_map(|dns| dns.ttl).max().map_or(Drain::DEFAULT_TTL, Duration::from_secs)
    }
}

impl Site {
    /// The error says why `app` cannot be tested.
    fn new(status: &Status, app: &App) -> Result<Self, String> {
        let name = app.name.as_str();
        if !status.dns.iter().any(|dns| dns.app == name && !dns.records.is_empty()) {
            return Err(format!("no handler writes a DNS name for {name}"));
        }

        let (mut healthy, mut unhealthy): (Vec<_>, Vec<_>) =
            instances(status, name).into_iter().partition(|(server, it)| is_healthy(status, server, it));
        let (own, others): (Vec<_>, Vec<_>) = healthy.iter().copied().partition(|(server, _)| **server == status.node);
        // A replica fails its check by design.
        let has_primary = status.primaries(name).is_some() && !status.healthy_servers(name).is_empty();
        if own.is_empty() && !has_primary {
            return Err(format!("{name} is not healthy on {}", status.node));
        }
        if others.is_empty() && !has_primary {
            return Err(format!("{name} is healthy on no other server"));
        }

        let has_left =
            |server: &str| status.members.iter().any(|it| it.name == server && it.state == state::Member::Left);
        unhealthy.retain(|(server, _)| !has_primary && !has_left(server));

        let min_up = status.selections.iter().find(|it| it.app == name).map_or(1, |it| it.min_up);
        let remaining = by_priority(&others, min_up);
        healthy.retain(|(_, it)| it.wanted);
        let addresses =
            |servers: &[Instance<'_>]| servers.iter().flat_map(|(_, it)| addresses_of(status, it)).collect();
        Ok(Self {
            app: app.clone(),
            own: addresses(&own),
            others: addresses(&others),
            published: addresses(&healthy),
            remaining: addresses(&remaining),
            backups: remaining.iter().filter(|(_, it)| it.standby).map(|(server, _)| (*server).clone()).collect(),
            unhealthy: unhealthy.iter().map(|(server, _)| (*server).clone()).collect(),
            has_public_certificate: false,
            own_targets: Vec::new(),
            watched: Vec::new(),
        })
    }

    pub(super) fn is_published_here(&self) -> bool {
        !self.own.is_disjoint(&self.published)
    }
}

/// A server's name, and an application on it.
type Instance<'a> = (&'a String, &'a AppStatus);

pub(super) fn is_healthy(status: &Status, server: &str, app: &AppStatus) -> bool {
    let member = status.members.iter().find(|it| it.name == server);
    let is_running = member.is_some_and(|it| !matches!(it.state, state::Member::Down | state::Member::Left));
    is_running && app.state == state::Health::Up && !app.observed_down
}

/// The servers that get published: a priority is needed while the better ones have fewer than `min_up` servers.
fn by_priority<'a>(servers: &[Instance<'a>], min_up: usize) -> Vec<Instance<'a>> {
    let better_than = |app: &AppStatus| servers.iter().filter(|(_, it)| it.priority < app.priority).count();
    servers.iter().copied().filter(|(_, it)| better_than(it) < min_up).collect()
}

/// Whether the handlers have written what they should.
pub(super) fn is_written(status: &Status, dns: &DnsStatus) -> bool {
    let Some(receipt) = receipt(status, dns).filter(|it| !it.revision.is_empty()) else { return false };
    instances(status, &dns.app).iter().all(|(server, it)| it.wanted == receipt.published.contains(server))
}

/// Whether the cluster is past a start, a join or the end of a turn.
pub(super) fn is_settled(status: &Status) -> bool {
    let mut apps = status.members.iter().flat_map(|member| &member.apps);
    status.quorum
        && apps.all(|app| app.state != state::Health::Unknown)
        && status.handlers.iter().all(|it| it.state != state::Handler::Starting)
        && status.dns.iter().all(|dns| dns.failure.is_some() || is_written(status, dns))
        && status.turns.iter().all(|turn| turn.phase != TurnPhase::Returning)
}

pub(super) fn check_no_turn(status: &Status) -> Result<(), Abort> {
    let Some(turn) = status.turns.iter().find(|turn| turn.phase != TurnPhase::Done) else { return Ok(()) };
    let text = match &turn.failure {
        Some(failure) => format!("the turn of {} has failed: {failure}", turn.node),
        None => format!("{} has a turn, or waits for one", turn.node),
    };
    Err(Abort::refused(text, turn.remedy.as_deref().unwrap_or("Repeat the drill when that turn is over.")))
}

/// Refuses while an operator keeps this server in DNS, or out of it.
fn check_no_orders(status: &Status, apps: &[App]) -> Result<(), Abort> {
    for name in status.operator_holds.iter().map(|hold| &hold.name) {
        if *name == status.node || apps.iter().any(|app| app.name.as_str() == name) {
            return Err(Abort::refused(format!("{name} is held in DNS"), format!("Run `picored release {name}`.")));
        }
    }

    let mut own = status.members.iter().filter(|it| it.name == status.node).flat_map(|it| &it.apps);
    match own.find(|app| app.state == state::Health::Maintenance) {
        Some(app) => Err(Abort::refused(format!("{} is in maintenance", app.name), "Repeat the drill after that.")),
        None => Ok(()),
    }
}
