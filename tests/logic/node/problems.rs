//! Routine work raises no problem, and the details that a status has about some problems.

use picored_core::config::App;
use picored_core::node::Notice;
use picored_core::types::event::{EventKind, Outcome, RunEnd};
use picored_core::types::status::ProblemKind;

use crate::net::{Net, chat, seeds};
use crate::single_scope::with_file_handler;
use crate::turns::site;

#[test]
fn first_setup_restarts_deploy_and_one_failed_run_raise_no_alarm() {
    for seed in seeds(2) {
        let mut net = site(seed, |_| {});
        for machine in 0..3 {
            net.start_with(machine, |settings| settings.expect = 3);
            net.run(100_000);
        }
        for machine in 0..3 {
            net.stop_for_restart(machine);
            net.start(machine);
            net.run(20_000);
        }
        net.deploy("v1");
        net.finish("v1", 3);
        let leader = net.leader();
        net.run_ends.insert(leader, RunEnd::Retry("status 502".into()));
        let failures = |net: &Net| net.outcomes().into_iter().filter(|it| *it == Outcome::Retry).count();
        let before = failures(&net);
        net.run_now(leader, &"dns".parse().unwrap(), EventKind::Reconcile).unwrap();
        net.run_until("the run has failed", 5000, |net| failures(net) > before);
        net.run_ends.clear();
        assert_eq!(net.messages(400), [""; 0]);
        // The first server rightly reports the seeds that are not set up yet.
        let is_alarm = |it: &Notice| matches!(it, Notice::Problem { problem, .. } if problem.kind != ProblemKind::Seed);
        let problems: Vec<_> = net.notices().filter(|(_, it)| is_alarm(it)).collect();
        assert!(problems.is_empty() && net.resolver.lookups > 0, "{problems:?}");
    }
}

#[test]
fn every_server_names_the_keys_in_which_a_section_differs() {
    let mut net = Net::settled(1, 3);
    let usual = net.running_config(2);
    for keys in [&["added", "record"][..], &["ttl"], &[]] {
        let mut config = usual.clone();
        config.handlers[0].config.extend(keys.iter().map(|key| ((*key).into(), "7".into())));
        net.reconfigure(2, config).unwrap();
        net.run(5000);
        for machine in 0..3 {
            let mismatches = net.node(machine).status().handlers.remove(0).mismatches;
            assert_eq!(mismatches.into_iter().flat_map(|it| it.keys).collect::<Vec<_>>(), keys);
        }
    }
}

#[test]
fn server_has_the_whole_text_of_its_own_warning() {
    let (mut net, warning) = (Net::new(1), "a long remedy ".repeat(30));
    let attributes = vec![("warning".into(), warning.clone())];
    net.run_ends.insert(0, RunEnd::Done { changed: false, text: String::new(), attributes });
    net.settle_with(2, |_, settings| with_file_handler(settings));
    assert_eq!([0, 1].map(|machine| net.node(machine).status().faults[0].text.ends_with(&warning)), [true, false]);
}

#[test]
fn full_list_of_incidents_is_reported_on_every_server() {
    let mut net = Net::new(1);
    net.configure(|template| {
        let app = |number| App { name: format!("a{number}").parse().unwrap(), ..template.apps[0].clone() };
        (template.apps, template.handlers) = ((0..30).map(app).collect(), vec![chat()]);
    });
    net.settle(6);
    for (machines, on, expected) in [(0..5, true, 0), (5..6, true, 6), (0..1, false, 0)] {
        machines.for_each(|machine| drop(net.maintain(machine, on, None)));
        net.run(10_000);
        let problems = (0..6).flat_map(|machine| net.node(machine).status().problems);
        assert_eq!(problems.filter(|it| it.kind == ProblemKind::Overflow && it.subject == "chat").count(), expected);
    }
}
