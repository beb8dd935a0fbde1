//! The first step of a drill, which changes nothing: finds out whether the site can do without this server.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use picored_core::config::{Check, Mode, Resolver};
use picored_core::types::drill::DrillStep;
use picored_core::types::event::EventKind;
use picored_core::types::status::{DnsStatus, Status};
use picored_core::types::text::list;
use picored_core::types::uptime::length;
use tokio::time::sleep;

use super::names::{self, Addresses, Comparison, LOOKUP_INTERVAL, MAX_LISTED, spoken};
use super::plan::{self, Plan, Site};
use super::report::{Abort, Report};
use super::survey::Survey;
use super::zone::{self, SET_RESOLVER};
use super::{Drill, POLL_INTERVAL, sources};
use crate::admin::client;

/// For how long the drill waits for a server that has just joined, and for DNS to catch up beyond the TTL.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// The longest TTL that is waited for before a drill.
const MAX_CATCH_UP: Duration = Duration::from_secs(300);
/// The pause before a provider is asked again after an error.
const PROVIDER_PAUSE: Duration = Duration::from_secs(2);
/// A wait of this length is announced.
const LONG_WAIT: Duration = Duration::from_secs(30);

const TEST_PRIMARY: &str = "With `mode = \"primary\"`, the drill only looks. To test the failover, promote another server, \
                            see in `picored status` that DNS follows, and switch back. With the recipe in `picored help \
                            standby`, run `sudo standby take-over` on the standby, and then on the first server.";
const TEST_SINGLE: &str = "With `mode = \"single\"`, the drill only looks. For a real switchover, run `picored maintenance \
                           on` on the server that is in DNS, and then `picored maintenance off`.";

pub(super) async fn look(drill: &Drill, report: &mut Report) -> Result<Plan, Abort> {
    let status = settled_status(drill, report).await?;
    let mut plan = Plan::new(&status, &drill.config.apps, drill.commands.is_some())?;
    for (app, reason) in &plan.excluded {
        report.exclude(app, reason);
    }
    if plan.only_looks {
        report.gap(None, "the failover itself, which would be a real switchover");
    }

    let mut look = Look { drill, status: &status, report, compared: Vec::new(), risks: Vec::new() };
    for dns in plan.dns(&status) {
        look.try_handler(dns).await?;
    }
    for site in &mut plan.sites {
        look.check_families(site)?;
        look.survey(site).await?;
    }
    plan.compared = look.compared;
    plan.risks.extend(look.risks);
    plan.served_ttl = await_current_answers(drill, &plan, &status, report).await?;
    report.wait("asking the name servers", Instant::now());
    plan.sources = sources::find(drill, &plan, report).await?;

    let records = Vec::from_iter(plan.dns(&status).into_iter().flat_map(|dns| &dns.records));
    let visited = Addresses::from_iter(plan.sites.iter().flat_map(|it| &it.watched).map(|it| it.request.address));
    let place = if visited.is_empty() { drill.server.clone() } else { spoken(&visited) };
    report.pass(format!("visited {} at {place}", list(&records, MAX_LISTED)));
    for site in &plan.sites {
        record_look(site, report);
    }

    announce(drill, &plan, &status, report);
    Ok(plan)
}

fn record_look(site: &Site, report: &mut Report) {
    let app = &site.app.name;
    if !site.is_published_here() {
        report.evidence.on_standby.push(app.clone());
    }

    // An earlier drill may have found its fault on a server that this one has not visited.
    if site.unhealthy.is_empty() {
        report.evidence.pass(app, DrillStep::Look);
    } else {
        report.limit(format!("{app} on {}, where it is not healthy now", list(&site.unhealthy, MAX_LISTED)));
    }
}

async fn settled_status(drill: &Drill, report: &Report) -> Result<Status, Abort> {
    let deadline = Instant::now() + SETTLE_TIME;
    report.wait("waiting for the cluster to settle", deadline);
    loop {
        let status = drill.status().await?;
        if plan::is_settled(&status) || Instant::now() >= deadline {
            report.wait("visiting the site", Instant::now());
            return Ok(status);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until DNS serves what was written last. Returns the longest TTL of its answers.
async fn await_current_answers(
    drill: &Drill,
    plan: &Plan,
    status: &Status,
    report: &Report,
) -> Result<Duration, Abort> {
    let resolver = drill.config.cluster.resolver;
    let deadline = Instant::now() + plan.reported_ttl(status).min(MAX_CATCH_UP) + SETTLE_TIME;
    report.wait("waiting until DNS serves the last change", deadline);
    loop {
        let answers = names::compare(resolver, &plan.compared, status).await;
        let Some(difference) = &answers.difference else { return Ok(answers.ttl) };

        if Instant::now() >= deadline {
            let remedy = zone::resolver_remedy(resolver, &plan.compared, status).await;
            let remedy = remedy.unwrap_or_else(|| possible_causes(&answers));
            return Err(Abort::refused(difference, remedy));
        }
        sleep(LOOKUP_INTERVAL).await;
    }
}

/// The remedy for wrong `answers` whose cause the zone's name servers have not shown.
fn possible_causes(answers: &Comparison) -> String {
    let cache = if answers.addresses.is_empty() {
        "If the name is new, the resolver may remember for an hour or more that it did not exist".to_owned()
    } else {
        format!("The resolver may keep that answer for another {}", length(answers.ttl))
    };
    format!(
        "{cache}; `resolver` in [cluster] chooses another one. If it lasts longer, the handler writes a zone that is not \
         served: compare the domain's NS records with your provider's."
    )
}

/// Says what follows, if that is unexpected.
fn announce(drill: &Drill, plan: &Plan, status: &Status, report: &Report) {
    if plan.only_looks {
        let has_primary = drill.config.apps.iter().any(|app| app.selection.mode == Mode::Primary);
        return report.note(if has_primary { TEST_PRIMARY } else { TEST_SINGLE });
    }

    if drill.commands.is_some() && plan.sites.iter().any(Site::is_published_here) {
        report.note(format!(
            "Visitors who stay connected to {} will get errors while the application is stopped, unless you have limited \
             how long connections stay open: see `picored help open-pages`.",
            drill.server
        ));
    }

    let ttl = plan.reported_ttl(status).max(plan.served_ttl);
    if ttl >= LONG_WAIT {
        let waits = if drill.commands.is_some() { "three times" } else { "twice" };
        report.note(format!(
            "A change can take {} to reach all visitors, and the drill may wait that long {waits}. Ctrl-C ends it safely.",
            length(ttl)
        ));
    }
}

struct Look<'a> {
    drill: &'a Drill,
    status: &'a Status,
    report: &'a mut Report,
    /// See [`Plan::compared`].
    compared: Vec<String>,
    /// See [`Plan::risks`].
    risks: Vec<String>,
}

impl Look<'_> {
    /// Does a dry run, which shows that this server reaches the provider and may read the record.
    async fn try_handler(&mut self, dns: &DnsStatus) -> Result<(), Abort> {
        if let Some(failure) = &dns.failure {
            let text = format!("the DNS updates of {} fail on {}: {}", dns.app, failure.node, failure.reason);
            return Err(Abort::refused(text, "See `picored status`."));
        }

        let own = self.status.handlers.iter().find(|it| dns.handler.as_ref() == Some(&it.name));
        let (Some(Ok(handler)), Ok(app)) = (own.map(|it| it.name.parse()), dns.app.parse()) else { return Ok(()) };
        let server = &self.drill.server;
        let dry_run = async || client::run(&self.drill.socket, &handler, EventKind::Reconcile, Some(&app), true).await;

        let mut ended = dry_run().await;
        if ended.as_ref().is_ok_and(|run| may_pass(run.ended_as.as_deref())) {
            sleep(PROVIDER_PAUSE).await;
            ended = dry_run().await;
        }

        let reason = match ended {
            Ok(run) if run.ended_as.as_deref() == Some("done") => return Ok(()),
            // The handler got a stub instead of the provider's answer.
            Ok(run) if run.requests.iter().any(|it| !it.sent && it.has_status()) => {
                self.report.limit(format!("whether {handler} works on {server}: a dry run cannot tell"));
                return Ok(());
            }
            Ok(run) if may_pass(run.ended_as.as_deref()) => {
                let text = format!("{handler} cannot read the record from {server} now: {}", run.text);
                return Err(Abort::refused(
                    text,
                    "The provider may be down or out of reach. Drill again when it answers.",
                ));
            }
            Ok(run) => run.text,
            Err(error) => error.to_string(),
        };

        let remedy = format!("Check this server's token and network with `picored handler run {handler} --dry-run`.");
        Err(Abort::refused(format!("{handler} does not work on {server}: {reason}"), remedy))
    }

    fn check_families(&mut self, site: &Site) -> Result<(), Abort> {
        let (app, server) = (&site.app.name, &self.drill.server);
        let mut sections = self.status.dns.iter().filter(|dns| dns.app == app.as_str());
        // A primary has no healthy spare, and a proxy serves both families.
        if site.others.is_empty() || sections.all(|dns| dns.proxied.len() == dns.records.len()) {
            return Ok(());
        }

        let loses =
            |family: fn(&IpAddr) -> bool| site.published.iter().any(family) && !site.remaining.iter().any(family);
        if loses(IpAddr::is_ipv4) {
            let text = format!("without {server}, {app} has no IPv4 address");
            return Err(Abort::refused(text, "Add an IPv4 address to `publish` on another server."));
        }
        if loses(IpAddr::is_ipv6) {
            self.risks.push(format!("Visitors with only IPv6 cannot reach {app} while {server} is out."));
            self.report.gap(Some(app), format!("visitors with only IPv6, who cannot reach {app} without {server}"));
        }
        Ok(())
    }

    /// Resolves and visits each name of `site`.
    async fn survey(&mut self, site: &mut Site) -> Result<(), Abort> {
        let (mut hosts, mut records) = (Vec::new(), Vec::new());
        for dns in self.status.dns.iter().filter(|dns| dns.app == site.app.name.as_str()) {
            for record in &dns.records {
                hosts.push((names::host(record), self.resolve(dns, record).await?));
                records.push(record);
            }
        }
        if let Some(alias) = self.alias(site, &hosts).await {
            hosts.insert(0, alias);
        }

        let mut survey = Survey {
            drill: self.drill,
            site,
            report: self.report,
            resolver: self.drill.config.cluster.resolver,
            names: hosts.iter().map(|(host, _)| host).chain(records).collect(),
            hosts: hosts.iter().map(|(host, _)| host.clone()).collect(),
            servers: self.status.members.iter().map(|it| it.name.to_lowercase()).collect(),
        };
        survey.run(&hosts).await
    }

    /// The name that the check asks for, if it leads to the same addresses as one of `hosts`, as a CNAME does.
    async fn alias(&self, site: &Site, hosts: &[(String, Addresses)]) -> Option<(String, Addresses)> {
        let Check::Http(check) = &site.app.check else { return None };
        let name = check.visible_url().domain()?.to_owned();
        let (label, _) = name.split_once('.')?;
        if label == self.drill.server || hosts.iter().any(|(host, _)| *host == name) {
            return None;
        }

        // The answers are compared with each other, because the resolver may not have the last change yet.
        let resolver = self.drill.config.cluster.resolver;
        let answer = names::look_up(resolver, &name).await?;
        for (host, proxy) in hosts {
            if names::look_up(resolver, host).await?.addresses == answer.addresses {
                return Some((name, proxy.clone()));
            }
        }
        None
    }

    /// Checks that picored controls all addresses of `record`. Returns those of its proxy, if it has one.
    async fn resolve(&mut self, dns: &DnsStatus, record: &String) -> Result<Addresses, Abort> {
        let resolver = self.drill.config.cluster.resolver;
        if resolver == Resolver::Off {
            if self.drill.commands.is_some() {
                let text = "with `resolver = \"off\"`, the drill cannot see when it is safe to stop the application";
                return Err(Abort::refused(text, format!("{SET_RESOLVER} Or leave out --stop and --start.")));
            }
            self.report.gap(None, "the answers of DNS, because `resolver` is off");
            self.check_record(dns, record)?;
            return Ok(Addresses::new());
        }

        let Some(answer) = names::look_up_record(resolver, record, self.status).await else {
            let remedy = format!("An entry in /etc/hosts can hide it. {SET_RESOLVER}");
            return Err(Abort::refused(format!("the resolver gives no answer for {record}"), remedy));
        };
        let foreign = &answer.addresses - &names::controlled(self.status, record);
        if !foreign.is_empty() {
            self.check_resolver(record, &answer.addresses).await?;
        }
        if dns.proxied.contains(record) && !foreign.is_empty() && foreign == answer.addresses {
            self.report.limit(format!("the DNS answers for {record}: visits through its proxy replace them"));
            self.check_record(dns, record)?;
            return Ok(foreign);
        }

        check_no_foreign(record, &foreign)?;
        self.compared.push(record.clone());
        Ok(Addresses::new())
    }

    /// Refuses if the foreign addresses in `answer` come from this server's resolver, and not from the zone.
    async fn check_resolver(&self, record: &String, answer: &Addresses) -> Result<(), Abort> {
        let resolver = self.drill.config.cluster.resolver;
        let text = format!("this server's resolver answers {} for {record}", spoken(answer));
        if let Some(remedy) = zone::resolver_remedy(resolver, std::slice::from_ref(record), self.status).await {
            return Err(Abort::refused(text, remedy));
        }

        if zone::is_inside_view(answer, &names::controlled(self.status, record)) {
            return Err(Abort::refused(text, format!("That looks like the view of a private network. {SET_RESOLVER}")));
        }
        Ok(())
    }

    /// Goes by the handler's report, for a record that DNS does not show.
    fn check_record(&self, dns: &DnsStatus, record: &String) -> Result<(), Abort> {
        let reports = self.status.foreign.iter().filter(|it| it.app == dns.app);
        let found = Addresses::from_iter(reports.flat_map(|it| it.addresses.clone()));
        check_no_foreign(&list(&dns.records, MAX_LISTED), &(&found - &names::controlled(self.status, record)))
    }
}

/// Whether a run that has `ended_as` this may succeed without any repair.
fn may_pass(ended_as: Option<&str>) -> bool {
    matches!(ended_as, Some("retry" | "retry-after"))
}

fn check_no_foreign(name: &str, foreign: &Addresses) -> Result<(), Abort> {
    if foreign.is_empty() {
        return Ok(());
    }

    let remedy = "Add each address to `publish` on its server, or delete it at the DNS provider. If the provider lacks \
                  it, compare the domain's NS records with your provider's.";
    Err(Abort::refused(
        format!("visitors of {name} are sent to {}, which no failover removes", spoken(foreign)),
        remedy,
    ))
}
