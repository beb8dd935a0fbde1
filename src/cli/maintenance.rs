//! `picored maintenance`: takes this node's applications out of DNS for a while, and puts them back.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use picored_core::config::{Drain, Spoken, parse_duration};
use picored_core::types::name::AppName;

use super::client::Daemon;
use crate::admin::client::{self, ClientError};
use crate::admin::{Maintained, Maintenance};

/// Take this server's applications out of DNS for maintenance, or put them back
///
/// It takes effect at once, whatever the checks say, and lasts over a restart. An application that is healthy on no other
/// server stays in DNS.
///
/// With --wait the command ends when no visitor is sent here any more. It waits at most 30 s until the addresses are out
/// of DNS, and then until resolvers have forgotten them. That takes the TTL of the DNS record, or 60 s if no
/// handler has reported one. To wait for another time, write --wait=10m.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored maintenance on www --for 1h\n  picored maintenance on --wait && systemctl restart \
                        nginx\n  picored maintenance on --wait=10m\n  picored maintenance off"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// `on` to start maintenance, `off` to end it
    #[arg(value_enum)]
    switch: Switch,
    /// The application [default: all applications of this server]
    app: Option<AppName>,
    /// How long it lasts, such as 30m or 1h30m [default: until `off`]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    limit: Option<Duration>,
    /// Wait until no visitor is sent here any more; TIME replaces the TTL of the DNS record
    #[arg(long, value_name = "TIME", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true)]
    wait: Option<Option<Duration>>,
}

/// How long to wait until the addresses are out of DNS.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    let limit = parse_duration(text).filter(|limit| !limit.is_zero());
    limit.ok_or("write whole numbers with d, h, m, s or ms, the longest unit first, such as 1h30m")
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.switch == Switch::Off && args.limit.is_some() {
        anyhow::bail!("--for goes with `on` only: leave it out");
    }
    if args.switch == Switch::Off && args.wait.is_some() {
        anyhow::bail!("--wait goes with `on` only: leave it out");
    }
    let on = args.switch == Switch::On;
    let answer = args.daemon.send(&Maintenance { app: args.app.clone(), on, limit: args.limit })?;
    if let Some(wait) = args.wait {
        let apps: Vec<_> = answer.iter().filter(|it| !it.kept).map(|it| it.app.as_str()).collect();
        if !apps.is_empty() {
            args.daemon.ask(async |socket| wait_until_gone(&socket, &apps, wait).await)??;
        }
    }
    if args.daemon.json {
        super::print_json(&answer)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut text = String::new();
    for Maintained { app, until, kept } in &answer {
        let until =
            until.as_ref().map_or_else(|| "until `picored maintenance off`".to_owned(), |time| format!("until {time}"));
        let kept = if *kept { "; it is healthy on no other server, so its addresses stay in DNS" } else { "" };
        text += &format!("{app} is in maintenance {until}{kept}\n");
    }
    if answer.is_empty() {
        text += "nothing is in maintenance\n";
    }
    super::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

/// Waits until `apps` are out of DNS here, and then for `wait` or as long as resolvers may remember the records.
async fn wait_until_gone(
    socket: &Path,
    apps: &[&str],
    wait: Option<Duration>,
) -> Result<anyhow::Result<()>, ClientError> {
    let deadline = Instant::now() + MAX_RECEIPT_WAIT;
    let ttl = loop {
        let status = client::status(socket).await?.status;
        let Some(app) = status.may_be_published_here(|app| apps.contains(&app)) else {
            break status.dns.iter().filter(|dns| apps.contains(&dns.app.as_str())).filter_map(|dns| dns.ttl).max();
        };
        if Instant::now() >= deadline {
            let error = anyhow::anyhow!("{app} is in maintenance, but may still be published: see `picored why {app}`");
            return Ok(Err(error));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    };
    let wait = wait.or(ttl.map(Duration::from_secs)).unwrap_or(Drain::DEFAULT_TTL);
    // The wait goes on if nobody reads this.
    let _ = writeln!(std::io::stderr(), "waiting {} until resolvers have forgotten this server", Spoken(wait));
    tokio::time::sleep(wait).await;
    Ok(Ok(()))
}
