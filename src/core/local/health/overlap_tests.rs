//! Tests overlapping checks on a virtual clock, with the settings that `picored init` writes.

use std::collections::BTreeSet;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::config::Config;

const TIMEOUT_MS: u64 = 2000;
const HANGS: (bool, u64) = (false, TIMEOUT_MS);
const REFUSES: (bool, u64) = (false, 0);
const PASSES: (bool, u64) = (true, 10);

fn app(overlap: bool) -> App {
    let text = format!(
        "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n[[app]]\nname = 'www'\npublish = ['192.0.2.1']\n\
         check = {{ http = 'http://127.0.0.1/', overlap = {overlap} }}\ninterval = '1s'\nretry_interval = '500ms'"
    );
    Config::parse(&text).unwrap().apps.remove(0)
}

/// What happened in a minute. Times are in ms.
#[derive(Default)]
struct History {
    starts: Vec<u64>,
    down_at: Option<u64>,
    most_running: usize,
}

/// `answer` gets the number and the start of each check, and returns whether it passes and how long it takes.
fn run(app: &App, mut answer: impl FnMut(usize, u64) -> (bool, u64)) -> History {
    let at = |ms: u64| Instant::default() + Duration::from_millis(ms);
    let (mut health, mut rng) = (Health::new(at(0), &app.check), StdRng::seed_from_u64(3));
    let (mut history, mut running) = (History::default(), BTreeSet::new());
    // Each millisecond comes twice, because a check may start at the moment when the last one ends.
    for now in (0..60_000).flat_map(|now| [now, now]) {
        if health.start_check(at(now), now) {
            let (is_good, took) = answer(history.starts.len(), now);
            running.insert((now + took, now, is_good));
            history.starts.push(now);
            history.most_running = history.most_running.max(running.len());
        }
        for (_, number, is_good) in running.extract_if(.., |(end, ..)| *end <= now) {
            let result = if is_good { Ok(()) } else { Err("bad".into()) };
            if health.finish_check(at(now), number, app, &result, &mut rng) && health.state() == AppState::Down {
                history.down_at.get_or_insert(now);
            }
        }
    }
    history
}

/// Passes ten checks, answers the next ones with `answers`, and then passes again.
fn scripted(answers: &[(bool, u64)]) -> impl FnMut(usize, u64) -> (bool, u64) {
    move |number, _| number.checked_sub(10).and_then(|index| answers.get(index).copied()).unwrap_or(PASSES)
}

#[test]
fn failures_take_as_long_as_picored_check_says() {
    for (overlap, hanging) in [(true, 3000), (false, 6000)] {
        let app = app(overlap);
        assert_eq!(app.time_to_down(), Some((Duration::from_secs(1), Duration::from_millis(hanging))));
        for (answer, expected) in [(REFUSES, 1000), (HANGS, hanging)] {
            let history = run(&app, scripted(&[answer; 3]));
            assert_eq!(history.down_at, Some(history.starts[10] + expected), "{overlap}, {answer:?}");
        }
    }
}

#[test]
fn one_good_check_of_three_keeps_the_application_up_in_any_order() {
    let answers = [HANGS, REFUSES, PASSES, (true, TIMEOUT_MS - 1)];
    for first in answers {
        for second in answers {
            for third in answers {
                let round = [first, second, third];
                let history = run(&app(true), scripted(&round));
                assert_eq!(history.down_at.is_none(), round.iter().any(|(is_good, _)| *is_good), "{round:?}");
                assert!(history.starts.len() > 50, "checks continue after {round:?}");
            }
        }
    }
}

#[test]
fn late_failures_of_a_passed_round_do_not_count() {
    assert_eq!(run(&app(true), scripted(&[HANGS, HANGS, PASSES, REFUSES, REFUSES])).down_at, None);
}

#[test]
fn a_stall_of_less_than_three_seconds_is_tolerated() {
    for begin in (10_000..11_100_u64).step_by(100) {
        let stalled = begin..begin + 2990;
        let history = run(&app(true), |_, start| match stalled.end.saturating_sub(start) {
            _ if !stalled.contains(&start) => PASSES,
            left @ ..TIMEOUT_MS => (true, left),
            _ => HANGS,
        });
        assert_eq!(history.down_at, None, "{stalled:?}");
    }
}

#[test]
fn a_slow_application_stays_up_and_gets_no_extra_requests() {
    let history = run(&app(true), |_, _| (true, 1900));
    assert_eq!((history.down_at, history.most_running), (None, 1));
}

#[test]
fn checks_overlap_only_up_to_fall_and_only_while_the_application_is_up() {
    let history = run(&app(true), |number, _| if number < 10 { PASSES } else { HANGS });
    assert_eq!(history.most_running, 3);
    assert!(history.starts[13..].windows(2).all(|pair| pair[1] - pair[0] >= TIMEOUT_MS), "{:?}", history.starts);
}
