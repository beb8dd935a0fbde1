//! Rolling deploys, restarts and reboots on three servers, as a visitor sees them through PowerDNS and unbound.
//!
//! `PICORED_DEPLOYS` sets the number of deploys (1 to 9), and `PICORED_TTL` the TTL of the record in seconds.

mod visitor;
mod world;

use std::time::Instant;

use picored::admin::client;
use picored_core::types::status::TurnPhase;
use picored_testkit::node::Node;
use picored_testkit::site::Site;
use picored_testkit::wait::found;
use tokio::process::Command;

use self::world::{Machine, World};
use super::enter_network;

fn setting(name: &str) -> u32 {
    std::env::var(name).map_or(1, |text| text.parse().unwrap())
}

/// Runs `picored set release RELEASE --wait`, and returns its exit code and output.
pub(super) async fn deploy(node: &Node<'_>, release: &str) -> (Option<i32>, String) {
    let (code, stdout, stderr) = node.told(&["set", "release", release, "--wait"]).await;
    (code, stderr + &stdout)
}

#[tokio::test]
pub(super) async fn deploys_and_simultaneous_restarts_lose_no_request() {
    enter_network();
    let (site, deploys) = (Site::cold(), setting("PICORED_DEPLOYS") as usize);
    let world = World::new(&site, setting("PICORED_TTL"), "healthy_for = \"1s\"").await;
    let machines = world.boot_all().await;

    let begin = Instant::now();
    let ((), visits) = visitor::during(async {
        for number in 1..=deploys {
            let release = format!("v{number}");
            let (code, said) = deploy(&machines[number % 3].node, &release).await;
            assert_eq!((code, world.releases()), (Some(0), [(); 3].map(|()| release.clone())), "{said}");
        }
        let restart = async |index: usize| {
            let (code, _, said) =
                machines[index].node.told(&["maintenance", "run", "--", &world.restart_script(index)]).await;
            assert_eq!(code, Some(0), "{said}");
        };
        tokio::join!(restart(0), restart(1), restart(2));
        world.until_resolved(&[0, 1, 2]).await;
    })
    .await;
    println!("in turns: {} of {} requests failed in {:.0?}", visits.failures.len(), visits.requests, begin.elapsed());
    assert_eq!(visits.failures, [""; 0]);
    assert_eq!((world.restarts(), visits.pages.len()), ([deploys + 1; 3], deploys + 1), "{:?}", visits.pages);

    // The control: even one server after another, the same restarts lose requests without turns.
    let ((), visits) = visitor::during(async {
        for index in 0..3 {
            assert!(Command::new(world.restart_script(index)).status().await.unwrap().success());
        }
    })
    .await;
    println!("without turns: {} of {} requests failed", visits.failures.len(), visits.requests);
    assert!(visits.failures.iter().any(|failure| failure.contains("Connection refused")), "{visits:?}");
}

#[tokio::test]
async fn a_bad_release_stops_at_one_server_and_the_old_one_repairs_it() {
    enter_network();
    let site = Site::cold();
    let world = World::new(&site, setting("PICORED_TTL"), "healthy_for = \"1s\"\nrecover_within = \"6s\"").await;
    let machines = world.boot_all().await;

    let (victim, visits) = visitor::during(async {
        let (code, said) = deploy(&machines[0].node, "bad").await;
        println!("{said}");
        let (broken, spared): (Vec<_>, Vec<_>) = (0..3).partition(|index| world.releases()[*index] == "bad");
        assert_eq!((code, broken.len()), (Some(1), 1), "{said}");
        let victim = &world.servers[broken[0]].name;
        assert!(said.contains(&format!("failed on {victim}; a failed turn blocks web")), "{said}");
        assert!(said.contains("www is not healthy after 6s: status 403"), "{said}");
        world.until_resolved(&spared).await;
        world.chat.until(&site, "has failed").await;

        let (code, said) = deploy(&machines[spared[0]].node, "v0").await;
        println!("{said}");
        assert_eq!((code, world.releases()), (Some(0), ["v0"; 3].map(String::from)), "{said}");
        assert_eq!(world.restarts(), [0, 1, 2].map(|index| if index == broken[0] { 2 } else { 1 }));
        world.until_resolved(&[0, 1, 2]).await;
        victim
    })
    .await;
    assert_eq!((visits.failures, Vec::from_iter(visits.pages)), (vec![], vec!["v0".to_owned()]));

    // The good turns after the repair add no message.
    let messages = world.chat.until(&site, "All clear").await;
    let [failure, clear] = &messages[..] else { panic!("{messages:#?}") };
    assert!(failure.starts_with(&format!("The deploy of release bad has failed on {victim}: www is")), "{failure}");
    assert_eq!(*clear, format!("All clear: the turn of {victim} has ended."));
}

/// Runs `maintenance run --reboot` with a command that stops the daemon, as a shutdown does, and then stops the rest.
async fn shut_down(world: &World<'_>, index: usize, machine: Machine<'_>) {
    let script = format!("echo down > {:?}; kill {}", world.servers[index].path("/run/state"), machine.node.pid());
    let (code, _, said) = machine.node.told(&["maintenance", "run", "--reboot", "--", "sh", "-c", &script]).await;
    assert_eq!(code, Some(0), "{said}");
    machine.node.end().await;
}

#[tokio::test]
async fn a_reboot_blocks_the_others_until_the_server_returns_with_a_new_boot_id() {
    enter_network();
    let site = Site::cold();
    let world = World::new(&site, setting("PICORED_TTL"), "healthy_for = \"1s\"\nreboot_within = \"10s\"").await;
    let [web1, web2, web3] = world.boot_all().await;
    let observer = web2.node.socket().to_owned();
    let states = || world.servers.each_ref().map(|server| server.read("/run/state"));

    let reboot = async |index: usize, machine| {
        shut_down(&world, index, machine).await;
        assert_eq!(states().iter().filter(|state| *state == "down\n").count(), 1, "{:?}", states());
        world.servers[index].install("/run/state", "rebooted");
        world.boot(index, "second").await
    };
    let late_return = async {
        let is_blocked = async || {
            let turns = client::status(&observer).await.ok()?.status.turns;
            (turns.iter().filter(|it| it.text == "waits because the turn of web1 has failed").count() == 2)
                .then_some(())
        };
        site.until("web2 and web3 wait for web1", found(is_blocked)).await;
        let message = world.chat.until(&site, "The turn of web1 for a reboot has failed").await.remove(0);
        assert!(message.contains("has not come back") && message.contains("`picored forget web1`"), "{message}");
        assert_eq!(states(), ["down\n", "", ""]);
        world.servers[0].install("/run/state", "rebooted");
        world.boot(0, "second").await
    };
    let ((web1, _web2, _web3), visits) = visitor::during(async {
        shut_down(&world, 0, web1).await;
        let machines = tokio::join!(late_return, reboot(1, web2), reboot(2, web3));
        world.until_resolved(&[0, 1, 2]).await;
        machines
    })
    .await;
    assert_eq!(visits.failures, [""; 0]);
    web1.node.shows("that all turns are over", |status| status.turns.is_empty().then_some(())).await;

    // The control: a server that returns with the same boot id has not rebooted.
    shut_down(&world, 0, web1).await;
    let web1 = world.boot(0, "second").await;
    let failure = |status: &picored_core::types::status::Status| {
        status.turns.iter().find(|turn| turn.phase == TurnPhase::Failed)?.failure.clone()
    };
    assert_eq!(web1.node.shows("a failed turn", failure).await, "the server has not rebooted within 10s");
}
