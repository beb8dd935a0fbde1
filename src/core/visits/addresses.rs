//! Judges whether a site answers at the published addresses of this node and of a few other members.
//!
//! A failure alone proves nothing, because a firewall may admit only a CDN. It counts if another address answers in the
//! same visit. A request to this node's own address passes no firewall, so its answer says little about the others.
//!
//! Two servers have no third address, so they exchange their results (`responses`). If only one of them reaches the other, the
//! silent address is a fault too.

mod responses;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use url::Position;

use super::{INTERVAL, RECHECK, REPEATS, RETRY, Schedule};
use crate::boundary::visit::{Question, Site};
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::config::{App, Reach};
use crate::types::address::Family;
use crate::types::name::NodeName;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::time::Instant;
use crate::types::visit::{AddressResult, Grade, Page, Reply};

/// A node visits this many of the members that follow it by name. So each member has that many visitors too.
pub(super) const MAX_VISITED: usize = 3;
/// An address that has never answered must fail this long for a warning.
const NEW_PATIENCE: Duration = Duration::from_secs(10);
/// One that has answered may be restarting, and must fail this long. So must any address for a note.
const PATIENCE: Duration = Duration::from_secs(60);
/// A text names this many addresses.
const MAX_NAMED: usize = 4;

#[derive(Debug)]
pub(super) struct Addresses {
    site: Site,
    stays_local: bool,
    pub(super) schedule: Schedule,
    targets: Vec<Target>,
    /// The addresses that have answered since this node's start, including those of members that are away.
    answered: BTreeSet<IpAddr>,
    /// How long a member's own check needs to report a failure. Such a failure has its own problem.
    detection: Duration,
    /// How long an answer must last before it shows that visitors use these ports.
    pub(super) min_open: Duration,
    /// The best page that another member has shown in its last visit.
    others_page: Option<Page>,
    /// The page that this node has last shown while its check passed.
    own_page: Option<Page>,
}

#[derive(Debug)]
struct Target {
    member: NodeName,
    generation: u64,
    address: IpAddr,
    is_own: bool,
    /// Whether the member gossips at a private address, so that it may be behind the same NAT as this node.
    is_near: bool,
    /// Whether the member may be dead, which would be its own problem.
    is_suspect: bool,
    /// Whether gossip has lost the member for a moment since this address last answered. The address may be gone.
    was_suspect: bool,
    /// Whether the member stays out of DNS until this address answers.
    is_untested: bool,
    /// Whether the member reaches this node's site over this family, although this address has never answered.
    is_one_way: bool,
    /// Whether the last visit has got any response. `None` before the first one, or if this node has no route there.
    has_responded: Option<bool>,
    failure: Option<Failure>,
}

/// The same verdict on an address in one or more visits in a row.
#[derive(Debug)]
struct Failure {
    verdict: Verdict,
    reply: Reply,
    since: Instant,
    visits: u32,
    is_reported: bool,
}

/// What it means that an address has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// Visitors probably fail there too.
    Fault,
    /// This node cannot use the address's family.
    NoFamily,
    /// The way from this node may be closed on purpose.
    Untested,
}

type Visit<'a> = [(&'a Target, &'a AddressResult)];

/// The verdict on one address of `visit`. `None` if there is nothing to report.
fn judge(visit: &Visit<'_>, target: &Target, result: &AddressResult) -> Option<Verdict> {
    let best = |counts: fn(&Target) -> bool| {
        visit.iter().filter(|(it, _)| counts(it)).map(|(_, it)| it.reply.grade()).max().unwrap_or(Grade::Bad)
    };
    let (grade, of_all) = (result.reply.grade(), best(|_| true));
    // Neither a firewall nor a list of allowed clients answers like this.
    let is_from_site = matches!(result.reply, Reply::Status(404 | 500..) | Reply::LacksName(_));
    let expected = if target.is_own || is_from_site || target.was_suspect { of_all } else { best(|it| !it.is_own) };
    if grade > Grade::Bad && grade >= expected {
        return None;
    }
    let family = || visit.iter().filter(|(it, _)| Family::of(it.address) == Family::of(target.address));
    let is_silent = |result: &AddressResult| matches!(result.reply, Reply::Silent(_) | Reply::NoRoute);
    let fails_at_nat =
        |(it, result): &(&Target, &AddressResult)| it.is_own && !result.is_local && result.reply.grade() == Grade::Bad;
    if target.is_own && (!result.is_local || is_silent(result)) {
        // Many NATs do not lead back inside. The other members test this address.
        (of_all == Grade::Bad).then_some(Verdict::Untested)
    } else if let Reply::Untrusted { is_expired, .. } = result.reply {
        Some(if is_expired { Verdict::Fault } else { Verdict::Untested })
    } else if result.reply == Reply::NoRoute {
        Some(Verdict::NoFamily)
    } else if target.is_one_way && matches!(result.reply, Reply::Silent(_) | Reply::Failed(_)) {
        Some(Verdict::Fault)
    } else if expected == Grade::Bad || (!target.is_own && target.is_near && family().any(fails_at_nat)) {
        Some(Verdict::Untested)
    } else if family().all(|(it, result)| !it.is_own && is_silent(result)) {
        // Nothing shows that this node's route for the family works.
        Some(Verdict::NoFamily)
    } else {
        Some(Verdict::Fault)
    }
}

/// The addresses of this node and of the members that it visits, as far as their own checks pass.
fn targets(known: &Known, app: &App) -> Vec<Target> {
    let own = &known.settings.name;
    let members = known.view.members();
    let serves = |(name, _): &(&NodeName, &Member)| known.passes_check(name, &app.name);

    let after = members.range::<NodeName, _>((Excluded(own), Unbounded));
    let before = members.range::<NodeName, _>(..own);
    let visited = after.chain(before).filter(serves).take(MAX_VISITED);
    let chosen = members.get_key_value(own).filter(serves).into_iter().chain(visited);

    let own_addresses = known.addresses.published(app);
    let mut targets: Vec<Target> = Vec::new();
    for (name, member) in chosen {
        for &address in &member.apps[&app.name].publish {
            if targets.iter().all(|target| target.address != address) {
                targets.push(Target {
                    member: name.clone(),
                    generation: member.generation,
                    address,
                    is_own: own_addresses.contains(&address),
                    is_near: Reach::of(member.address.ip()) == Some(Reach::Private),
                    is_suspect: member.presence.is_suspect(),
                    was_suspect: false,
                    is_untested: member.apps[&app.name].is_untested,
                    is_one_way: false,
                    has_responded: None,
                    failure: None,
                });
            }
        }
    }
    targets
}

impl Addresses {
    /// Continues `before` if it asks for the same site. An address is asked at once if it is new, or if its member is back or
    /// has become suspect.
    pub(super) fn update(before: Option<Self>, known: &Known, app: &App, site: Site, stays_local: bool) -> Self {
        let mut new = before.filter(|it| it.site == site).unwrap_or_else(|| Self {
            site,
            stays_local,
            schedule: Schedule::default(),
            targets: Vec::new(),
            answered: BTreeSet::new(),
            detection: Duration::ZERO,
            min_open: Duration::ZERO,
            others_page: None,
            own_page: None,
        });
        new.detection = app.time_to_down().map_or(Duration::ZERO, |(_, hanging)| app.interval + hanging);
        new.min_open = if app.has_guessed_ports() { App::GUESSED_PORT_DELAY } else { Duration::ZERO };
        let mut old = std::mem::replace(&mut new.targets, targets(known, app));
        let mut has_news = false;
        for target in &mut new.targets {
            match old.iter_mut().find(|it| (it.address, it.generation) == (target.address, target.generation)) {
                Some(same) => {
                    let is_doubtful = target.is_suspect && new.answered.contains(&target.address);
                    has_news |= is_doubtful && !same.was_suspect;
                    (target.failure, target.was_suspect) = (same.failure.take(), same.was_suspect || is_doubtful);
                    target.is_one_way = same.is_one_way;
                    target.has_responded = same.has_responded;
                }
                None => has_news = true,
            }
        }
        if has_news {
            new.schedule.hurry();
            let apps = known.view.members().values().filter_map(|member| member.apps.get(&app.name));
            new.answered = apps.flat_map(|it| &it.publish).filter(|it| new.answered.contains(it)).copied().collect();
        }
        new
    }

    pub(super) fn start(&mut self, now: Instant, number: u64) -> Option<Question> {
        (!self.targets.is_empty() && self.schedule.is_due(now)).then(|| {
            self.schedule.start(now, number);
            let addresses = self.targets.iter().map(|it| it.address).collect();
            Question::Addresses { site: self.site.clone(), addresses, stays_local: self.stays_local }
        })
    }

    pub(super) fn finish(&mut self, now: Instant, results: &[AddressResult]) {
        let result_of = |target: &Target| results.iter().find(|it| it.address == target.address);
        let visit: Vec<_> = self.targets.iter().filter_map(|it| Some((it, result_of(it)?))).collect();
        // A suspect may already be showing an apology.
        let healthy =
            visit.iter().filter(|(target, it)| !target.is_own && !target.is_suspect && it.reply.grade() > Grade::Bad);
        if let Some(page) = healthy.filter_map(|(_, it)| it.page.as_ref()).min_by_key(|page| page.status) {
            self.others_page = Some(page.clone());
        }

        // Behind a NAT, a request for the own address may get the router's page.
        let own = visit.iter().filter(|(target, it)| target.is_own && it.is_local && it.reply.grade() == Grade::Good);
        if let Some(page) = own.filter_map(|(_, it)| it.page.as_ref()).min_by_key(|page| page.status) {
            self.own_page = Some(page.clone());
        }

        let verdicts: Vec<_> = self.targets.iter().map(|it| judge(&visit, it, result_of(it)?)).collect();
        for (target, verdict) in self.targets.iter_mut().zip(verdicts) {
            let before = target.failure.take();
            let Some(AddressResult { reply, .. }) = result_of(target) else { continue };
            target.has_responded = match reply {
                Reply::NoRoute => None,
                reply => Some(!matches!(reply, Reply::Silent(_) | Reply::Failed(_))),
            };
            let Some(verdict) = verdict else {
                self.answered.extend((reply.grade() > Grade::Bad).then_some(target.address));
                target.was_suspect &= target.is_suspect;
                continue;
            };
            let same = before.filter(|it| it.verdict == verdict);
            let was_reported = same.as_ref().is_some_and(|it| it.is_reported);
            let (since, visits) = same.map_or((now, 1), |it| (it.since, it.visits.saturating_add(1)));
            // The answer of another address, which makes this one a fault, may be certbot's.
            let is_new_fault = verdict == Verdict::Fault && !self.answered.contains(&target.address);
            let patience = self.detection.max(if is_new_fault { self.min_open + NEW_PATIENCE } else { PATIENCE });
            let is_reported = was_reported || (visits >= REPEATS && now.since(since) >= patience && !target.is_suspect);
            target.failure = Some(Failure { verdict, reply: reply.clone(), since, visits, is_reported });
        }
        let failures = || self.targets.iter().filter_map(|it| it.failure.as_ref());
        let faults = failures().filter(|it| it.verdict == Verdict::Fault);
        match faults.map(|it| if it.is_reported { RECHECK } else { RETRY }).min() {
            Some(pause) => self.schedule.finish(now, pause),
            None if self.awaits_untested() && failures().all(|it| it.visits > 1) => self.schedule.finish(now, RECHECK),
            None if failures().next().is_some() => self.schedule.back_off(now),
            None => self.schedule.finish(now, INTERVAL),
        }
    }

    /// The path at which visitors have arrived while the other server was healthy.
    pub(super) fn healthy_path(&self) -> Option<&str> {
        self.others_page.as_ref().filter(|page| page.status < 300).map(|page| page.path.as_str())
    }

    fn own_digest(&self) -> Option<u64> {
        self.own_page.as_ref()?.digest
    }

    /// Whether `page` is what this node or the other server has last shown while it was healthy.
    pub(super) fn is_site_page(&self, page: &Page) -> bool {
        let others_digest = self.others_page.as_ref().and_then(|it| it.digest);
        page.digest.is_some() && [self.own_digest(), others_digest].contains(&page.digest)
    }

    /// Whether healthy servers have shown the same page. Otherwise its title may have the time, or the server's name.
    pub(super) fn has_uniform_page(&self) -> bool {
        self.own_digest().is_some() && self.own_digest() == self.others_page.as_ref().and_then(|page| page.digest)
    }

    /// Whether visits begin at this port.
    pub(super) fn has_port(&self, port: u16) -> bool {
        self.site.urls.iter().any(|url| url.port_or_known_default() == Some(port))
    }

    /// The other members' addresses that keep giving no response, although the site answers on a third server, or to them.
    pub(super) fn unresponsive(&self) -> Vec<(&NodeName, SocketAddr)> {
        let mut found = Vec::new();
        let page = self.others_page.as_ref().or(self.own_page.as_ref());
        let Some(port) = page.map(|it| it.port).or_else(|| self.site.urls.first()?.port_or_known_default()) else {
            return found;
        };

        for target in self.targets.iter().filter(|target| !target.is_own) {
            if let Some(failure) = &target.failure
                && failure.is_reported
                && failure.verdict == Verdict::Fault
                && matches!(failure.reply, Reply::Silent(_) | Reply::Failed(_))
                && (target.is_one_way || self.has_answer_over(Family::of(target.address)))
            {
                found.push((&target.member, SocketAddr::new(target.address, port)));
            }
        }
        found
    }

    /// A web server that has never listened on IPv6 anywhere is worth a warning, but no page: browsers fall back to IPv4.
    fn has_answer_over(&self, family: Family) -> bool {
        let mut others = self.targets.iter().filter(|target| !target.is_own && Family::of(target.address) == family);
        others.any(|target| target.failure.is_none() && self.answered.contains(&target.address))
    }

    pub(super) fn includes(&self, address: IpAddr) -> bool {
        self.targets.iter().any(|it| it.address == address)
    }

    pub(super) fn has_answered(&self, address: &IpAddr) -> bool {
        self.answered.contains(address)
    }

    /// Treats `address` like one that has never answered.
    pub(super) fn forget(&mut self, address: IpAddr) {
        self.answered.remove(&address);
        self.targets.retain(|it| it.address != address);
    }

    /// A member at whose address the last visit has failed, unless this node only lacks the family.
    pub(super) fn unanswered(&self) -> Option<&NodeName> {
        let has_failed = |it: &&Target| it.failure.as_ref().is_some_and(|it| it.verdict != Verdict::NoFamily);
        self.targets.iter().filter(|it| !it.is_suspect).find(has_failed).map(|it| &it.member)
    }

    /// The note for one of two servers whose sites work, but would not keep a server in DNS.
    pub(super) fn split_risk(&self, app: &App) -> Option<ProblemStatus> {
        let status = self.others_page.as_ref().map(|page| page.status).filter(|status| *status >= 300)?;
        let text = format!(
            "if only the link between the servers breaks, each removes the other, because the home page of {} ends with the status {status}",
            app.name
        );
        Some(ProblemKind::SplitRisk.about(
            &app.name,
            text,
            "Answer the other server's request for `/` with a status from 200 to 299, or redirect it to such a page of the site.",
        ))
    }

    /// One problem for each verdict that has lasted.
    pub(super) fn problems(&self, known: &Known, app: &App) -> impl Iterator<Item = ProblemStatus> {
        [Verdict::Fault, Verdict::Untested, Verdict::NoFamily].into_iter().filter_map(|it| self.problem(known, app, it))
    }

    fn problem(&self, known: &Known, app: &App, verdict: Verdict) -> Option<ProblemStatus> {
        let node = &known.settings.name;
        let failed = self.targets.iter().filter_map(|target| Some((target, target.failure.as_ref()?)));
        let failed: Vec<_> = failed.filter(|(_, it)| it.verdict == verdict && it.is_reported).collect();
        let (first, url) = (failed.first()?.0.address, &self.site.urls[0]);
        let places = failed.iter().map(|(it, failure)| format!("{} ({}: {})", it.address, it.member, failure.reply));
        let (places, name) = (list(&Vec::from_iter(places), MAX_NAMED), url.host_str()?);
        let ports = self.site.urls.iter().filter_map(|url| Some(url.port_or_known_default()?.to_string()));
        let ports = Vec::from_iter(ports).join(" or ");
        let other_port = match app.port.is_none() && app.observe.is_none() {
            true => " If visitors use another port, set `port` in [[app]].",
            false => "",
        };
        let is_untrusted = matches!(failed[0].1.reply, Reply::Untrusted { .. });
        Some(match verdict {
            Verdict::Fault if is_untrusted => {
                let text = format!("{node} finds that browsers refuse {name} at {places}");
                let remedy = "Renew the certificate there: see `picored help certificates`.";
                ProblemKind::UnreachableAddress.about(&app.name, text, remedy)
            }
            Verdict::Untested if is_untrusted => {
                let text = format!("{node} cannot confirm that visitors accept {name} at {places}");
                let remedy =
                    "That is expected with a CDN's origin certificate. Otherwise see `picored help certificates`.";
                ProblemKind::UntestedAddress.about(&app.name, text, remedy)
            }
            Verdict::Fault if matches!(failed[0].1.reply, Reply::LacksName(_)) => {
                let text = format!("{node} does not find all names of {} at {places}", app.name);
                let remedy = "Let the web server there serve every published name, with a certificate that covers it.";
                ProblemKind::UnreachableAddress.about(&app.name, text, remedy)
            }
            Verdict::Fault => {
                let Target { member, is_untested, is_one_way, .. } = failed[0].0;
                let evidence = match is_one_way {
                    true => format!("although {member} finds it on {node}"),
                    false => "but it does at another address".to_owned(),
                };
                let text = format!("{node} does not find {name} at {places}, {evidence}");
                let exclusion = match is_untested {
                    true => format!(" {member} stays out of DNS until it answers. {}", known.acceptance_advice()),
                    false => String::new(),
                };
                let target = if first.is_ipv6() { format!("[{first}]") } else { first.to_string() };
                let remedy = format!(
                    "Let the web server listen there, open port {ports} in the firewall, or remove the address from \
                     `publish`.{other_port}{exclusion} To try it: curl -iL --connect-to '::{target}:' {}",
                    &url[..Position::AfterPath]
                );
                ProblemKind::UnreachableAddress.about(&app.name, text, remedy)
            }
            Verdict::Untested => {
                let text = format!("{node} cannot confirm that {name} answers visitors at {places}");
                let remedy = format!(
                    "That is expected behind a NAT, or a firewall that admits only a CDN. Otherwise check that port \
                     {ports} is open.{other_port}"
                );
                ProblemKind::UntestedAddress.about(&app.name, text, remedy)
            }
            Verdict::NoFamily => {
                let family = Family::of(first);
                let text = format!("{node} cannot test {name} over {family}: it does not reach {places}");
                ProblemKind::UntestedAddress.about(
                    &app.name,
                    text,
                    format!("That is expected if {node} has no {family}."),
                )
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Trust;

    #[test]
    fn address_is_asked_again_after_hours_if_it_answers_and_with_a_backoff_if_it_is_untested() {
        let (address, member) = (IpAddr::from([192, 0, 2, 1]), NodeName::new("web2").unwrap());
        let target = Target {
            member,
            generation: 1,
            address,
            is_own: false,
            is_near: false,
            is_suspect: false,
            was_suspect: false,
            is_untested: false,
            is_one_way: false,
            has_responded: None,
            failure: None,
        };
        let mut addresses = Addresses {
            site: Site { urls: Vec::new(), aliases: Vec::new(), trust: Trust::Anyone },
            stays_local: false,
            schedule: Schedule::default(),
            targets: vec![target],
            answered: BTreeSet::new(),
            detection: Duration::ZERO,
            min_open: Duration::ZERO,
            others_page: None,
            own_page: None,
        };
        let mut pause_after = |status| {
            let now = addresses.schedule.due;
            assert!(addresses.start(now, 1).is_some() && addresses.start(now + INTERVAL, 2).is_none());
            addresses
                .finish(now, &[AddressResult { address, is_local: false, reply: Reply::Status(status), page: None }]);
            addresses.schedule.due.since(now).as_secs()
        };
        assert_eq!([200, 403, 403, 403, 200, 403].map(&mut pause_after), [6 * 3600, 5, 10, 20, 6 * 3600, 5]);
        assert_eq!([403; 20].map(pause_after)[19], 6 * 3600);
    }
}
