//! `picored demo`: a website of three servers on this machine that survives a failed web server, a dead node and a bad
//! release, and then shows what handlers offer. With `--servers 2` it shows the first two failures on two servers.
//!
//! [`testbed`] sets it up, `scenario` runs the steps, `timeline` prints them. Everything is on loopback addresses and in
//! a temporary directory; nothing needs root, and nothing is left behind. `picored demo dns` and `picored demo web` run
//! the DNS server and a web server alone, for experiments.

pub mod api;
pub mod client;
mod code_cache;
mod config;
mod deploy;
pub mod dns;
mod languages;
pub mod logs;
mod playground;
mod ports;
pub mod process;
mod receiver;
mod replace;
pub mod report;
mod sandbox;
mod scenario;
pub mod scratch;
mod script;
pub mod testbed;
mod timeline;
pub mod web;
pub mod zone;

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, ensure};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};

use testbed::Testbed;
use timeline::{Format, Timeline};
use zone::Zone;

/// Watch a cluster of three servers fail and recover, on this machine only
///
/// The demo starts three picored daemons, three web servers and a DNS server. It stops a web server, kills a whole
/// server and deploys a broken release, and shows how their addresses leave DNS and return. It then runs handlers in
/// three languages, contains a hostile script, and replaces a script while events arrive.
///
/// Meanwhile, a visitor keeps fetching pages. At the end you see the share of visits that were served with picored, and
/// the share that a fixed DNS record would have served.
///
/// If a step fails, the demo prints the error and the last lines of each process, and exits with 1. It leaves nothing
/// behind.
///
/// `picored help api` describes the output of --json.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored demo
  picored demo --servers 2
  picored demo --keep")]
#[command(args_conflicts_with_subcommands = true)]
pub struct DemoArgs {
    /// Print only JSON: one object for each step, each on its own line
    #[arg(long)]
    json: bool,
    /// Keep everything running after the last step, with a script to edit and commands to try. Press Ctrl-C to end it
    #[arg(long)]
    keep: bool,
    /// Show more evidence for each step, and where its time went
    #[arg(long, short)]
    verbose: bool,
    /// How many servers to start: 3 or 2. Two servers use the DNS server's API as their witness, and show only the
    /// failovers
    #[arg(long, value_name = "NUMBER", default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=3))]
    servers: u8,
    #[command(subcommand)]
    part: Option<Part>,
}

/// A part of the demo that can run alone.
#[derive(Clone, Debug, clap::Subcommand)]
enum Part {
    /// Run only the demo's DNS server, with an API like that of PowerDNS, until Ctrl-C
    Dns(DnsArgs),
    /// Run only a tiny web server that answers with its name, until Ctrl-C
    Web(WebArgs),
}

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored demo dns --api-key secret")]
struct DnsArgs {
    /// The address and port for DNS queries, over UDP and TCP. It must be a loopback address
    #[arg(long, default_value = "127.0.0.1:5300")]
    listen: SocketAddr,
    /// The address and port of the API. It must be a loopback address
    #[arg(long, default_value = "127.0.0.1:8081")]
    api: SocketAddr,
    /// The key that requests to the API must send as X-API-Key
    #[arg(long)]
    api_key: String,
    /// The name of the zone, with a dot at the end
    #[arg(long, default_value = "example.org.")]
    zone: String,
}

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored demo web --listen 127.0.0.1:8101 --name web1")]
struct WebArgs {
    /// The address and port to listen on. It must be a loopback address
    #[arg(long)]
    listen: SocketAddr,
    /// The name that its pages show
    #[arg(long)]
    name: String,
    /// The file to which the demo deploys releases
    #[arg(long, hide = true)]
    release_file: Option<PathBuf>,
}

/// Runs the demo, or the part of it that was asked for. `program` is the word that starts picored in the user's shell.
///
/// The exit code is a success only if every step passed; after a signal it is 128 plus the signal's number. Call this
/// on the main thread, because child processes die with the thread that started them.
///
/// # Errors
/// If setup fails. Later errors are reported as a failed step.
pub async fn run(args: DemoArgs, program: &str) -> anyhow::Result<ExitCode> {
    // Signals are caught from here on, so that cleanup always runs.
    let mut interrupts = Interrupts::new()?;
    match args.part {
        None => run_demo(&args, program, &mut interrupts).await,
        Some(Part::Dns(args)) => dns_alone(args, &mut interrupts).await,
        Some(Part::Web(args)) => web_alone(args, &mut interrupts).await,
    }
}

async fn run_demo(args: &DemoArgs, program: &str, interrupts: &mut Interrupts) -> anyhow::Result<ExitCode> {
    let timeline = Timeline::new(match (args.json, args.verbose) {
        (true, _) => Format::Json,
        (false, true) => Format::Verbose,
        (false, false) => Format::Short,
    });
    let mut testbed = tokio::select! {
        testbed = Testbed::set_up(args.servers) => testbed?,
        code = interrupts.next() => return Ok(code),
    };
    let result = tokio::select! {
        // Ctrl-C also ends the compiler, which is no error.
        biased;
        code = interrupts.next() => {
            timeline.interrupted();
            testbed.tear_down().await;
            return Ok(code);
        }
        result = run_scenario(&mut testbed, &timeline) => result,
    };
    let result = match result {
        Ok(true) if args.keep => {
            let kept = tokio::select! {
                kept = playground::run(&mut testbed, &timeline, program) => kept,
                _ = interrupts.next() => Ok(()),
            };
            kept.map(|()| true)
        }
        Ok(true) => {
            let text = "Next, edit a script and break the servers yourself:";
            let command = format!("{program} demo{} --keep", if testbed.is_pair() { " --servers 2" } else { "" });
            timeline.propose(text, &command).map(|()| true).context("the output is closed")
        }
        result => result,
    };
    testbed.tear_down().await;
    Ok(if result? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the steps and returns whether all passed. If one failed, prints the last output of each process.
async fn run_scenario(testbed: &mut Testbed, timeline: &Timeline) -> anyhow::Result<bool> {
    let (count, witness) = match testbed.is_pair() {
        true => ("Two", "One may remove the other while it reaches their witness, the DNS server's API.\n"),
        false => ("Three", ""),
    };
    timeline.print(&format!(
        "{count} servers on this machine share one DNS name. Each runs a site and picored.\n\
         {witness}Watch them fail and recover: http://{}/",
        testbed.page()
    ))?;
    timeline.detail(&format!("websites on port {}, DNS on {}", testbed.web_port, testbed.dns))?;
    if let Some(visits) = scenario::run(testbed, timeline).await? {
        timeline.compare(&visits)?;
        return Ok(true);
    }
    let mut out = io::stderr().lock();
    for (process, lines) in testbed.logs().borrow().tails() {
        writeln!(out, "\nThe last lines of {process}:")?;
        for line in lines {
            writeln!(out, "  {line}")?;
        }
    }
    Ok(false)
}

async fn dns_alone(args: DnsArgs, interrupts: &mut Interrupts) -> anyhow::Result<ExitCode> {
    let DnsArgs { listen, api, api_key, zone } = args;
    loopback_only("--listen", listen)?;
    loopback_only("--api", api)?;
    let zone = Arc::new(Zone::new(&zone, listen.ip()).context("--zone")?);
    let server = dns::Server::bind(listen).await.with_context(|| format!("--listen {listen}"))?;
    let listener = TcpListener::bind(api).await.with_context(|| format!("--api {api}"))?;
    let (dns, api, origin) = (server.address(), listener.local_addr()?, zone.origin());
    print_line(&format!("DNS for {origin} on {dns}, its API on http://{api}"))?;
    let mut contents = zone.subscribe();
    let print_changes = async {
        while contents.changed().await.is_ok() {
            print_line(&contents.borrow_and_update().to_string())?;
        }
        Ok(())
    };
    tokio::select! {
        result = server.serve(Arc::clone(&zone)) => result.context("the DNS server ended").map(|()| ExitCode::FAILURE),
        result = api::serve(listener, Arc::clone(&zone), &api_key) => {
            result.context("the API ended").map(|()| ExitCode::FAILURE)
        }
        result = print_changes => result.map(|()| ExitCode::FAILURE),
        _ = interrupts.next() => Ok(ExitCode::SUCCESS),
    }
}

async fn web_alone(args: WebArgs, interrupts: &mut Interrupts) -> anyhow::Result<ExitCode> {
    let WebArgs { listen, name, release_file } = args;
    loopback_only("--listen", listen)?;
    let listener = TcpListener::bind(listen).await.with_context(|| format!("--listen {listen}"))?;
    print_line(&format!("{name} on http://{}", listener.local_addr()?))?;
    tokio::select! {
        result = web::serve(listener, &name, release_file) => result.context("the web server ended").map(|()| ExitCode::FAILURE),
        _ = interrupts.next() => Ok(ExitCode::SUCCESS),
    }
}

/// The demo's servers are not hardened for use on a network.
fn loopback_only(option: &str, address: SocketAddr) -> anyhow::Result<()> {
    ensure!(address.ip().is_loopback(), "{option} {address}: use a loopback address, such as 127.0.0.1");
    Ok(())
}

fn print_line(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush()).context("the output is closed")
}

/// Catches SIGINT, SIGTERM and SIGHUP.
struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Interrupts {
    fn new() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("cannot install a signal handler");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal and returns its conventional exit code.
    async fn next(&mut self) -> ExitCode {
        let number = tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = self.hangup.recv() => SignalKind::hangup(),
        }
        .as_raw_value();
        ExitCode::from(u8::try_from(128 + number).unwrap_or(u8::MAX))
    }
}
