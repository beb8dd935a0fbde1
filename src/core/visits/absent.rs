//! Asks for the site of a missing member. If that answers, only the link or the daemon is broken. The survivor of two servers
//! always asks, and any node does while no member is healthy.
//!
//! The questions begin with the suspicion, and nothing waits for them, so a death leaves DNS no later. An answer counts for as
//! long as it takes to find a dead member, which bridges a lost request. Each address and URL has a visit of its own, so that a
//! silent one does not delay the others.
//!
//! Any successful answer keeps the other server in DNS. Adding it takes the site's own page, because the address of a cancelled
//! server goes to the provider's next customer.
//!
//! An unreachable web2 stays in DNS until its site has not answered web1 for about 6 seconds. If web1 was offline
//! itself, it asks once more and waits about 2 seconds, so a route that returns later looks like a split. The site can
//! never answer web1 if your firewall admits only a CDN. A stop or maintenance takes web2 out even while its site
//! answers, as long as web1 is in DNS.
//!
//! web1 follows redirects among the site's own names, at the same address. If they end at another path than while web2
//! was healthy, that is no answer, because it may be an error page. If both publish IPv4 and web1 reaches its witness
//! over IPv4, an answer over IPv6 does not count either.
//!
//! Suppose that web2 is unreachable or stopped and has left DNS, and then web1's own check fails. web2 may be back
//! behind a broken link, so web1 would like to send the visitors there. But if you have cancelled web2, its address may
//! belong to a stranger by now. So web1 adds web2 only if all of these hold:
//!
//! - The home page at web2's address is the one that web1 or web2 showed in its last test visit while it was healthy.
//!   Pages are compared by their title, or by their first 8 KiB if they have none. A blank page and a web server's
//!   welcome page never count.
//! - web1 has heard from web2 within the last 72 hours, and since its own start.
//! - web2 was last healthy and in service. web1 cannot see maintenance that web2 has begun during the split.
//! - The mode is neither `single` nor `primary`.

mod gossip_port;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use url::Url;

use self::gossip_port::GossipPort;
use super::addresses::Addresses;
use super::ipv4::OwnIpv4;
use super::{Visited, plan};
use crate::boundary::visit::{Question, Site};
use crate::cluster::known::Known;
use crate::cluster::known::away::AwaySite;
use crate::config::{App, Mode};
use crate::membership::FORGET_AFTER;
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;
use crate::types::visit::{AddressResult, Finding};

/// The pause between two rounds of questions, in probe periods.
const PERIODS: u32 = 2;
/// A member that has not been seen since this node's start may have had many addresses. This many are asked.
const MAX_ADDRESSES: usize = 8;

type Target = (IpAddr, Url);

#[derive(Debug)]
struct Answer {
    at: Instant,
    target: Target,
    /// Whether a healthy server has shown the same page.
    is_site_page: bool,
    /// Whether the page is known to be another site's.
    is_foreign: bool,
}

#[derive(Debug)]
pub(super) struct Absent {
    member: NodeName,
    /// When the next round is due.
    due: Instant,
    /// Since when the member has been missing.
    since: Instant,
    /// Since when each site has been asked without an answer that still counts.
    silent_since: BTreeMap<AppName, Instant>,
    /// The applications that have answered at some time since the member has been missing.
    reached: BTreeSet<AppName>,
    running: BTreeMap<u64, (AppName, Target)>,
    /// The last answer of each site over each family.
    answers: BTreeMap<(AppName, Family), Answer>,
    /// The applications that answer only over IPv6, although both servers publish IPv4.
    without_ipv4: BTreeSet<AppName>,
    own_ipv4: OwnIpv4,
    gossip_port: GossipPort,
}

fn period(known: &Known) -> Duration {
    known.membership.probe_period() * PERIODS
}

/// The addresses at which `member` has served `app`, unless its last check failed.
fn addresses(known: &Known, app: &App, member: &NodeName) -> Vec<IpAddr> {
    let mut addresses = match known.node_states.get(member) {
        Some(_) => {
            let report = known.last_passing_report(&app.name, member);
            let report = report.filter(|it| it.selection.as_ref().is_none_or(|it| it.mode != Mode::Primary));
            report.map(|it| it.publish.clone()).unwrap_or_default()
        }
        None => known.addresses_of(member, &app.name).collect(),
    };
    let own = known.addresses.published(app);
    addresses.retain(|it| !own.contains(it) && !app.selection.fallback.contains(it));
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

/// What the visits for `app` have found while the other server was there.
fn earlier<'a>(visited: &'a [Visited], app: &AppName) -> Option<&'a Addresses> {
    visited.iter().find(|it| it.app == *app)?.addresses.as_ref()
}

/// Whether this node has got the home page of `app` from `member` while that was there.
pub(super) fn has_reached(known: &Known, visited: &[Visited], member: &NodeName, app: &AppName) -> bool {
    let Some(earlier) = earlier(visited, app) else { return false };
    let Some(report) = known.last_passing_report(app, member) else { return false };

    earlier.healthy_path().is_some() && report.publish.iter().any(|address| earlier.has_answered(address))
}

/// Whether `app` should answer over IPv4. It need not if this node has only ever reached `addresses` over IPv6, as behind a NAT.
fn expects_ipv4(known: &Known, app: &App, addresses: &[IpAddr], earlier: Option<&Addresses>) -> bool {
    let answered =
        Vec::from_iter(addresses.iter().copied().filter(|it| earlier.is_some_and(|all| all.has_answered(it))));
    let usable = if answered.is_empty() { addresses } else { &answered };
    usable.iter().any(IpAddr::is_ipv4) && known.addresses.published(app).iter().any(IpAddr::is_ipv4)
}

impl Answer {
    /// The answer among the `results` of a visit to `target`, if it keeps a server in DNS.
    fn of(at: Instant, target: Target, results: &[AddressResult], earlier: Option<&Addresses>) -> Option<Self> {
        let page = results.iter().find(|it| !it.is_local)?.page.as_ref()?;

        // Another page than the usual one may be an apology.
        let usual = earlier.and_then(Addresses::healthy_path);
        if !(200..300).contains(&page.status) || usual.is_some_and(|path| path != page.path) {
            return None;
        }

        let is_site_page = earlier.is_some_and(|it| it.is_site_page(page));
        let is_foreign = !is_site_page && earlier.is_some_and(Addresses::has_uniform_page);
        Some(Self { at, target, is_site_page, is_foreign })
    }
}

impl Absent {
    pub(super) fn new(known: &Known, now: Instant, member: &NodeName) -> Self {
        Self {
            member: member.clone(),
            due: now,
            since: known.membership.silent_since(member).unwrap_or(now),
            silent_since: BTreeMap::new(),
            reached: BTreeSet::new(),
            running: BTreeMap::new(),
            answers: BTreeMap::new(),
            without_ipv4: BTreeSet::new(),
            own_ipv4: OwnIpv4::default(),
            gossip_port: GossipPort::default(),
        }
    }

    /// Forgets the answers that are too old.
    pub(super) fn expire(&mut self, known: &Known, now: Instant) {
        self.answers.retain(|_, it| now.since(it.at) < known.failover_time());
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due <= now
    }

    /// Asks at once, without waiting for the visits in progress.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.running.clear();
        self.own_ipv4 = OwnIpv4::default();
        self.due = now;
    }

    /// Starts a round. Returns its questions, numbered from `first`.
    pub(super) fn start<'a>(
        &mut self,
        known: &'a Known,
        now: Instant,
        names: &[(AppName, String)],
        visited: &[Visited],
        first: u64,
    ) -> Vec<(&'a App, Question)> {
        self.due = now + period(known);
        let mut questions = Vec::new();
        // On one machine, no answer shows that it came from the other server.
        let is_trial = known.membership.identity().address.ip().is_loopback();
        if is_trial || !known.settings.test_visits {
            return questions;
        }

        let mut without_ipv4 = Vec::new();
        for app in known.settings.apps.iter().filter(|app| app.selection.mode != Mode::Primary) {
            let Some(site) = plan::site(app, &plan::names_of(app, names), false) else { continue };
            let addresses = addresses(known, app, &self.member);
            self.silent_since.entry(app.name.clone()).or_insert(now);
            for target in self.due_targets(known, now, &app.name, &addresses, &site.urls) {
                let site = Site { urls: vec![target.1.clone()], ..site.clone() };
                let question = Question::Addresses { site, addresses: vec![target.0], stays_local: false };
                self.running.insert(first + questions.len() as u64, (app.name.clone(), target));
                questions.push((app, question));
            }

            let [has_ipv4, has_ipv6] = Family::ALL.map(|it| self.answers.contains_key(&(app.name.clone(), it)));
            if has_ipv6 && !has_ipv4 && expects_ipv4(known, app, &addresses, earlier(visited, &app.name)) {
                without_ipv4.push(app);
            }
        }

        // An earlier answer of the witness says nothing about a new silence.
        if without_ipv4.is_empty() || without_ipv4.iter().any(|app| !self.without_ipv4.contains(&app.name)) {
            self.own_ipv4 = OwnIpv4::default();
        }
        self.without_ipv4 = without_ipv4.iter().map(|app| app.name.clone()).collect();
        if let Some(app) = without_ipv4.first() {
            let question = self.own_ipv4.start(known, first + questions.len() as u64);
            questions.extend(question.map(|question| (*app, question)));
        }

        if let Some(app) = known.settings.apps.first().filter(|_| !self.answers.is_empty()) {
            let question = self.gossip_port.start(known, &self.member, first + questions.len() as u64);
            questions.extend(question.map(|question| (app, question)));
        }
        questions
    }

    /// For each family the target that has just answered, or else all.
    fn due_targets(
        &self,
        known: &Known,
        now: Instant,
        app: &AppName,
        addresses: &[IpAddr],
        urls: &[Url],
    ) -> Vec<Target> {
        let mut targets = Vec::new();
        for family in Family::ALL {
            match self.answers.get(&(app.clone(), family)).filter(|it| now.since(it.at) <= period(known)) {
                Some(answer) => targets.push(answer.target.clone()),
                None => {
                    let addresses = addresses.iter().filter(|it| Family::of(**it) == family);
                    targets.extend(addresses.flat_map(|address| urls.iter().map(|url| (*address, url.clone()))));
                }
            }
        }

        // While there is an answer, a request that hangs must not use up its time.
        if self.answers.keys().all(|(other, _)| other != app) {
            targets.retain(|target| !self.running.values().any(|it| (&it.0, &it.1) == (app, target)));
        }
        targets
    }

    pub(super) fn awaits(&self, number: u64) -> bool {
        self.running.contains_key(&number) || self.own_ipv4.awaits(number) || self.gossip_port.awaits(number)
    }

    pub(super) fn finish(&mut self, known: &Known, now: Instant, number: u64, finding: &Finding, visited: &[Visited]) {
        match (self.running.remove(&number), finding) {
            (Some((app, target)), Finding::Addresses(results)) => {
                if let Some(answer) = Answer::of(now, target, results, earlier(visited, &app)) {
                    self.record(known, app, answer);
                }
            }
            (_, Finding::Connection(connection)) if self.own_ipv4.awaits(number) => self.own_ipv4.finish(*connection),
            (_, Finding::Connection(connection)) if self.gossip_port.awaits(number) => {
                self.gossip_port.finish(*connection);
            }
            _ => {}
        }
    }

    fn record(&mut self, known: &Known, app: AppName, answer: Answer) {
        self.silent_since.insert(app.clone(), answer.at + known.failover_time());
        self.reached.insert(app.clone());
        let key = (app, Family::of(answer.target.0));

        // Only the last target is asked again. So a default site at port 443 must not displace the real one at port 80.
        if let Some(last) = self.answers.get(&key)
            && last.is_site_page
            && last.target.1 != answer.target.1
            && answer.at.since(last.at) <= period(known)
        {
            return;
        }

        self.answers.insert(key, answer);
    }

    /// The applications whose site answers on the missing member.
    pub(super) fn answering(&self) -> BTreeSet<AppName> {
        let needs_ipv4 = |app| self.own_ipv4.works() && self.without_ipv4.contains(app);
        let answers = self.answers.keys().filter(|(app, family)| *family == Family::Ipv4 || !needs_ipv4(app));
        answers.map(|(app, _)| app.clone()).collect()
    }

    /// The applications for which the missing member may be added to DNS, provided that they are [answering](Self::answering).
    pub(super) fn recognised(&self, now: Instant) -> BTreeSet<AppName> {
        // A server that nobody has looked after for days may have the right title and outdated data.
        if now.since(self.since) >= FORGET_AFTER {
            return BTreeSet::new();
        }

        // All its addresses would be added, and only the IPv4 address may have gone to a stranger.
        let mut apps = BTreeSet::from_iter(self.answers.keys().map(|(app, _)| app.clone()));
        for ((app, _), answer) in &self.answers {
            if !answer.is_site_page {
                apps.remove(app);
            }
        }
        apps
    }

    /// What the visits show about the site of `app`. `None` if they prove nothing.
    pub(super) fn site(&self, known: &Known, now: Instant, app: &AppName, visited: &[Visited]) -> Option<AwaySite> {
        if self.answering().contains(app) {
            let is_foreign = self.answers.iter().any(|((of, _), answer)| of == app && answer.is_foreign);
            return Some(if is_foreign { AwaySite::Gone } else { AwaySite::Answers });
        }

        // Behind a firewall that admits only a CDN, or with a login on the home page, a working site gives no answer either.
        if !self.reached.contains(app) && !has_reached(known, visited, &self.member, app) {
            return None;
        }

        // The survivor of two servers adds the other one again when it answers. Any other removal is final, so it waits.
        let patience = if known.absent.is_some() { Duration::ZERO } else { known.failover_time() };
        (now.since(*self.silent_since.get(app)?) >= patience).then_some(AwaySite::Gone)
    }

    pub(super) const fn refuses_gossip(&self) -> bool {
        self.gossip_port.is_refusing()
    }

    pub(super) fn lacks_ipv4(&self) -> bool {
        self.own_ipv4.is_broken()
    }

    pub(super) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        self.answers.values().map(|it| it.at + known.failover_time()).chain([self.due]).min()
    }
}
