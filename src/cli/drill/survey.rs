//! Learns how a name of the site is served, and whether each server serves it so. Part of the step `look`.
//!
//! The yardstick is what visitors get now: from a published address, or from the provider's proxy.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use picored_core::config::site_names::SiteNames;
use picored_core::config::{Check, Resolver, Trust};
use picored_core::types::visit::Reply;

use super::evidence::Fault;
use super::names::Addresses;
use super::plan::Site;
use super::report::{Abort, Report};
use super::visitor::{Entrance, Request, Seen, Target, Usual, entrances};
use super::{Drill, blind, zone};
use crate::checks::welcome::is_welcome_page;
use crate::net::interfaces::is_local;

const REPAIR: &str = "Repair the site there: its application, its certificate, or the firewall. If visitors use another \
                      port, set `port` in [[app]].";
const REPAIR_CHECK: &str = "Repair the site there. That server's check passes in spite of this error, so on every server, \
                            point the check at a page that fails with the site, and run `picored reload`.";

/// Below a wildcard, a site could redirect to ever new names.
const MAX_FURTHER_NAMES: usize = 3;

pub(super) struct Survey<'a> {
    pub(super) drill: &'a Drill,
    pub(super) site: &'a mut Site,
    pub(super) report: &'a mut Report,
    pub(super) resolver: Resolver,
    /// The names to which redirects may be followed.
    pub(super) names: SiteNames,
    /// Those of them that are surveyed.
    pub(super) hosts: Arc<[String]>,
    /// The names of all servers.
    pub(super) servers: Arc<[String]>,
}

impl Survey<'_> {
    /// Surveys each name, which comes with the addresses of its proxy, if any. Adds the visits for later steps to the site.
    pub(super) async fn run(&mut self, names: &[(String, Addresses)]) -> Result<(), Abort> {
        let (mut homes, mut unserved) = (Vec::new(), Vec::new());
        for (host, proxy) in names {
            match self.learn(host, proxy).await {
                Ok(mut targets) => {
                    self.look_past_welcome_page(&mut targets).await?;
                    self.compare_servers(&targets, !proxy.is_empty()).await?;
                    homes.push((host.as_str(), targets.swap_remove(0)));
                }
                Err(reason) => unserved.push(reason),
            }
        }

        if unserved.len() == names.len() {
            return Err(Abort::refused(unserved.join("; "), REPAIR));
        }
        let mut home_pages = self.site.watched.iter().filter(|it| !matches!(it.request.entrance, Entrance::Missing(_)));
        if !self.site.watched.is_empty() && home_pages.all(|it| it.usual.samples[0].other_site().is_some()) {
            self.gap(format!("the site to which {} redirects its visitors", self.site.app.name));
        }
        self.report.untested.add_unchecked_names(&self.site.app, &homes);
        for reason in unserved {
            self.report.limit(format!("a name that no server serves: {reason}"));
        }
        Ok(())
    }

    /// The visits that work for `host` now, the main one first. The error describes a visit that has failed.
    async fn learn(&self, host: &str, proxy: &Addresses) -> Result<Vec<Target>, String> {
        let mut addresses = Vec::from_iter(if proxy.is_empty() { &self.site.published } else { proxy }.iter().copied());
        addresses.sort_by_key(|it| !self.site.own.contains(it));
        if proxy.is_empty() && !addresses.iter().any(|it| is_local(*it)) {
            // A server behind a NAT may not reach its own address.
            addresses.extend(self.site.others.difference(&self.site.published));
        }

        let mut first_failure = None;
        for address in addresses {
            for group in entrances(&self.site.app, host) {
                let mut found = Vec::new();
                for entrance in group {
                    found.push(self.sample(entrance, address).await);
                }

                if found.iter().any(|it| it.usual.samples[0].is_alive()) {
                    return Ok(self.select(found).await);
                }
                if let Some(Target { request, usual }) = found.first() {
                    first_failure.get_or_insert(format!("{request} gives {}", usual.samples[0]));
                }
                // A broken website must not pass for a service that accepts connections.
                if found.iter().any(|it| it.usual.samples[0].status().is_some()) {
                    break;
                }
            }
        }
        Err(first_failure.unwrap_or_else(|| format!("{host} has no published address")))
    }

    /// Visits `entrance`, and adds each further name of the site that its redirects pass to the request.
    async fn sample(&self, entrance: Entrance, address: IpAddr) -> Target {
        let mut hosts = self.hosts.to_vec();
        loop {
            let target = self.sample_within(hosts.clone().into(), entrance.clone(), address).await;
            let Some(next) = target.usual.samples[0].other_site() else { return target };

            let has_room = hosts.len() < self.hosts.len() + MAX_FURTHER_NAMES;
            if !has_room || !self.names.contains(next) || self.leads_elsewhere(next, address).await {
                return target;
            }
            hosts.push(next.to_owned());
        }
    }

    /// Whether `name` is known to lead neither to `address` nor to a server of the site, as a `www` at another hoster does.
    async fn leads_elsewhere(&self, name: &str, address: IpAddr) -> bool {
        let servers = &self.site.own | &self.site.others;
        let Some((_, found)) = zone::destination(self.resolver, name, &servers).await else { return false };
        !found.is_empty() && !found.contains(&address) && found.is_disjoint(&servers)
    }

    /// Visits `entrance` with the strictest request that works, and follows redirects to `hosts`.
    async fn sample_within(&self, hosts: Arc<[String]>, entrance: Entrance, address: IpAddr) -> Target {
        let mut request = Request { entrance, address, hosts, trust: Trust::Platform, has_query: true };
        let mut seen = self.visit(&request).await;

        if matches!((&request.entrance, &seen), (Entrance::Home(_), Seen::Nothing(_))) {
            request.trust = Trust::Anyone;
            seen = self.visit(&request).await;
        }
        if matches!(seen.status(), Some(400..500)) {
            let plain = Request { has_query: false, ..request.clone() };
            let without_query = self.visit(&plain).await;
            if matches!(without_query.status(), Some(..400)) {
                (request, seen) = (plain, without_query);
            }
        }

        let mut again = seen.clone();
        if seen.is_alive() {
            again = self.visit(&request).await;
        }
        if !again.is_alive() {
            again = seen.clone();
        }
        Target { request, usual: Usual { samples: [seen, again], servers: self.servers.clone() } }
    }

    /// Keeps the best entrance and those that lead to the same page. Another one may be the web server's default site.
    async fn select(&self, mut found: Vec<Target>) -> Vec<Target> {
        found.retain(|it| it.usual.samples[0].is_alive());
        found.sort_by_key(|Target { request, usual }| {
            let has_certificate = request.entrance.port() == 443 && request.trust == Trust::Platform;
            (!has_certificate, usual.samples[0].status() >= Some(400))
        });
        let main = found[0].clone();
        found.retain(|it| main.accepts(&it.usual.samples[0]));

        if let Entrance::Home(url) = main.request.entrance {
            let request = Request { entrance: Entrance::Missing(url), ..main.request };
            let seen = self.visit(&request).await;
            if seen.is_alive() {
                found.push(Target { request, usual: Usual { samples: [seen.clone(), seen], ..main.usual } });
            }
        }
        found
    }

    async fn compare_servers(&mut self, targets: &[Target], is_proxied: bool) -> Result<(), Abort> {
        let main = &targets[0];
        self.report_limits(main);
        self.site.has_public_certificate |= self.has_public_certificate(main, is_proxied).await;

        if is_proxied {
            self.site.watched.extend_from_slice(targets);
            return self.compare_origins(targets).await;
        }

        for address in self.site.others.clone() {
            match self.first_failure(targets, address).await {
                None if self.site.remaining.contains(&address) => {
                    self.site.watched.extend(targets.iter().map(|it| it.at(address)));
                }
                None => {}
                Some((_, Seen::Nothing(Reply::NoRoute))) if address.is_ipv6() && main.request.address.is_ipv4() => {
                    self.gap(format!("{address}, to which this server has no route"));
                }
                Some((target, seen)) => return Err(self.refusal(target, address, &seen).await),
            }
        }
        self.compare_own(targets).await
    }

    async fn has_public_certificate(&self, main: &Target, is_proxied: bool) -> bool {
        if !main.request.verifies_certificate() {
            return false;
        }

        // A proxy renews its own certificate, so only that of the origin counts.
        match self.site.own.first().filter(|_| is_proxied) {
            Some(origin) => self.visit(&main.at(*origin).request).await.status().is_some(),
            None => true,
        }
    }

    async fn compare_own(&mut self, targets: &[Target]) -> Result<(), Abort> {
        for mut address in self.site.own.clone() {
            match self.first_failure(targets, address).await {
                None => {}
                Some((target, seen)) if is_local(address) => return Err(self.refusal(target, address, &seen).await),
                Some(_) => {
                    self.report.limit(format!("{address}, where this server does not reach itself, as behind a NAT"));
                    address = Ipv4Addr::LOCALHOST.into();
                    if self.first_failure(targets, address).await.is_some() {
                        continue;
                    }
                }
            }
            self.site.own_targets.extend(targets.iter().map(|it| it.at(address)));
        }
        Ok(())
    }

    /// An origin may admit only the proxy, serve it on one port, and have a certificate that only the proxy trusts.
    async fn compare_origins(&mut self, targets: &[Target]) -> Result<(), Abort> {
        for address in &self.site.own | &self.site.others {
            let (mut working, mut wrong) = (Vec::new(), None);
            for target in targets {
                let mut direct = target.at(address);
                direct.request.trust = Trust::Anyone;
                let seen = self.visit(&direct.request).await;
                if direct.accepts(&seen) {
                    working.push(direct);
                } else if seen.status() >= Some(500) {
                    wrong = Some((target, seen));
                }
            }

            if let Some((target, seen)) = wrong {
                return Err(self.refusal(target, address, &seen).await);
            }
            if working.iter().all(|it| matches!(it.request.entrance, Entrance::Missing(_))) {
                self.report.limit(format!("a direct visit of {address}, which does not get the proxy's page"));
            } else if self.site.own.contains(&address) {
                self.site.own_targets.extend(working);
            }
        }
        Ok(())
    }

    /// A web server's welcome page says nothing about the application, so the check's page becomes the main visit.
    async fn look_past_welcome_page(&mut self, targets: &mut Vec<Target>) -> Result<(), Abort> {
        let Target { request, usual } = &targets[0];
        let (Entrance::Home(home), Seen::Page(page)) = (&request.entrance, &usual.samples[0]) else { return Ok(()) };
        if !is_welcome_page(&page.title) {
            return Ok(());
        }

        let app = &self.site.app;
        let path = if let Check::Http(check) = &app.check { check.url.path() } else { "/" };
        if [80, 443, request.entrance.port()].contains(&app.check.port()) {
            if path == "/" {
                let text = format!(
                    "{request} gives the web server's welcome page, and the check of {} sees no more",
                    app.name
                );
                let remedy =
                    "Point the check at a page of your application. Then push the config: see `picored help push`.";
                return Err(Abort::refused(text, remedy));
            }

            let mut url = home.clone();
            url.set_path(path);
            let checked = self.sample(Entrance::Home(url), request.address).await;
            if matches!(checked.usual.samples[0].status(), Some(..400)) {
                targets.insert(0, checked);
                return Ok(());
            }
        }

        self.gap(format!("a visit of {}: its home page is the web server's welcome page", app.name));
        Ok(())
    }

    fn report_limits(&mut self, Target { request, usual }: &Target) {
        let (app, seen) = (&self.site.app.name, &usual.samples[0]);
        if !matches!(seen.status(), Some(..300)) {
            self.report.limit(format!("whether {app} works on the other servers: a visit gets only {seen}"));
        }
        if request.trust == Trust::Anyone {
            self.report.limit(format!("the certificates of {app}: this server does not trust that of {request}"));
        }
    }

    async fn first_failure<'t>(&self, targets: &'t [Target], address: IpAddr) -> Option<(&'t Target, Seen)> {
        for target in targets.iter().filter(|it| it.request.address != address) {
            let seen = self.visit(&target.at(address).request).await;
            if !target.accepts(&seen) {
                return Some((target, seen));
            }
        }
        None
    }

    async fn visit(&self, request: &Request) -> Seen {
        self.drill.visitor.visit_patiently(&self.site.app, request).await
    }

    fn gap(&mut self, text: String) {
        self.report.gap(Some(&self.site.app.name), text);
    }

    /// Ends the drill because `address` has not given the usual answer.
    async fn refusal(&self, target: &Target, address: IpAddr, seen: &Seen) -> Abort {
        let (request, reference, usual) =
            (target.at(address).request, target.request.address, &target.usual.samples[0]);
        let text = format!("{request} gives {seen}, but {reference} gives {usual}");

        if seen.status() >= Some(500) && blind::misses_error(self.drill, &self.site.app, &request, self.report).await {
            let text = format!("{text}, and no check has noticed");
            return Abort::found(&self.site.app.name, Fault::BlindCheck, text, REPAIR_CHECK);
        }
        match Fault::shown_by(seen) {
            Some(fault) => Abort::found(&self.site.app.name, fault, text, REPAIR),
            None => Abort::refused(text, REPAIR),
        }
    }
}
