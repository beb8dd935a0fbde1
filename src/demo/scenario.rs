//! The demo's steps, in order, each with its expected result.
//!
//! Each step waits for its result under a generous timeout, which is extended while the nodes compile handlers. The first
//! failed step ends the demo.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow};
use hickory_proto::rr::Name;
use picored_core::types::uptime::Query;
use picored_core::uptime::RETENTION;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use super::client::{Tally, Visit, visit_repeatedly};
use super::compilers::Compilers;
use super::deploy::Deploy;
use super::report::{Split, Step, Visits};
use super::sandbox::Alert;
use super::testbed::{RECORD, Testbed};
use super::timeline::Timeline;
use crate::admin::client;

/// A step normally takes seconds, but much longer on an overloaded machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the running time of a step is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How often the compilers are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the nodes may compile before the demo mentions it. A release build on an idle machine needs a second or two.
const USUAL_COMPILATION: Duration = Duration::from_secs(10);
/// How long a fault lasts after its address has left DNS. Only in this time does picored differ from a fixed record.
const VISITS_BEFORE_REPAIR: u64 = 100;

/// Runs all steps and returns what the visitor saw, or `None` if a step failed.
///
/// # Errors
/// If the output is closed.
pub(super) async fn run(testbed: &mut Testbed, timeline: &Timeline) -> anyhow::Result<Option<Visits>> {
    let mut visitor = JoinSet::new();
    let tally = watch::Sender::new(Tally::default());
    match run_steps(testbed, timeline, &mut visitor, &tally).await {
        Ok(visits) => Ok(Some(visits)),
        Err(Abort::Step) => Ok(None),
        Err(Abort::Output(error)) => Err(error).context("the output is closed"),
    }
}

/// Why the demo stopped early.
enum Abort {
    /// A step failed, and the timeline has reported it.
    Step,
    /// The output was closed.
    Output(std::io::Error),
}

async fn run_steps(
    testbed: &mut Testbed,
    timeline: &Timeline,
    visitor: &mut JoinSet<anyhow::Result<()>>,
    tally: &watch::Sender<Tally>,
) -> Result<Visits, Abort> {
    let begin = SystemTime::now();
    let (count, every, all_published) =
        if testbed.is_pair() { ("two", "both", "two-addresses") } else { ("three", "all three", "three-addresses") };
    let title = format!("{count} servers started and found each other");
    step(timeline, "nodes-joined", &title, async {
        for site in 0..testbed.sites.len() {
            testbed.start_web(site)?;
            testbed.start_node(site)?;
        }
        let joined = testbed.wait_for_joins(begin).await?;
        Ok(Step { seconds: joined.duration_since(begin).unwrap_or_default(), ..Step::default() })
    })
    .await?;

    let all: BTreeSet<IpAddr> = testbed.sites.iter().map(|site| site.address.into()).collect();
    let mut writer = String::new();
    step(
        timeline,
        all_published,
        &format!("{every} addresses are in DNS for {}", RECORD.trim_end_matches('.')),
        async {
            let (changed, run) = testbed.wait_for_record(begin, &all).await?;
            writer = run.node;
            let seconds = changed.duration_since(begin).unwrap_or_default();
            Ok(Step { seconds, addresses: Some(all.clone()), ..Step::default() })
        },
    )
    .await?;

    // Kill the node that wrote the record, so that another must take over. A different site's web server is stopped first,
    // and must be back before the kill: the removal budget allows only one of three servers within five minutes.
    let lost = testbed.sites.iter().position(|site| site.name == writer).unwrap_or_default();
    let stopped = (lost + 1) % testbed.sites.len();
    let [lost_name, stopped_name] = [lost, stopped].map(|site| testbed.sites[site].name);
    let [lost_address, stopped_address] = [lost, stopped].map(|site| IpAddr::from(testbed.sites[site].address));
    let without = |gone: IpAddr| all.iter().copied().filter(|address| *address != gone).collect();

    let name = RECORD.parse::<Name>().expect("the record's name is a name");
    let visit = Visit { dns: testbed.dns, name, port: testbed.web_port, timeout: super::client::TIMEOUT };
    let visits_begin = Instant::now();
    visitor.spawn(visit_repeatedly(visit, all.clone(), tally.clone()));

    let title = format!("{stopped_name}: website stopped, its address left DNS");
    step(timeline, "web-stopped", &title, async {
        let begin = SystemTime::now();
        if let Some(web) = testbed.sites[stopped].web.take() {
            web.kill().await;
        }
        record_after(testbed, begin, stopped_name, without(stopped_address)).await
    })
    .await?;
    delay_repair(timeline, stopped_name, tally).await?;

    let title = format!("{stopped_name}: website started, its address is back");
    step(timeline, "web-back", &title, async {
        let begin = SystemTime::now();
        testbed.start_web(stopped)?;
        record_after(testbed, begin, stopped_name, all.clone()).await
    })
    .await?;

    let title = format!("{lost_name}: server killed, its address left DNS");
    step(timeline, "node-killed", &title, async {
        let begin = SystemTime::now();
        let site = &mut testbed.sites[lost];
        for process in [site.node.take(), site.web.take()].into_iter().flatten() {
            process.kill().await;
        }
        record_after(testbed, begin, lost_name, without(lost_address)).await
    })
    .await?;
    delay_repair(timeline, lost_name, tally).await?;

    let title = format!("{lost_name}: server started, its address is back");
    step(timeline, "node-back", &title, async {
        let begin = SystemTime::now();
        testbed.start_web(lost)?;
        testbed.start_node(lost)?;
        record_after(testbed, begin, lost_name, all.clone()).await
    })
    .await?;

    if !testbed.is_pair() {
        run_handler_steps(testbed, timeline).await?;
    }

    let title = "meanwhile, a visitor fetched a page 20 times a second";
    let mut seen = Tally::default();
    step(timeline, "client", title, async {
        // All is well again, so the visitor must be served again.
        let since = *tally.borrow();
        let served = |now: &Tally| now.requests - now.failures > since.requests - since.failures && !now.is_failing();
        tally.subscribe().wait_for(served).await.context("the visitor stopped")?;
        visitor.shutdown().await;
        let seconds = visits_begin.elapsed();
        seen = tally.borrow().closed(seconds);
        // This node has run all the time.
        let report = client::uptime(&testbed.socket_path(stopped), &Query { app: None, since: RETENTION }).await?;
        let uptime = Some(report.and_then(|mut it| it.apps.pop()).context("the node has recorded no uptime")?);
        Ok(Step { seconds, visits: Some(seen.into()), uptime, ..Step::default() })
    })
    .await?;
    Ok(seen.into())
}

/// The steps that show the sandbox and a rolling deploy, on three servers.
async fn run_handler_steps(testbed: &Testbed, timeline: &Timeline) -> Result<(), Abort> {
    let mut alert = None;
    step(timeline, "handler-replaced", "a handler (a sandboxed plugin) was replaced without a restart", async {
        alert.insert(Alert::install(testbed).await?).replace().await
    })
    .await?;

    step(timeline, "request-denied", "its request to a host that it may not reach was refused", async {
        let alert = alert.context("the handler is not installed")?;
        let step = alert.request_without_grant().await?;
        alert.remove().await?;
        Ok(step)
    })
    .await?;

    let mut deploy = None;
    step(timeline, "bad-release", "a bad release stopped at one server; the others stayed in DNS", async {
        deploy.insert(Deploy::install(testbed).await?).deploy_bad_release().await
    })
    .await?;

    step(timeline, "rolled-back", "the old release repaired that server", async {
        deploy.context("the handler is not installed")?.roll_back().await
    })
    .await
}

/// Leaves a fault in place while the visitor goes on.
async fn delay_repair(timeline: &Timeline, server: &str, tally: &watch::Sender<Tally>) -> Result<(), Abort> {
    let text = format!("{server} stays down for {VISITS_BEFORE_REPAIR} more visits");
    timeline.detail(&text).map_err(Abort::Output)?;
    let (begin, end) = (Instant::now(), tally.borrow().requests + VISITS_BEFORE_REPAIR);
    // The last step reports a visitor that has stopped.
    while tally.borrow().requests < end && begin.elapsed() < STEP_TIMEOUT {
        timeline.pending(&text, begin.elapsed()).map_err(Abort::Output)?;
        sleep(PROGRESS_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the record holds `wanted`, and returns the timings of the action on `node` at `begin`.
async fn record_after(
    testbed: &Testbed,
    begin: SystemTime,
    node: &'static str,
    wanted: BTreeSet<IpAddr>,
) -> anyhow::Result<Step> {
    let (changed, run) = testbed.wait_for_record(begin, &wanted).await?;
    Ok(Step {
        node: Some(node),
        seconds: changed.duration_since(begin).unwrap_or_default(),
        split: Split::new(begin, &run, changed),
        addresses: Some(wanted),
        ..Step::default()
    })
}

/// Runs `work` under the timeout, which restarts while the nodes compile. Prints its progress and its result.
async fn step(
    timeline: &Timeline,
    name: &'static str,
    title: &str,
    work: impl Future<Output = anyhow::Result<Step>>,
) -> Result<(), Abort> {
    let begin = Instant::now();
    tokio::pin!(work);
    let [mut ticks, mut looks] = [PROGRESS_INTERVAL, POLL_INTERVAL].map(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut compilers, mut end, mut is_reported) = (Compilers::default(), begin + STEP_TIMEOUT, false);
    let result = loop {
        tokio::select! {
            result = &mut work => break result,
            _ = ticks.tick() => {
                let text = if compilers.are_busy() { "compiling a handler" } else { title };
                timeline.pending(text, begin.elapsed()).map_err(Abort::Output)?;
            }
            _ = looks.tick() => {
                if compilers.poll() {
                    end = Instant::now() + STEP_TIMEOUT;
                }
                if compilers.are_busy() && !is_reported && begin.elapsed() > USUAL_COMPILATION {
                    is_reported = true;
                    timeline.busy().map_err(Abort::Output)?;
                }
            }
            () = sleep_until(end) => {
                let why = if compilers.are_busy() {
                    "the daemons are still compiling a handler, but the compilers got no CPU time for"
                } else {
                    "timed out after"
                };
                break Err(anyhow!("{why} {} s", STEP_TIMEOUT.as_secs()));
            }
        }
    };
    let (step, outcome) = match result {
        Ok(step) => (Step { step: name, ok: true, ..step }, Ok(())),
        Err(error) => {
            let error = Some(format!("{error:#}"));
            (Step { step: name, ok: false, seconds: begin.elapsed(), error, ..Step::default() }, Err(Abort::Step))
        }
    };
    timeline.ended(title, &step).map_err(Abort::Output)?;
    outcome
}
