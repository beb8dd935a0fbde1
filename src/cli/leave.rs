//! `picored leave`: takes this node's applications out of DNS, waits until its visitors are gone, and stops the node.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use picored_core::config::Spoken;
use picored_core::types::status::{Protection, Status, state};

use super::common::client::Daemon;
use super::common::countdown::Countdown;
use super::common::drain::{LONG_WAIT, TTL_CAUSE, warn_of_dry_runs};
use super::common::output;
use super::common::service::has_service;
use crate::admin::client::{self, ClientError};
use crate::admin::{Leave, Leaving};
use crate::diagnostics::explain::names;
use crate::storage::config_file;

/// How often to look whether the node has stopped.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Even without a wait, the daemon stays for a few seconds, so that this command sees the result.
const MAX_OVERRUN: Duration = Duration::from_secs(5);
const LATE_WRITE: &str = "waits longer, because an older write may still reach the DNS provider: see \
    `picored help rules.how-long-a-drain-waits`";

/// Take this server out of DNS and out of the cluster, wait until its visitors are gone, and stop the daemon
///
/// Its addresses leave DNS first. The daemon then waits until resolvers have forgotten them, and stops. That takes the
/// record's TTL plus the provider's lag, up to an hour, or `drain_wait` if the config sets it. When this command has
/// ended, you can stop the website too. If picored starts again, the server joins the cluster in maintenance, and stays out of
/// DNS until `picored maintenance off`.
///
/// If only failing servers would be left, the command fails at once and changes nothing. If the other servers fail during the
/// wait, this one returns to DNS, and the command fails. It also fails if DNS or a managed file may still have the addresses
/// after the server has left. With --now, it does not fail, but warns if DNS cannot follow or if only failing servers are
/// left. If no other server runs, the addresses stay in DNS, and the command says so and succeeds.
///
/// After this, the server no longer counts for the majority. A server that you only stop, as for a reboot, keeps its vote,
/// except that one of two servers hands its vote to the other.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored leave && systemctl disable picored && systemctl stop nginx\n  picored leave --now"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// Leave without waiting for resolvers; takes a few seconds at most
    #[arg(long)]
    now: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let before = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
    let abandoned = abandoned_app(&before);
    let has_begun = matches!(before.state, state::Node::Draining | state::Node::Leaving);
    if let Some(app) = abandoned
        && !args.now
        && !has_begun
    {
        bail!(
            "{} has not left, because {app} is healthy on no other server: see `picored why {app}`. To leave anyway, run \
             `picored leave --now`",
            before.node
        );
    }

    let (answer, end) = args.daemon.ask(async |socket| {
        let answer = client::send(&socket, &Leave { now: args.now }).await?;
        if !args.daemon.json {
            print(&answer, &before);
        }
        let end = wait_until_gone(&socket, &answer).await;
        Ok((answer, end))
    })?;
    let node = &answer.node;
    let (last, unconfirmed) = match end {
        End::Gone(last, unconfirmed) => (last, unconfirmed),
        End::Running(status) if generation(&status) == generation(&before) => bail!(
            "{node} has not left, and returns to DNS, because the other servers have failed meanwhile: see `picored status`. \
             To leave anyway, run `picored leave --now`"
        ),
        End::Running(_) => bail!("{node} was restarted before it had left, and is still in the cluster. Try again"),
    };
    // With --now, the daemon can end before it has answered once more.
    let last = if args.now && last.node.is_empty() { before.clone() } else { last };
    warn_of_dry_runs(&last);
    let must_leave = |app: &str| !answer.kept.iter().any(|kept| kept == app);
    // With --now the daemon ends before the others act. So its last status shows no fault, unless one was known before.
    let is_unprotected =
        |app: &str| before.protection.iter().any(|it| it.app == app && it.state == Protection::Unprotected);
    let is_in_doubt = |app: &str| must_leave(app) && (!args.now || is_unprotected(app));
    let still =
        last.may_be_published_here(is_in_doubt).or(unconfirmed.iter().map(String::as_str).find(|it| must_leave(it)));
    let in_dns = still.map(|app| {
        let names = names::remaining(&last, app, node);
        format!("its addresses for {app} may still be in DNS{names}. Run `picored why {app}` on another server")
    });
    let in_file = names::still_listed(&last, node, must_leave).filter(|_| !args.now);
    let in_file = in_file.map(|listed| format!("{listed}. Run `picored status` on another server"));
    let abandoned = abandoned.map(|app| format!("no other server is healthy, so visitors of {app} may get errors now"));
    match abandoned.or(in_dns).or(in_file).map(|doubt| format!("{node} has left, but {doubt}")) {
        Some(doubt) if !args.now => bail!(doubt),
        doubt => output::warn(doubt.as_slice()),
    }
    if args.daemon.json {
        output::print_json(&answer)?;
    } else {
        output::print(&format!("{node} has left\n"))?;
        if is_service(&args.daemon) {
            output::print(
                "run `systemctl disable picored`, or the next boot puts it back into the cluster, in maintenance\n",
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether systemd starts this daemon, as far as the flags tell.
fn is_service(daemon: &Daemon) -> bool {
    match daemon.named_config() {
        Some(config) => has_service(config),
        None => daemon.named_socket().is_none() && has_service(Path::new(config_file::USUAL)),
    }
}

/// An application that this server publishes, and whose visitors would go to failing servers without it.
fn abandoned_app(status: &Status) -> Option<&str> {
    let own = status.members.iter().find(|it| it.name == status.node)?;
    own.apps.iter().find(|app| app.wanted && fails_elsewhere(status, &app.name)).map(|app| app.name.as_str())
}

/// Whether other running servers have the application, and it is healthy on none of them.
fn fails_elsewhere(status: &Status, app: &str) -> bool {
    let others = status.members.iter().filter(|it| it.name != status.node);
    let running = others.filter(|it| !matches!(it.state, state::Member::Down | state::Member::Left));
    let states = Vec::from_iter(running.flat_map(|it| &it.apps).filter(|it| it.name == app).map(|it| &it.state));
    !states.is_empty() && !states.contains(&&state::Health::Up)
}

/// It changes with each start of the daemon.
fn generation(status: &Status) -> Option<u64> {
    status.members.iter().find(|it| it.name == status.node).map(|it| it.generation)
}

enum End {
    /// The daemon has stopped, with this last status. The DNS updates of these applications failed all the time.
    Gone(Status, Vec<String>),
    /// A daemon runs, and is not leaving.
    Running(Status),
}

async fn wait_until_gone(socket: &Path, leaving: &Leaving) -> End {
    let (mut last, mut unconfirmed) = (Status::default(), None::<Vec<String>>);
    let (mut countdown, mut is_explained) = (None::<Countdown>, false);
    loop {
        let is_overdue = countdown.as_ref().is_some_and(|it| it.overrun() > MAX_OVERRUN);
        match client::status(socket).await {
            Ok(answer) if !matches!(answer.status.state, state::Node::Draining | state::Node::Leaving) => {
                return End::Running(answer.status);
            }
            Ok(answer) => {
                last = answer.status;
                let is_out = last.state == state::Node::Draining && last.may_be_published_here(|_| true).is_none();
                let is_out = is_out && names::still_listed(&last, &last.node, |_| true).is_none();
                match leaving.drain_wait_ms.filter(|_| is_out && !is_explained).map(Duration::from_millis) {
                    Some(_) if is_overdue => {
                        (countdown, is_explained) = (None, true);
                        output::note(&format!("{} {LATE_WRITE}\n", leaving.node));
                    }
                    Some(wait) => countdown.get_or_insert_with(|| Countdown::new(wait, &leaving.node)).show(),
                    None => countdown = None,
                }

                let failing = last.unconfirmed_apps(&last.node).map(str::to_owned);
                unconfirmed =
                    Some(failing.filter(|app| unconfirmed.as_ref().is_none_or(|it| it.contains(app))).collect());
            }
            Err(
                ClientError::Missing(_)
                | ClientError::NobodyListens(_)
                | ClientError::Ended(_)
                | ClientError::Refused { status: 503, .. },
            ) => return End::Gone(last, unconfirmed.unwrap_or_default()),
            // The daemon is alive, but busy.
            Err(_) => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn print(answer: &Leaving, status: &Status) {
    for app in &answer.kept {
        let end = if fails_elsewhere(status, app) {
            " until this server has left. Failing servers then replace them"
        } else {
            ""
        };
        // The reader may have gone; the node leaves anyway.
        let _ = output::print(&format!("{app} is healthy on no other server, so its addresses stay in DNS{end}\n"));
    }
    if let Some(wait) = answer.drain_wait_ms.filter(|_| answer.kept.is_empty()) {
        let wait = Duration::from_secs(wait.div_ceil(1000));
        let _ = output::print(&format!(
            "{} is leaving: it stops no sooner than {} after its addresses have left DNS\n",
            answer.node,
            Spoken(wait)
        ));
        if wait > LONG_WAIT {
            output::note(&format!("{TTL_CAUSE}, unless `drain_wait` is set. `picored leave --now` ends it\n"));
        }
    }
}
