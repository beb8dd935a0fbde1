//! The controls for the invariants of two servers that may each act alone.

use picored_core::node::Output;
use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_sim::{Api, Invariant, published};

use super::{control, restart};
use crate::pair::{Layout, pair};
use crate::setting::secs;

#[test]
fn two_servers_that_only_add_and_delete_empty_the_record() {
    control(Invariant::NeverEmpty, |simulation, has_bug| {
        crate::writers::use_slow_provider(simulation, if has_bug { Api::AddAndDelete } else { Api::Records });
        simulation.close_site_paths(true);
        let link = simulation.cut_links([(0, 1)]);
        simulation.run(secs(120));

        simulation.close_site_paths(false);
        simulation.mend(&link);
        simulation.run(secs(120));
    });
}

#[test]
fn an_alert_that_goes_by_the_wanted_set_calls_a_published_server_out() {
    control(Invariant::OutIsTrue, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|mut output| {
                if let Output::Invoke(run) = &mut output {
                    let places = run.delivery.event.attributes.iter_mut().filter(|(name, _)| name == "dns");
                    places.for_each(|(_, place)| *place = "out".into());
                }
                vec![output]
            });
        }
        // By then the others can know of the write that has added it.
        simulation.run(secs(30));
        simulation.provider.refuses_changes = true;
        simulation.power_off(0);
        simulation.run(secs(60));

        simulation.provider.refuses_changes = false;
        simulation.start(0);
        simulation.run(secs(400));
    });
}

#[test]
fn without_the_silent_candidate_both_servers_are_chosen() {
    for has_bug in [false, true] {
        let mut simulation = pair(1, Layout::Equal, true);
        restart(&mut simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::SilentCandidate)));
        simulation.schedule_jobs(secs(1));
        simulation.cut_links([(0, 1)]);
        simulation.run(secs(60));
        assert_eq!(simulation.violations().iter().any(|it| it.invariant == Invariant::OneChosen), has_bug);
    }
}

#[test]
fn without_asking_its_site_a_broken_link_replaces_the_primary() {
    control(Invariant::PrimaryStays, |simulation, has_bug| {
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::SiteAnswers)));
        simulation.run(secs(30));
        let cuts = simulation.cut_off(0);
        simulation.run(secs(60));
        simulation.mend(&cuts);
    });
}

#[test]
fn without_comparing_pages_a_failing_server_publishes_a_stranger() {
    control(Invariant::NoStranger, |simulation, has_bug| {
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::SitePage)));
        simulation.run(secs(30));
        simulation.power_off(1);
        simulation.run(secs(30));

        simulation.give_to_stranger(published(1, 0)[0], Some(7));
        simulation.set_apps(0, false);
        simulation.run(secs(40));

        simulation.set_apps(0, true);
        simulation.remove_strangers();
        simulation.start(1);
        simulation.run(secs(60));
    });
}

#[test]
fn without_a_second_probe_a_backup_that_was_offline_replaces_the_primary() {
    control(Invariant::PrimaryStays, |simulation, has_bug| {
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::SecondProbe)));
        simulation.run(secs(30));
        // The link stays broken, so only the site can answer.
        let link = simulation.cut_off(0);
        for outage in 20..30 {
            simulation.run(secs(40));
            let cuts = simulation.go_offline(&[1]);
            simulation.run(secs(outage));
            simulation.go_online(&[1], &cuts);
        }
        simulation.mend(&link);
    });
}

#[test]
fn without_a_second_probe_a_server_that_was_offline_calls_the_other_one_down() {
    control(Invariant::NoFalseDeath, |simulation, has_bug| {
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::SecondProbe)));
        for outage in 30..40 {
            simulation.run(secs(60));
            let link = simulation.cut_off(0);
            let cuts = simulation.go_offline(&[1]);
            simulation.run(secs(outage));
            simulation.go_online(&[1], &cuts);
            simulation.run(secs(20));
            simulation.mend(&link);
        }
    });
}

#[test]
fn if_only_the_newer_list_survives_a_split_an_incident_stays_open() {
    control(Invariant::AllClear, |simulation, has_bug| {
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::LoneIncidents)));
        simulation.run(secs(30));
        let link = simulation.cut_off(0);
        simulation.run(secs(30));
        simulation.mend(&link);
    });
}

/// The primary serves, and the backup dies just after it has published itself.
#[test]
fn without_retries_or_questions_two_servers_lose_visits() {
    let bugs =
        [(true, Safeguards::without(Safeguard::SurvivorRetries)), (false, Safeguards::without(Safeguard::SiteAnswers))];
    for ((is_full_split, bug), has_bug) in bugs.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut simulation = pair(1, if is_full_split { Layout::Backup } else { Layout::Equal }, false);
        restart(&mut simulation, 0..2, has_bug.then_some(bug));
        simulation.run(secs(30));
        simulation.close_site_paths(is_full_split);
        simulation.cut_off(0);
        simulation.run(secs(if is_full_split { 12 } else { 900 }));
        simulation.judge_visits();
        let record = crate::outage::record(&simulation);
        simulation.kill(*record.last().unwrap());
        simulation.run(secs(if is_full_split { 4400 } else { 200 }));
        simulation.set_demand(1.0);
        let served = simulation.judge_visits().unwrap();
        let is_broken = simulation.violations().iter().any(|it| it.invariant == Invariant::NoWorseThanFixed);
        assert_eq!(served.picored < served.fixed - 0.05, has_bug, "{served:?}");
        assert_eq!(is_broken, has_bug && is_full_split, "only a long count is judged");
    }
}
