//! `picored maintenance`: takes a node's applications out of DNS for a while, and puts them back.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use picored_core::config::{Drain, Spoken};
use picored_core::protocol::node_state::AppState;
use picored_core::types::maintenance::Note;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::status::{TurnPhase, TurnStatus};
use picored_core::types::text::printable;

use super::common::arguments::{UsageError, duration};
use super::common::client::{Daemon, Location};
use super::common::countdown::Countdown;
use super::common::drain::{LONG_WAIT, TTL_CAUSE, warn_of_dry_runs};
use super::common::output;
use super::common::runtime::runtime;
use crate::admin::client::{self, ClientError};
use crate::admin::{Maintained, Maintenance};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::names;
use crate::diagnostics::explain::when::clock;

/// Take a server's applications out of DNS for maintenance, or put them back
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored maintenance on www --for 1h\n  picored maintenance off\n  \
                        picored maintenance run -- systemctl restart nginx")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    On(OnArgs),
    Off(OffArgs),
    Run(RunArgs),
}

/// Take a server's applications out of DNS
///
/// It takes effect at once, whatever the checks say, and a restart does not end it. An application that is healthy on no
/// other server stays in DNS, until its fallback takes over if it has one. With --server the order goes to another
/// server, which must be running. That server keeps the order, so you can end it from any server.
///
/// With --wait the command ends when no visitor is sent to the server any more. It waits at most 30 s until the addresses
/// are out of DNS and of all managed files, and fails if they are not. It then waits until resolvers have forgotten them.
/// That takes the record's TTL plus the provider's lag, up to an hour, or 60 s if no handler has reported a TTL.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored maintenance on www --for 1h\n  \
                        picored maintenance on --wait && systemctl restart nginx\n  \
                        picored maintenance on --wait=10m\n  \
                        picored maintenance on --server web2 --for 2h --note 'new disk'")]
struct OnArgs {
    #[command(flatten)]
    target: Target,
    /// One line of up to 200 bytes, which `picored status`, `picored why` and the status page show
    #[arg(long, value_name = "TEXT")]
    note: Option<Note>,
    /// How long it lasts, such as 30m or 1h30m [default: until `off`]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    limit: Option<Duration>,
    /// Wait until no visitor is sent there any more; TIME replaces the record's TTL and the provider's lag
    #[arg(long, value_name = "TIME", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true)]
    wait: Option<Option<Duration>>,
}

/// End a server's maintenance, or a turn that has failed or is stuck
///
/// An application returns to DNS when a new check has passed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored maintenance off\n  picored maintenance off www --server web2")]
struct OffArgs {
    #[command(flatten)]
    target: Target,
}

/// Drain this server in its turn, and run a command
///
/// Waits for this server's turn, which only one server has at a time, and only while the site can do without it. It
/// drains the server, runs COMMAND as you, and exits with 0 when the server is healthy and published again. If COMMAND
/// fails or breaks an application, the server keeps the turn until a later `run` there succeeds, or until `off`. Within a
/// turn's own command or action, it runs COMMAND at once.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored maintenance run -- systemctl restart nginx\n  \
                        picored maintenance run --reboot -- systemctl reboot")]
struct RunArgs {
    #[command(flatten)]
    daemon: Location,
    /// Keep the turn until the machine has booted again, and exit as soon as COMMAND has ended
    #[arg(long)]
    reboot: bool,
    /// Give up if COMMAND has not started within this time, such as 30m [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    timeout: Option<Duration>,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The applications that `on` and `off` act on.
#[derive(Debug, clap::Args)]
struct Target {
    #[command(flatten)]
    daemon: Daemon,
    /// The application [default: all applications of the server]
    app: Option<AppName>,
    /// The server [default: this one]
    #[arg(long, value_name = "NAME")]
    server: Option<NodeName>,
}

/// How long to wait until the addresses are out of DNS and managed files.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(250);

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    match &args.verb {
        Verb::On(on) => switch(&on.target, Some(on)),
        Verb::Off(off) => switch(&off.target, None),
        Verb::Run(args) => run_in_turn(args),
    }
}

/// Starts maintenance with the options of `on`, or ends it if there are none.
fn switch(args: &Target, on: Option<&OnArgs>) -> anyhow::Result<ExitCode> {
    let (app, server) = (&args.app, args.server.as_ref());
    let (limit, note, wait) = on.map(|on| (on.limit, on.note.clone(), on.wait)).unwrap_or_default();
    let order = Maintenance { server: server.cloned(), app: app.clone(), on: on.is_some(), limit, note };
    let before = if order.on || args.daemon.json { Vec::new() } else { in_maintenance(args)? };
    let turn_before = if order.on { None } else { open_turn(args) };
    let answer = args.daemon.send(&order).map_err(|error| with_remedy(error, args, wait == Some(None)))?;
    if let Some(wait) = wait {
        // The answer also lists what was in maintenance before.
        let is_ordered = |it: &&Maintained| app.as_ref().is_none_or(|app| app.as_str() == it.app);
        let ordered: Vec<_> = answer.iter().filter(is_ordered).collect();
        args.daemon.ask(async |socket| Ok(wait_until_gone(&socket, server, &ordered, wait).await))??;
    }
    if args.daemon.json {
        output::print_json(&answer)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut text = String::new();
    let [place, flag] =
        [" on", " --server"].map(|word| server.map(|name| format!("{word} {name}")).unwrap_or_default());
    // The order has succeeded, so a failure to confirm it is no error.
    if !before.is_empty()
        && let Ok(after) = in_maintenance(args)
    {
        for app in before.iter().filter(|app| !after.contains(app)) {
            text += &format!("{app}{place} is no longer in maintenance\n");
        }
    }
    if let Some(before) = turn_before {
        let is_on = |turn: &TurnStatus| turn.phase.is_maintenance() && turn.failure == before.failure;
        text += &match open_turn(args).filter(is_on) {
            None => format!("the turn of {} has ended\n", before.node),
            Some(TurnStatus { node, failure: Some(_), .. }) if app.is_some() => {
                format!("{node} keeps its failed turn: `picored maintenance off{flag}` ends it\n")
            }
            Some(TurnStatus { node, text, .. }) => {
                format!("{node} keeps its turn, and {}: to end that, stop its command or deploy\n", printable(&text))
            }
        };
    }
    for Maintained { app, until, note, kept } in &answer {
        let until = until.as_ref().map_or_else(
            || format!("until `picored maintenance off{flag}`"),
            |time| format!("until {}", clock(time, wall())),
        );
        let kept = if *kept { "; it is healthy on no other server, so its addresses stay in DNS" } else { "" };
        let note = note.as_ref().map(|note| format!(" ({})", printable(note))).unwrap_or_default();
        text += &format!("{app}{place} is in maintenance {until}{note}{kept}\n");
    }
    if text.is_empty() {
        text += &format!("nothing is in maintenance{place}\n");
    }
    output::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

/// Adds a remedy if the daemon knows no such application, and the word is a time for `--wait` or a server's name. Only the
/// daemon can tell, because both are valid names for an application.
fn with_remedy(error: anyhow::Error, args: &Target, has_bare_wait: bool) -> anyhow::Error {
    let (Some(word), Some(ClientError::Refused { status: 404, .. })) = (&args.app, error.downcast_ref()) else {
        return error;
    };
    if has_bare_wait && duration(word.as_str()).is_ok() {
        return UsageError(format!("{error}\nTo wait for that time, write --wait={word}")).into();
    }
    let members = args.daemon.ask(async |socket| client::members(&socket).await).unwrap_or_default();
    if args.server.is_none() && members.iter().any(|member| member.name == word.as_str()) {
        return UsageError(format!("{word} is a server, not an application: write --server {word}")).into();
    }
    error
}

/// The turn that the server named by `args` holds, if that can be found out.
fn open_turn(args: &Target) -> Option<TurnStatus> {
    let status = args.daemon.ask(async |socket| client::status(&socket).await).ok()?.status;
    let server = args.server.as_ref().map_or(status.node, NodeName::to_string);
    status
        .turns
        .into_iter()
        .find(|turn| turn.node == server && turn.phase.is_open() && turn.phase != TurnPhase::Claiming)
}

/// The applications that are in maintenance on the server that `args` names.
fn in_maintenance(args: &Target) -> anyhow::Result<Vec<String>> {
    let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
    let server = args.server.as_ref().map_or(status.node, NodeName::to_string);
    let apps = status.members.into_iter().filter(|member| member.name == server).flat_map(|member| member.apps);
    Ok(apps.filter(|app| app.state == AppState::Maintenance.as_str()).map(|app| app.name).collect())
}

fn run_in_turn(args: &RunArgs) -> anyhow::Result<ExitCode> {
    let result =
        runtime()?.block_on(super::turn::run(args.daemon.socket()?, &args.command, args.reboot, args.timeout))?;
    output::note(&(result + "\n"));
    Ok(ExitCode::SUCCESS)
}

/// Waits for resolvers to forget `server`, and shows the time that is left.
async fn count_down(wait: Duration, server: &str, mut cause: String) {
    let mut left = wait;
    loop {
        output::note(&format!("waiting {} until resolvers have forgotten {server}\n", Spoken(left)));
        if left <= LONG_WAIT {
            return Countdown::new(left, server).sleep(left).await;
        }
        output::note(&std::mem::take(&mut cause));
        Countdown::new(left, server).sleep(LONG_WAIT).await;
        left -= LONG_WAIT;
    }
}

/// Waits until the `maintained` applications of `server` are out of DNS, and then for `wait` or as long as resolvers may
/// remember the records.
async fn wait_until_gone(
    socket: &Path,
    server: Option<&NodeName>,
    maintained: &[&Maintained],
    wait: Option<Duration>,
) -> anyhow::Result<()> {
    let mut status = client::status(socket).await?.status;
    warn_of_dry_runs(&status);
    let name = server.map_or_else(|| status.node.clone(), NodeName::to_string);
    let is_kept = |app: &str| maintained.iter().any(|it| it.kept && it.app == app);
    if let Some(app) = status.may_be_published_on(&name, is_kept) {
        bail!(
            "{app} is in maintenance, but stays in DNS because it is healthy on no other server: see `picored why {app}`"
        );
    }
    let apps: Vec<_> = maintained.iter().filter(|it| !it.kept).map(|it| it.app.as_str()).collect();
    let (deadline, is_one) = (Instant::now() + MAX_RECEIPT_WAIT, |app: &str| apps.contains(&app));
    loop {
        let unconfirmed = status.unconfirmed_apps(&name).find(|app| is_one(app));
        let in_dns = status.may_be_published_on(&name, is_one).or(unconfirmed).map(|app| {
            let names = names::remaining(&status, app, &name);
            format!("{app} is in maintenance, but may still be published{names}: see `picored why {app}`")
        });
        let in_file = names::still_listed(&status, &name, |app| is_one(app) || is_kept(app));
        let in_file = in_file.map(|listed| format!("the maintenance has begun, but {listed}: see `picored status`"));
        let Some(obstacle) = in_dns.or(in_file) else { break };
        if Instant::now() >= deadline {
            bail!(obstacle);
        }
        tokio::time::sleep(LOOK_EVERY).await;
        status = client::status(socket).await?.status;
    }
    if apps.is_empty() {
        return Ok(());
    }
    let ttl = status.dns.iter().filter(|dns| is_one(&dns.app)).filter_map(|dns| dns.ttl).max();
    let cause = if wait.is_none() {
        format!("{TTL_CAUSE}. To wait less, interrupt this and repeat it with --wait=TIME\n")
    } else {
        String::new()
    };
    let wait = wait.unwrap_or_else(|| Drain::default_wait(ttl.map(Duration::from_secs)));
    let server = server.map_or("this server", NodeName::as_str);
    count_down(wait, server, cause).await;

    let members = client::status(socket).await?.status.members;
    let mut own = members.iter().filter(|member| member.name == name).flat_map(|member| &member.apps);
    if let Some(app) = own.find(|app| is_one(&app.name) && app.state != AppState::Maintenance.as_str()) {
        bail!("the maintenance of {} ended during the wait: --for must be longer than {}", app.name, Spoken(wait));
    }
    Ok(())
}
