//! Damaged files, wrong clocks and the bound of the history. The simulator tests the recorder.

use std::time::Duration;

use super::segment::DAY_MS;
use super::*;
use crate::types::time::Wall;
use crate::types::uptime::{Cause, Query, Report};

const HOUR: u64 = 3_600_000;
const START: u64 = 20_000 * DAY_MS;

/// A failure of ten seconds, which costs three seconds of all visits.
fn failure(server: &str, from: u64) -> Period {
    Period {
        app: "www".parse().unwrap(),
        server: server.parse().ok(),
        from,
        until: from + 10_000,
        down: 10_000,
        lost: 3000,
        starts: 1,
        is_open: false,
        cause: Cause::Check,
        detail: "status 503".into(),
        was_in_dns: Some(true),
        dns_after: Some(4000),
    }
}

fn hour(start: u64, periods: Vec<Period>) -> Segment {
    let servers = ["web1", "web2", "web3"].map(|name| name.parse().ok()).into_iter().chain([None]).collect();
    let watch = Watch { from: 0, until: HOUR, apps: vec!["www".parse().unwrap()], servers };
    Segment { start: Wall(start), length: HOUR, watches: vec![watch], periods }
}

fn whole(segments: Vec<Segment>, now: u64) -> Report {
    report("web1", segments, &Query { app: Some("www".into()), since: RETENTION }, Wall(now))
}

#[test]
fn damage_costs_only_its_segment() {
    let segments = [0, 1, 2].map(|number| hour(START + number * HOUR, vec![failure("web2", 5)]));
    let [first, second, third] = segments.each_ref().map(|it| it.encode().into_bytes());
    for index in 1..second.len() {
        let mut flipped = second.clone();
        flipped[index] ^= 1;
        for damaged in [&second[..index], &flipped, &vec![0; index]] {
            assert_eq!(decode(&[&first, damaged, &third].concat()), [segments[0].clone(), segments[2].clone()]);
        }
    }
}

#[test]
fn midnight_and_the_window_split_an_outage() {
    let segments = vec![hour(START - 4000, vec![failure("web2", 0)])];
    let query = Query { app: Some("www".into()), since: Duration::from_millis(HOUR - 1000) };
    let Report { apps, outages, .. } = report("web1", segments, &query, Wall(START - 4000 + HOUR));
    let days =
        [&apps[0].servers[1], apps[0].site.as_ref().unwrap()].map(|it| [it.days[0].failed_ms, it.days[1].failed_ms]);
    assert_eq!((days, outages[0].length_ms), ([[3000, 6000], [900, 1800]], 10_000));
    assert!((apps[0].average.unwrap() - (1.0 - 3.0 / 3599.0)).abs() < 1e-12);
}

#[test]
fn a_short_history_shows_for_how_many_minutes_visits_were_lost() {
    // One of three servers is down for half an hour. It leaves DNS, or it keeps its third of the visits.
    for (lost, minutes) in [(15_000, 1), (HOUR / 6, 30)] {
        let outage = Period { until: HOUR, down: HOUR / 2, lost, ..failure("web2", HOUR / 2) };
        let Report { step_ms, apps, .. } = whole(vec![hour(START, vec![outage])], START + HOUR);
        let (site, server) = (apps[0].site.as_ref().unwrap(), &apps[0].servers[1]);

        let failed = [site, server].map(|it| it.steps.iter().filter(|step| step.failed_ms > 0).count());
        assert_eq!((step_ms, failed), (Some(60_000), [minutes, 30]));
        assert_eq!(site.steps[30..][..minutes].iter().map(|step| step.failed_ms).sum::<u64>(), lost);
    }

    assert_eq!(whole(vec![hour(START, Vec::new())], START + 12 * DAY_MS).step_ms, None);
}

#[test]
fn a_clock_that_was_wrong_for_a_while_moves_and_expires_nothing() {
    let history =
        |second| [START, second, START + 2 * HOUR].map(|start| hour(start, vec![failure("web2", 5)])).to_vec();
    for wrong in [0, START - HOUR, START + 400 * DAY_MS] {
        let compacted = decode(compact(history(wrong)).as_bytes());
        assert_eq!(whole(compacted, START + 3 * HOUR), whole(history(START + HOUR), START + 3 * HOUR));
    }
}

#[test]
fn a_flapping_server_changes_no_total_and_displaces_no_other() {
    let segment = |number: u64| {
        let flaps = (0..30).map(|flap| failure("web3", flap * 120_000));
        hour(START + number * HOUR, flaps.chain(number.is_multiple_of(6).then(|| failure("web2", 5))).collect())
    };
    let (segments, now) = (Vec::from_iter((0..100 * 24).map(segment)), START + 100 * DAY_MS);
    let file = compact(segments.clone());
    assert!(file.len() <= BASE_BUDGET);
    let (before, after) = (whole(segments, now), whole(decode(file.as_bytes()), now));
    assert_eq!((&after.apps, after.recorded_since.as_ref()), (&before.apps, Some(&before.from)));
    let of_web2 =
        |it: &Report| Vec::from_iter(it.outages.iter().filter(|it| it.server.as_deref() == Some("web2")).cloned());
    assert_eq!(of_web2(&after), of_web2(&before));
    assert_eq!(after.outages.iter().map(|it| it.count as usize).sum::<usize>(), before.outages.len());
}

#[test]
fn a_node_that_keeps_restarting_keeps_its_older_history() {
    let old = hour(START, vec![failure("web2", 5)]);
    let short = (0..20_000).map(|number| Segment { length: 5000, ..hour(START + DAY_MS + number * 9000, Vec::new()) });
    let file = compact([old.clone()].into_iter().chain(short).collect());
    assert!(file.len() <= BASE_BUDGET);
    assert_eq!(decode(file.as_bytes())[0], old);
}

#[test]
fn one_failure_of_several_applications_is_one_outage() {
    let of_api = |server| Period { app: "api".parse().unwrap(), ..failure(server, 900) };
    let segments = vec![hour(START, vec![failure("web2", 5), of_api("web2"), of_api("web3")])];
    let outages = report("web1", segments, &Query { app: None, since: RETENTION }, Wall(START + HOUR)).outages;
    assert_eq!(Vec::from_iter(outages.iter().map(|it| it.apps.join(" "))), ["api", "api www"]);
}

#[test]
fn the_range_covers_the_gaps_of_a_site_only_while_it_exists() {
    let range = |segments: &[Segment], hours: u64| {
        let site = whole(segments.to_vec(), START + hours * HOUR).apps.remove(0).site.unwrap();
        assert!(site.range.is_some_and(|it| it.min <= site.uptime && site.uptime <= it.max));
        site.range.map(|it| (it.unknown_ms / HOUR, it.min, it.max)).unwrap()
    };
    let (first, third) = (hour(START, Vec::new()), hour(START + 2 * HOUR, Vec::new()));
    assert_eq!(range(std::slice::from_ref(&first), 1), (0, 1.0, 1.0));
    assert_eq!(range(&[first.clone(), third.clone()], 4), (2, 0.5, 1.0), "a gap, and one that lasts");
    let without_app = |it: &Segment| Segment { watches: Vec::new(), ..it.clone() };
    assert_eq!(range(&[without_app(&first), third.clone()], 3), (0, 1.0, 1.0), "added after the gap");
    assert_eq!(range(&[first, without_app(&third)], 4), (0, 1.0, 1.0), "removed");
}
