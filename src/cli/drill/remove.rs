//! The step `remove` of a drill: takes this server out of the record, and judges which server could write it.
//!
//! Only the provider's refusal counts against a token. A server also leaves the writing to another after one passing error.

use std::collections::BTreeSet;
use std::time::Instant;

use picored_core::types::drill::DrillStep;
use picored_core::types::status::{DnsStatus, Status, all};
use picored_core::types::uptime::length;
use tokio::time::sleep;

use super::failover::Failover;
use super::plan::Site;
use super::report::Abort;
use super::{POLL_INTERVAL, names};

impl Failover<'_> {
    /// Waits until the turn has begun, and each handler has written a record without this server.
    pub(super) async fn remove(&mut self) -> Result<(), Abort> {
        let server = &self.drill.server;
        let limit = self.drill.config.node.drain.timeout;
        let deadline = Instant::now() + limit;
        self.report.begin(DrillStep::Remove);
        self.report.wait(&format!("taking {server} out of the record"), deadline);

        let (mut has_begun, mut last_error) = (false, None);
        loop {
            let status = self.drill.status().await?;
            let sections = self.plan.dns(&status);
            has_begun |= status.turns.iter().any(|it| it.node == *server && it.phase.is_maintenance());
            if let Some(failure) = sections.iter().find_map(|dns| dns.failure.as_ref()) {
                last_error = Some(format!("the handler failed on {}: {}", failure.node, failure.reason));
            }
            if has_begun && sections.iter().all(|dns| is_removed(&status, dns)) {
                return self.judge_writers(&status);
            }

            if Instant::now() >= deadline {
                let cause = last_error.unwrap_or_else(|| format!("it {}", self.turn.activity()));
                if !has_begun {
                    return Err(Abort::refused(format!("{server} got no turn: {cause}"), "See `picored status`."));
                }
                let text = format!("{server} is still in the record after {}: {cause}", length(limit));
                let remedy = if sections.iter().any(|dns| dns.refused_on.is_some()) {
                    "The token may lack the right to change or delete records. `picored events` shows each run."
                } else {
                    "The provider may be down or out of reach. `picored events` shows each run."
                };
                return Err(Abort::failed(text, remedy));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Ends the step, which passes for a site if no server had to stand in for the leader.
    fn judge_writers(&mut self, status: &Status) -> Result<(), Abort> {
        let server = &self.drill.server;
        let mut writers = BTreeSet::new();
        for Site { app, .. } in self.plan.sites.iter().filter(|site| !site.is_published_here()) {
            self.report.gap(Some(&app.name), format!("a change of DNS for {}, because {server} is a backup", app.name));
        }

        for site in self.plan.sites.iter().filter(|site| site.is_published_here()) {
            let app = &site.app.name;
            let mut unproven = Vec::new();
            for dns in status.dns.iter().filter(|dns| dns.app == app.as_str()) {
                let Some(writer) = names::receipt(status, dns).map(|it| &it.node) else { continue };
                unproven.extend(passed_over(status, dns, writer)?);
                writers.insert(writer);
            }

            if unproven.is_empty() {
                self.report.evidence.pass(app, DrillStep::Remove);
            }
            for failing in unproven {
                let text =
                    format!("whether {failing} can write the record: its last try ended with an error that may pass");
                self.report
                    .gap(Some(app), format!("{text}. `picored events` shows it there; drill again in five minutes"));
            }
        }

        if writers.is_empty() {
            self.report.skip(format!("{server} is not in DNS"));
            return Ok(());
        }
        let writers = all(&Vec::from_iter(writers));
        self.report.pass(format!("{writers} wrote the record without {server}"));
        self.report.limit(format!("another server's right to write: restart picored on {writers}, and drill again"));
        Ok(())
    }
}

/// Whether the last write of this handler lacks this server.
pub(super) fn is_removed(status: &Status, dns: &DnsStatus) -> bool {
    names::receipt(status, dns).is_some_and(|it| !it.published.contains(&status.node))
}

/// The servers for which `writer` has stood in. Fails if the provider has refused one: without `writer`, it could not write.
fn passed_over<'a>(status: &'a Status, dns: &DnsStatus, writer: &str) -> Result<Vec<&'a String>, Abort> {
    let handler = status.handlers.iter().filter(|it| dns.handler.as_ref() == Some(&it.name));
    let failing = handler.flat_map(|it| &it.failing).filter(|it| it.scope.as_ref().is_none_or(|app| *app == dns.app));
    let servers = Vec::from_iter(failing.map(|it| &it.node).filter(|node| *node != writer));

    if let Some(refused) = dns.refused_on.as_ref().filter(|it| servers.contains(it)) {
        let text = format!("{refused} could not write the record, so {writer} stood in");
        let remedy = format!("Its token may lack the right to write. Correct it, and restart picored on {refused}.");
        return Err(Abort::failed(text, remedy));
    }
    Ok(servers)
}
