//! The last steps of a drill, which follow however the others have ended: `start` and `return`.
//!
//! A finding never fails the turn, because that would block deploys. Only an application that does not start does, so that
//! its server stays out of DNS.

use std::time::{Duration, Instant};

use picored_core::types::drill::DrillStep;
use picored_core::types::status::{Status, TurnStep};
use picored_core::types::uptime::length;
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;
use super::command::Running;
use super::failover::{Failover, NOT_SERVED};
use super::names::{self, LOOKUP_INTERVAL};
use super::plan::{self, Site};
use super::report::Abort;
use super::visitor::RETRY_PAUSE;
use crate::admin::{Maintenance, client};
use crate::cli::common::interrupts::Interrupts;

/// For how long an unfinished stop command may go on, and the daemon may take to hear of the end.
const GRACE: Duration = Duration::from_secs(10);
const BY_HAND: &str = "Start the application, and then run `picored maintenance off`.";

impl Failover<'_> {
    /// No signal ends this before the daemon can complete the return by itself.
    pub(super) async fn restore(&mut self, interrupts: &mut Interrupts) -> Result<(), Abort> {
        let last_step = match self.stop.take() {
            Some(stop) => self.start(stop).await,
            None => TurnStep::Cancel,
        };
        self.report.begin(DrillStep::Return);
        let _ = timeout(GRACE, self.turn.end(last_step.clone())).await;

        let server = &self.drill.server;
        if matches!(last_step, TurnStep::Failed(_)) {
            return Err(Abort::failed(format!("{server} stays out of DNS"), BY_HAND));
        }

        tokio::select! {
            returned = self.await_return() => self.pass_for_all(DrillStep::Return, returned?),
            _ = interrupts.next() => {
                self.report.note(format!("{server} returns by itself when its checks pass."));
                return Err(Abort::Interrupted);
            }
        }
        Ok(())
    }

    /// Starts the application, and visits it. Returns how the turn's work has ended.
    async fn start(&mut self, mut stop: Running) -> TurnStep {
        let commands = self.drill.commands.as_ref().expect("the stop command has run");
        let limit = self.drill.config.turns.recover_within;
        self.report.begin(DrillStep::Start);
        self.report.wait("running the start command", Instant::now() + limit);

        // A stop that is still under way would undo the start.
        let has_stopped = stop.wait(GRACE).await.is_ok();
        stop.kill();
        let started = match Running::spawn(&commands.start) {
            Ok(mut command) => command.wait(limit).await,
            Err(error) => Err(format!("cannot run: {error}")),
        };
        let visited = self.await_own_site(if started.is_ok() { limit } else { limit.min(GRACE) }).await;

        let (reason, is_running) = match (started, visited) {
            (Ok(()), Ok(text)) => {
                self.pass_for_all(DrillStep::Start, text);
                return TurnStep::Succeeded;
            }
            (Ok(()), Err(reason)) => (reason, false),
            (Err(reason), visited) => {
                (format!("the start command {reason}"), visited.is_ok() && (self.is_stop_visible || !has_stopped))
            }
        };
        self.report
            .abort(Abort::failed(&reason, "--start must start the application in the background, and then end."));
        if is_running { TurnStep::Succeeded } else { TurnStep::Failed(format!("in a drill, {reason}")) }
    }

    /// Waits until this server answers as it did before the drill. Returns a sentence in either case.
    async fn await_own_site(&self, limit: Duration) -> Result<String, String> {
        let server = &self.drill.server;
        if self.plan.sites.iter().all(|site| site.own_targets.is_empty()) {
            return Ok(format!("the start command has ended; {server} cannot visit itself"));
        }

        let deadline = Instant::now() + limit;
        self.report.wait("waiting for the application", deadline);
        for site in &self.plan.sites {
            while let Some(seen) = self.drill.visitor.own_failure(site).await {
                if Instant::now() >= deadline {
                    return Err(format!("{} gives {seen} {} after its start", site.app.name, length(limit)));
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(format!("{server} answers as before"))
    }

    /// Waits until the turn is over, and this server is where it was. Returns a sentence about that.
    async fn await_return(&self) -> Result<String, Abort> {
        let server = &self.drill.server;
        self.await_end_of_turn().await?;

        let deadline = Instant::now() + self.dns_limit().await?;
        self.report.wait("waiting for DNS", deadline);
        loop {
            let status = self.drill.status().await?;
            let failure = if !self.plan.sites.iter().all(|site| is_back(&status, site)) {
                Abort::failed(format!("{server} has not returned to the record"), "See `picored why`.")
            } else if !self.plan.sites.iter().any(Site::is_published_here) {
                return Ok(format!("{server} is on standby again"));
            } else if self.report.was_interrupted() || self.plan.compared.is_empty() {
                return Ok(format!("{server} is in the record again"));
            } else {
                match names::compare(self.drill.config.cluster.resolver, &self.plan.compared, &status).await.difference
                {
                    Some(difference) => Abort::failed(difference, NOT_SERVED),
                    None => return Ok(format!("{server} is in DNS again")),
                }
            };

            if Instant::now() >= deadline {
                return Err(failure);
            }
            sleep(LOOKUP_INTERVAL).await;
        }
    }

    async fn await_end_of_turn(&self) -> Result<(), Abort> {
        let (server, rules) = (&self.drill.server, &self.drill.config.turns);
        let limit = rules.recover_within + rules.healthy_for + self.drill.config.node.drain.timeout;
        self.report.wait("waiting for the check to pass steadily", Instant::now() + rules.healthy_for);

        tokio::select! {
            ended = self.turn.ended() => ended.map_err(|it| Abort::failed(format!("the turn has failed: {it}"), BY_HAND)),
            () = sleep(limit) => {
                let text = format!("after {}, {server} still {}", length(limit), self.turn.activity());
                Err(Abort::failed(text, "See `picored status`."))
            }
            needed = self.await_need() => {
                // This skips `healthy_for`. The turn would do so only if the other servers' checks failed.
                let off = Maintenance { server: None, app: None, on: false, limit: None, note: None };
                client::send(&self.drill.socket, &off).await?;
                self.report.note(format!("{server} returns at once, because the site needs it."));
                if self.report.has_failed() { Ok(()) } else { Err(needed) }
            }
        }
    }

    /// Returns when the site fails elsewhere, and this server's checks pass.
    async fn await_need(&self) -> Abort {
        let failure = self.drill.visitor.watch(self.plan).await;
        loop {
            if let Ok(failures) = self.drill.check_failures().await
                && !self.plan.sites.iter().any(|site| failures.contains_key(site.app.name.as_str()))
            {
                return failure;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether this server is published again or on standby, and the handlers have followed.
fn is_back(status: &Status, site: &Site) -> bool {
    let app = site.app.name.as_str();
    let servers = names::instances(status, app);
    let own = servers.iter().find(|(server, _)| **server == status.node);

    own.is_some_and(|(_, it)| it.wanted || it.standby && !site.is_published_here())
        && status.dns.iter().filter(|dns| dns.app == app).all(|dns| plan::is_written(status, dns))
}
