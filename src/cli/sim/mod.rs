//! `picored sim`: hours of a cluster's life in seconds, on a virtual network with losses, crashes and splits.
//!
//! What is simulated is the core that the daemon runs, in `picored_sim`; here are its command line and what is printed.
//!
//! No handler runs, so each counts as a DNS handler, except for `builtin:notify`, `builtin:webhook` and those with
//! files or actions. The visitors use the first application's record, cache it for up to its TTL, and try one server
//! for each visit.

mod fault;
mod print;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use picored_core::config::Spoken;
use picored_sim::{Conditions, Fault, Progress, Scenario, ScenarioError, System, Template};

use self::fault::{MAX_HOURS, MIN_HOURS, parse_hours};
use super::common::output;
use crate::sys::random;

/// At most this many nodes are simulated, because each of them holds a view of all.
const MAX_NODES: u16 = 1000;
/// How often a long simulation reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Simulate hours of a cluster's life in seconds, with lost packets, crashes and splits
///
/// The command runs complete picored servers on a virtual network with a virtual clock, so ten hours take seconds. It
/// reports how often a healthy server was taken for dead, how fast crashes were noticed, and what did not recover.
///
/// All servers get the profile, applications, checks and handlers of the config that you name. Their names, addresses
/// and seeds are made up. The command reads no other file, runs no handler and sends nothing. If you repeat it with the
/// same --seed, it prints the same result.
///
/// In the flags, NODE is the number of a server, counted from 1. FROM and TO are times since the start of the first
/// server, such as 30s or 1h30m.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored sim --config picored.toml --nodes 5 --loss 10% --hours 10
  picored sim --nodes 5 --kill 1@30s --partition '2|3@60s..120s'
  picored sim --loss 10% --hours 10 --baseline foca --json")]
pub(super) struct Args {
    /// The config of all servers [default: a website with one application and one handler]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    #[arg(help = format!("How many servers to simulate, from 1 to {MAX_NODES}"))]
    nodes: u16,
    /// The share of the UDP packets that get lost
    #[arg(long, value_name = "PERCENT", default_value = "0%", value_parser = fault::parse_share)]
    loss: f64,
    /// Kill a server at the time FROM, and start it again at the time TO
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_kill)]
    kill: Vec<Fault>,
    /// Freeze a server for a while, as an overloaded machine would
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_pause)]
    pause: Vec<Fault>,
    /// Delay a server's packets by three seconds in each direction
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_slow)]
    slow: Vec<Fault>,
    /// Split the network into groups of servers with these sizes, such as 2|3
    #[arg(long, value_name = "COUNT|COUNT@FROM[..TO]", value_parser = fault::parse_partition)]
    partition: Vec<Fault>,
    #[arg(long, value_name = "HOURS", default_value = "1", value_parser = parse_hours)]
    #[arg(help = format!("How many hours to simulate, from {MIN_HOURS} to {MAX_HOURS}"))]
    hours: Duration,
    /// The seed for all random choices [default: a random number, which is printed]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// Simulate another system on the same network instead of picored, for a comparison
    #[arg(long, value_name = "SYSTEM")]
    baseline: Option<Baseline>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Baseline {
    /// The gossip library that picored builds on, alone and with its own settings
    Foca,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let template = match &args.config {
        Some(path) => Template::of(&crate::storage::config_file::read(path)?),
        None => Template::website(),
    };
    // Four bytes are short enough to be typed.
    let seed = args.seed.unwrap_or_else(|| u32::from_ne_bytes(random::bytes()).into());
    let faults = [&args.kill, &args.pause, &args.slow, &args.partition].into_iter().flatten().cloned();
    let scenario = Scenario {
        seed,
        system: args.baseline.map_or(System::Picored, |Baseline::Foca| System::Foca),
        template,
        nodes: args.nodes.into(),
        stagger: Duration::from_millis(100),
        conditions: Conditions { loss: args.loss, ..Conditions::default() },
        length: args.hours,
        faults: faults.collect(),
    };
    let mut told = Instant::now();
    let tell = |progress: Progress| {
        if told.elapsed() >= PROGRESS_INTERVAL {
            told = Instant::now();
            let Progress { elapsed, length, false_downs } = progress;
            let (elapsed, length) = (Spoken(whole_seconds(elapsed)), Spoken(length));
            // Standard error may be closed.
            let _ = writeln!(io::stderr(), "simulated {elapsed} of {length}; live nodes declared down: {false_downs}");
        }
    };
    let (report, simulation) = match scenario.run(tell) {
        Ok(done) => done,
        Err(error) => bail!("{}", complaint(&error, &scenario)),
    };
    if args.json {
        output::print_json(&print::as_json(scenario.system, args.hours, &report))?;
    } else {
        output::print(&print::as_text(scenario.system, args.hours, args.loss, &report, &simulation))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn whole_seconds(duration: Duration) -> Duration {
    Duration::from_secs(duration.as_secs())
}

fn complaint(error: &ScenarioError, scenario: &Scenario) -> String {
    let (nodes, length) = (scenario.nodes, Spoken(scenario.length));
    match error {
        ScenarioError::NoMachine(machine) => {
            format!("there is no node {}: --nodes is {nodes}, and the first is 1", machine + 1)
        }
        ScenarioError::Groups(sum) => {
            format!("--partition must put every node into a group: its groups have {sum} nodes, and --nodes is {nodes}")
        }
        ScenarioError::TooEarly(machine, starts) => {
            format!("node {} starts at {}: choose a later time for what happens to it", machine + 1, Spoken(*starts))
        }
        ScenarioError::Time(fault) => {
            let until = fault.until.map(|until| format!("..{}", Spoken(until))).unwrap_or_default();
            let from = Spoken(fault.from);
            format!(
                "@{from}{until} is not possible: its end must come after its start, and the simulation ends after {length} \
                 (--hours)"
            )
        }
    }
}
