//! Measures how soon a handler starts after a beat of an application changes its state. One node has an application
//! that reports failure and health in turn. It first has one handler, and then two more: one that hangs, and one that
//! computes until it is stopped.
//!
//! `cargo bench --bench report` prints both results. It fails if the daemon adds more than 5 ms in the worst of 100
//! starts with one handler. It also fails if the other handlers add more than 10 ms to that handler's start in the 99th
//! percentile. `-- --picored FILE` measures another binary.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, ensure};
use clap::Parser;
use picored::admin::{Beat, client};
use picored_core::types::name::AppName;
use picored_testkit::cluster::{Cluster, Line, local_addresses};

const LARGEST_WANTED: f64 = 5.0;
const ADDED_WANTED: f64 = 10.0;
const APP: &str = "www";
const OTHERS: [&str; 2] = ["sleep", "spin"];

#[derive(Parser)]
struct Args {
    /// The number of beats
    #[arg(long, default_value_t = 100)]
    rounds: usize,
    /// The binary to measure
    #[arg(long, default_value = env!("CARGO_BIN_EXE_picored"))]
    picored: PathBuf,
    /// Given by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    ensure!(args.rounds > 0, "--rounds 0 measures nothing");
    println!("{:<28}{:>9}{:>9}{:>9}", "beat to start, ms", "median", "p99", "largest");
    let alone = measure(&args, "one handler", &[])?;
    let beside = measure(&args, "beside sleep and spin", &OTHERS)?;
    let (largest, added) = (alone[alone.len() - 1], p99(&beside) - p99(&alone));
    println!("\nlargest with one handler {largest:.2} ms, the others add {added:.2} ms to the 99th percentile");
    if largest <= LARGEST_WANTED && added <= ADDED_WANTED {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("above {LARGEST_WANTED} ms, or {ADDED_WANTED} ms added");
    Ok(ExitCode::FAILURE)
}

fn p99(sorted: &[f64]) -> f64 {
    sorted[(sorted.len() * 99).div_ceil(100) - 1]
}

/// The time of each start in milliseconds, sorted.
fn measure(args: &Args, what: &str, others: &[&str]) -> anyhow::Result<Vec<f64>> {
    let mut cluster = Cluster::new(&args.picored, &local_addresses::<1>()?, |_| config(others))?;
    cluster.start(0)?;
    let app = AppName::new(APP)?;
    let socket = cluster.admin_socket(0);
    // Until there is a socket.
    cluster.find("that it is joined", |line| (line.text("message") == "joined").then_some(()))?;
    let beat = |fail: bool| {
        cluster
            .ask(client::send(&socket, &Beat { app: app.clone(), fail, reason: None }))
            .context("cannot send the beat")
    };
    beat(false)?;
    for handler in others.iter().chain(&["ok"]) {
        cluster.find("that its handlers run", |line| {
            (line.is_run("started") && line.text("handler") == *handler).then_some(())
        })?;
    }
    cluster.wait_until_whole()?;
    let mut all = Vec::new();
    for round in 0..args.rounds {
        cluster.skip_lines();
        let (fails, sent) = (round % 2 == 0, Instant::now());
        beat(fails)?;
        let event = if fails { "app-down" } else { "app-up" };
        let is_it =
            |line: &Line, message| line.is_run(message) && line.text("handler") == "ok" && line.text("event") == event;
        let started = cluster.find("the start of a handler", |line| is_it(line, "started").then_some(line.at))?;
        all.push(started.duration_since(sent).as_secs_f64() * 1e3);
        cluster.find("its end", |line| is_it(line, "ended").then_some(()))?;
    }
    all.sort_unstable_by(f64::total_cmp);
    let (median, largest) = (all[all.len() / 2], all[all.len() - 1]);
    println!("{what:<28}{median:>9.2}{:>9.2}{largest:>9.2}", p99(&all));
    Ok(all)
}

fn config(others: &[&str]) -> String {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm/dist/fixtures");
    let mut config = format!("[[app]]\nname = \"{APP}\"\npublish = [\"192.0.2.1\"]\ncheck = {{ ttl = \"1h\" }}\n");
    // The disturbing handlers come first.
    for handler in others.iter().chain(&["ok"]) {
        let file = fixtures.join(handler).with_extension("wasm");
        config += &format!(
            "\n[[handler]]\nname = \"{handler}\"\nsource = \"file:{}\"\non = [\"app-*\", \"reconcile\"]\n",
            file.display()
        );
    }
    config
}
