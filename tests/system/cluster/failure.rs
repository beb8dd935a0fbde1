//! Members die, return, restart and leave, and the others report the right event.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use picored_core::types::status::{HandlerStatus, Status};
use picored_testkit::node::{Node, alive, is, is_event};
use picored_testkit::site::{Setup, Site, fixture, free_address};
use picored_testkit::website::Website;
use rustix::process::Signal;

/// Starts three nodes that see each other. The seed of n2 and n3 is n1.
async fn three<'s>(site: &'s Site, prepare: impl Fn(Setup) -> Setup) -> [Node<'s>; 3] {
    let first = site.start(&prepare(site.setup("n1", "127.0.0.1:0")));
    let seed = first.address().await;
    let start = |name| site.start(&prepare(site.setup(name, free_address("127.0.0.1"))).seed(seed));
    let [second, third] = ["n2", "n3"].map(start);
    for node in [&first, &second, &third] {
        node.sees(&["n1", "n2", "n3"]).await;
        // The first two may elect a leader, which gives the third one its vote a moment later.
        node.shows("three voters", |status| status.leader.as_ref().filter(|it| it.voters.len() == 3).map(drop)).await;
    }
    [first, second, third]
}

/// The number of deliveries that this handler ever had.
fn deliveries(handler: &HandlerStatus) -> u64 {
    handler.outcomes.values().sum::<u64>() + handler.pending as u64
}

#[tokio::test]
async fn a_killed_node_is_down_once_and_can_return() {
    let site = Site::new();
    let ok = fixture("ok");
    let with_handler = |setup: Setup| setup.handler("told", &ok, "on = [\"member-down\"]");
    let [first, second, third] = three(&site, with_handler).await;
    let (bind, generation, seed) = (third.address().await, third.generation().await, first.address().await);
    third.signal(Signal::KILL);
    third.end().await;
    for node in [&first, &second] {
        node.notices("member-down", "n3").await;
    }
    let done = |status: &Status| status.handlers[0].outcomes.get("done").copied();
    let runner = tokio::select! {
        _ = first.shows("the delivery done", done) => &first,
        _ = second.shows("the delivery done", done) => &second,
    };
    // By now, both nodes have decided whether the delivery is their own.
    let count = |status: &Status| {
        let known = status.members.iter().any(|member| member.name == "n3" && member.state == "down");
        known.then(|| deliveries(&status.handlers[0]))
    };
    let mut deliveries = 0;
    for node in [&first, &second] {
        deliveries += node.shows("n3 down", count).await;
    }
    assert_eq!(deliveries, 1, "{}", site.last_lines());
    let id = format!("member-down/n3/{generation}");
    let started = runner.logs("the start", 1, |line| is(line, "picored::delivery", "started")).await;
    assert_eq!((started.len(), &started[0]["event_id"], &started[0]["attempt"]), (1, &id.into(), &1.into()));

    let third = site.start(&with_handler(site.setup("n3", bind)).seed(seed));
    for node in [&first, &second, &third] {
        let members = node.sees(&["n1", "n2", "n3"]).await;
        assert!(members[2].generation > generation);
        assert_eq!(members[2].generation, third.generation().await);
        assert_eq!(members[2].address, bind.to_string());
    }
    for node in [&first, &second] {
        node.notices("member-up", "n3").await;
        assert_eq!(node.logged(|line| is_event(line, "member-down", "n3")).len(), 1);
    }
}

#[tokio::test]
async fn a_dead_member_counts_until_it_is_forgotten() {
    let site = Site::new();
    let [first, second, third] = three(&site, |setup| setup).await;
    third.signal(Signal::KILL);
    third.end().await;
    for node in [&first, &second] {
        node.notices("member-down", "n3").await;
        let counts = |status: &Status| (status.known_size == 3 && status.quorum).then_some(());
        node.shows("a majority of three", counts).await;
    }
    let forget = async |member: &'static str| first.told(&["forget", member]).await;
    let (code, _, error) = forget("n2").await;
    assert_eq!(code, Some(1));
    assert!(error.contains("n2 is alive: only a server that is down can be forgotten"), "{error}");
    assert_eq!(forget("n3").await, (Some(0), "n3 is forgotten\n".into(), String::new()));
    for node in [&first, &second] {
        let two = |status: &Status| {
            let has_left = status.members.iter().any(|member| member.name == "n3" && member.state == "left");
            (has_left && status.known_size == 2).then_some(())
        };
        node.shows("n3 left, and two known", two).await;
    }
}

#[tokio::test]
async fn a_stop_a_leave_and_a_forget_are_told_apart() {
    let site = Site::new();
    let [first, second, third] = three(&site, |setup| setup).await;
    let shows = async |name: &str, departure: &str| {
        let has_it = |status: &Status| {
            status
                .members
                .iter()
                .find(|it| it.name == name && it.state == "left" && it.shown_state() == departure)
                .cloned()
        };
        first.shows(&format!("that {name} is {departure}"), has_it).await;
    };
    let (code, _, warning) = third.told(&["leave", "--now"]).await;
    assert_eq!((code, warning.as_str()), (Some(0), ""));
    first.shows("two known", |status| (status.known_size == 2 && status.quorum).then_some(())).await;
    second.shows("two known", |status| (status.known_size == 2).then_some(())).await;
    // One of two gives up its vote when it stops, but is a member all the same.
    second.signal(Signal::TERM);
    shows("n2", "stopped").await;
    let text = first.told(&["status"]).await.1;
    assert!(text.contains("servers    1 alive, 1 stopped\n") && text.contains("gone       n3 (left)\n"), "{text}");
    assert_eq!(first.told(&["forget", "n2"]).await.0, Some(0));
    shows("n2", "forgotten").await;
}

#[tokio::test]
async fn maintenance_outlives_a_crash() {
    let (site, (website, _)) = (Site::new(), Website::switched().await);
    let setup = site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", "interval = \"100ms\"\nrise = 1");
    let state_is = |wanted: &'static str| {
        move |status: &Status| (status.members.first()?.apps.first()?.state == wanted).then_some(())
    };
    let node = site.start(&setup);
    node.shows("www up", state_is("up")).await;
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    let (code, _, error) = node.told(&["maintenance", "on", "shop"]).await;
    assert!(code == Some(1) && error.ends_with(": this server has no application shop; it has www\n"), "{error}");
    let (code, text, _) = node.told(&["maintenance", "on", "www"]).await;
    assert_eq!(code, Some(0));
    let kept = "www is in maintenance until `picored maintenance off`; it is healthy on no other server, so its addresses stay in DNS\n";
    assert_eq!(text, kept);
    node.signal(Signal::KILL);
    node.end().await;
    let node = site.start(&setup);
    node.shows("www in maintenance", state_is("maintenance")).await;
    let (code, text, _) = node.told(&["maintenance", "off"]).await;
    assert_eq!((code, text.as_str()), (Some(0), "www is no longer in maintenance\n"));
    assert_eq!(node.told(&["maintenance", "off"]).await.1, "nothing is in maintenance\n");
    node.shows("www up", state_is("up")).await;
}

#[tokio::test]
async fn a_clock_that_was_set_back_and_a_quick_restart_do_no_harm() {
    let site = Site::new().on_lan();
    let first = site.start(&site.setup("n1", "127.0.0.1:0"));
    let seed = first.address().await;
    // As if the clock had been a day ahead in the last run.
    let tomorrow = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64 + 86_400_000;
    let setup = site.setup("n2", free_address("127.0.0.1")).seed(seed);
    fs::create_dir(&setup.state_dir).unwrap();
    fs::write(setup.state_dir.join("generation"), format!("{tomorrow}\n")).unwrap();

    first.joined().await;
    let second = site.start(&setup);
    first.sees(&["n1", "n2"]).await;
    let mut generation = second.generation().await;
    assert!(generation > tomorrow);
    second.signal(Signal::KILL);
    second.end().await;
    for _ in 0..2 {
        let second = site.start(&setup);
        let next = second.generation().await;
        assert!(next > generation);
        generation = next;
        let current = |status: &Status| (alive(status, "n2") == Some(next)).then_some(status.members.len());
        assert_eq!(first.shows("the new n2", current).await, 2);
        assert_eq!(second.sees(&["n1", "n2"]).await.len(), 2);
        second.signal(Signal::KILL);
        second.end().await;
    }
    // The restarts were too short to be noticed, but now the node stays away: this is the first and only such event.
    first.notices("member-down", "n2").await;
    assert_eq!(first.logged(|line| is_event(line, "member-down", "n2")).len(), 1);
    assert_eq!(first.logged(|line| is_event(line, "member-up", "n2")).len(), 1);
}

#[tokio::test]
async fn a_node_leaves_on_sigterm() {
    let site = Site::new();
    let [first, second, third] = three(&site, |setup| setup).await;
    third.signal(Signal::TERM);
    let ended = third.end().await;
    assert_eq!((ended.status.code(), ended.stderr.as_str()), (Some(0), ""));
    assert!(is(ended.lines.last().unwrap(), "picored::node", "stopped"), "{:?}", ended.lines);
    assert!(!site.path("n3.sock").exists());
    for node in [&first, &second] {
        node.notices("member-left", "n3").await;
        let counts = |status: &Status| (status.known_size == 3 && status.missing_votes == ["n3"]).then_some(());
        node.shows("that n3 keeps its vote", counts).await;
    }
    // The death of another node takes as long to notice as that of n3 would have, so n3's would be known by now.
    second.signal(Signal::KILL);
    let second = second.end().await;
    first.notices("member-down", "n2").await;
    for lines in [second.lines, first.logged(|_| true)] {
        assert!(!lines.iter().any(|line| is_event(line, "member-down", "n3")), "{}", site.last_lines());
        assert_eq!(lines.iter().filter(|line| is_event(line, "member-left", "n3")).count(), 1);
    }
    // The last node ends well although no other is left. SIGINT does the same.
    first.signal(Signal::INT);
    assert_eq!(first.end().await.status.code(), Some(0));
}

#[tokio::test]
async fn leave_on_stop_makes_the_cluster_smaller() {
    let site = Site::new();
    let leaves = |mut setup: Setup| {
        setup.node.push_str("leave_on_stop = true");
        setup
    };
    let [first, _second, third] = three(&site, leaves).await;
    third.signal(Signal::TERM);
    assert_eq!(third.end().await.status.code(), Some(0));
    let is_smaller = |status: &Status| (status.known_size == 2 && status.missing_votes.is_empty()).then_some(());
    first.shows("that n3 counts no more", is_smaller).await;
}
