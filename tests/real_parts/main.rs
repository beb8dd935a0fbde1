//! A site of real programs: five servers with picored and a web server each, in network namespaces, and Debian's
//! PowerDNS. In every round, random servers get into trouble. They crash, hang, leave, come back, are cut off in one or
//! both directions, have their clocks set, or lose the provider's API. Sometimes PowerDNS hangs or refuses changes.
//! After each round the DNS record must soon be right, and every node must be able to explain it. All the time, a visitor
//! resolves the name and fetches the page. The record may never be empty, and no address may change without a reason.
//!
//! Run it by name, as root: `cargo test --test real_parts`. `PICORED_ROUNDS` sets the number of rounds (20),
//! `PICORED_SEED` changes the faults, and `PICORED` names another binary.

mod metrics;
mod powerdns;
mod site;
mod watch;

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use picored_testkit::cluster;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use site::{SERVERS, Site, Trouble};

/// How long the record must stay right at the end of a round.
const HOLD: Duration = Duration::from_millis(1500);
/// How long PowerDNS fails at times: longer than a run may take.
const DNS_FAILS: Duration = Duration::from_secs(4);

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    if arguments.next().as_deref() == Some("web") {
        return site::web(&arguments.next().context("web NAME")?);
    }
    let rounds = number("PICORED_ROUNDS")?.unwrap_or(20);
    let seed = number("PICORED_SEED")?.unwrap_or(1);
    println!("{rounds} rounds; again with the same troubles: PICORED_SEED={seed} PICORED_ROUNDS={rounds}");
    let mut site = Site::start()?;
    let result = play(&mut site, rounds, &mut StdRng::seed_from_u64(seed));
    if result.is_err() {
        site.print_log();
    }
    result
}

fn number(variable: &str) -> anyhow::Result<Option<u64>> {
    let Ok(text) = std::env::var(variable) else { return Ok(None) };
    text.parse().map(Some).with_context(|| format!("{variable}={text} is no number"))
}

fn play(site: &mut Site, rounds: u64, rng: &mut StdRng) -> anyhow::Result<()> {
    let begun = Instant::now();
    let whole = site.wait_until_right(HOLD)?;
    println!("all {SERVERS} in the record after {:.1} s", whole.as_secs_f64());
    metrics::are_good(site)?;
    println!("promtool finds no fault in the metrics");
    let mut times = Vec::new();
    for round in 1..=rounds {
        let said = disturb(site, rng)?;
        let took = site.wait_until_right(HOLD).with_context(|| format!("round {round}: {said}"))?;
        site.wait_until_explained().with_context(|| format!("round {round}: {said}"))?;
        println!("{round:>4}  {:>5.1} s  {:<40} {said}", took.as_secs_f64(), site.shown());
        let moved = site.watch().seen().moved.clone();
        ensure!(moved.is_empty(), "round {round}, {said}: nothing had befallen the servers of {moved:?}");
        times.push(took);
    }
    site.repair_all()?;
    site.wait_until_right(HOLD).context("after all was repaired")?;
    let visits = site.watch().visits();
    let seen = site.watch().seen().clone();
    times.sort_unstable();
    let seconds = |time: Option<&Duration>| time.map_or(0.0, Duration::as_secs_f64);
    println!(
        "\n{rounds} rounds in {:.0} s; record right after a round's troubles: median {:.1} s, longest {:.1} s",
        begun.elapsed().as_secs_f64(),
        seconds(times.get(times.len() / 2)),
        seconds(times.last())
    );
    println!(
        "visitor without a memory: {} requests, {} failed, longest outage {:.2} s",
        visits.requests,
        visits.failures,
        visits.longest_outage.as_secs_f64()
    );
    ensure!(seen.empty == 0, "the record was empty {} times", seen.empty);
    ensure!(seen.strange.is_empty(), "the record had addresses of no server: {:?}", seen.strange);
    ensure!(visits.requests > rounds, "the visitor made {} requests", visits.requests);
    site.powerdns().others_are_untouched()
}

/// Brings one or two servers into trouble or out of it. At least one server has no trouble in this round.
fn disturb(site: &mut Site, rng: &mut StdRng) -> anyhow::Result<String> {
    let mut servers: Vec<usize> = (0..SERVERS).collect();
    let spared = *site.well().choose(rng).context("one is always well")?;
    servers.retain(|server| *server != spared);
    let mut touched = Vec::new();
    for _ in 0..rng.random_range(1..=2) {
        let at = rng.random_range(0..servers.len());
        touched.push(servers.swap_remove(at));
    }
    site.begin_round();
    let mut said = Vec::new();
    match rng.random_range(0..10) {
        0 => {
            site.powerdns().hang(DNS_FAILS)?;
            said.push(format!("PowerDNS hangs for {DNS_FAILS:?}"));
        }
        1 => {
            site.powerdns().refuse_changes(DNS_FAILS)?;
            said.push(format!("PowerDNS answers changes with 500 for {DNS_FAILS:?}"));
        }
        _ => {}
    }
    for server in touched {
        said.push(if site.is_well(server) {
            let is_bearable = |trouble: &Trouble| site.is_bearable(server, *trouble);
            let bearable: Vec<_> = Trouble::ALL.into_iter().filter(is_bearable).collect();
            let trouble = *bearable.choose(rng).context("there is some")?;
            site.trouble(server, trouble)?;
            format!("{} {}", cluster::name(server), trouble.as_str())
        } else {
            site.repair(server)?;
            format!("{} is back", cluster::name(server))
        });
    }
    Ok(said.join(", "))
}
