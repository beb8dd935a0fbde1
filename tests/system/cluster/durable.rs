//! Retries, dead letters and the data of handlers survive a kill of the daemon at any moment.
//!
//! `PICORED_KILLS` sets the number of kills, and `PICORED_SEED` changes their moments.

use std::collections::BTreeMap;
use std::time::Duration;

use picored::admin::HandlerRun;
use picored::admin::client::{self, ClientError};
use picored_core::dispatcher::ledger::DEAD_LETTERS;
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::status::DeliveryStatus;
use picored_testkit::site::{Setup, Site, fixture};
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::time::timeout;

const APPS: [&str; 3] = ["a0", "a1", "a2"];
const APP: &str = "interval = \"100ms\"\nrise = 1";
/// No such events come, so the handlers only run on command.
const QUIET: &str = "on = [\"member-left\"]";
/// The longest time to the kill after the node has begun to lead, or in every fourth run, after its first answer.
const LIFE: Duration = Duration::from_millis(400);

/// The results that were reported before a kill, and so must survive it.
#[derive(Default)]
struct Promised {
    /// The last run that `state` reported.
    runs: u64,
    /// The newest retry of each application, and whether a newer one may exist that was not reported yet.
    retries: BTreeMap<&'static str, (u64, bool)>,
    /// The deliveries that were given up, in order.
    dead: Vec<u64>,
}

impl Promised {
    /// Compares a node's pending deliveries and dead letters with the reported ones.
    fn check(&self, pending: &[DeliveryStatus], dead: &[DeliveryStatus]) {
        for (app, (number, is_open)) in &self.retries {
            let waits: Vec<_> = pending.iter().filter(|it| it.handler == "later" && it.scope == *app).collect();
            let [kept] = waits[..] else { panic!("retry {number} of {app} is lost: {pending:?}") };
            let found = number_of(&kept.delivery);
            assert!(found == *number || (*is_open && found > *number), "{app}: {number} was promised: {kept:?}");
            assert!(kept.state == "waiting" && kept.last.as_ref().unwrap().text.starts_with("as told"), "{kept:?}");
        }
        let kept: Vec<_> = dead.iter().map(|it| number_of(&it.delivery)).collect();
        // At the maximum number, the oldest have been dropped.
        let oldest = if kept.len() < DEAD_LETTERS { 0 } else { kept[0] };
        for number in self.dead.iter().filter(|number| **number >= oldest) {
            assert!(kept.contains(number), "dead letter {number} is lost: {kept:?}");
        }
        assert!(kept.len() <= DEAD_LETTERS && kept.is_sorted(), "{kept:?}");
    }
}

fn number_of(delivery: &str) -> u64 {
    delivery.rsplit_once('/').unwrap().1.parse().unwrap()
}

/// Runs a handler as soon as the node is ready.
async fn run(setup: &Setup, handler: &str, app: &str) -> Option<HandlerRun> {
    let (handler, app) = (HandlerName::new(handler).unwrap(), AppName::new(app).unwrap());
    let ask = async || match client::run(&setup.socket, &handler, EventKind::Reconcile, Some(&app), false).await {
        Ok(ran) => Some(Some(ran)),
        Err(ClientError::Refused { status: 404 | 409, .. }) => None,
        // It was killed meanwhile.
        Err(_) => Some(None),
    };
    found(ask).await
}

/// Keeps all handlers busy until the node ends.
async fn work(setup: &Setup, promised: &watch::Sender<Promised>) {
    let count = async {
        while let Some(ran) = run(setup, "state", "a0").await {
            assert_eq!(ran.outcome.as_deref(), Some("done"), "{ran:?}");
            let now = ran.text.strip_prefix("run ").unwrap().parse().unwrap();
            let runs = promised.borrow().runs;
            assert!(now > runs, "run {runs} was promised: {ran:?}");
            promised.send_modify(|it| it.runs = now);
        }
    };
    let retry = async {
        for app in APPS.iter().cycle() {
            promised.send_modify(|it| it.retries.get_mut(app).into_iter().for_each(|(_, is_open)| *is_open = true));
            let Some(ran) = run(setup, "later", app).await else { break };
            assert_eq!(ran.outcome.as_deref(), Some("retry"), "{ran:?}");
            promised.send_modify(|it| _ = it.retries.insert(app, (number_of(&ran.delivery.unwrap()), false)));
        }
    };
    let give_up = async {
        while let Some(ran) = run(setup, "never", "a1").await {
            assert_eq!(ran.outcome.as_deref(), Some("permanent"), "{ran:?}");
            promised.send_modify(|it| it.dead.push(number_of(&ran.delivery.unwrap())));
        }
    };
    tokio::join!(count, retry, give_up);
}

#[tokio::test]
async fn deliveries_and_data_survive_a_kill_at_any_moment() {
    let kills = std::env::var("PICORED_KILLS").map_or(8, |kills| kills.parse().unwrap());
    let mut dice = std::env::var("PICORED_SEED").map_or(1_u64, |seed| seed.parse().unwrap());
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let mut setup = site.setup("n1", "127.0.0.1:0");
    for app in APPS {
        setup = setup.app_called(app, &website, "192.0.2.1", APP);
    }
    let config = |values: &str| format!("{QUIET}\n[handler.config]\n{values}");
    setup = setup
        .handler("state", &fixture("state"), QUIET)
        .handler("later", &fixture("fail"), &config("failure = \"retry-after\"\nmilliseconds = \"3600000\""))
        .handler("never", &fixture("fail"), &config("failure = \"permanent\""));
    let promised = watch::Sender::new(Promised::default());
    for number in 0..kills {
        let node = site.start(&setup);
        let ask = async || client::deliveries(&setup.socket).await.ok();
        let owed = site.until(&format!("life {number} shows its deliveries"), found(ask)).await;
        promised.borrow().check(&owed.pending, &owed.dead);
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let life = LIFE.mul_f64((dice >> 33) as f64 / f64::from(1_u32 << 31));
        // The first run waits until there is data that could be lost.
        let kill = async {
            if number % 4 != 3 {
                node.shows("that it leads", |status| status.quorum.then_some(())).await;
            }
            if number == 0 {
                let has_all = |it: &Promised| it.runs > 0 && it.retries.len() == APPS.len() && it.dead.len() > 2;
                site.until("results of each kind", promised.subscribe().wait_for(has_all)).await.unwrap();
            }
            let _ = timeout(life, std::future::pending::<()>()).await;
            node.signal(Signal::KILL);
        };
        tokio::join!(work(&setup, &promised), kill);
        node.end().await;
    }
    let (runs, dead) = (promised.borrow().runs, promised.borrow().dead.len());
    println!("{kills} kills: {runs} runs counted, {dead} given up");

    let node = site.start(&setup);
    let dead = site.until("the last life", found(async || client::deliveries(&setup.socket).await.ok())).await.dead;
    let newest = dead.last().unwrap().delivery.as_str();
    // The node refuses until it knows the state of its own applications.
    let ready = async || {
        let (_, out, error) = node.told(&["redeliver", newest]).await;
        (!error.contains("it runs no handler now")).then_some((out, error))
    };
    let said = site.until("it is delivered again", found(ready)).await;
    assert_eq!(said, (format!("{newest} will run again for a1\n"), String::new()));
}
