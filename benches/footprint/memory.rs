//! Measures a node's memory while its handlers run, and idle. There are three nodes, five handlers, and an application that
//! goes down and up on two nodes. One node leads, and runs all handlers. After a hundred deliveries, or the given number,
//! the next twenty are the samples.
//!
//! The same deliveries to a single handler in each language show the cost of the language.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use picored_testkit::cluster::{CEILING, Cluster, local_addresses};
use picored_testkit::http::{self, Recorder, response};
use picored_testkit::process::Process;
use picored_testkit::usage::{Mappings, Memory, mapping_count, mappings, peak, private_dirty, sum};

const NODES: usize = 3;
const HANDLERS: [&str; 5] = ["dns", "echo", "fetch", "ok", "state"];
/// `dns-powerdns` in each language, with its path in `examples/` if it is not built in.
const LANGUAGES: [(&str, Option<&str>); 4] = [
    ("rust", None),
    ("c", Some("dns-powerdns-c/dist/dns-powerdns-c.wasm")),
    ("javascript", Some("dns-powerdns-js/dist/dns-powerdns-js.wasm")),
    ("python", Some("dns-powerdns-python/target/dns-powerdns-python.wasm")),
];
const SAMPLES: usize = 20;
/// The target for the private dirty memory of an idle node, in KiB.
const MAX_IDLE: u64 = 3 << 10;
/// The kernel keeps no peak of private dirty memory, so it is sampled with this pause.
const PEAK_PAUSE: Duration = Duration::from_millis(1);
/// Smaller parts are not listed, in KiB.
const LISTED: u64 = 64;
/// A pause in which an idle node only gossips.
const SETTLE: Duration = Duration::from_secs(1);
/// The value if the application is down on no node.
const NONE_DOWN: usize = usize::MAX;

/// The results of the node that runs the handlers.
struct Found {
    /// The memory right after each of the last runs.
    samples: Vec<Mappings>,
    /// The time of each run in milliseconds, sorted.
    run_ms: Vec<f64>,
    /// The largest resident size since the start, in KiB.
    peak: u64,
    /// The memory once no handler's code is mapped.
    idle: Memory,
    mapping_count: usize,
}

/// Measures five handlers and prints. Returns whether the results are within the limits.
pub(crate) fn measure(picored: &Path, deliveries: usize) -> anyhow::Result<bool> {
    let mut samplers = Vec::new();
    let found = deliver(picored, &HANDLERS, deliveries, |pids| {
        samplers.extend(pids.iter().map(|&pid| std::thread::spawn(move || sample_peak(pid))));
    })?;
    let peak_dirty = samplers.into_iter().filter_map(|sampler| sampler.join().ok()).max().context("no peak")?;
    let largest = found.samples.iter().max_by_key(|sample| sum(sample).dirty).context("there are samples")?;
    println!("KiB of a node of {NODES} with {} handlers, after {deliveries} deliveries:\n", HANDLERS.len());
    println!("{:<44}{:>13}{:>10}", "", "private dirty", "resident");
    row("the peak since the start", peak_dirty, found.peak);
    row(&format!("right after a run, the largest of {SAMPLES}"), sum(largest).dirty, sum(largest).resident);
    row(&format!("idle, with {} mappings", found.mapping_count), found.idle.dirty, found.idle.resident);
    println!("{:<44}{MAX_IDLE:>13}", "  wanted at most");
    println!("\nThe largest sample by mapping:\n");
    let mut parts: Vec<_> = largest.iter().filter(|(_, memory)| memory.resident >= LISTED).collect();
    parts.sort_by_key(|(_, memory)| std::cmp::Reverse(memory.resident));
    for (what, memory) in parts {
        row(&format!("{what:.42}"), memory.dirty, memory.resident);
    }
    println!();
    Ok(found.idle.dirty <= MAX_IDLE)
}

/// The largest private dirty memory of a process until it ends, in KiB.
fn sample_peak(pid: u32) -> u64 {
    std::iter::from_fn(|| private_dirty(pid)).inspect(|_| std::thread::sleep(PEAK_PAUSE)).max().unwrap_or_default()
}

/// Measures one handler in each language. Returns whether the idle node is within the limits afterwards.
pub(crate) fn measure_languages(picored: &Path, deliveries: usize) -> anyhow::Result<bool> {
    println!(
        "{:<16}{:>12}{:>12}{:>12}{:>18}{:>17}",
        "one handler", "run p50, ms", "run p99, ms", "peak, KiB", "dirty, idle", "resident, idle"
    );
    let mut is_good = true;
    for (handler, file) in LANGUAGES {
        if let Some(file) = file.map(example).filter(|file| !file.exists()) {
            println!("{handler:<16}not measured: there is no {}, which the script beside it builds", file.display());
            continue;
        }
        let Found { run_ms, peak, idle, .. } = deliver(picored, &[handler], deliveries, |_| {})?;
        let (p50, p99) = (run_ms[run_ms.len() / 2], run_ms[run_ms.len() * 99 / 100]);
        println!("{handler:<16}{p50:>12.2}{p99:>12.2}{peak:>12}{:>18}{:>17}", idle.dirty, idle.resident);
        is_good &= idle.dirty <= MAX_IDLE;
    }
    println!("{:<52}{MAX_IDLE:>18}\n", "  wanted at most");
    Ok(is_good)
}

fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(file)
}

fn row(what: &str, dirty: u64, resident: u64) {
    println!("{what:<44}{dirty:>13}{resident:>10}");
}

/// Lets a node run `handlers` `deliveries` times, and then [`SAMPLES`] times more. `on_start` gets the nodes' process ids.
fn deliver(
    picored: &Path,
    handlers: &[&str],
    deliveries: usize,
    on_start: impl FnOnce(&[u32]),
) -> anyhow::Result<Found> {
    // At an access, the kernel also maps neighbouring pages that are in its cache. After a while, few pages of a
    // program may be cached. Here all of them are, which gives the highest possible figure.
    std::fs::read(picored).with_context(|| picored.display().to_string())?;
    // Pages of a program that has just been written would count as dirty.
    std::fs::File::open(picored)?.sync_all()?;
    let dns = Dns::start(picored)?;
    let apps = Apps::start();
    let more = |node| config(node, handlers, &apps, &dns);
    let mut cluster = Cluster::new(picored, &local_addresses::<NODES>()?, more)?;
    for node in 0..NODES {
        let mut command = Command::new(picored);
        command.env("API_KEY", API_KEY);
        cluster.start_by(node, command)?;
    }
    let pids = (0..NODES).map(|node| Ok(cluster.process(node)?.id())).collect::<anyhow::Result<Vec<_>>>()?;
    on_start(&pids);
    cluster.wait_until_whole()?;
    let mut pid = pids[0];
    let (mut run_ms, mut samples) = (Vec::new(), Vec::new());
    while samples.len() < SAMPLES {
        // Down on the second node, up, down on the third, up.
        for down in [1, NONE_DOWN, 2, NONE_DOWN] {
            cluster.skip_lines();
            apps.down.store(down, Ordering::Relaxed);
            let kind = if down == NONE_DOWN { "app-up" } else { "app-down" };
            let mut left = handlers.len();
            cluster.find("the ends of the handlers' runs", |line| {
                if !line.is_run("ended") || line.text("event") != kind {
                    return None;
                }
                pid = pids[line.node];
                run_ms.push(line.fields["run_ms"].as_f64().unwrap_or(f64::NAN));
                left -= 1;
                if run_ms.len() > deliveries {
                    samples.push(mappings(pid));
                }
                match line.text("outcome") {
                    "done" if left > 0 => None,
                    "done" => Some(Ok(())),
                    outcome => Some(Err(anyhow!("a run ended as {outcome}: {}", line.text("text")))),
                }
            })??;
        }
    }
    let samples = samples.into_iter().take(SAMPLES).collect::<Result<_, _>>()?;
    run_ms.sort_by(f64::total_cmp);
    let idle = sum(&once_unmapped(pid)?);
    Ok(Found { samples, run_ms, peak: peak(pid)?, idle, mapping_count: mapping_count(pid)? })
}

/// The application and the handlers of a node.
fn config(node: usize, handlers: &[&str], apps: &Apps, dns: &Dns) -> String {
    let (site, api) = (apps.address, &dns.api);
    let mut config = format!(
        "[secrets]\napi = {{ env = \"API_KEY\" }}\n\n[[app]]\nname = \"www\"\npublish = [\"192.0.2.{}\"]\ncheck = {{ http = \"http://{site}/{node}\" }}\n\
         interval = \"100ms\"\nrise = 1\nfall = 1\n",
        node + 1
    );
    for handler in handlers {
        let fixture = format!("file:{}/handlers-wasm/dist/fixtures/{handler}.wasm", env!("CARGO_MANIFEST_DIR"));
        let language = LANGUAGES.iter().find(|(language, _)| language == handler);
        let (source, more) = match *handler {
            _ if *handler == "dns" || language.is_some() => (
                match language.and_then(|(_, file)| *file) {
                    Some(file) => format!("file:{}", example(file).display()),
                    None => "builtin:dns-powerdns".into(),
                },
                format!(
                    "api = \"http://{api}\"\nzone = \"{ZONE}\"\nrecord = \"www.{ZONE}\"\n{}\
                     auth = {{ header = \"X-API-Key\", secret = \"api\" }}\n",
                    grant(api, "\"GET\", \"PATCH\"")
                ),
            ),
            "fetch" => (fixture, format!("url = \"http://{site}/\"\n{}", grant(&site.to_string(), "\"GET\""))),
            _ => (fixture, String::new()),
        };
        config += &format!(
            "\n[[handler]]\nname = \"{handler}\"\nsource = \"{source}\"\non = [\"app-*\"]\n\n[handler.config]\n{more}"
        );
    }
    config
}

fn grant(address: &str, methods: &str) -> String {
    format!(
        "\n[[handler.http]]\nallow = \"http://{address}\"\nmethods = [{methods}]\nallow_private = [\"127.0.0.1/32\"]\n"
    )
}

/// The mappings as soon as no handler's code is mapped.
fn once_unmapped(pid: u32) -> anyhow::Result<Mappings> {
    let deadline = Instant::now() + CEILING;
    loop {
        if !mappings(pid)?.keys().any(|what| what.ends_with(".code")) {
            // During the last reading, the process may still have been about to give back more.
            std::thread::sleep(SETTLE);
            return mappings(pid);
        }
        ensure!(Instant::now() < deadline, "the handlers' code is still mapped after {CEILING:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The application of all nodes. Node N is checked at `/N`.
struct Apps {
    address: SocketAddr,
    /// The node on which it is down.
    down: Arc<AtomicUsize>,
}

impl Apps {
    /// Answers until the process ends.
    fn start() -> Self {
        let down = Arc::new(AtomicUsize::new(NONE_DOWN));
        let seen = down.clone();
        let server = Recorder::start(move |request| {
            let is_down = http::path(request).trim_start_matches('/').parse() == Ok(seen.load(Ordering::Relaxed));
            response(if is_down { 503 } else { 200 }, "", "")
        });
        Self { address: server.address(), down }
    }
}

const ZONE: &str = "demo.example.";
const API_KEY: &str = "key-of-the-bench";

/// The demo's DNS server, used for its API.
struct Dns {
    _process: Process,
    api: String,
}

impl Dns {
    fn start(picored: &Path) -> anyhow::Result<Self> {
        let local = "127.0.0.1:0";
        let mut command = Command::new(picored);
        command.args(["demo", "dns", "--listen", local, "--api", local, "--api-key", API_KEY, "--zone", ZONE]);
        let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("{command:?}"))?;
        let mut lines = BufReader::new(child.stdout.take().context("the child has no pipe")?).lines();
        let mut dns = Self { _process: Process::new(child), api: String::new() };
        let said = lines.next().context("the DNS server ended")??;
        said.rsplit_once("http://")
            .context("the DNS server did not print its API's address")?
            .1
            .clone_into(&mut dns.api);
        // The server keeps printing the zone's contents, and would end if its output were closed.
        std::thread::spawn(move || lines.for_each(drop));
        Ok(dns)
    }
}
