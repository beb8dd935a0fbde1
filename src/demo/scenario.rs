//! The demo's steps, in order, each with its expected result.
//!
//! The first act is about failovers, and the second about handlers. Each step waits for its result under a generous
//! timeout. The first failed step ends the demo.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow};
use hickory_proto::rr::Name;
use picored_core::config::Source;
use picored_core::types::uptime::Query;
use picored_core::uptime::RETENTION;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::client::{Tally, Visit, visit_repeatedly};
use super::deploy::Deploy;
use super::report::{Split, Step, Visits};
use super::sandbox::{self, Stranger};
use super::testbed::{RECORD, Testbed};
use super::timeline::Timeline;
use super::{languages, replace, script};
use crate::admin::client;

/// A step normally takes seconds. On an overloaded machine, the endless loop needs minutes to reach its CPU limit.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a fault lasts after its address has left DNS. Only in this time does picored differ from a fixed record.
const VISITS_BEFORE_REPAIR: u64 = 100;

/// Runs all steps and returns what the visitor saw, or `None` if a step failed.
///
/// # Errors
/// If the output is closed, or a handler cannot be prepared.
pub(super) async fn run(testbed: &mut Testbed, timeline: &Timeline) -> anyhow::Result<Option<Visits>> {
    let mut visitor = JoinSet::new();
    let tally = watch::Sender::new(Tally::default());
    match run_steps(testbed, timeline, &mut visitor, &tally).await {
        Ok(visits) => Ok(Some(visits)),
        Err(Abort::Step) => Ok(None),
        Err(Abort::Output(error)) => Err(error).context("the output is closed"),
        Err(Abort::Setup(error)) => Err(error),
    }
}

/// Why the demo stopped early.
enum Abort {
    /// A step failed, and the timeline has reported it.
    Step,
    /// The output was closed.
    Output(std::io::Error),
    /// The preparation of a step failed.
    Setup(anyhow::Error),
}

async fn run_steps(
    testbed: &mut Testbed,
    timeline: &Timeline,
    visitor: &mut JoinSet<anyhow::Result<()>>,
    tally: &watch::Sender<Tally>,
) -> Result<Visits, Abort> {
    timeline.heading("Servers fail, and DNS follows").map_err(Abort::Output)?;
    testbed.code.start(vec![Source::Builtin("dns-powerdns".into())]);
    finish_compiling(testbed, timeline).await?;
    compile_later_handlers(testbed).map_err(Abort::Setup)?;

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

    let all = testbed.all_addresses();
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

    let name = RECORD.parse::<Name>().expect("the record's name is a name");
    let visit = Visit { dns: testbed.dns, name, port: testbed.web_port, timeout: super::client::TIMEOUT };
    let visits_begin = Instant::now();
    visitor.spawn(visit_repeatedly(visit, all.clone(), tally.clone()));

    let title = format!("{stopped_name}: website stopped, its address left DNS");
    step(timeline, "web-stopped", &title, async {
        let begin = SystemTime::now();
        testbed.stop_web(stopped).await;
        record_after(testbed, begin, stopped_name, testbed.addresses_without(stopped)).await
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
        record_after(testbed, begin, lost_name, testbed.addresses_without(lost)).await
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
        finish_compiling(testbed, timeline).await?;
        run_deploy_steps(testbed, timeline).await?;
        run_handler_steps(testbed, timeline, stopped).await?;
        timeline.print("").map_err(Abort::Output)?;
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
        let mut report = client::uptime(&testbed.socket_path(stopped), &Query { app: None, since: RETENTION }).await?;
        let uptime = Some(report.apps.pop().context("the node has recorded no uptime")?);
        Ok(Step { seconds, visits: Some(seen.into()), uptime, ..Step::default() })
    })
    .await?;
    Ok(seen.into())
}

/// Starts to compile what the later steps and the playground need.
fn compile_later_handlers(testbed: &mut Testbed) -> anyhow::Result<()> {
    let mut sources = vec![script::save(testbed, script::ORIGINAL)?];
    if !testbed.is_pair() {
        sources.extend([script::save_pager(testbed)?, Source::Builtin("on-change".into())]);
    }
    testbed.code.start(sources);
    Ok(())
}

async fn finish_compiling(testbed: &mut Testbed, timeline: &Timeline) -> Result<(), Abort> {
    let compiled = timeline.wait_for("compiling handlers", testbed.code.finish()).await;
    compiled.map_err(Abort::Output)?.map_err(Abort::Setup)
}

/// The second act. All its events are about `site`.
async fn run_handler_steps(testbed: &mut Testbed, timeline: &Timeline, site: usize) -> Result<(), Abort> {
    let stranger = Stranger::listen().map_err(Abort::Setup)?;
    let settings = stranger.settings(testbed);

    timeline.heading("Handlers are plugins that act on failures. Write them in any language").map_err(Abort::Output)?;
    let title = format!("{}: website stopped, three handlers acted", testbed.sites[site].name);
    step(timeline, "three-languages", &title, async {
        languages::install(testbed, &settings).await?;
        let step = languages::report_failure(testbed, site).await?;
        repair(testbed, site).await?;
        Ok(step)
    })
    .await?;

    timeline.heading("Take them safely from strangers: they run in a sandbox").map_err(Abort::Output)?;
    let title = "a stranger's script failed to steal the chat's token";
    step(timeline, "request-denied", title, stranger.steal_token(testbed)).await?;

    step(timeline, "loop-stopped", "it went into an endless loop, and a failover still worked", async {
        let step = sandbox::fail_over_during_loop(testbed, site).await?;
        repair(testbed, site).await?;
        Ok(step)
    })
    .await?;

    timeline.heading("Replace them while picored runs").map_err(Abort::Output)?;
    let title = "a broken version of the script was rolled back automatically";
    step(timeline, "handler-rolled-back", title, replace::with_broken_version(testbed, site)).await?;

    let title = "a good version took over on all servers, without a restart";
    step(timeline, "handler-replaced", title, replace::with_good_version(testbed, site)).await
}

/// Starts the website of `site` again, and waits until DNS and the script have followed.
async fn repair(testbed: &mut Testbed, site: usize) -> anyhow::Result<()> {
    let begin = SystemTime::now();
    testbed.start_web(site)?;
    testbed.wait_for_record(begin, &testbed.all_addresses()).await?;
    testbed.chat.next_about(script::ALERT, "app-up", testbed.sites[site].name).await?;
    Ok(())
}

/// The steps that show a rolling deploy.
async fn run_deploy_steps(testbed: &Testbed, timeline: &Timeline) -> Result<(), Abort> {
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
    let end = tally.borrow().requests + VISITS_BEFORE_REPAIR;
    let mut tally = tally.subscribe();
    let visited = timeout(STEP_TIMEOUT, tally.wait_for(|tally| tally.requests >= end));
    // The last step reports a visitor that has stopped.
    let _ = timeline.wait_for(&text, visited).await.map_err(Abort::Output)?;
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

/// Runs `work` under the timeout. Prints its progress and its result.
async fn step(
    timeline: &Timeline,
    name: &'static str,
    title: &str,
    work: impl Future<Output = anyhow::Result<Step>>,
) -> Result<(), Abort> {
    let begin = Instant::now();
    let result = timeline.wait_for(title, timeout(STEP_TIMEOUT, Box::pin(work))).await.map_err(Abort::Output)?;
    let result = result.unwrap_or_else(|_| Err(anyhow!("timed out after {} s", STEP_TIMEOUT.as_secs())));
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
