//! `picored drill`: tries this server's failover on the real site, in an ordinary turn.
//!
//! The drill judges from outside, by DNS answers (`names`) and by visits (`visitor`). `plan` and `look` decide whether it is
//! safe, `failover` takes the server out and stops the application, and `restore` undoes that however it has ended.
//!
//! Five safeguards keep visitors from harm:
//!
//! 1. A name with a foreign address is refused, because that address may lead to this server. For the same reason, no
//!    application is stopped while it is unknown where a redirect leads.
//! 2. The TTL is counted from the changed answer, because the turn trusts the provider's receipt.
//! 3. This server is visited before its turn ends, because a blind check passes while the application is starting.
//! 4. Visits get past caches, which can hide a dead backup.
//! 5. No drill begins during another turn, because it would count as the repair of a failed deploy.

mod blind;
mod command;
mod evidence;
mod failover;
mod look;
mod names;
mod plan;
mod printer;
mod remove;
mod report;
mod restore;
mod sources;
mod survey;
mod turn;
mod untested;
mod visitor;
mod zone;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use picored_core::config::Config;
use picored_core::types::status::{DrillResult, Protection, Status, state};
use tokio::signal::unix::{SignalKind, signal};

use self::command::Commands;
use self::failover::Failover;
use self::plan::Plan;
use self::report::{Abort, Report};
use self::turn::Turn;
use self::untested::Gravity;
use self::visitor::Visitor;
use super::common::client::Daemon;
use super::common::interrupts::Interrupts;
use super::common::runtime::runtime;
use crate::admin::client::{self};
use crate::telemetry::events::{Happening, Wanted};

/// The pause between two looks at the daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Test this server's failover on the real site
///
/// The drill first visits the other servers, and changes nothing unless they serve the site. It then takes this server
/// out of DNS, and waits until the answer of DNS has changed. With --stop and --start, it also waits for the visitors to
/// leave, stops the application, and expects the check to fail.
///
/// It puts everything back, also after a failed step, Ctrl-C or a lost terminal. It exits with 1 if a step fails, or if it
/// is refused or interrupted. `picored status` shows the last result, and `picored help drills` explains the steps.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored drill\n  \
                        picored drill --stop 'systemctl stop shop' --start 'systemctl start shop'")]
pub(super) struct Args {
    /// A shell command that stops the application, but not the web server in front of it
    #[arg(long, value_name = "COMMAND", requires = "start")]
    stop: Option<String>,
    /// A shell command that starts the application again
    #[arg(long, value_name = "COMMAND", requires = "stop")]
    start: Option<String>,
    /// Do not ask, even if visitors move to a backup
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    daemon: Daemon,
}

/// What all steps share.
struct Drill {
    socket: PathBuf,
    server: String,
    config: Config,
    commands: Option<Commands>,
    visitor: Visitor,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let commands = match (&args.stop, &args.start) {
        (Some(stop), Some(start)) => Some(Commands::new(stop, start)?),
        _ => None,
    };
    let socket = args.daemon.socket()?;
    let runtime = runtime()?;
    let status = runtime.block_on(client::status(&socket))?.status;

    let config = args.daemon.config()?.context("a drill needs the daemon's config: use sudo, or add --config FILE")?;
    if config.node.name.as_str() != status.node {
        bail!("the config is that of {}, but the daemon is {}: correct --config", config.node.name, status.node);
    }

    let drill = Drill { socket, server: status.node, config, commands, visitor: Visitor::new() };
    runtime.block_on(drill.run(args))
}

impl Drill {
    async fn run(&self, args: &Args) -> anyhow::Result<ExitCode> {
        turn::check_permission(&self.socket).await?;
        let mut interrupts = Interrupts::new()?;
        // Ctrl-Z and Ctrl-\ would leave the application stopped, so they are ignored.
        let _ignored = [signal(SignalKind::from_raw(libc::SIGTSTP))?, signal(SignalKind::quit())?];
        let mut report = Report::new(&self.server, args.daemon.json);

        let prepared = tokio::select! {
            plan = self.prepare(args.yes, &mut report) => plan,
            _ = interrupts.next() => Err(Abort::Interrupted),
        };
        match prepared {
            Ok(plan) => {
                if !plan.only_looks {
                    self.fail_over_and_back(&plan, &mut report, &mut interrupts).await;
                }
                // A failed drill may have found one of these risks.
                if !report.has_failed() {
                    report.untested.add_for_plan(&plan, &self.server);
                }
            }
            Err(abort) => report.abort(abort),
        }

        for record in self.config.apps.iter().filter_map(|app| report.record(&app.name)) {
            if let Err(error) = client::send(&self.socket, &record).await {
                report.note(format!("The result was not saved: {error}"));
                break;
            }
        }
        if !report.has_failed() {
            self.report_status(&mut report).await;
        }
        report.finish()
    }

    /// A drill can pass although an earlier failure stands, or on a site that would not survive a dead machine.
    async fn report_status(&self, report: &mut Report) {
        let status = self.status().await.unwrap_or_default();
        for protection in status.protection {
            let app = &protection.app;
            if let Some(failed) = status.drills.iter().find(|it| it.app == *app && it.result == DrillResult::Failed) {
                report.untested.add(
                    Gravity::Known,
                    format!("the failure of an earlier drill of {app}, which stays a warning: {}", failed.reason),
                );
            } else if !matches!(protection.state, Protection::Protected | Protection::PlannedWork) {
                report
                    .untested
                    .add(Gravity::Known, format!("what `picored status` says of {app}: {}", protection.text));
            }
        }
    }

    /// Everything before the first change.
    async fn prepare(&self, is_confirmed: bool, report: &mut Report) -> Result<Plan, Abort> {
        let plan = look::look(self, report).await?;
        if plan.only_looks {
            return Ok(plan);
        }

        for risk in &plan.risks {
            report.note(risk);
        }
        if !plan.risks.is_empty() && !is_confirmed {
            confirm(report).await?;
        }

        // A deploy may have begun meanwhile.
        plan::check_no_turn(&self.status().await?)?;
        Ok(plan)
    }

    async fn fail_over_and_back(&self, plan: &Plan, report: &mut Report, interrupts: &mut Interrupts) {
        let turn = Turn::request(self.socket.clone());
        let mut failover = Failover::new(self, plan, &turn, report);

        let ended = tokio::select! {
            biased;
            _ = interrupts.next() => Err(Abort::Interrupted),
            abort = turn.lost() => Err(abort),
            abort = self.visitor.watch(plan) => Err(abort),
            ended = failover.run() => ended,
        };
        if let Err(abort) = ended {
            failover.report.abort(abort);
        }

        if let Err(abort) = failover.restore(interrupts).await {
            failover.report.abort(abort);
        }
    }

    async fn status(&self) -> Result<Status, Abort> {
        Ok(client::status(&self.socket).await?.status)
    }

    /// The reason of each check that fails on this server, by application. The status hides them during a turn.
    async fn check_failures(&self) -> Result<BTreeMap<String, String>, Abort> {
        let mut failures = BTreeMap::new();
        let read = |line: &str| {
            if let Ok(Happening { app: Some(app), state: Some(health), text, .. }) = serde_json::from_str(line) {
                failures.remove(&app);
                if state::Health::Down == health.as_str() {
                    failures.insert(app, text.unwrap_or_default());
                }
            }
            ControlFlow::Continue(())
        };

        client::events(&self.socket, &Wanted { kinds: vec!["checked".into()], ..Wanted::default() }, read).await?;
        Ok(failures)
    }
}

async fn confirm(report: &Report) -> Result<(), Abort> {
    if !io::stdin().is_terminal() {
        return Err(Abort::refused("the drill needs a confirmation", "Run it at a terminal, or add --yes."));
    }

    report.note("Go on? [y/N]");
    // Another thread reads, so that Ctrl-C ends the wait.
    let (sender, typed) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(io::stdin().lines().next()));
    match typed.await {
        Ok(Some(Ok(answer))) if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") => Ok(()),
        _ => Err(Abort::Interrupted),
    }
}
