//! A storm of ordinary life: what happens to a site that is left alone for a year. It is judged from outside:
//!
//! - History leaves no trace: after a calm time the record is complete, and a failure leaves it as fast as in a fresh cluster.
//! - A dead site and each lasting trouble page, nothing else does, and no alert stays open.
//! - The simulator's invariants hold.
//! - Over the whole run, visitors are better off than with a fixed record.
//!
//! `PICORED_HOURS` sets the length. A run that is shorter than a year has the year's events closer together.
//! `PICORED_PAUSE_HOURS` saves time by cutting each longer pause while all is well.

mod events;
mod layout;
mod pager;
mod retirement;
mod site;
mod visits;

use std::time::Duration;

use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_core::types::event::EventKind;
use picored_sim::Template;

use self::events::{Event, HOUR, Life};
use self::layout::Layout;
use self::retirement::Method;
use crate::known::{assert_none, storms};
use crate::setting::{number, secs};

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn storm(layout: Layout) {
    storms(1, |seed| {
        let mut life = Life::new(seed, layout, layout.template());
        if let Some(hours) = number("PICORED_PAUSE_HOURS") {
            life.max_pause = hours * HOUR;
        }
        life.live(number("PICORED_HOURS").unwrap_or(2) * HOUR);
        life.finish();

        let Life { site, skipped, failovers, .. } = life;
        let length = (site.now() + skipped) as f64;
        let [picored, fixed, corrected, instant] = site.visits.each_ref().map(|it| 100.0 - 100.0 * it.lost / length);
        println!(
            "{layout:?}, seed {seed}, {} hours: served {picored:.3}%, fixed record {fixed:.3}%, corrected {corrected:.3}%, \
             instant {instant:.3}%; {} pages in {} messages; failovers in {failovers:?} s",
            site.now() / HOUR,
            site.pager.pages,
            site.pager.messages
        );

        assert_none(&site.mistakes, || site.traces.clone());
        assert!(!failovers.is_empty());
    });
}

#[test]
fn two_equal_servers() {
    storm(Layout::Equal);
}

#[test]
fn primary_and_backup() {
    storm(Layout::Backup);
}

#[test]
fn three_servers() {
    storm(Layout::Three);
}

#[test]
fn autoscaling_group() {
    storm(Layout::Fleet);
}

/// A site with a planted fault in its config.
fn planted(layout: Layout, fault: impl FnOnce(&mut Template)) -> Life {
    let mut template = layout.template();
    fault(&mut template);
    Life::new(1, layout, template)
}

#[track_caller]
fn assert_noticed(life: &Life, kind: &str) {
    assert!(life.site.mistakes.iter().any(|it| it.starts_with(kind)), "no {kind} in {:?}", life.site.mistakes);
}

/// The rule of 0.7.0.
#[test]
fn control_with_replaced_servers_that_still_count() {
    let mut life = planted(Layout::Fleet, |template| template.leave_on_stop = false);
    for _ in 0..6 {
        life.happen(Event::Replacement);
    }
    life.finish();

    assert_noticed(&life, "slow failover");
    assert_noticed(&life, "wrong record");
    assert_noticed(&life, "open alert");
}

/// The rule of 0.7.0.
#[test]
fn control_with_a_pager_that_does_not_wait() {
    let mut life = planted(Layout::Equal, |template| template.handlers[1].notify_after = Duration::ZERO);
    life.happen(Event::UplinkBreak);
    assert_noticed(&life, "needless page");
}

#[test]
fn control_with_a_pager_that_waits_too_long_and_gets_no_all_clear() {
    let mut life = planted(Layout::Equal, |template| {
        template.handlers[1].notify_after = secs(420);
        template.handlers[1].on = vec![EventKind::AppDown];
    });
    life.finish();

    assert_noticed(&life, "missing page");
    assert_noticed(&life, "open alert");
}

#[test]
fn control_with_a_record_that_never_changes() {
    let mut life = planted(Layout::Equal, |_| {});
    life.site.simulation.handlers.is_provider_down = true;
    life.finish();
    assert_noticed(&life, "lost visits");
}

#[test]
fn control_with_servers_that_do_not_wait_for_the_config_of_a_straggler() {
    let mut life = planted(Layout::Three, |_| {});
    life.site.simulation.safeguards = Safeguards::without(Safeguard::UnseenConfigs);
    life.retire(Event::RetiredZone, Method::Straggler);
    assert_noticed(&life, "false all-clear");
}
