//! `picored chosen` with real daemons. `PICORED_ROUNDS` sets the number of failovers.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use picored_core::node::MIN_JOB_GAP;
use picored_testkit::node::Node;
use picored_testkit::site::{Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::task::JoinSet;

const QUICK: &str = "interval = \"200ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";
/// How often each server's job is due.
const SCHEDULE: Duration = Duration::from_millis(250);

/// A run of `picored chosen` that exited with 0.
#[derive(Debug)]
struct Yes {
    server: usize,
    started: Instant,
    ended: Instant,
}

/// Runs `picored chosen` on a schedule, as cron would, whether or not the daemon runs.
fn schedule(node: &Node<'_>, server: usize, answers: watch::Sender<Vec<Yes>>) -> impl Future<Output = ()> + use<> {
    let mut command = node.command(&["chosen", "www"]);
    async move {
        let mut due = tokio::time::interval(SCHEDULE);
        due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            due.tick().await;
            let started = Instant::now();
            if command.output().await.unwrap().status.success() {
                answers.send_modify(|all| all.push(Yes { server, started, ended: Instant::now() }));
            }
        }
    }
}

#[tokio::test]
async fn two_servers_are_never_chosen_through_failovers() {
    let rounds = std::env::var("PICORED_ROUNDS").map_or(2, |rounds| rounds.parse().unwrap());
    let (site, addresses) = (Site::cold(), [(); 3].map(|()| free_address("127.0.0.1")));
    let websites = [Website::switched().await, Website::switched().await, Website::switched().await];
    let setups = [0, 1, 2].map(|server| {
        let setup = site.setup(&format!("web{server}"), addresses[server]);
        let setup = addresses.iter().fold(setup, |setup, seed| setup.seed(seed)).in_cluster("expect = 3");
        setup.app(
            &websites[server].0,
            &format!("192.0.2.{}", server + 1),
            &format!("{QUICK}\n[governor]\nflap_hold = \"0s\""),
        )
    });
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    let (sender, mut answers) = watch::channel(Vec::new());
    let _jobs: JoinSet<_> = (0..3).map(|server| schedule(&nodes[server], server, sender.clone())).collect();
    let mut next_chosen = async |previous: Option<usize>| {
        let since = Instant::now();
        let is_next = |yes: &Yes| yes.started > since && Some(yes.server) != previous;
        let all = site.until("a server is chosen", answers.wait_for(|all| all.last().is_some_and(is_next))).await;
        all.unwrap().last().unwrap().server
    };

    let mut chosen = next_chosen(None).await;
    for round in 0..rounds {
        let (failed, signal) = (chosen, [Some(Signal::KILL), None, Some(Signal::STOP), Some(Signal::TERM)][round % 4]);
        match signal {
            Some(signal) => nodes[failed].signal(signal),
            None => websites[failed].1.store(false, Ordering::SeqCst),
        }
        chosen = next_chosen(Some(failed)).await;
        match signal {
            Some(Signal::STOP) => nodes[failed].signal(Signal::CONT),
            Some(_) => {
                nodes.remove(failed).end().await;
                nodes.insert(failed, site.start(&setups[failed]));
            }
            None => websites[failed].1.store(true, Ordering::SeqCst),
        }
        nodes[failed].sees(&["web0", "web1", "web2"]).await;
    }

    let all = sender.borrow();
    for (first, second) in all.iter().flat_map(|first| all.iter().map(move |second| (first, second))) {
        // The daemon answered at some moment of each run, so this is the most time that can lie between the answers.
        let gap = first.ended.max(second.ended) - first.started.min(second.started);
        assert!(first.server == second.server || gap >= MIN_JOB_GAP, "{first:?} and {second:?}");
    }
}

#[tokio::test]
async fn only_a_skipped_job_and_a_mistake_print_something() {
    let (site, (website, is_healthy)) = (Site::cold(), Website::switched().await);
    let address = free_address("127.0.0.1");
    let web = site.start(&site.setup("web1", address).app(&website, "192.0.2.1", QUICK));
    let other = site.start(&site.setup("vote", free_address("127.0.0.1")).seed(address));
    let until_answer = async |node: &Node<'_>, expected: (Option<i32>, &str, &str)| {
        let is_expected = async || {
            let (code, output, error) = node.told(&["chosen", "www"]).await;
            ((code, output.as_str(), error.as_str()) == expected).then_some(())
        };
        site.until(&format!("`chosen` answers {expected:?}"), found(is_expected)).await;
    };
    other.sees(&["vote", "web1"]).await;
    until_answer(&web, (Some(0), "", "")).await;
    until_answer(&other, (Some(1), "", "")).await;

    let (code, output, _) = other.told(&["chosen", "www", "--json"]).await;
    let choice: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert_eq!((code, &choice["chosen"], &choice["server"]), (Some(1), &false.into(), &"web1".into()));
    assert_eq!(other.told(&["chosen", "--strict", "www"]).await.0, Some(1), "another server is no error");
    assert_eq!(web.told(&["chosen", "--strict", "shop"]).await.0, Some(255));
    let (code, _, error) = web.told(&["chosen", "shop"]).await;
    assert!(
        code == Some(1) && error.contains("no server has an application shop; the applications are: www"),
        "{error}"
    );

    is_healthy.store(false, Ordering::SeqCst);
    let skipped = "web1 skips this job of www: no server is both healthy and published; see `picored status`\n";
    until_answer(&web, (Some(1), "", skipped)).await;
    assert_eq!(web.told(&["chosen", "--strict", "www"]).await.0, Some(255));
}
