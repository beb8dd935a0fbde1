//! `picored maintenance`: takes this node's applications out of DNS for a while, and puts them back.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use picored_core::config::parse_duration;
use picored_core::types::name::AppName;

use super::client::Daemon;
use crate::admin::client::{self, ClientError};
use crate::admin::{Maintained, Maintenance};

/// Take this node's applications out of DNS for maintenance, or put them back
///
/// It takes effect at once, whatever the checks say, and lasts over a restart. An application that is healthy on no other
/// server stays in DNS.
///
/// With --wait the command ends when no visitor is sent here any more. It waits at most 30 s until the addresses are out
/// of DNS, and then until resolvers have forgotten them. That takes the ttl of the DNS record, 60 s by default. For
/// another ttl write it as --wait=1h.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored maintenance on www --for 1h\n  picored maintenance on --wait && systemctl restart \
                        nginx\n  picored maintenance on --wait=1h    where the record's ttl is 3600\n  picored maintenance off"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// `on` to start maintenance, `off` to end it
    #[arg(value_enum)]
    switch: Switch,
    /// The application [default: all applications of this node]
    app: Option<AppName>,
    /// How long it lasts, such as 30m or 1h30m [default: until `off`]
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    limit: Option<Duration>,
    /// Wait until no visitor is sent here any more; give the DNS record's ttl if it is not 60 s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "60s")]
    wait: Option<Duration>,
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
        args.daemon.ask(async |socket| wait_until_gone(&socket, &apps, wait).await)??;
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

/// Waits until `apps` are out of DNS here, and then as long as resolvers may remember the record.
async fn wait_until_gone(socket: &Path, apps: &[&str], wait: Duration) -> Result<anyhow::Result<()>, ClientError> {
    let deadline = Instant::now() + MAX_RECEIPT_WAIT;
    loop {
        let status = client::status(socket).await?.status;
        let Some(receipt) = status.published_here(|app| apps.contains(&app)) else { break };
        if Instant::now() >= deadline {
            let handler = receipt.handler.as_deref().unwrap_or("a handler");
            let (app, node) = (&receipt.app, &receipt.node);
            return Ok(Err(anyhow::anyhow!(
                "{app} is in maintenance, but {handler} on {node} has not removed it from DNS. `picored why {app}` says more"
            )));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    tokio::time::sleep(wait).await;
    Ok(Ok(()))
}
