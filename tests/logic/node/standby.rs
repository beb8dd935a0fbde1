//! Priorities, the single-server mode and the fallback, with whole nodes on a virtual network.

mod inherited;

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{Drain, Mode, Selection};
use picored_core::node::Settings;
use picored_core::types::name::HoldName;

use crate::net::{Net, chat, seeds, wanted, www};
use crate::single_scope::{runs_on, with_file_handler};

const SORRY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 9));

/// A cluster whose nodes keep their settings and their health when they restart.
struct Site {
    net: Net,
    selections: Vec<Selection>,
    change: fn(&mut Settings),
}

impl Site {
    fn new(seed: u64, priorities: &[u8], shared: &Selection) -> Self {
        Self::with(seed, priorities, shared, |settings| settings.governor.flap_hold = Duration::ZERO)
    }

    fn with(seed: u64, priorities: &[u8], shared: &Selection, change: fn(&mut Settings)) -> Self {
        let selections = priorities.iter().map(|&priority| Selection { priority, ..shared.clone() }).collect();
        let mut site = Self { net: Net::new(seed), selections, change };
        (0..priorities.len()).for_each(|slot| site.start(slot));
        site.net.run(50_000);
        site.net.trace.lines.clear();
        site
    }

    fn start(&mut self, slot: usize) {
        let (selection, change) = (self.selections[slot].clone(), self.change);
        let is_healthy = slot == self.net.len() || self.net.apps_answer(slot);
        self.net.start_with(slot, |settings| {
            settings.apps[0].selection = selection;
            change(settings);
        });
        self.net.set_apps(slot, is_healthy);
    }

    /// The members in DNS, or in the files if there is no DNS handler.
    fn published(&self) -> String {
        let running = (0..self.net.len()).filter(|slot| self.net.is_running(*slot));
        let file = running.flat_map(|slot| self.net.disk(slot).applied.values()).next();
        let listed = file.map(|file| file.apps[&www()].endpoints.iter().map(|it| it.member.to_string()).collect());
        listed.unwrap_or_else(|| self.net.record()).join(" ")
    }

    /// Does something, lets 40 s pass, and returns each set that runs saw since then, without the one from before.
    fn after(&mut self, action: impl FnOnce(&mut Self)) -> Vec<String> {
        let mut sets = vec![self.published()];
        self.net.trace.lines.clear();
        action(self);
        self.net.run(40_000);
        let runs = self.net.runs().into_iter().filter(|(.., run)| run.delivery.key.handler.as_str() != "chat");
        sets.extend(runs.filter(|(.., run)| run.snapshot.apps.contains_key(&www())).map(|it| wanted(it.2).join(" ")));
        sets.dedup();
        sets.split_off(1)
    }

    fn set_app(&mut self, slot: usize, is_healthy: bool) -> Vec<String> {
        self.after(|site| site.net.set_apps(slot, is_healthy))
    }

    fn maintain(&mut self, slot: usize, on: bool) -> Vec<String> {
        self.after(|site| {
            let now = site.net.now();
            site.net
                .node_mut(slot)
                .maintain(now, &picored_core::protocol::message::MaintenanceOrder { on, ..Default::default() })
                .unwrap();
            site.net.flush(slot);
        })
    }

    fn hold(&mut self, name: &str, on: bool) -> Vec<String> {
        self.after(|site| {
            let (now, name) = (site.net.now(), HoldName::new(name).unwrap());
            let node = site.net.node_mut(0);
            if on { node.hold(now, &name, None) } else { node.release(now, &name) }.unwrap();
            site.net.flush(0);
        })
    }

    /// Kills all nodes, and starts them in this order with a pause before the last one.
    fn restart_all(&mut self, order: &[usize], pause_ms: u64) -> Vec<String> {
        self.after(|site| {
            (0..site.selections.len()).for_each(|slot| site.net.kill(slot));
            site.net.run(1000);
            for (index, slot) in order.iter().enumerate() {
                site.net.run(if index + 1 == order.len() { pause_ms } else { 0 });
                site.start(*slot);
            }
        })
    }

    fn leader(&self) -> usize {
        let net = &self.net;
        (0..net.len()).find(|slot| net.is_running(*slot) && net.node(*slot).leads(net.now().at)).unwrap()
    }

    /// The members that `slot` shows on standby.
    fn standby(&self, slot: usize) -> Vec<String> {
        let members = self.net.node(slot).status().members.into_iter();
        members.filter(|member| member.apps[0].standby).map(|member| member.name).collect()
    }
}

const NOTHING: [&str; 0] = [];

fn single() -> Selection {
    Selection { mode: Mode::Single, ..Selection::default() }
}

fn fallback() -> Selection {
    Selection { fallback: vec![SORRY], fallback_after: Duration::from_secs(60), ..Selection::default() }
}

/// Three servers that have all failed, with the fallback in DNS.
fn fallen_back(seed: u64, change: fn(&mut Settings)) -> Site {
    let mut site = Site::with(seed, &[1, 1, 1], &fallback(), change);
    let sets = site.after(|site| (0..3).for_each(|slot| site.net.set_apps(slot, false)));
    assert!(sets.iter().all(|set| set.starts_with("web")), "not before its time: {sets:?}");
    assert_eq!(site.after(|_| {}), ["fallback"]);
    site
}

#[test]
fn backups_replace_the_last_primary_in_one_change_and_give_way_again() {
    for seed in seeds(2) {
        let mut site = Site::new(seed, &[1, 1, 2, 2, 3], &Selection::default());
        assert_eq!(site.net.record(), ["web1", "web2"]);
        (0..5).for_each(|slot| assert_eq!(site.standby(slot), ["web3", "web4", "web5"]));
        assert_eq!(site.set_app(0, false), ["web2"]);
        assert_eq!(site.after(|site| site.net.kill(1)), ["web3 web4"]);
        assert_eq!(site.maintain(2, true), ["web4"]);
        assert_eq!(site.maintain(3, true), ["web5"]);
        assert_eq!(site.set_app(0, true), ["web1"]);
        assert_eq!(site.maintain(2, false), NOTHING);
        assert_eq!(site.standby(4), ["web3", "web5"]);
    }
}

#[test]
fn min_up_adds_whole_priorities_while_too_few_are_up() {
    let mut site = Site::new(1, &[1, 1, 2, 3, 3], &Selection { min_up: 2, ..Selection::default() });
    assert_eq!(site.set_app(0, false), ["web2 web3"]);
    assert_eq!(site.set_app(2, false), ["web2 web4 web5"]);
    assert_eq!(site.set_app(0, true), ["web1 web2"]);
}

#[test]
fn restarts_and_new_backups_change_nothing() {
    for seed in seeds(2) {
        let mut site = Site::new(seed, &[1, 2, 2], &Selection::default());
        for slot in 0..3 {
            assert_eq!(site.after(|site| site.start(slot)), NOTHING);
        }
        assert_eq!(site.restart_all(&[1, 2, 0], 0), NOTHING);
        assert_eq!(site.restart_all(&[0, 1, 2], 6000), NOTHING);
        site.selections.push(Selection { priority: 2, ..Selection::default() });
        assert_eq!(site.after(|site| site.start(3)), NOTHING);
    }
}

#[test]
fn primary_without_a_link_to_the_leader_is_not_replaced() {
    for seed in seeds(2) {
        let mut site = Site::new(seed, &[2, 2, 1], &Selection::default());
        let leader = site.leader();
        assert_eq!(site.after(|site| site.net.cut([(leader, 2)])), NOTHING);
    }
}

#[test]
fn draining_primary_leaves_after_the_backup_has_entered() {
    for seed in seeds(2) {
        for (priorities, primary, backup) in [([1, 2, 3], 0, "web2"), ([2, 3, 1], 2, "web1")] {
            let mut site = Site::new(seed, &priorities, &Selection::default());
            let sets = site.after(|site| {
                let (now, rules) =
                    (site.net.now(), Drain { timeout: Duration::from_secs(300), wait: Some(Duration::ZERO) });
                assert_eq!(site.net.node_mut(primary).drain(now, rules), [], "nothing is kept");
                site.net.flush(primary);
            });
            assert_eq!(sets, [backup]);
            assert!(site.net.has_left(primary));
        }
    }
}

#[test]
fn hold_prevents_failover_but_not_the_return_of_the_primary() {
    let mut site = Site::new(1, &[1, 2, 3], &Selection::default());
    site.hold("www", true);
    assert_eq!(site.set_app(0, false), NOTHING);
    assert_eq!(site.hold("www", false), ["web2"]);
    site.hold("web2", true);
    assert_eq!(site.set_app(0, true), ["web1 web2"]);
    assert_eq!(site.hold("web2", false), ["web1"]);
}

#[test]
fn flapping_primary_waits_while_a_backup_serves() {
    let mut site =
        Site::with(1, &[1, 2, 3], &Selection::default(), |it| it.governor.flap_hold = Duration::from_secs(60));
    site.set_app(0, false);
    assert_eq!(site.set_app(0, true), ["web1"]);
    site.set_app(0, false);
    assert_eq!(site.set_app(0, true), NOTHING);
    assert_eq!(site.after(|_| {}), ["web1"]);
}

#[test]
fn backups_count_against_the_panic_gate() {
    let mut site = Site::new(1, &[1, 2, 3, 4, 5, 6], &Selection::default());
    assert_eq!(site.set_app(0, false), ["web2"]);
}

#[test]
fn single_server_stays_until_it_fails() {
    for seed in seeds(2) {
        let mut site = Site::new(seed, &[1, 2, 2], &single());
        assert_eq!(site.net.record(), ["web1"]);
        assert_eq!(site.after(|site| site.net.kill(0)), ["web2"]);
        assert_eq!(site.after(|site| site.start(0)), NOTHING);
        assert_eq!(site.standby(2), ["web1", "web3"]);
        assert_eq!(site.maintain(1, true), ["web1"]);
        assert_eq!(site.maintain(1, false), NOTHING);
        site.after(|site| (1..3).for_each(|slot| site.net.set_apps(slot, false)));
        assert_eq!(site.set_app(0, false), NOTHING, "the record is never emptied");
        assert_eq!(site.set_app(2, true), ["web3"]);
    }
}

/// The single mode, in which web3 has been chosen although the others are better and healthy again.
fn on_the_worst(seed: u64, change: fn(&mut Settings)) -> Site {
    let mut site = Site::with(seed, &[1, 1, 2], &single(), change);
    site.after(|site| (0..2).for_each(|slot| site.net.set_apps(slot, false)));
    site.after(|site| (0..2).for_each(|slot| site.net.set_apps(slot, true)));
    assert_eq!(site.published(), "web3");
    site
}

#[test]
fn single_choice_outlasts_leaders_and_restarts_of_all() {
    for seed in seeds(2) {
        let mut site = on_the_worst(seed, |_| {});
        let leader = site.leader();
        assert_ne!(leader, 2);
        assert_eq!(site.after(|site| site.net.kill(leader)), NOTHING);
        assert_eq!(site.after(|site| site.start(leader)), NOTHING);
        assert_eq!(site.restart_all(&[2, 0, 1], 0), NOTHING);
        assert_eq!(site.restart_all(&[0, 1, 2], 7000), NOTHING, "the chosen server returns after the election");
        assert_eq!(site.restart_all(&[0, 1], 0), ["web1"], "it does not return");
        assert_eq!(site.after(|site| site.start(2)), NOTHING);
    }
}

#[test]
fn files_of_all_nodes_follow_the_single_choice_without_a_dns_handler() {
    for seed in seeds(2) {
        let mut site = on_the_worst(seed, with_file_handler);
        assert_eq!(site.restart_all(&[0, 1, 2], 0), NOTHING);
        (0..3).for_each(|slot| assert_eq!(wanted(runs_on(&site.net, slot).last().unwrap().1), ["web3"]));
        assert_eq!(site.restart_all(&[0, 1, 2], 7000), NOTHING);
        assert!(site.net.runs().iter().all(|(.., run)| run.snapshot.apps.contains_key(&www())), "no empty file");
        assert_eq!(site.set_app(2, false), ["web1"]);
        (0..3).for_each(|slot| assert_eq!(wanted(runs_on(&site.net, slot).last().unwrap().1), ["web1"]));
    }
}

#[test]
fn fallback_is_claimed_and_leaves_when_a_server_returns() {
    for seed in seeds(2) {
        let mut site = fallen_back(seed, |_| {});
        assert!((0..3).all(|slot| site.net.node(slot).status().selections[0].fallback_active));
        assert_eq!(site.set_app(1, true), ["web2"]);
        assert!(site.net.runs().last().unwrap().2.snapshot.apps[&www()].claimed.contains(&SORRY));
        assert!((0..3).all(|slot| !site.net.node(slot).status().selections[0].fallback_active));
    }
}

#[test]
fn fallback_outlasts_leaders_and_restarts_of_all() {
    for seed in seeds(2) {
        for change in [(|_| {}) as fn(&mut Settings), with_file_handler] {
            let mut site = fallen_back(seed, change);
            let leader = site.leader();
            assert_eq!(site.after(|site| site.net.kill(leader)), NOTHING);
            assert_eq!(site.after(|site| site.start(leader)), NOTHING);
            assert_eq!(site.restart_all(&[0, 1, 2], 0), NOTHING);
            assert!((0..3).all(|slot| site.net.node(slot).status().selections[0].fallback_active));
            assert_eq!(site.set_app(2, true), ["web3"]);
        }
    }
}

#[test]
fn fallback_needs_a_majority_and_yields_to_a_hold() {
    let mut site = Site::new(1, &[1, 2, 2], &fallback());
    site.hold("web1", true);
    site.after(|site| (0..3).for_each(|slot| site.net.set_apps(slot, false)));
    assert_eq!(site.after(|site| site.net.run(60_000)), NOTHING);
    assert_eq!(site.hold("web1", false), ["fallback"]);

    let mut site = Site::new(1, &[1, 2, 2], &fallback());
    site.after(|site| (1..3).for_each(|slot| site.net.kill(slot)));
    site.set_app(0, false);
    assert_eq!(site.after(|site| site.net.run(60_000)), NOTHING);
}

#[test]
fn reload_changes_the_set_and_status_names_a_disagreement() {
    let mut site = Site::new(1, &[1, 1, 1], &Selection::default());
    let mut set = |slot: usize, selection: Selection| {
        let sets = site.after(|site| {
            let mut new = site.net.running_config(slot);
            new.apps[0].selection = selection;
            site.net.reconfigure(slot, new).unwrap();
        });
        (sets.join(", "), site.net.node(0).status().selections.pop().map(|it| format!("{:?}", it.differences)))
    };
    assert_eq!(set(0, Selection { priority: 2, ..Selection::default() }), ("web2 web3".into(), Some("{}".into())));
    let modes = r#"{"mode": {"\"all\"": ["web1", "web2"], "\"single\"": ["web3"]}}"#;
    assert_eq!(set(2, single()), ("web2".into(), Some(modes.into())));
    assert_eq!(set(2, Selection::default()).0, "web2 web3");
    assert_eq!(set(0, Selection::default()), ("web1 web2 web3".into(), None));
}

#[test]
fn standby_is_no_incident_but_a_fallback_is() {
    let mut site = Site::with(1, &[1, 2, 3], &fallback(), |settings| {
        settings.handlers.push(chat());
        settings.governor.flap_hold = Duration::ZERO;
    });
    let mut messages = |slot, is_healthy| {
        site.after(|site| site.net.set_apps(slot, is_healthy));
        site.net
            .handlers
            .chat
            .drain(..)
            .map(|message| crate::incidents::without_length(&message.text))
            .collect::<Vec<_>>()
    };
    let down = "www is down on web3: the check failed (timed out). web3 is out of DNS: www.example.org has web1.";
    assert_eq!(messages(2, false), [down]);
    assert_eq!(
        messages(2, true),
        ["All clear: www is up on web3. web3 is on standby: www.example.org has web1. \
          It was down for TIME: the check failed (timed out)."]
    );
    (0..3).for_each(|slot| drop(messages(slot, false)));
    let open =
        "www is healthy on no server, so its fallback (198.51.100.9) is in force: www.example.org has the fallback.";
    assert_eq!(messages(2, false)[0], open);
    assert_eq!(messages(0, true)[0], "All clear: the fallback of www has ended: www.example.org has web1.");
}
