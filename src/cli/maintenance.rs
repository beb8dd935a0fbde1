//! `picored maintenance`: takes a node's applications out of DNS for a while, and puts them back.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use picored_core::config::{Drain, Spoken, parse_duration};
use picored_core::protocol::node_state::AppState;
use picored_core::types::maintenance::Note;
use picored_core::types::name::{AppName, NodeName};

use super::client::Daemon;
use crate::admin::client;
use crate::admin::{Maintained, Maintenance};
use crate::diagnostics::explain::names;
use crate::telemetry::log::printable;

/// Take a server's applications out of DNS for maintenance, or put them back
///
/// It takes effect at once, whatever the checks say, and lasts over a restart. An application that is healthy on no other
/// server stays in DNS. With --server the order goes to another server, which must be running; it can be ended from any
/// server.
///
/// With --wait the command ends when no visitor is sent there any more. It waits at most 30 s until the addresses are out
/// of DNS and of all servers' managed files, and then until resolvers have forgotten them. That takes the TTL of the DNS
/// record up to an hour, or 60 s if no handler has reported one. To wait for another time, write --wait=10m. It fails if
/// DNS or a file may still have the server.
///
/// `run` waits for this server's turn, which only one server has at a time, and only while the site can do without it. It
/// drains the server, runs COMMAND as you, and exits with 0 when the server is healthy and published again. If COMMAND or
/// the checks fail, the server keeps the turn until another `run` there succeeds, or until `off`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored maintenance on www --for 1h\n  picored maintenance on --wait && systemctl restart \
                        nginx\n  picored maintenance on --wait=10m\n  picored maintenance on --server web2 --for 2h \
                        --note 'new disk'\n  picored maintenance off\n  picored maintenance run -- systemctl restart nginx\n  \
                        picored maintenance run --reboot -- systemctl reboot"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// `on` to start maintenance, `off` to end it, `run` to run a command in a turn
    #[arg(value_enum)]
    switch: Switch,
    /// The application [default: all applications of the server]
    app: Option<AppName>,
    /// The server [default: this one]
    #[arg(long, value_name = "NAME")]
    server: Option<NodeName>,
    /// One line that `picored status` and the status page show while it lasts
    #[arg(long, value_name = "TEXT")]
    note: Option<Note>,
    /// How long it lasts, such as 30m or 1h30m [default: until `off`]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    limit: Option<Duration>,
    /// Wait until no visitor is sent there any more; TIME replaces the TTL of the DNS record
    #[arg(long, value_name = "TIME", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true)]
    wait: Option<Option<Duration>>,
    /// With `run`: the turn lasts until the machine has booted again. `run` then exits as soon as COMMAND has ended
    #[arg(long)]
    reboot: bool,
    /// With `run`: the program and its arguments
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// How long to wait until the addresses are out of DNS and managed files.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    On,
    Off,
    Run,
}

pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    let limit = parse_duration(text).filter(|limit| !limit.is_zero());
    limit.ok_or("write whole numbers with d, h, m, s or ms, the longest unit first, such as 1h30m")
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.switch == Switch::Run {
        return run_in_turn(args);
    }
    if args.reboot {
        bail!("--reboot goes with `run` only: write `picored maintenance run --reboot -- COMMAND`");
    }
    let app = match (&args.app, &args.command[..]) {
        (app, []) => app.clone(),
        (None, [app]) => Some(app.to_string_lossy().parse()?),
        _ => bail!("a command goes with `run` only: write `picored maintenance run -- COMMAND`"),
    };
    if args.switch == Switch::Off && args.limit.is_some() {
        bail!("--for goes with `on` only: leave it out");
    }
    if args.switch == Switch::Off && args.wait.is_some() {
        bail!("--wait goes with `on` only: leave it out");
    }
    if args.switch == Switch::Off && args.note.is_some() {
        bail!("--note goes with `on` only: leave it out");
    }
    let (on, server) = (args.switch == Switch::On, args.server.as_ref());
    let order =
        Maintenance { server: server.cloned(), app: app.clone(), on, limit: args.limit, note: args.note.clone() };
    let before = if on || args.daemon.json { Vec::new() } else { in_maintenance(args)? };
    let answer = args.daemon.send(&order)?;
    if let Some(wait) = args.wait {
        // The answer also lists what was in maintenance before.
        let is_ordered = |it: &&Maintained| app.as_ref().is_none_or(|app| app.as_str() == it.app);
        let ordered: Vec<_> = answer.iter().filter(is_ordered).collect();
        args.daemon.ask(async |socket| Ok(wait_until_gone(&socket, server, &ordered, wait).await))??;
    }
    if args.daemon.json {
        super::print_json(&answer)?;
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
    for Maintained { app, until, note, kept } in &answer {
        let until = until
            .as_ref()
            .map_or_else(|| format!("until `picored maintenance off{flag}`"), |time| format!("until {time}"));
        let kept = if *kept { "; it is healthy on no other server, so its addresses stay in DNS" } else { "" };
        let note = note.as_ref().map(|note| format!(" ({})", printable(note))).unwrap_or_default();
        text += &format!("{app}{place} is in maintenance {until}{note}{kept}\n");
    }
    if text.is_empty() {
        text += &format!("nothing is in maintenance{place}\n");
    }
    super::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

/// The applications that are in maintenance on the server that `args` names.
fn in_maintenance(args: &Args) -> anyhow::Result<Vec<String>> {
    let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
    let server = args.server.as_ref().map_or(status.node, NodeName::to_string);
    let apps = status.members.into_iter().filter(|member| member.name == server).flat_map(|member| member.apps);
    Ok(apps.filter(|app| app.state == AppState::Maintenance.as_str()).map(|app| app.name).collect())
}

fn run_in_turn(args: &Args) -> anyhow::Result<ExitCode> {
    if let Some(app) = &args.app {
        bail!("put `--` before the command: write `picored maintenance run -- {app} ...`");
    }
    if args.server.is_some() || args.limit.is_some() || args.note.is_some() || args.wait.is_some() || args.daemon.json {
        bail!("`run` is for this server as a whole, and takes none of --server, --for, --note, --wait and --json");
    }
    let result = super::runtime()?.block_on(super::turn::run(args.daemon.socket()?, &args.command, args.reboot))?;
    super::note(&(result + "\n"));
    Ok(ExitCode::SUCCESS)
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
    let wait = wait.unwrap_or_else(|| Drain::default_wait(ttl.map(Duration::from_secs)));
    let server = server.map_or("this server", NodeName::as_str);
    // The wait goes on if nobody reads this.
    let _ = writeln!(std::io::stderr(), "waiting {} until resolvers have forgotten {server}", Spoken(wait));
    tokio::time::sleep(wait).await;

    let members = client::status(socket).await?.status.members;
    let mut own = members.iter().filter(|member| member.name == name).flat_map(|member| &member.apps);
    if let Some(app) = own.find(|app| is_one(&app.name) && app.state != AppState::Maintenance.as_str()) {
        bail!("the maintenance of {} ended during the wait: --for must be longer than {}", app.name, Spoken(wait));
    }
    Ok(())
}
