//! The steps of a drill that change something: `remove`, which has its own file, and then `dns`, `drain` and `stop`.
//!
//! A signal or a failed visit can cancel them at any await, so they record what `restore` must undo before they do it.

use std::time::{Duration, Instant};

use picored_core::config::{App, Check, Drain};
use picored_core::types::drill::DrillStep;
use picored_core::types::text::list;
use picored_core::types::uptime::length;
use tokio::time::sleep;

use super::command::{Commands, Running};
use super::evidence::Fault;
use super::names::{self, Comparison, Expiry, LOOKUP_INTERVAL, MAX_LISTED, spoken};
use super::plan::{Plan, Site};
use super::remove::is_removed;
use super::report::{Abort, Report};
use super::turn::Turn;
use super::visitor::Seen;
use super::{Drill, POLL_INTERVAL, zone};

/// How much longer than its TTL an old answer may last.
const DNS_MARGIN: Duration = Duration::from_secs(60);
/// How much longer than its settings imply a check may take to fail.
const CHECK_MARGIN: Duration = Duration::from_secs(5);
/// The time limit for the stop command. systemd kills a service after 90 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const NOT_SERVED: &str = "The handler may write a zone that is not served, a secondary name server may lag, or \
                                     the resolver may ignore the TTL. Ask each name server of the domain with `dig`.";

pub(super) struct Failover<'a> {
    pub(super) drill: &'a Drill,
    pub(super) plan: &'a Plan,
    pub(super) turn: &'a Turn,
    pub(super) report: &'a mut Report,
    /// The stop command, once it was started.
    pub(super) stop: Option<Running>,
    /// Whether a check or a visit has noticed the stop, and would therefore notice a failed start.
    pub(super) is_stop_visible: bool,
    expiry: Expiry,
}

impl<'a> Failover<'a> {
    pub(super) fn new(drill: &'a Drill, plan: &'a Plan, turn: &'a Turn, report: &'a mut Report) -> Self {
        let is_published = plan.sites.iter().any(Site::is_published_here);
        let cached_for = if is_published { plan.served_ttl } else { Duration::ZERO };
        let expiry = Expiry::new(Instant::now() + cached_for);
        Self { drill, plan, turn, report, stop: None, is_stop_visible: false, expiry }
    }

    pub(super) async fn run(&mut self) -> Result<(), Abort> {
        self.remove().await?;
        self.await_dns().await?;

        let Some(commands) = &self.drill.commands else {
            self.report.begin(DrillStep::Stop);
            self.report.skip("needs --stop and --start");
            self.report.gap_in_check(None, "(add --stop and --start)");
            return Ok(());
        };
        self.drain().await?;
        self.stop(commands).await
    }

    /// Ends a step that has tested each site.
    pub(super) fn pass_for_all(&mut self, step: DrillStep, text: String) {
        for site in &self.plan.sites {
            self.report.evidence.pass(&site.app.name, step);
        }
        self.report.pass(text);
    }

    /// Asks DNS until it serves the change.
    async fn await_dns(&mut self) -> Result<(), Abort> {
        self.report.begin(DrillStep::Dns);
        if self.plan.compared.is_empty() {
            self.report.skip("the answers of DNS are not compared");
            return Ok(());
        }

        let limit = self.dns_limit().await?;
        let deadline = Instant::now() + limit;
        self.report.wait("waiting for the answer to change", deadline);
        self.await_sources(deadline).await?;

        loop {
            let answers = self.look_up().await?;
            let Some(difference) = answers.difference else {
                for site in self.plan.sites.iter().filter(|site| site.is_published_here()) {
                    self.report.evidence.pass(&site.app.name, DrillStep::Dns);
                }
                let records = list(&self.plan.compared, MAX_LISTED);
                self.report.pass(format!("DNS answers {} for {records}", spoken(&answers.addresses)));
                return Ok(());
            };

            if Instant::now() >= deadline {
                let (resolver, status) = (self.drill.config.cluster.resolver, self.drill.status().await?);
                let remedy = zone::resolver_remedy(resolver, &self.plan.compared, &status).await;
                let text = format!("{} after the write, {difference}", length(limit));
                return Err(Abort::failed(text, remedy.as_deref().unwrap_or(NOT_SERVED)));
            }
            sleep(LOOKUP_INTERVAL).await;
        }
    }

    async fn await_sources(&mut self, deadline: Instant) -> Result<(), Abort> {
        for source in &self.plan.sources {
            loop {
                match names::look_up(source.resolver, &source.name).await {
                    Some(answer) if !self.plan.has_own(&answer.addresses) => break,
                    Some(answer) => self.expiry.on_old_answer(Instant::now(), answer.ttl),
                    None => {}
                }

                if Instant::now() >= deadline {
                    return Err(Abort::failed(&source.failure, source.remedy));
                }
                sleep(LOOKUP_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// By when DNS must serve a change.
    pub(super) async fn dns_limit(&self) -> Result<Duration, Abort> {
        Ok(self.plan.reported_ttl(&self.drill.status().await?).max(self.plan.served_ttl) + DNS_MARGIN)
    }

    /// Looks up all names while this server should be out, and updates the expiry.
    async fn look_up(&mut self) -> Result<Comparison, Abort> {
        let (status, server) = (self.drill.status().await?, &self.drill.server);
        if !self.plan.dns(&status).iter().all(|dns| is_removed(&status, dns)) {
            let text = format!("picored has put {server} back into the record, because the site needs it");
            return Err(Abort::failed(text, "Another server may have failed. See `picored why`."));
        }

        let answers = names::compare(self.drill.config.cluster.resolver, &self.plan.compared, &status).await;
        if answers.difference.is_none() {
            self.expiry.on_new_answer(Instant::now(), answers.ttl.max(self.plan.reported_ttl(&status)));
        } else if self.plan.has_own(&answers.addresses) {
            self.expiry.on_old_answer(Instant::now(), answers.ttl);
        }
        Ok(answers)
    }

    /// Waits for the turn's own drain, and until the old answers have expired. `drain_wait` shortens only the former.
    async fn drain(&mut self) -> Result<(), Abort> {
        let server = &self.drill.server;
        self.report.begin(DrillStep::Drain);
        let Drain { timeout, wait } = self.drill.config.node.drain;
        let deadline = self.expiry.end() + self.dns_limit().await? + timeout + wait.unwrap_or_default();

        loop {
            let difference = self.look_up().await?.difference;
            let has_expired = difference.is_none() && Instant::now() >= self.expiry.end();
            if has_expired && self.turn.is_granted() {
                self.pass_for_all(DrillStep::Drain, format!("DNS caches no longer hold {server}'s address"));
                return Ok(());
            }

            let activity = format!("{server} {}", self.turn.activity());
            if Instant::now() >= deadline {
                return Err(match difference {
                    Some(difference) => Abort::failed(difference, NOT_SERVED),
                    None if has_expired => Abort::failed(activity, "See `picored status`."),
                    None => Abort::failed(format!("some answers of DNS still have {server}"), NOT_SERVED),
                });
            }
            self.report.wait(if has_expired { &activity } else { "waiting for visitors to leave" }, self.expiry.end());
            sleep(LOOKUP_INTERVAL).await;
        }
    }

    /// Stops the application, and waits for its check to fail.
    async fn stop(&mut self, commands: &Commands) -> Result<(), Abort> {
        self.report.begin(DrillStep::Stop);
        let failures = self.drill.check_failures().await?;
        if let Some(reason) = self.plan.sites.iter().find_map(|site| failures.get(site.app.name.as_str())) {
            let text = format!("the check has failed before the stop: {reason}");
            return Err(Abort::failed(text, "It may depend on this server being in DNS. See `picored why`."));
        }

        self.report.note(format!("If this drill is killed, run `{}` and `picored maintenance off`.", commands.start));
        self.report.wait("running the stop command", Instant::now() + STOP_TIMEOUT);
        let stopped = match Running::spawn(&commands.stop) {
            Ok(command) => self.stop.insert(command).wait(STOP_TIMEOUT).await,
            Err(error) => Err(format!("cannot run: {error}")),
        };
        if let Err(reason) = stopped {
            return Err(Abort::failed(format!("the stop command {reason}"), "Correct --stop. It has no terminal."));
        }

        let noticed = self.await_checks().await?;
        self.is_stop_visible = noticed.iter().any(Option::is_some);
        let mut passed = Vec::new();
        for (site, noticed) in self.plan.sites.iter().zip(&noticed) {
            let steps = self.judge_check(site, noticed.is_some()).await?;
            passed.extend(steps.iter().map(|step| (&site.app.name, *step)));
        }

        // The check can fail sooner than the next regular visit shows that the others depend on this server.
        self.drill.visitor.visit_others(self.plan, true).await?;
        for (app, step) in passed {
            self.report.evidence.pass(app, step);
        }

        match &Vec::from_iter(noticed.into_iter().flatten())[..] {
            [] => self.report.skip("only observers could notice this stop"),
            sentences => self.report.pass(sentences.join("; ")),
        }
        Ok(())
    }

    /// For each site, a sentence about the failure of its check, if that came in time.
    async fn await_checks(&self) -> Result<Vec<Option<String>>, Abort> {
        let began = Instant::now();
        let deadline = began + self.plan.sites.iter().map(|site| check_limit(&site.app)).max().unwrap_or_default();
        self.report.wait("waiting for the check to fail", deadline);

        let mut noticed = vec![None; self.plan.sites.len()];
        while noticed.contains(&None) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let failures = self.drill.check_failures().await?;
            for (Site { app, .. }, sentence) in self.plan.sites.iter().zip(&mut noticed) {
                if let Some(reason) = failures.get(app.name.as_str()) {
                    let time = length(began.elapsed());
                    sentence.get_or_insert(format!("the check of {} failed after {time}: {reason}", app.name));
                }
            }
        }
        Ok(noticed)
    }

    /// Compares the verdict of a check with what a visitor gets from the stopped server. Returns the steps that pass.
    async fn judge_check(&mut self, site: &Site, has_failed: bool) -> Result<&'static [DrillStep], Abort> {
        let (app, port) = (&site.app.name, site.app.check.port());
        let broken = self.drill.visitor.own_failure(site).await;
        self.is_stop_visible |= broken.is_some();
        let is_website = site.own_targets.iter().any(|it| it.usual.samples[0].status().is_some());
        let is_at_entrance = site.own_targets.iter().any(|it| it.request.entrance.port() == port);

        let passes = format!("the check of {app} still passes {} after the stop", length(check_limit(&site.app)));
        let remedy = "Point the check at a page that only the running application can serve, with no cache or login before \
                      it. Then push the config: see `picored help push`.";
        match (has_failed, broken) {
            (true, Some(Seen::Nothing(_))) if is_website && is_at_entrance => {
                self.report.gap_in_check(Some(app), &format!("while the web server on port {port} keeps running"));
                return Ok(&[DrillStep::Stop]);
            }
            (true, _) if is_website && !is_at_entrance => {
                self.report.limit(format!("whether the check of {app} notices a failure of the web server alone"));
            }
            (true, _) => {}
            (false, Some(_)) if site.app.observe.is_some() => {
                self.report.gap(Some(app), format!("whether observers notice a failure: {passes}"));
            }
            (false, Some(seen)) => {
                return Err(Abort::found(app, Fault::BlindCheck, format!("{passes}, but visitors get {seen}"), remedy));
            }
            (false, None) if self.is_stop_visible => {
                self.report.gap(Some(app), format!("the check of {app}, on which the stop command had no effect"));
                return Ok(&[]);
            }
            (false, None) => {
                let remedy = format!("Make sure that --stop ends the application, and nothing restarts it. {remedy}");
                return Err(Abort::failed(passes, remedy));
            }
        }
        Ok(&[DrillStep::Stop, DrillStep::Check])
    }
}

/// By when the check of `app` must have noticed a stop.
pub(super) fn check_limit(app: &App) -> Duration {
    if let Check::Ttl(ttl) = app.check {
        return ttl + CHECK_MARGIN;
    }

    let (_, while_hanging) = app.time_to_down().unwrap_or_default();
    // Checks have a tenth of jitter.
    (app.interval + while_hanging).mul_f64(1.1) + CHECK_MARGIN
}
