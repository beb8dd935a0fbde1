//! Measures the same handler in every language: the template of `picored handler new`, which reads the cluster and
//! sends one request. Each is built as its author would build it, and runs in a daemon of its own.
//!
//! `cargo bench --bench languages` prints one Markdown table; `-- script go` measures only these. A language whose
//! tools are missing is listed with the build's error, and the command then fails.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Parser;
use picored::admin::client;
use picored_core::types::event::EventKind;
use picored_core::types::name::HandlerName;
use picored_testkit::cluster::{CEILING, Cluster, local_addresses};
use picored_testkit::http::{Recorder, response};
use picored_testkit::{environment, usage};

const LANGUAGES: [&str; 10] = ["script", "python-script", "js", "ts", "rust", "c", "cpp", "zig", "go", "python"];
const NAME: &str = "notify";
/// After its code is unmapped, the daemon has this long to return the rest.
const SETTLE: Duration = Duration::from_secs(1);

#[derive(Parser)]
struct Args {
    /// The languages to measure
    #[arg(default_values = LANGUAGES)]
    languages: Vec<String>,
    /// The number of runs of each handler
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// The binary to measure
    #[arg(long, default_value = env!("CARGO_BIN_EXE_picored"))]
    picored: PathBuf,
    /// Given by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    let picored = args.picored.canonicalize().with_context(|| args.picored.display().to_string())?;
    let receiver = Recorder::start(|_| response(204, "", "")).address();
    let mut missing = Vec::new();
    println!("| `--lang` | size, KB | compile, s | run, ms | peak resident, MiB | idle anonymous, KiB |");
    println!("|---|--:|--:|--:|--:|--:|");
    for language in &args.languages {
        let folder = tempfile::tempdir()?;
        match build(&picored, language, folder.path()) {
            Ok(handler) => {
                let figures = measure(&picored, &handler, receiver, args.runs).with_context(|| language.clone())?;
                println!("| `{language}` | {figures} |");
            }
            Err(error) => missing.push(format!("{language} was not measured: {error:#}")),
        }
    }
    for line in &missing {
        eprintln!("{line}");
    }
    Ok(if missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Creates and builds the project by the commands that `picored handler new` prints. Returns the handler's file.
fn build(picored: &Path, language: &str, folder: &Path) -> anyhow::Result<PathBuf> {
    let project = folder.join(NAME);
    let next = output(Command::new(picored).args(["handler", "new", "--lang", language]).arg(&project))?;
    let steps: Vec<_> = next.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    for setup in steps.iter().filter(|step| !step.starts_with("cd ") && !step.starts_with("picored ")) {
        // The build may find another way, such as Debian's Rust compiler, or else names what is missing.
        if let Err(error) = output(Command::new("sh").args(["-c", setup]).current_dir(&project)) {
            eprintln!("{language}: `{setup}` failed: {error:#}");
        }
    }
    output(Command::new(picored).args(["handler", "build"]).arg(&project))?;
    let tested = steps.iter().find_map(|step| step.strip_prefix("picored handler test ")?.split(' ').next());
    Ok(project.join(tested.context("`picored handler new` names no file to test")?))
}

/// The standard output of a command. Its failure is the last line of its standard error.
fn output(command: &mut Command) -> anyhow::Result<String> {
    environment::restore(command);
    let output = command.stdin(Stdio::null()).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", stderr.trim_end().lines().last().unwrap_or("it failed"));
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs the handler in a new daemon with an empty cache. Returns the cells of its row.
fn measure(picored: &Path, handler: &Path, receiver: SocketAddr, runs: u16) -> anyhow::Result<String> {
    let config = format!(
        r#"
[[app]]
name = "www"
publish = ["192.0.2.1"]
check = {{ tcp = "{receiver}" }}
rise = 1

[[handler]]
name = "{NAME}"
source = "file:{}"
apps = ["www"]
config = {{ url = "http://{receiver}/" }}

[[handler.http]]
allow = "http://{receiver}"
methods = ["POST"]
allow_private = ["127.0.0.1/32"]
"#,
        handler.display()
    );
    let mut cluster = Cluster::new(picored, &local_addresses::<1>()?, |_| config.clone())?;
    cluster.start(0)?;
    let compile_seconds = cluster.find("the compilation", |line| {
        (line.text("message") == "handler compiled").then(|| line.fields["seconds"].as_f64())
    })?;
    let compile_seconds = compile_seconds.context("the log has no compile time")?;
    cluster.find("a successful run", |line| (line.is_run("ended") && line.text("outcome") == "done").then_some(()))?;

    let (socket, name) = (cluster.admin_socket(0), HandlerName::new(NAME)?);
    let mut run_ms = Vec::new();
    for _ in 0..runs {
        let run = cluster.ask(client::run(&socket, &name, EventKind::Reconcile, None, false))?;
        ensure!(run.ended_as.as_deref() == Some("done"), "a run failed: {}", run.text);
        run_ms.push(run.run_ms);
        cluster.skip_lines();
    }
    run_ms.sort_by(f64::total_cmp);

    let pid = cluster.process(0)?.id();
    let deadline = Instant::now() + CEILING;
    while usage::mappings(pid)?.keys().any(|file| file.ends_with(".code")) {
        ensure!(Instant::now() < deadline, "the code is still mapped after {CEILING:?}");
        std::thread::sleep(SETTLE / 10);
    }
    std::thread::sleep(SETTLE);
    Ok(format!(
        "{} | {compile_seconds:.1} | {:.1} | {:.1} | {}",
        handler.metadata()?.len().div_ceil(1000),
        run_ms[run_ms.len() / 2],
        usage::peak(pid)? as f64 / 1024.0,
        usage::sum(&usage::mappings(pid)?).anonymous,
    ))
}
