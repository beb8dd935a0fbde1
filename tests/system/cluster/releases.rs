//! Servers are upgraded one after the other while the others run, and go back in the same way.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use picored::demo::zone::absolute;
use picored::demo::{client, dns};
use picored_core::types::status::{DeliveryStatus, Status};
use picored_testkit::http::{Recorder, response};
use picored_testkit::node::{alive, program};
use picored_testkit::site::{Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::Website;
use rustix::process::Signal;

use super::record::{APP, KEY, RECORD, provider};
use super::upgrade::stop;

#[tokio::test]
async fn releases_run_side_by_side() {
    const NAMES: [&str; 3] = ["n1", "n2", "n3"];
    const HOOK: &str = "PICORED_OF_TOMORROW";
    let has_hook = Command::new("grep").args(["-qF", HOOK]).arg(program()).status().unwrap().success();
    assert!(has_hook, "this test needs a debug build of picored, because only that reads {HOOK}");
    let site = Site::new().on_lan();
    let seed = free_address("127.0.0.1");
    let other = |name| site.setup(name, free_address("127.0.0.1")).seed(seed);
    let setups = [site.setup("n1", seed), other("n2"), other("n3")];
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start(setup)).collect();
    nodes[0].sees(&NAMES).await;
    let today = nodes[0].status().await.members[0].protocol.unwrap();
    for is_way_back in [false, true] {
        for (index, setup) in setups.iter().enumerate() {
            nodes[index].signal(Signal::USR1);
            assert_eq!(nodes.remove(index).end().await.status.code(), Some(0));
            let mut command = Command::new(program());
            if !is_way_back {
                command.env(HOOK, "1");
            }
            nodes.insert(index, site.start_by(command, setup));
            nodes[index].sees(&NAMES).await;
            let other = &nodes[(index + 1) % 3];
            let (name, protocol) = (NAMES[index], today + u8::from(!is_way_back));
            let is_shown = |status: &Status| {
                let member = status.members.iter().find(|member| member.name == name)?;
                alive(status, name).filter(|_| member.protocol == Some(protocol))
            };
            other.shows("the new release", is_shown).await;
        }
    }
    for node in &nodes {
        let gone = ["member-down", "member-left", "refused"];
        let wrong = node.logged(|line| gone.iter().any(|kind| line["message"] == *kind));
        assert!(wrong.is_empty(), "{wrong:?}");
    }
    for node in nodes {
        stop(node).await;
    }
}

/// By default this only restarts this build. `.ci/long upgrade` makes it a real upgrade and rollback: it names the program
/// of the last release in `PICORED_OLD`.
#[tokio::test]
async fn replacing_each_process_in_turn_removes_no_address() {
    const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
    let (old, new) = (std::env::var_os("PICORED_OLD").unwrap_or_else(program), program());
    let (site, (zone, api)) = (Site::new().on_lan(), provider().await);
    let server = dns::Server::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
    let (resolver, name) = (server.address(), absolute(RECORD).unwrap());
    tokio::spawn(server.serve(zone.clone()));
    let section = format!(
        "config = {{ api = \"{api}\", zone = \"example.org.\", record = \"{RECORD}\" }}\n\
         [[handler.http]]\nallow = \"{api}\"\nmethods = [\"GET\", \"PATCH\"]\nallow_private = [\"127.0.0.1/32\"]\n\
         auth = {{ header = \"X-API-Key\", secret = \"pdns\" }}\n[secrets]\npdns = {{ file = {:?} }}\n\
         [governor]\nflap_hold = \"0s\"\n",
        site.write_private("pdns.key", KEY)
    );
    let ((website, _is_up), (last_website, is_last_up)) = (Website::switched().await, Website::switched().await);
    let addresses = NAMES.map(|_| free_address("127.0.0.1"));
    let setups = [0, 1, 2, 3, 4].map(|index| {
        let setup = site.setup(NAMES[index], addresses[index]).seed(addresses[0]).seed(addresses[1]);
        let setup = setup.app(if index < 4 { &website } else { &last_website }, &format!("192.0.2.{}", index + 1), APP);
        setup.handler_from("dns", "builtin:dns-powerdns", &section)
    });
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start_by(Command::new(&old), setup)).collect();
    let count = async || client::resolve(resolver, &name).await.ok().map(|addresses| addresses.len());
    let has = async |wanted: usize| {
        let is_so = async || count().await.filter(|count| *count == wanted);
        site.until(&format!("DNS has {wanted} addresses"), found(is_so)).await;
    };
    has(5).await;

    for release in [&new, &old] {
        let replace = async {
            for (index, setup) in setups.iter().enumerate() {
                nodes[index].sees(&NAMES).await;
                nodes[index].signal(Signal::USR1);
                assert_eq!(nodes.remove(index).end().await.status.code(), Some(0));
                nodes.insert(index, site.start_by(Command::new(release), setup));
                nodes[index].shows_handler("dns", "that it is ready", |shown| shown.state == "ready").await;
                let generation = nodes[index].generation().await;
                let is_back =
                    |status: &Status| alive(status, NAMES[index]).filter(|it| status.quorum && *it >= generation);
                for node in &nodes {
                    node.shows("the new process, and a leader", is_back).await;
                }
            }
        };
        // The client may miss a short gap, so every change of the zone is checked too.
        let mut changes = zone.subscribe();
        tokio::select! {
            () = replace => {}
            count = found(async || count().await.filter(|count| *count != 5)) => {
                panic!("DNS answered with {count} addresses{}", site.last_lines())
            }
            _ = changes.wait_for(|zone| zone.addresses(&name).len() != 5) => {
                panic!("the record changed{}", site.last_lines())
            }
        }
        // The record did not stay just because nobody could write it.
        for (is_up, wanted) in [(false, 4), (true, 5)] {
            is_last_up.store(is_up, Ordering::SeqCst);
            has(wanted).await;
        }
    }
}

/// A real upgrade under the same condition as the previous test.
#[tokio::test]
async fn replacing_each_process_delivers_the_events_that_wait() {
    const NAMES: [&str; 3] = ["n1", "n2", "n3"];
    let (old, site) = (std::env::var_os("PICORED_OLD").unwrap_or_else(program), Site::new().on_lan());
    let (accepts, accepted) = (Arc::new(AtomicBool::new(true)), Arc::new(Mutex::new(Vec::new())));
    let shared = (accepts.clone(), accepted.clone());
    let receiver = Recorder::start(move |request| {
        let is_accepted = shared.0.load(Ordering::SeqCst);
        let event: serde_json::Value = serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap();
        shared.1.lock().unwrap().extend((is_accepted && event["member"] == "n3").then_some(event));
        response(if is_accepted { 204 } else { 500 }, "", "")
    });
    let section = format!(
        "on = [\"app-*\"]\nconfig = {{ url = \"{0}/hook\" }}\n\
         [[handler.http]]\nallow = \"{0}\"\nmethods = [\"POST\"]\nallow_private = [\"127.0.0.1/32\"]\n",
        receiver.origin()
    );
    let ((website, _is_up), (last_website, is_last_up)) = (Website::switched().await, Website::switched().await);
    let addresses = NAMES.map(|_| free_address("127.0.0.1"));
    let setups = [0, 1, 2].map(|index| {
        let setup = site.setup(NAMES[index], addresses[index]).seed(addresses[0]).seed(addresses[1]);
        let setup = setup.app(if index < 2 { &website } else { &last_website }, &format!("192.0.2.{}", index + 1), APP);
        setup.handler_from("hook", "builtin:webhook", &section)
    });
    let mut nodes: Vec<_> = setups.iter().map(|setup| site.start_by(Command::new(&old), setup)).collect();
    for node in &nodes {
        node.sees(&NAMES).await;
        node.shows_handler("hook", "that it is ready", |shown| shown.state == "ready").await;
    }
    let waiting = async || {
        let mut ids = BTreeSet::new();
        for node in &nodes {
            let (_, text, _) = node.told(&["deliveries", "--json"]).await;
            ids.extend(serde_json::from_str::<Vec<DeliveryStatus>>(&text).unwrap().into_iter().map(|it| it.event_id));
        }
        ids
    };
    site.until("no event waits", found(async || waiting().await.is_empty().then_some(()))).await;

    accepts.store(false, Ordering::SeqCst);
    let mut owed = BTreeSet::new();
    for (count, is_up) in [(1, false), (2, true), (3, false)] {
        is_last_up.store(is_up, Ordering::SeqCst);
        owed = site
            .until("another event waits", found(async || Some(waiting().await).filter(|it| it.len() >= count)))
            .await;
    }
    for (index, setup) in setups.iter().enumerate() {
        nodes[index].signal(Signal::USR1);
        assert_eq!(nodes.remove(index).end().await.status.code(), Some(0));
        nodes.insert(index, site.start(setup));
        nodes[index].sees(&NAMES).await;
        nodes[index].shows_handler("hook", "that it is ready", |shown| shown.state == "ready").await;
    }
    accepts.store(true, Ordering::SeqCst);
    is_last_up.store(true, Ordering::SeqCst);
    let is_complete = async || {
        let events = accepted.lock().unwrap();
        let has_all = owed.iter().all(|id| events.iter().any(|event| event["id"] == **id));
        (has_all && events.last()?["kind"] == "app-up").then_some(())
    };
    site.until("the receiver has all events, and the last one is true", found(is_complete)).await;
}
