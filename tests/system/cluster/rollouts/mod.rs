//! Signed orders on real nodes: they reach all, take over together or not at all, and are rolled back together.
//!
//! `PICORED_KILLS` sets the number of rollouts with a kill, and `PICORED_SEED` changes their victims and moments.

mod fleet;

use std::fs;
use std::process::Command;
use std::time::Duration;

use picored::operator::Goal;
use picored_core::types::status::{Phase, Status, Step};
use picored_testkit::components::{marked, version};
use picored_testkit::handler_command::handler;
use picored_testkit::node::{Line, has_ended, is, is_event, program};
use picored_testkit::site::{Site, fixture};
use picored_testkit::support::guest;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use self::fleet::{Fleet, Operator, goal, has_quorum, runs};
use crate::cluster::upgrade::{said, setup, upgrade};

const IN_FORCE: [Phase; 2] = [Phase::Probation, Phase::Confirmed];

fn lacks(handler: &str) -> impl Fn(&Status) -> Option<()> {
    move |status| status.handlers.iter().all(|it| it.name != handler).then_some(())
}

#[tokio::test]
async fn order_reaches_five_nodes_and_failing_versions_end_on_the_old_one() {
    let fleet = Fleet::new().await;
    let mut nodes = fleet.start_first(5).await;
    let (old, dns, trap) =
        (marked("old."), fs::read(guest("dns-powerdns")).unwrap(), fs::read(fixture("trap")).unwrap());

    drop(nodes.pop());
    let steps = fleet.operator.sign("hook", (&old, ""), Goal::Config).roll_out(&nodes[1]).await;
    assert_eq!(steps, [Step::Done, Step::Done, Step::Done, Step::Done, Step::Offline]);
    nodes.push(fleet.start(4));
    for node in &nodes {
        runs(node, "hook", &old).await;
    }
    fleet.publishes(&[0, 1, 2, 3, 4]).await;

    // This version fails at once, so it never takes over.
    let order = fleet.operator.sign("dns", (&trap, ""), Goal::Config);
    order.submit(&nodes[2]).await.unwrap();
    let refused = order.settles(&nodes[2], &[Phase::Refused]).await;
    assert!(refused.reason.contains("the dry run of the new version failed: trap"), "{refused:?}");
    order.settles(&nodes[3], &[Phase::Refused]).await;

    // This one may not write, which shows only when the record has to change.
    let order = fleet.operator.sign("dns", (&dns, &fleet.dns_keys("\"GET\"")), Goal::Config);
    assert_eq!(order.roll_out(&nodes[3]).await, [Step::Done; 5]);
    order.settles(&nodes[0], &[Phase::Probation]).await;
    nodes[0].shows("a successful run", |status| status.rollouts[0].has_succeeded.then_some(())).await;
    let (_, text, _) = nodes[0].told(&["status"]).await;
    assert!(text.contains("overrides the config") && text.contains("dns: probation (5 done)"), "{text}");
    fleet.set_healthy(2, false);
    fleet.publishes(&[0, 1, 3, 4]).await;
    for node in &nodes {
        order.settles(node, &[Phase::RolledBack]).await;
        node.shows_handler("dns", "the config's section", |it| it.signed.is_none() && it.state == "ready").await;
        assert!(node.logged(|line| line["version"] == version(&trap)[..12]).is_empty());
        assert!(node.told(&["events", "--kind", "rollout"]).await.1.contains("all servers go back"));
    }
    let is_notice = |line: &Line| line["event_id"].as_str().is_some_and(|id| id.starts_with("incident/rollout/dns/"));
    fleet.logs("the notice", |line| has_ended(line, "chat") && is_notice(line) && line["outcome"] == "done").await;
    fleet.assert_stayed(&[0, 1, 3]);
}

/// `.ci/long upgrade` names the program of the last release in `PICORED_OLD`. Otherwise this build is restarted.
#[tokio::test]
async fn probation_outlasts_an_upgrade_of_picored() {
    let (fleet, old) = (Fleet::new().await, std::env::var_os("PICORED_OLD").unwrap_or_else(program));
    let start_old = |number| fleet.site.start_by(Command::new(&old), &fleet.setup(number, &fleet.delegation()));
    let mut nodes = Vec::from([0, 1, 2].map(start_old));
    fleet.publishes(&[0, 1, 2]).await;
    // This version may not write, which shows only when the record has to change.
    let dns = fs::read(guest("dns-powerdns")).unwrap();
    let order = fleet.operator.sign("dns", (&dns, &fleet.dns_keys("\"GET\"")), Goal::Config);
    for node in &nodes {
        node.shows_handler("dns", "that it is ready", |it| it.state == "ready").await;
    }
    assert_eq!(order.roll_out(&nodes[0]).await, [Step::Done; 3]);
    for number in 0..3 {
        nodes[number].signal(Signal::USR1);
        assert_eq!(nodes.remove(number).end().await.status.code(), Some(0));
        nodes.insert(number, fleet.start(number));
        for node in &nodes {
            has_quorum(node).await;
            node.shows_handler("dns", "the signed version", |it| it.signed.is_some() && it.state == "ready").await;
            order.settles(node, &[Phase::Probation]).await;
        }
    }
    fleet.set_healthy(2, false);
    fleet.publishes(&[0, 1]).await;
    for node in &nodes {
        order.settles(node, &[Phase::RolledBack]).await;
    }
}

#[tokio::test]
async fn kill_at_any_moment_ends_with_one_version_and_no_lost_delivery() {
    const SINGLE_EVENTS: &str = "on = [\"app-down\"]";
    let kills = std::env::var("PICORED_KILLS").map_or(3, |kills| kills.parse().unwrap());
    let mut dice = StdRng::seed_from_u64(std::env::var("PICORED_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let fleet = Fleet::new().await;
    let mut nodes = fleet.start_first(5).await;
    let versions = ["old.", "new.", "next", "sent"].map(marked);
    fleet.operator.sign("hook", (&versions[0], SINGLE_EVENTS), Goal::Config).roll_out(&nodes[0]).await;
    for round in 0..kills {
        let (old, new) = (&versions[round % 4], &versions[(round + 1) % 4]);
        let origin = dice.random_range(0..5);
        let victim = if round % 2 == 0 { origin } else { dice.random_range(0..5) };
        let (failing, others) = ((victim + 1) % 5, [2, 3, 4].map(|offset| (victim + offset) % 5));
        let is_failure = |line: &Line| is_event(line, "app-down", &format!("n{failing}"));
        let failures = nodes[others[0]].logged(is_failure).len();

        let order = fleet.operator.sign("hook", (new, SINGLE_EVENTS), goal("hook", (old, SINGLE_EVENTS)));
        order.submit(&nodes[origin]).await.unwrap();
        fleet.set_healthy(failing, false);
        // The moment of the fault, not a wait.
        tokio::time::sleep(Duration::from_millis(dice.random_range(0..600) >> dice.random_range(0..4))).await;
        drop(nodes.remove(victim));
        nodes.insert(victim, fleet.start(victim));

        for node in &nodes {
            order.settles(node, &IN_FORCE).await;
            runs(node, "hook", new).await;
        }
        let event = nodes[others[0]].logs("the failure", failures + 1, is_failure).await.remove(failures);
        let is_delivery = |line: &Line| line["event_id"] == event["id"] && line["outcome"] == "done";
        fleet.logs("the delivery", |line| has_ended(line, "hook") && is_delivery(line)).await;
        fleet.publishes(&(0..5).filter(|node| *node != failing).collect::<Vec<_>>()).await;
        fleet.set_healthy(failing, true);
        fleet.publishes(&[0, 1, 2, 3, 4]).await;
        for node in &nodes {
            let is_up = |status: &Status| {
                status.members.iter().filter(|it| it.apps.iter().any(|app| app.state == "up")).count() == 5
            };
            node.shows("all up", |status| (status.quorum && is_up(status)).then_some(())).await;
        }
        fleet.assert_stayed(&others);
    }
}

#[tokio::test]
async fn every_node_checks_the_key_the_grants_and_the_component_itself() {
    let fleet = Fleet::new().await;
    let mut nodes = fleet.start_first(3).await;
    let (old, dns) = (marked("old."), fs::read(guest("dns-powerdns")).unwrap());

    // A member with the cluster's key, whose own config trusts another operator.
    let stranger = Operator::new();
    let member = fleet.start_with(3, &stranger.section());
    has_quorum(&member).await;
    let order = stranger.sign("hook", (&old, ""), Goal::Config);
    assert!(order.submit(&nodes[0]).await.unwrap_err().starts_with("422 the order is refused"));
    order.submit(&member).await.unwrap();
    for node in &nodes {
        node.logs("the refusal", 1, |line| is(line, "picored::handler", "upgrade-refused")).await;
        let status = node.status().await;
        assert!(status.rollouts.is_empty() && lacks("hook")(&status).is_some());
    }

    // It trusts the right key now, but delegates no secret.
    fleet.site.write(&fleet.setup(3, &fleet.operator.section()));
    assert_eq!(member.reload(&[]).await.0, Some(0));
    let order = fleet.operator.sign("dns", (&dns, &fleet.dns_keys("\"GET\", \"PATCH\"")), Goal::Config);
    order.submit(&nodes[0]).await.unwrap();
    let reason = order.settles(&nodes[0], &[Phase::Refused]).await.reason;
    assert!(reason.starts_with("n3: the secret `dns` is not delegated"), "{reason}");

    // Without any key it is named, and not waited for.
    fleet.site.write(&fleet.setup(3, ""));
    assert_eq!(member.reload(&[]).await.0, Some(0));
    let mut order = fleet.operator.sign("hook", (&old, ""), Goal::Config);
    order.component = marked("new.");
    assert!(order.submit(&nodes[0]).await.unwrap_err().starts_with("422 the component was altered"));
    order.component.clone_from(&old);
    assert_eq!(order.roll_out(&nodes[0]).await, [Step::Done, Step::Done, Step::Done, Step::Unable]);
    assert!(lacks("hook")(&member.status().await).is_some());

    // All copies change on the disks, and a new node gets one of them.
    let copy = |number: usize| fleet.site.path(&format!("n{number}.state/signed/{}", version(&old)));
    (0..3).for_each(|number| fs::write(copy(number), marked("new.")).unwrap());
    nodes.push(fleet.start(4));
    let is_discarded = |line: &Line| is(line, "picored::rollout", "a server sent an altered file; it is discarded");
    nodes[3].logs("the altered copies", 3, is_discarded).await;
    assert!(lacks("hook")(&nodes[3].status().await).is_some() && !copy(4).exists());
    fs::write(copy(1), &old).unwrap();
    runs(&nodes[3], "hook", &old).await;
    // A node finds its own damage at a reload, and repairs it.
    assert_eq!(nodes[0].reload(&[]).await.0, Some(0));
    fleet
        .site
        .until("the repair", picored_testkit::wait::found(async || (fs::read(copy(0)).ok()? == old).then_some(())))
        .await;
    fleet.assert_stayed(&[0, 1, 2]);
}

#[tokio::test]
async fn signed_section_overrides_the_config_until_the_config_withdraws_its_trust() {
    let (site, operator) = (Site::new(), Operator::new());
    let (old, new, next) = (marked("old."), marked("new."), marked("next"));
    let trusting = setup(&site, &old, &operator.section());
    let mut node = site.start(&trusting);
    said(&node, "old.").await;
    let first = operator.sign("told", (&new, ""), Goal::Config);
    first.roll_out(&node).await;
    said(&node, "new.").await;
    assert!(upgrade(&node, "told", next.clone()).await.unwrap_err().contains("--cluster"));

    let changed = setup(&site, &old, &format!("timeout = \"9s\"\n{}", operator.section()));
    site.write(&changed);
    let (code, text, warnings) = node.reload(&[]).await;
    assert!(code == Some(0) && (text + &warnings).contains("a signed order overrides its section"));
    drop(node);
    node = site.start(&changed);
    said(&node, "new.").await;
    assert!(node.logged(|line| line["text"] == "old.").is_empty());
    assert!(node.told(&["handler", "list"]).await.1.contains("overrides the config"));

    let removal = handler(&site.path("n1.toml"), &["remove", "told"]).await;
    assert!(String::from_utf8_lossy(&removal.stderr).contains("remove told --cluster"), "{removal:?}");
    site.write(&site.setup("n1", "127.0.0.1:0").in_cluster(&operator.section()));
    assert!(node.reload(&[]).await.2.contains("a signed order overrides its section"));

    // The section stops when its key goes, and runs again when the key returns.
    site.write(&setup(&site, &old, ""));
    let (code, text, warnings) = node.reload(&[]).await;
    assert!(code == Some(0) && (text + &warnings).contains("no longer applies here"));
    runs(&node, "told", &old).await;
    site.write(&trusting);
    assert_eq!(node.reload(&[]).await.0, Some(0));
    runs(&node, "told", &new).await;

    operator.sign_goal("told", Goal::Removed, None).roll_out(&node).await;
    assert!(first.submit(&node).await.unwrap_err().starts_with("409 the order has the sequence number 1"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    crate::cluster::upgrade::stop(node).await;
    node = site.start(&trusting);
    has_quorum(&node).await;
    assert!(node.status().await.handlers.is_empty());

    operator.sign_goal("told", Goal::Config, None).roll_out(&node).await;
    said(&node, "old.").await;
    let files = async || (fs::read_dir(trusting.state_dir.join("signed")).unwrap().count() == 1).then_some(());
    site.until("only the last order is kept", picored_testkit::wait::found(files)).await;
}
