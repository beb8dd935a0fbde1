//! A notifier sends one message for each failure and one all-clear, and every node knows what DNS really has.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::{App, Drain, Handler};
use picored_core::node::{Notice, Settings};
use picored_core::types::delivery::Delivery;
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::status::all;
use picored_sim::{Component, What};

use crate::net::{Net, chat, names, node_name, seeds, www};

pub(crate) type Change = fn(usize, &mut Settings);

const UNCHANGED: Change = |_, _| {};
const REFUSED: &str = "status 401";

impl Net {
    /// Starts a node with a DNS handler and a notifier.
    pub(crate) fn start_with_chat(&mut self, slot: usize, change: Change) {
        let mut settings = self.settings(slot);
        settings.governor.flap_hold = Duration::ZERO;
        settings.handlers.push(chat());
        change(slot, &mut settings);
        self.start_as(slot, settings);
    }

    pub(crate) fn with_chat(seed: u64, change: Change) -> Self {
        let mut net = Self::new(seed);
        (0..3).for_each(|slot| net.start_with_chat(slot, change));
        net.run(50_000);
        assert_eq!(net.handlers.chat, [], "a start is no incident");
        net
    }

    /// The messages of the next `seconds`.
    pub(crate) fn messages(&mut self, seconds: u64) -> Vec<String> {
        self.run(seconds * 1000);
        self.handlers.chat.drain(..).map(|message| without_length(&message.text)).collect()
    }

    /// The messages so far, each with the members that DNS had when it was sent.
    fn take_chat(&mut self) -> Vec<(String, Vec<String>)> {
        let messages = self.handlers.chat.drain(..);
        messages
            .map(|it| (without_length(&it.text), it.records[&www()].iter().map(ToString::to_string).collect()))
            .collect()
    }

    pub(crate) fn leader(&self) -> usize {
        (0..self.len()).find(|slot| self.is_running(*slot) && self.node(*slot).leads(self.now().at)).unwrap()
    }
}

/// Replaces the length of an outage, which depends on the seed. The tests of the uptime history check it.
pub(crate) fn without_length(message: &str) -> String {
    let parts = message.split_once(" was down for ").and_then(|(start, rest)| Some((start, rest.split_once(": ")?.1)));
    parts.map_or_else(|| message.to_owned(), |(start, cause)| format!("{start} was down for TIME: {cause}"))
}

const WAS_UNREACHABLE: &str = " It was down for TIME: the server was unreachable.";
const CHECK_FAILED: &str = "www is down on web3: the check failed (timed out).";
const OUT: &str = "web3 is out of DNS: www.example.org has web1 and web2.";
const ALL_CLEAR: &str = "All clear: www is up on web3. web3 is in DNS: www.example.org has web1, web2 and web3.";

#[test]
fn each_kill_has_one_true_message_and_one_all_clear() {
    for seed in seeds(2) {
        let mut net = Net::with_chat(seed, UNCHANGED);
        net.network.conditions.loss = 0.02;
        for round in 0..6 {
            let slot = (net.leader() + round % 2) % 3;
            let (name, others) = (node_name(slot), names((0..3).filter(|other| *other != slot)));
            net.kill(slot);
            net.run(40_000);
            let down = format!(
                "www is down on {name}: the server is unreachable. {name} is out of DNS: www.example.org has {}.",
                all(&others)
            );
            assert_eq!(net.take_chat(), [(down, others)]);
            net.start_with_chat(slot, UNCHANGED);
            net.run(40_000);
            let up = ALL_CLEAR.replacen("web3", name.as_str(), 2) + WAS_UNREACHABLE;
            assert_eq!(net.take_chat(), [(up, names(0..3))]);
        }
    }
}

#[test]
fn applications_of_one_server_share_their_messages() {
    let two_apps: Change = |_, settings| {
        let api = App { name: AppName::new("api").unwrap(), rise: 4, ..settings.apps[0].clone() };
        settings.apps.push(api);
        settings.handlers[1].on = vec![EventKind::AppUp, EventKind::AppDown];
    };
    let mut net = Net::with_chat(1, two_apps);
    net.kill(2);
    assert_eq!(net.messages(40), [format!("api and www are down on web3: the server is unreachable. {OUT}")]);
    net.start_with_chat(2, two_apps);
    assert_eq!(net.messages(40), [ALL_CLEAR.replace("www is", "api and www are") + WAS_UNREACHABLE]);
}

#[test]
fn every_node_knows_why_a_check_fails() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.set_apps(2, false);
    assert_eq!(net.messages(30), [format!("{CHECK_FAILED} {OUT}")]);
    for slot in 0..3 {
        let www = net.node(slot).status().members.remove(2).apps.remove(0);
        assert_eq!((www.check_failure.as_deref(), www.wanted), (Some("timed out"), false));
    }
}

#[test]
fn maintenance_with_a_reboot_is_one_incident() {
    let mut net = Net::with_chat(1, UNCHANGED);
    let maintain = |net: &mut Net, on| {
        let now = net.now();
        net.node_mut(2)
            .maintain(now, &picored_core::protocol::message::MaintenanceOrder { on, ..Default::default() })
            .unwrap();
        net.flush(2);
    };
    maintain(&mut net, true);
    assert_eq!(net.messages(10), [format!("www is down on web3: maintenance. {OUT}")]);
    net.stop(2);
    net.run(20_000);
    net.start_with_chat(2, UNCHANGED);
    assert_eq!(net.messages(40), [""; 0]);
    maintain(&mut net, false);
    assert_eq!(net.messages(20), [format!("{ALL_CLEAR} It was down for TIME: maintenance.")]);
}

#[test]
fn drain_is_a_planned_stop_and_waits_for_the_reported_ttl() {
    let mut net = Net::new(1);
    let attributes = [("dns-record", "www.example.org"), ("dns-ttl", "300")].map(|(key, it)| (key.into(), it.into()));
    let done = RunEnd::Done { changed: false, text: String::new(), attributes: attributes.into() };
    net.run_ends = (0..3).map(|slot| (slot, done.clone())).collect();
    (0..3).for_each(|slot| net.start_with_chat(slot, UNCHANGED));
    net.run(50_000);
    let now = net.now();
    net.node_mut(2).drain(now, Drain { timeout: Duration::from_secs(30), wait: None });
    net.flush(2);
    assert_eq!(net.messages(295), [format!("www is down on web3: planned stop. {OUT}")]);
    assert!(!net.has_left(2));
    assert_eq!(net.messages(15), [format!("Removed: web3 has left the cluster. {OUT}")]);
    assert!(net.has_left(2));
}

#[test]
fn refused_writes_are_reported_everywhere_until_they_work() {
    for seed in seeds(2) {
        let mut net = Net::with_chat(seed, UNCHANGED);
        net.fail_runs(REFUSED);
        net.set_apps(2, false);
        let messages = net.messages(200);
        let failure =
            "DNS updates fail for www.example.org. DNS is wrong: web3 is still in DNS and should be out. Handler dns";
        assert!(messages[0].starts_with(failure) && messages[0].ends_with(REFUSED), "{messages:?}");
        let still = format!("{CHECK_FAILED} web3 is still in DNS (www.example.org): the DNS update failed: {REFUSED}.");
        assert_eq!(messages[1..], [still]);
        let failures =
            |net: &Net| [0, 1, 2].map(|slot| net.node(slot).status().dns.remove(0).failure.map(|it| it.reason));
        assert_eq!(failures(&net), [(); 3].map(|()| Some(REFUSED.to_owned())));
        net.run_ends.clear();
        assert_eq!(net.messages(70), ["All clear: DNS updates work again: www.example.org has web1 and web2."]);
        assert_eq!(failures(&net), [None, None, None]);
    }
}

#[test]
fn failure_that_another_node_makes_up_for_is_no_incident() {
    let mut net = Net::with_chat(1, UNCHANGED);
    let leader = net.leader();
    net.run_ends.insert(leader, RunEnd::Permanent(REFUSED.into()));
    net.set_apps(2, false);
    assert_eq!(net.messages(60), [format!("{CHECK_FAILED} {OUT}")]);
    assert!((0..3).all(|slot| net.node(slot).status().dns[0].failure.is_none()));
}

#[test]
fn server_that_a_gate_keeps_is_reported_again_when_it_leaves_dns() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.set_apps(0, false);
    net.set_apps(1, false);
    assert_eq!(net.messages(30).len(), 2);
    net.set_apps(2, false);
    let messages = net.messages(30);
    assert!(matches!(&messages[..], [it] if it.starts_with("www is healthy on no server")), "{messages:?}");

    net.set_apps(0, true);
    let messages = net.messages(230);
    let all_clear = ALL_CLEAR.replacen("web3", "web1", 2) + " It was down for TIME: the check failed (timed out).";
    assert_eq!(messages.len(), 5, "{messages:#?}");
    assert!(messages.contains(&all_clear), "{messages:?}");
    assert_eq!(messages.iter().filter(|it| it.contains("share a failure")).count(), 1, "{messages:?}");
    assert!(messages.last().unwrap().ends_with("is out of DNS: www.example.org has web1."), "{messages:?}");
}

#[test]
fn open_incident_survives_a_restart_of_all_nodes() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.kill(2);
    assert_eq!(net.messages(40).len(), 1);
    (0..2).for_each(|slot| net.kill(slot));
    (0..3).for_each(|slot| net.start_with_chat(slot, UNCHANGED));
    assert_eq!(net.messages(60), [ALL_CLEAR]);
}

#[test]
fn chat_that_was_broken_gets_the_current_state() {
    for (end, seconds) in [(RunEnd::Retry("status 500".into()), 30), (RunEnd::Permanent("status 404".into()), 70)] {
        let mut net = Net::with_chat(1, UNCHANGED);
        net.handlers.chat_end = Some(end);
        net.set_apps(1, false);
        net.set_apps(2, false);
        net.run(30_000);
        net.set_apps(1, true);
        net.run(30_000);
        let runs = net.runs().into_iter().filter(|(.., run)| run.delivery.key.handler.as_str() == "chat");
        let runs: Vec<_> = runs.map(|(at, slot, run)| (at, slot, run.delivery.attempt)).collect();
        assert!(runs.len() < 16, "{runs:?}");
        net.handlers.chat_end = None;
        let missed = "Missed alert: web2 failed while no message could be sent, and recovered. It was down for TIME: the check \
                      failed (timed out).";
        assert_eq!(net.messages(seconds), [&format!("{CHECK_FAILED} {OUT}"), missed]);
    }
}

#[test]
fn followers_drop_a_refused_notice_once_the_leader_has_sent_it() {
    let mut net = Net::with_chat(1, UNCHANGED);
    let with_letters =
        |net: &Net| (0..3).filter(|slot| net.node(*slot).status().handlers.iter().any(|it| it.dead > 0)).count();
    net.handlers.chat_end = Some(RunEnd::Permanent("status 404".into()));
    net.set_apps(2, false);
    net.run(30_000);
    assert_eq!(with_letters(&net), 3);

    // The sender's own success hides its dead letter from the status.
    net.handlers.chat_end = None;
    assert_eq!(net.messages(90).len(), 1);
    assert!(with_letters(&net) <= 1);
}

#[test]
fn refused_message_does_not_silence_the_next_incident() {
    let mut net = Net::new(1);
    net.start_with_chat(0, |_, settings| settings.seeds.clear());
    net.run(50_000);
    net.handlers.chat_end = Some(RunEnd::Permanent("status 403".into()));
    net.set_apps(0, false);
    net.run(15_000);
    net.set_apps(0, true);
    net.run(10_000);
    net.handlers.chat_end = None;
    net.set_apps(0, false);
    assert_eq!(net.messages(15).len(), 1);
}

#[test]
fn dead_server_that_is_forgotten_is_no_planned_stop() {
    let mut net = Net::new(1);
    (0..2).for_each(|slot| net.start_with_chat(slot, UNCHANGED));
    net.run(50_000);
    net.kill(1);
    assert!(matches!(&net.messages(40)[..], [only] if only.starts_with("web1 has no majority")));
    let now = net.now();
    net.node_mut(0).forget(now, &node_name(1)).unwrap();
    net.flush(0);
    let expected = "www is down on web2: the server is unreachable. web2 is out of DNS: www.example.org has web1.";
    let removed = "Removed: web2 was forgotten. web2 is out of DNS: www.example.org has web1.";
    assert_eq!(net.messages(40), [expected, removed, "All clear: web1 is part of a majority again, and web1 leads."]);
}

#[test]
fn site_without_a_dns_handler_is_not_described_in_dns_terms() {
    let mut net = Net::with_chat(1, |_, settings| settings.handlers[0].config.clear());
    net.set_apps(2, false);
    assert_eq!(net.messages(30), [CHECK_FAILED]);
    let status = net.node(0).status();
    assert!(status.dns.is_empty() && status.receipts.iter().all(|receipt| receipt.record.is_none()));
}

pub(crate) const FLOATING: Change = |_, settings| {
    settings.handlers[0].config = [("floating_ip_id".into(), "1".into())].into();
    settings.handlers[0].name = HandlerName::new("floating").unwrap();
    settings.apps[0].selection.mode = picored_core::config::Mode::Single;
};
const MOVES_AGAIN: &str = "All clear: updates work again for www (handler floating).";

/// A site whose floating address must move and cannot, after the notices about that.
fn with_failing_move() -> Net {
    let mut net = Net::with_chat(1, FLOATING);
    net.fail_runs(REFUSED);
    (0..2).for_each(|slot| net.set_apps(slot, false));
    let mut messages = net.messages(120);
    messages.retain(|message| !message.starts_with("www is down"));
    let [message] = &messages[..] else { panic!("{messages:?}") };
    assert!(
        message.starts_with("Updates fail for www (handler floating), so") && message.ends_with(REFUSED),
        "{message}"
    );
    net
}

#[test]
fn failing_handler_without_records_is_an_incident_and_in_every_status() {
    let mut net = with_failing_move();
    for slot in 0..3 {
        let status = net.node(slot).status();
        let [failed] = &status.failed_updates[..] else { panic!("{:?}", status.failed_updates) };
        assert_eq!((failed.handler.as_deref(), &*failed.failure.reason), (Some("floating"), REFUSED));
        assert_eq!(status.dns, []);
    }
    net.run_ends.clear();
    assert_eq!(net.messages(330), [MOVES_AGAIN]);
    assert!((0..3).all(|slot| net.node(slot).status().failed_updates.is_empty()));
}

#[test]
fn incident_of_a_handler_without_records_ends_after_a_restart_of_all_nodes() {
    let mut net = with_failing_move();
    (0..3).for_each(|slot| net.kill(slot));
    net.run_ends.clear();
    (0..3).for_each(|slot| net.start_with_chat(slot, FLOATING));
    assert_eq!(net.messages(90).iter().filter(|message| *message == MOVES_AGAIN).count(), 1);
}

#[test]
fn node_without_the_handlers_names_them_and_knows_the_record() {
    let mut net = Net::with_chat(1, |slot, settings| settings.handlers.retain(|_| slot != 2));
    net.fail_runs(REFUSED);
    net.set_apps(0, false);
    net.run(30_000);
    let status = net.node(2).status();
    let mut absent: Vec<_> = status.absent_handlers.iter().map(|it| (it.name.as_deref(), all(&it.nodes))).collect();
    absent.sort_unstable();
    assert_eq!(absent, ["chat", "dns"].map(|name| (Some(name), "web1 and web2".to_owned())));
    assert_eq!((status.dns[0].records.concat().as_str(), status.dns[0].failure.is_some()), ("www.example.org", true));
    assert_eq!(net.node(0).status().absent_handlers, []);
}

#[test]
fn other_handlers_get_the_facts_with_each_event() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.set_apps(2, false);
    net.run(30_000);
    let runs = net.runs();
    let mut events =
        runs.iter().filter(|(.., run)| run.delivery.key.handler.as_str() == "dns").map(|it| &it.2.delivery.event);
    let event = events.find(|event| event.kind == EventKind::AppDown).unwrap();
    let facts: Vec<_> = event.attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
    assert_eq!(
        facts[..4],
        ["cause=check", "reason=timed out", "dns=in", "dns-reason=the DNS update has not finished yet"]
    );
}

#[test]
fn different_builds_of_a_stock_handler_agree() {
    use picored_core::config::Source::Builtin;
    let stock: [Change; 3] = [
        |_, settings| settings.handlers[0].source = Builtin("dns-powerdns".into()),
        |_, settings| settings.handlers[0].source = Builtin("on-change".into()),
        |_, settings| settings.handlers[0].source = Builtin("template".into()),
    ];
    for stock in stock {
        let mut net = Net::new(1);
        net.handlers.components.insert(2, Component::Marked(9));
        for slot in 0..3 {
            net.start_with(slot, |settings| {
                let other = Handler { name: "other".parse().unwrap(), ..settings.handlers[0].clone() };
                settings.handlers.push(other);
                stock(slot, settings);
            });
        }
        net.run(30_000);
        let handlers = net.node(0).status().handlers;
        let mismatches: Vec<_> = handlers.iter().map(|handler| handler.mismatches.len()).collect();
        assert_eq!(mismatches, [0, 1], "{}", handlers[0].source);
    }
}

#[test]
fn slow_and_failing_receiver_never_has_runs_of_two_servers_at_once() {
    for seed in seeds(3) {
        let mut net = Net::with_chat(seed, |_, settings| {
            settings.handlers.push(picored_sim::Template::website().with_hook(&EventKind::ALL).handlers.remove(1));
        });
        net.trace.lines.clear();
        net.handlers.slow.extend(0..3);
        net.handlers.chat_end = Some(RunEnd::Retry("status 503".into()));
        net.run_ends.extend((0..3).map(|slot| (slot, RunEnd::Retry("status 503".into()))));
        net.set_apps(1, false);
        net.run(300_000);
        for handler in ["chat", "hook"] {
            let is_it = |it: &Delivery| it.key.handler.as_str() == handler && (handler == "chat" || it.is_queued);
            let (mut running, mut runners) = (None, BTreeSet::new());
            for line in net.lines() {
                match &line.what {
                    What::Run(run) if is_it(&run.delivery) => {
                        assert_eq!(running.replace(line.machine), None, "{line}");
                        runners.insert(line.machine);
                    }
                    What::Notice(Notice::Ended { delivery, end: Some(_), .. }) if is_it(delivery) => running = None,
                    _ => {}
                }
            }
            assert_eq!(runners.len(), 3, "each server has tried {handler}");
        }
    }
}
