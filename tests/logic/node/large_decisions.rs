//! The leader's decision has more entries than fit into its message.

use picored_core::config::{App, MAX_APPS};
use picored_core::types::status::ProblemKind;

use crate::net::{Net, names, node_name};

fn with_most_apps() -> Net {
    let mut net = Net::new(1);
    net.configure(|it| {
        for number in 1..MAX_APPS {
            it.apps.push(App { name: format!("a{number}").parse().unwrap(), ..it.apps[0].clone() });
        }
    });
    net
}

#[test]
fn followers_and_the_next_leader_keep_all_failed_servers_out() {
    let mut net = with_most_apps();
    net.configure(|it| it.governor.panic_ratio = 0.0);
    for machine in 0..15 {
        net.start(machine);
        net.set_apps(machine, machine >= 12);
    }
    net.run(40_000);
    net.set_apps(12, false);
    net.run(30_000);

    let apps = net.running_config(0).apps;
    for machine in 0..15 {
        for app in &apps {
            assert_eq!(net.node(machine).decided(&app.name), [13, 14].map(node_name), "{machine} {}", app.name);
        }
    }

    let writes = net.report().writes;
    let leader = net.leader();
    net.kill(leader);
    net.run(20_000);
    assert_eq!((net.record(), net.report().writes), (names(13..15), writes));
}

#[test]
fn decision_that_had_to_be_cut_is_reported_as_a_problem() {
    let mut net = with_most_apps();
    net.configure(|it| it.priorities = vec![200]);
    for machine in 0..12 {
        net.start(machine);
    }
    net.run(60_000);

    assert_eq!(net.record().len(), 11);
    for machine in 0..12 {
        let problems = net.node(machine).status().problems;
        assert!(problems.iter().any(|it| it.kind == ProblemKind::Overflow), "{machine}: {problems:?}");
    }
}

#[test]
fn candidate_that_has_missed_a_large_decision_fetches_it() {
    let mut net = with_most_apps();
    for machine in 0..5 {
        net.start(machine);
    }
    net.run(40_000);
    assert_eq!(net.leader(), 0);

    net.isolate(1);
    net.set_apps(4, false);
    net.run(40_000);
    net.kill(0);
    // Only web2 reaches a majority.
    net.cut([(2, 3), (3, 2), (2, 4), (4, 2), (3, 4), (4, 3)]);
    net.run_until("web2 leads", 60_000, |net| net.node(1).leads(net.now().at));
    net.mend_all();
    net.run(20_000);
    assert_eq!(net.record(), names(1..4));
}

#[test]
fn node_state_that_had_to_be_cut_is_a_problem_while_its_server_runs() {
    let mut net = with_most_apps();
    net.set_observers(4);
    net.configure(|it| {
        let observe = it.apps[0].observe.clone();
        it.apps.iter_mut().for_each(|app| app.observe.clone_from(&observe));
    });
    (0..5).for_each(|machine| net.start(machine));
    net.run(20_000);
    let overflow = |net: &Net| net.node(0).status().problems.into_iter().find(|it| it.kind == ProblemKind::Overflow);

    net.checks.blind.insert(4);
    net.run(25_000);
    assert!(overflow(&net).unwrap().text.starts_with("the messages of web5 have no room"));

    net.kill(4);
    net.run(15_000);
    assert_eq!(overflow(&net), None);
}
