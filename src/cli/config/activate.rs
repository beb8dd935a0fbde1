//! Puts a plan into force, tests the result, and restores the old files if something that worked has stopped working.
//!
//! The daemon makes the tests, because only it has the service's user, sandbox and credentials. A changed check is tried before
//! the reload, so a wrong URL takes no server out of DNS.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use picored_core::config::diff::Subject;
use picored_core::config::{App, Check, Config, Handler, Mode};
use picored_core::types::event::EventKind;
use picored_core::types::status::{AppStatus, MemberStatus, Status, state};

use super::layout::Layout;
use super::plan::Plan;
use super::review::Review;
use super::{content, named};
use crate::admin::{Reload, Run, TryCheck, client};
use crate::cli::common::client::Daemon;
use crate::cli::common::service::has_service;
use crate::cli::handler::sync;

/// A test fails only if it fails this often in a row, because a site or a provider may drop a single request.
const TRIES: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long a restarted daemon may take to be as well as it was.
const RESTART_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a new application may take to be up.
const RISE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(200);

/// Returns what has happened, as a part of a line.
pub(super) fn run(plan: &Plan, review: &Review, layout: &Layout, daemon: &Daemon) -> anyhow::Result<String> {
    let Some(status) = &review.status else {
        content::write(&plan.changes, &plan.directories)?;
        return Ok("picored is not running, and will use the new config at its next start".to_owned());
    };

    let mut activation = Activation::new(plan, review, status, layout, daemon);
    let publishers = activation.changed_publishers();
    let working: Vec<_> = publishers.iter().filter(|new| activation.has_worked(new)).map(|it| &it.name).collect();

    let done = content::write(&plan.changes, &plan.directories).and_then(|()| {
        activation.try_checks()?;
        activation.apply()?;
        activation.await_new_apps(&publishers);
        publishers.iter().try_for_each(|handler| activation.try_publisher(handler, working.contains(&&handler.name)))
    });
    let Err(error) = done else { return Ok(activation.results.join("; ")) };

    let name = &plan.after.node.name;
    if plan.changes.is_empty() {
        bail!("{name}: {error:#}");
    }
    match activation.restore() {
        Ok(()) => bail!("{name} is back on its old config: {error:#}"),
        Err(second) => bail!("{name}: {error:#}\nRestoring its old config has failed too: {second:#}"),
    }
}

/// Tries the changed checks if this server has the new files already, as the source of a push has.
///
/// A standby fails any check, so it would accept a mistyped one. The active server must refuse that before any server changes.
pub(super) fn try_present_checks(plan: &Plan, review: &Review, layout: &Layout, daemon: &Daemon) -> anyhow::Result<()> {
    let Some(status) = review.status.as_ref().filter(|_| plan.changes.is_empty()) else { return Ok(()) };
    Activation::new(plan, review, status, layout, daemon).try_checks().with_context(|| plan.after.node.name.to_string())
}

struct Activation<'a> {
    plan: &'a Plan,
    review: &'a Review,
    /// The daemon's status before the import.
    status: &'a Status,
    layout: &'a Layout,
    daemon: &'a Daemon,
    /// Whether the daemon may have taken over a part of the new config.
    is_in_force: bool,
    /// The applications that have passed their new check.
    passing: Vec<&'a App>,
    results: Vec<String>,
}

impl<'a> Activation<'a> {
    const fn new(
        plan: &'a Plan,
        review: &'a Review,
        status: &'a Status,
        layout: &'a Layout,
        daemon: &'a Daemon,
    ) -> Self {
        Self { plan, review, status, layout, daemon, is_in_force: false, passing: Vec::new(), results: Vec::new() }
    }

    fn try_checks(&mut self) -> anyhow::Result<()> {
        for app in self.plan.after.apps.iter().filter(|app| self.has_new_check(app)).collect::<Vec<_>>() {
            let name = &app.name;
            let must_pass = must_stay_up(self.status, name.as_str());
            let result = repeated(must_pass, || {
                let tried = self.daemon.send(&TryCheck { app: name.clone() })?;
                tried.error.map_or(Ok(()), |reason| Err(anyhow!(reason)))
            });
            self.results.push(match result {
                // With a check that the web server answers by itself, DNS could move to a standby whose application is stopped.
                Ok(()) if is_replica(self.status, name.as_str()) && app.selection.mode == Mode::Primary => {
                    bail!("{name} has another primary, but its new check passes here too: it must pass only on the primary")
                }
                Ok(()) => {
                    self.passing.push(app);
                    format!("{name} passes its check")
                }
                Err(error) if must_pass && has_several_primaries(self.status, name.as_str()) => bail!(
                    "{name} would fail its new check on the primary that is in DNS: {error:#}. If this server should be no \
                     primary, change its check here, and run `picored reload`"
                ),
                Err(error) if must_pass => bail!("{name} is up, but would fail its new check: {error:#}"),
                Err(error) => format!("{name} fails its check ({error:#})"),
            });
        }
        Ok(())
    }

    fn has_new_check(&self, app: &App) -> bool {
        let is_of_check = |key: &&str| ["check", "timeout"].contains(key);
        let keys = self.review.changed_keys(Subject::App, app.name.as_str());
        // A new application has no keys.
        let has_new_keys = keys.is_some_and(|keys| keys.is_empty() || keys.iter().any(is_of_check));
        let has_new_file = named::of_check(&app.check).into_iter().any(|path| self.plan.changes(path));
        !matches!(app.check, Check::Ttl(_)) && (has_new_keys || has_new_file)
    }

    fn apply(&mut self) -> anyhow::Result<()> {
        // The dry run finds a file that the daemon cannot read, which would keep it from starting.
        let restart = match self.review.reload.needs_restart() {
            true => self.daemon.send(&Reload::DryRun)?.plan.restart,
            false => Vec::new(),
        };
        if !restart.is_empty() && !has_service(&self.layout.main) {
            self.results.insert(0, format!("restart picored there to apply {}", restart.join(", ")));
            return Ok(());
        }

        self.is_in_force = true;
        if !restart.is_empty() {
            self.restart()?;
        }
        let wanted = self.review.components.iter().map(|it| (it.handler.clone(), it.digest.to_string())).collect();
        sync::reload_with(self.daemon, &wanted)?;

        self.results.insert(0, if restart.is_empty() { "reloaded" } else { "restarted" }.to_owned());
        let installed = self.review.components.iter().map(|it| format!("{} runs {}", it.handler, it.digest.short()));
        self.results.extend(installed);
        Ok(())
    }

    /// A restart keeps the server in DNS, so it needs no turn. The next server must not restart before this one is back.
    fn restart(&self) -> anyhow::Result<()> {
        let restarted =
            Command::new("systemctl").args(["restart", "picored"]).output().context("cannot run systemctl")?;
        ensure!(restarted.status.success(), "picored has not started: see `journalctl -u picored`");

        let deadline = Instant::now() + RESTART_TIMEOUT;
        loop {
            let now = self.daemon.ask(async |socket| client::status(&socket).await);
            let lack = now.map_or(Some("it does not answer".to_owned()), |now| lack(self.status, &now.status));
            let Some(lack) = lack else { return Ok(()) };
            ensure!(Instant::now() < deadline, "{RESTART_TIMEOUT:?} after the restart, {lack}");
            sleep(POLL);
        }
    }

    /// The handlers that write DNS or files, and whose section, component or token may have changed.
    fn changed_publishers(&self) -> Vec<&'a Handler> {
        let after = &self.plan.after;
        let is_key = |path: &std::path::PathBuf| Some(path) == after.cluster.key_file.as_ref();
        let has_new_file = named::files(after).iter().any(|path| self.plan.changes(path) && !is_key(path));
        let has_new_secret = self.review.reload.changes.iter().any(|change| change.what == Subject::Secret);

        let is_changed =
            |handler: &Handler| self.review.changed_keys(Subject::Handler, handler.name.as_str()).is_some();
        let publishers = after.handlers.iter().filter(|handler| handler.publishes_by_section() == Some(true));
        publishers.filter(|handler| has_new_file || has_new_secret || is_changed(handler)).collect()
    }

    /// A DNS handler has nothing to publish until its new application has passed `rise` checks, so its dry run would fail.
    fn await_new_apps(&self, publishers: &[&Handler]) {
        let is_new = |app: &App| self.plan.before.apps.iter().all(|old| old.name != app.name);
        let awaited = self.passing.iter().filter(|app| is_new(app) && publishers.iter().any(|it| it.sees(&app.name)));

        let deadline = Instant::now() + RISE_TIMEOUT;
        for app in awaited {
            let status = || self.daemon.ask(async |socket| client::status(&socket).await);
            while Instant::now() < deadline && status().is_ok_and(|now| !is_up(&now.status, app.name.as_str())) {
                sleep(POLL);
            }
        }
    }

    fn has_worked(&self, new: &Handler) -> bool {
        let old = self.plan.before.handlers.iter().find(|old| old.name == new.name);
        old.is_some_and(|old| self.dry_run(old, &self.plan.before).is_ok())
    }

    fn try_publisher(&mut self, handler: &Handler, has_worked: bool) -> anyhow::Result<()> {
        let name = &handler.name;
        self.results.push(match repeated(has_worked, || self.dry_run(handler, &self.plan.after)) {
            Ok(()) => format!("{name} passes a dry run"),
            Err(error) if has_worked => bail!("the handler {name} worked, but fails with the new config: {error:#}"),
            Err(error) => format!("{name} fails a dry run ({error:#})"),
        });
        Ok(())
    }

    fn dry_run(&self, handler: &Handler, config: &Config) -> anyhow::Result<()> {
        let mut apps = config.apps.iter().map(|app| app.name.clone()).filter(|app| handler.sees(app));
        let app = apps.next().filter(|_| handler.files.is_empty());
        let run = Run {
            handler: handler.name.clone(),
            event: EventKind::Reconcile,
            app,
            member: None,
            dry_run: true,
            replay: false,
        };
        let ran = self.daemon.send(&run)?;
        ensure!(ran.ended_as.as_deref() == Some("done"), "{}", ran.text);
        Ok(())
    }

    fn restore(&self) -> anyhow::Result<()> {
        content::write(&content::reversed(&self.plan.changes), &self.plan.directories)?;
        if !self.is_in_force {
            return Ok(());
        }

        if self.review.reload.needs_restart() {
            self.restart()?;
        }
        let earlier = self.review.components.iter().filter_map(|it| Some((it.handler.clone(), it.replaces.clone()?)));
        sync::reload_with(self.daemon, &earlier.collect())
    }
}

/// Runs `test`. If it `must_pass`, a failure is tried again.
fn repeated(must_pass: bool, test: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
    for _ in (1..TRIES).filter(|_| must_pass) {
        if test().is_ok() {
            return Ok(());
        }
        sleep(RETRY_PAUSE);
    }
    test()
}

fn own_apps(status: &Status) -> impl Iterator<Item = &AppStatus> {
    let own = status.members.iter().filter(|member| member.name == status.node);
    own.flat_map(|member| &member.apps)
}

fn is_up(status: &Status, app: &str) -> bool {
    own_apps(status).any(|it| it.name == app && it.state == state::Health::Up)
}

/// Whether `app` has the primary mode, and another server is its primary. While the check passes nowhere, that is the running
/// server which is still in DNS: its application may only be restarting.
fn is_replica(status: &Status, app: &str) -> bool {
    let Some(mut primaries) = status.primaries(app) else { return false };
    if primaries.is_empty() {
        let published = running(status).filter(|member| member.apps.iter().any(|it| it.name == app && it.wanted));
        primaries.extend(published.map(|member| member.name.as_str()));
    }
    !primaries.is_empty() && !primaries.contains(&status.node.as_str())
}

fn has_several_primaries(status: &Status, app: &str) -> bool {
    status.primaries(app).is_some_and(|primaries| primaries.len() > 1)
}

/// Whether `app` is up, and a new config must keep it so. A second primary that gets no visitors is repaired by failing.
fn must_stay_up(status: &Status, app: &str) -> bool {
    let is_published = own_apps(status).any(|it| it.name == app && it.wanted);
    is_up(status, app) && (is_published || !has_several_primaries(status, app))
}

pub(super) fn running(status: &Status) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(|it| matches!(it.state, state::Member::Alive | state::Member::Degraded))
}

/// What a restarted daemon had `before`, and does not have `now`.
fn lack(before: &Status, now: &Status) -> Option<String> {
    if running(now).count() < running(before).count() {
        return Some("it has not joined the other servers".to_owned());
    }
    if before.leader.is_some() && now.leader.is_none() {
        return Some("it has no leader".to_owned());
    }

    let app = own_apps(now).map(|it| &it.name).find(|app| must_stay_up(before, app) && !is_up(now, app))?;
    Some(format!("{app} is not up"))
}
