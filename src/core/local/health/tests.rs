//! Tests when an application is checked, and which results change its state.

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::config::TcpCheck;
use crate::types::name::AppName;

fn app() -> App {
    App::new(AppName::new("www").unwrap(), Check::Tcp(TcpCheck::new("127.0.0.1", 80)))
}

/// Runs checks on a virtual clock until `until_ms`. `answer` gets the start of each check, and returns whether it
/// is good and how long it takes. Returns the changes of state, with their times in ms.
fn run(until_ms: u64, answer: impl FnMut(u64) -> (bool, u64)) -> Vec<(u64, AppState)> {
    run_app(&app(), until_ms, answer)
}

fn run_app(app: &App, until_ms: u64, mut answer: impl FnMut(u64) -> (bool, u64)) -> Vec<(u64, AppState)> {
    let mut rng = StdRng::seed_from_u64(3);
    let mut health = Health::new(Instant::default(), &app.check);
    let mut verdicts = Vec::new();
    while let Some(due) = health.poll_timeout() {
        let start = due.since_origin().as_millis() as u64;
        if start >= until_ms {
            break;
        }
        assert!(health.start_check(due, start));
        assert!(!health.start_check(due, start + 1), "never two at once");
        let (good, took) = answer(start);
        let end = due + Duration::from_millis(took);
        if health.finish_check(end, start, app, &if good { Ok(()) } else { Err("bad".into()) }, &mut rng) {
            verdicts.push((end.since_origin().as_millis() as u64, health.state()));
        }
    }
    verdicts
}

#[test]
fn an_application_starts_unknown_and_rises_quickly() {
    assert_eq!(Health::new(Instant::default(), &app().check).state(), AppState::Unknown);
    assert_eq!(run(20_000, |_| (true, 10)), [(2010, AppState::Up)]);
}

#[test]
fn a_pause_expires_a_check_at_once_and_a_beat_after_its_ttl() {
    let (at, ttl) = (|seconds| Instant::from_origin(Duration::from_secs(seconds)), Duration::from_secs(60));
    let (app, rng) = (App { interval: ttl, ..app() }, &mut StdRng::seed_from_u64(3));
    let mut checked = Health::new(at(0), &app.check);
    let mut pass = |health: &mut Health, second| {
        assert!(health.start_check(at(second), second));
        health.finish_check(at(second), second, &app, &Ok(()), rng)
    };
    assert!(!pass(&mut checked, 0) && pass(&mut checked, 2));
    assert!(checked.expire_result(at(10)) && checked.state() == AppState::Unknown);
    assert!(pass(&mut checked, 10) && checked.state() == AppState::Up);

    let mut beating = Health::new(at(0), &Check::Ttl(ttl));
    assert!(!beating.beat(at(0), &app, ttl, &Ok(())) && beating.beat(at(2), &app, ttl, &Ok(())));
    assert!(!beating.expire_result(at(10)) && beating.expire_result(at(70)));
}

#[test]
fn an_unknown_application_can_go_down() {
    assert_eq!(run(20_000, |_| (false, 10)), [(4010, AppState::Down)]);
}

#[test]
fn a_hanging_application_is_down_within_timeout_times_fall() {
    let mut first_swallowed = None;
    let verdicts = run(40_000, |start| {
        if start < 15_000 {
            (true, 10)
        } else {
            first_swallowed.get_or_insert(start);
            (false, 2000)
        }
    });
    let (down, state) = verdicts[1];
    assert_eq!(state, AppState::Down);
    assert_eq!(down - first_swallowed.unwrap(), 6000);
}

#[test]
fn a_retry_interval_sets_the_pace_of_bad_checks() {
    let seconds = Duration::from_secs;
    for (retry, refused, hanging) in [(None, 4, 6), (Some(1), 2, 6), (Some(5), 10, 12)] {
        let app = App { retry_interval: retry.map(seconds), ..app() };
        assert_eq!(app.time_to_down(), Some((seconds(refused), seconds(hanging))), "{retry:?}");
        for (took, expected) in [(0, refused), (2000, hanging)] {
            let (down, _) = run_app(&app, 40_000, |_| (false, took))[0];
            assert_eq!(down, expected * 1000, "{retry:?}, {took} ms each");
        }
    }
}

#[test]
fn one_bad_answer_changes_nothing() {
    let mut n = 0;
    let verdicts = run(120_000, |_| {
        n += 1;
        (n % 4 != 0, 10)
    });
    assert_eq!(verdicts, [(2010, AppState::Up)]);
    let mut n = 0;
    let verdicts = run(120_000, |_| {
        n += 1;
        (n % 2 == 0, 10)
    });
    assert_eq!(verdicts, [], "never two in a row, so the state stays unknown");
}

#[test]
fn settled_checks_keep_the_interval_with_a_tenth_of_jitter() {
    let mut starts = Vec::new();
    run(100_000, |start| {
        starts.push(start);
        (true, 10)
    });
    let gaps: Vec<_> = starts[2..].windows(2).map(|w| w[1] - w[0]).collect();
    assert!(gaps.iter().all(|gap| (4499..=5501).contains(gap)), "{gaps:?}");
    assert!(gaps.windows(2).any(|w| w[0] != w[1]), "jittered");
}

#[test]
fn a_result_of_an_unknown_check_is_ignored() {
    let mut health = Health::new(Instant::default(), &app().check);
    let mut rng = StdRng::seed_from_u64(3);
    for _ in 0..9 {
        assert!(!health.finish_check(Instant::default(), 0, &app(), &Ok(()), &mut rng));
    }
    assert_eq!(health.state(), AppState::Unknown);
}

#[test]
fn a_changed_check_keeps_the_state_until_it_has_results() {
    let (mut rng, app) = (StdRng::seed_from_u64(3), app());
    let mut health = Health::new(Instant::default(), &app.check);
    let mut number = 0;
    let mut check = |health: &mut Health, good: bool| {
        number += 1;
        let due = health.poll_timeout().unwrap();
        assert!(health.start_check(due, number));
        health.finish_check(due, number, &app, &if good { Ok(()) } else { Err("bad".into()) }, &mut rng);
        (due, health.state())
    };
    for _ in 0..2 {
        check(&mut health, true);
    }
    for _ in 0..2 {
        assert_eq!(check(&mut health, false).1, AppState::Up);
    }
    // A check of the old kind is still running when the check changes.
    let due = health.poll_timeout().unwrap();
    assert!(health.start_check(due, 99));
    health.start_over(due, &app.check);
    let mut other = StdRng::seed_from_u64(4);
    assert!(!health.finish_check(due, 99, &app, &Err("bad".into()), &mut other));
    let states: Vec<_> = (0..3).map(|_| check(&mut health, false)).collect();
    assert_eq!(states[0], (due, AppState::Up), "the new check starts at once and counts from zero");
    assert_eq!((states[1].1, states[2].1), (AppState::Up, AppState::Down));
}

const TTL: Duration = Duration::from_secs(30);

fn at(ms: u64) -> Instant {
    Instant::from_origin(Duration::from_millis(ms))
}

fn beating(rise: u32) -> (App, Health) {
    let app = App { check: Check::Ttl(TTL), rise, ..app() };
    let health = Health::new(at(0), &app.check);
    (app, health)
}

#[test]
fn a_beat_keeps_an_application_up_until_the_next_is_late() {
    let (app, mut health) = beating(1);
    assert!(!health.start_check(at(5000), 1), "an application that beats is not checked");
    assert!(health.beat(at(5000), &app, TTL, &Ok(())));
    for beat in [34_999, 64_998] {
        assert!(!health.expire_beat(at(beat), &app, TTL));
        assert!(!health.beat(at(beat), &app, TTL, &Ok(())));
    }
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Up, Some(at(94_998))));
    assert!(!health.expire_beat(at(94_997), &app, TTL));
    assert!(health.expire_beat(at(94_998), &app, TTL));
    assert_eq!((health.state(), health.reason()), (AppState::Down, "no beat within 30s"));
    assert_eq!(health.poll_timeout(), None, "it is down until its next beat");
    assert!(!health.expire_beat(at(200_000), &app, TTL));
    assert!(health.beat(at(200_000), &app, TTL, &Ok(())));
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Up, Some(at(230_000))));
}

#[test]
fn an_application_that_never_beats_is_down_after_one_ttl() {
    let (app, mut health) = beating(1);
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Unknown, Some(at(30_000))));
    assert!(health.expire_beat(at(30_000), &app, TTL));
    assert_eq!(health.state(), AppState::Down);
}

#[test]
fn a_reported_failure_counts_at_once_and_recovery_needs_rise() {
    let (app, mut health) = beating(2);
    let failure = Err("disk full".to_owned());
    assert!(!health.beat(at(0), &app, TTL, &Ok(())));
    assert!(health.beat(at(1000), &app, TTL, &Ok(())));
    assert!(health.beat(at(2000), &app, TTL, &failure));
    assert_eq!((health.state(), health.reason()), (AppState::Down, "disk full"));
    assert!(!health.beat(at(3000), &app, TTL, &Ok(())));
    assert!(!health.expire_beat(at(33_000), &app, TTL));
    assert!(!health.beat(at(40_000), &app, TTL, &Ok(())), "that was too late to be the second in a row");
    assert!(health.beat(at(69_999), &app, TTL, &Ok(())));
    assert_eq!(health.state(), AppState::Up);
}

#[test]
fn a_node_that_was_asleep_extends_the_deadline_once() {
    let (app, mut health) = beating(1);
    health.beat(at(0), &app, TTL, &Ok(()));
    assert!(!health.expire_beat(at(34_000), &app, TTL));
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Up, Some(at(39_000))));
    // The second deadline is final, even if this node is late again.
    assert!(health.expire_beat(at(50_000), &app, TTL));

    let (app, mut health) = beating(1);
    health.beat(at(0), &app, TTL, &Ok(()));
    assert!(!health.expire_beat(at(3_600_000), &app, TTL));
    assert_eq!(health.poll_timeout(), Some(at(3_630_000)), "one ttl at most");
    assert!(!health.beat(at(3_630_000), &app, TTL, &Ok(())));
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Up, Some(at(3_660_000))));
}

#[test]
fn a_check_that_becomes_a_beat_keeps_the_verdict_until_it_is_late() {
    let (app, mut health) = beating(1);
    health.beat(at(0), &app, TTL, &Ok(()));
    let asked = self::app();
    health.start_over(at(1000), &asked.check);
    assert_eq!((health.state(), health.poll_timeout()), (AppState::Up, Some(at(1000))));
    assert!(health.start_check(at(1000), 7));
    assert_eq!(health.running(), Some(7));
    health.start_over(at(2000), &app.check);
    assert_eq!((health.running(), health.state(), health.poll_timeout()), (None, AppState::Up, Some(at(32_000))));
    assert!(health.expire_beat(at(32_000), &app, TTL));
}

#[test]
fn refusal_is_known_by_its_kind_and_outlasts_a_restart() {
    let (app, now) = (app(), Instant::default());
    let reworded = Failure::refused().map_text(|_| "the port is closed".into());
    let quoted = Failure::from("the page says: connection refused");

    for (failure, expected) in [(reworded, Symptom::Refused), (quoted, Symptom::Steady)] {
        let mut health = Health::new(now, &app.check);
        health.count(&Err(failure), 1, 1);
        let resumed = Health::resumed(now, &app, &health.checked(&app)).unwrap();
        assert_eq!([health.symptom(), resumed.symptom()], [expected; 2]);
    }
}

#[test]
fn application_reports_a_refusal_in_words() {
    let (app, now) = (app(), Instant::default());
    let mut health = Health::new(now, &app.check);
    health.beat(now, &app, TTL, &Err("port 25: connection refused".into()));
    assert_eq!(health.symptom(), Symptom::Refused);
}
