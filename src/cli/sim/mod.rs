//! `picored sim`: hours of a cluster's life in seconds, on a virtual network with losses, crashes and splits.
//!
//! What is simulated is the core that the daemon runs, in `picored_sim`; here are its command line and what is printed.

mod fault;
mod print;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use picored_core::config::Spoken;
use picored_sim::{Conditions, Fault, Progress, Scenario, ScenarioError, System, Template};
use ring::rand::SecureRandom;

use self::fault::{MAX_HOURS, MIN_HOURS, parse_hours};

/// At most this many nodes are simulated, because each of them holds a view of all.
const MAX_NODES: u16 = 1000;
/// How often a long simulation reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Simulate hours of a cluster's life in seconds, with lost packets, crashes and splits
///
/// Whole picored nodes run on a virtual network and clock. All of them have the config that you name: profile,
/// applications, checks and handlers. Their names, addresses and seeds are made up. No other file is read, no handler
/// runs, and nothing is sent. The same command with the same --seed prints the same result.
///
/// Nodes are counted from 1. Times count from the start of the first node and are written as 30s or 1h30m.
///
/// With --json: an object with `false_downs` (how often a live node was declared down), `detect_p50_s` and `detect_p99_s`
/// (from a crash until another node declared it down), `undetected`, `heal_max_s` (from the end of a split until all nodes
/// see each other), `unhealed`, `judged_removals` (how often a server was removed from DNS), `excused_removals` (those
/// with a documented cause), `removal_causes` (their number for each cause), `wrong_removals` (those without a cause or a
/// majority), `empty_records`, `writes` (changes of DNS records), `dead_published_max_s` (how long a dead server stayed in
/// DNS at most), `visits_served` and `visits_served_fixed` (the share of visits that reached a working server, from 0 to 1,
/// with picored and with a fixed record), `renewals` (how often a live node had to join again), `bytes_per_node_s`,
/// `packets_offered`, `packets_dropped`, `packets_delivered`, `nodes`, `hours`, `baseline` and `seed`. A value is null
/// where there was nothing to measure.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored sim --config picored.toml --nodes 5 --loss 10% --hours 10\n  picored sim \
                        --nodes 5 --kill 1@30s --partition '2|3@60s..120s'\n  picored sim --loss 10% --hours 10 \
                        --baseline foca --json"
)]
pub(super) struct Args {
    /// The config of all nodes [default: a website with one application and one handler]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    #[arg(help = format!("How many nodes, from 1 to {MAX_NODES}"))]
    nodes: u16,
    /// Share of the UDP packets that get lost
    #[arg(long, value_name = "PERCENT", default_value = "0%", value_parser = fault::parse_share)]
    loss: f64,
    /// Kill a node; with TO, start it again then
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_kill)]
    kill: Vec<Fault>,
    /// Freeze a node, as on an overloaded machine
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_pause)]
    pause: Vec<Fault>,
    /// Delay a node's packets by three seconds each way
    #[arg(long, value_name = "NODE@FROM[..TO]", value_parser = fault::parse_slow)]
    slow: Vec<Fault>,
    /// Split the network into groups of these sizes
    #[arg(long, value_name = "COUNT|COUNT@FROM[..TO]", value_parser = fault::parse_partition)]
    partition: Vec<Fault>,
    #[arg(long, value_name = "HOURS", default_value = "1", value_parser = parse_hours)]
    #[arg(help = format!("How many hours to simulate, from {MIN_HOURS} to {MAX_HOURS}"))]
    hours: Duration,
    /// The number that decides everything random [default: chosen and printed]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// Simulate another system on the same network, to compare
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
    let seed = args.seed.map_or_else(drawn, Ok)?;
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
        super::print_json(&print::as_json(scenario.system, args.hours, &report))?;
    } else {
        super::print(&print::as_text(scenario.system, args.hours, args.loss, &report, &simulation))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A different seed each time, short enough to be typed.
fn drawn() -> anyhow::Result<u64> {
    let mut bytes = [0; 4];
    let filled = ring::rand::SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| anyhow!("the system gives no random number: choose one with --seed"))?;
    Ok(u32::from_be_bytes(bytes).into())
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
