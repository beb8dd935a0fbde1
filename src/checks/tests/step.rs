//! Tests the verdicts of a step as tables, on a virtual clock.

use std::time::Duration;

use picored_core::types::failure::CertificateFault;
use picored_core::types::time::Wall;
use tokio::time::Instant;

use crate::checks::step::Fault::{BadBody, ErrorsBehindRateLimit, Expired, ServerError};
use crate::checks::step::Outcome::{Certificate, Silence, Unreachable};
use crate::checks::step::Verdict::{Fail, Pass, Unknown, Untrusted};
use crate::checks::step::{Fault, Outcome, Response, Step, Verdict};

/// The second, what happens then, and the verdict.
type Row = (u64, Outcome, Verdict);

fn reply(status: u16, with: fn(&mut Response)) -> Outcome {
    let mut response = Response { status, ..Response::default() };
    with(&mut response);
    Outcome::Response(response)
}

fn status(status: u16) -> Outcome {
    reply(status, |_| {})
}

/// A response of nginx for another page than the check's own.
fn login(status: u16) -> Outcome {
    reply(status, |it| (it.is_from_nginx, it.is_other_page) = (true, true))
}

#[track_caller]
fn play_on(step: &mut Step, start: Instant, rows: &[Row]) {
    for (second, outcome, expected) in rows {
        assert_eq!(step.judge(*outcome, start + Duration::from_secs(*second)), *expected, "{outcome:?} at {second} s");
    }
}

/// Plays `rows` on a new step, and returns the step that a restart makes of it.
#[track_caller]
fn play(rows: &[Row]) -> Step {
    let mut step = Step::default();
    play_on(&mut step, Instant::now(), rows);

    let mut restarted = Step::default();
    restarted.facts = step.facts;
    restarted
}

#[test]
fn only_server_errors_and_bad_pages_fail_at_first_sight() {
    for (outcome, verdict) in [
        (status(200), Pass),
        (status(401), Pass),
        (status(429), Pass),
        (status(500), Fail(ServerError)),
        (login(502), Fail(ServerError)),
        (login(503), Pass),
        (reply(503, |it| it.is_from_nginx = true), Fail(ServerError)),
        (reply(503, |it| it.is_other_page = true), Fail(ServerError)),
        (reply(200, |it| it.has_bad_body = true), Fail(BadBody)),
        (reply(401, |it| it.has_bad_body = true), Pass),
        (Silence, Unknown),
        (Unreachable, Unknown),
        (Certificate(CertificateFault::Expired), Untrusted),
        (Certificate(CertificateFault::UnknownIssuer), Untrusted),
        (Certificate(CertificateFault::WrongName), Unknown),
    ] {
        play(&[(0, outcome, verdict)]);
    }
}

#[test]
fn status_503_of_nginx_fails_after_65_seconds_without_a_page() {
    play(&[(0, login(200), Pass), (5, login(503), Pass), (64, login(503), Pass), (65, login(503), Fail(ServerError))]);
    play(&[(10, login(503), Pass), (74, login(503), Pass), (75, login(503), Fail(ServerError))]);
    // One request in a minute gets through the rate limit.
    play(&[(0, login(503), Pass), (60, login(200), Pass), (120, login(503), Pass), (121, login(200), Pass)]);
}

#[test]
fn broken_page_stays_broken_through_a_restart_until_it_answers() {
    let mut step = play(&[(0, login(503), Pass), (65, login(503), Fail(ServerError))]);
    let rows = [
        (0, login(429), Fail(ErrorsBehindRateLimit)),
        (1, login(503), Fail(ServerError)),
        (2, login(200), Pass),
        (3, login(503), Pass),
    ];
    play_on(&mut step, Instant::now(), &rows);
}

#[test]
fn status_429_fails_only_between_lasting_server_errors() {
    play(&[
        (0, status(502), Fail(ServerError)),
        (5, status(429), Pass),
        (60, status(502), Fail(ServerError)),
        (66, status(429), Pass),
        (120, status(502), Fail(ServerError)),
        (184, status(429), Fail(ErrorsBehindRateLimit)),
        (185, status(429), Pass),
    ]);
}

#[test]
fn silence_fails_at_once_after_a_quick_page_and_after_a_minute_after_a_slow_one() {
    let slow = reply(200, |it| it.is_slow = true);
    play(&[(0, status(200), Pass), (1, Silence, Fail(Fault::Silence))]);
    play(&[(0, slow, Pass), (59, Silence, Unknown), (60, Silence, Fail(Fault::Silence))]);
    play(&[(0, slow, Pass), (1, status(200), Pass), (2, Silence, Fail(Fault::Silence))]);
    // A proxy's quick error, while the application starts, says nothing about the page's speed.
    play(&[(0, status(502), Fail(ServerError)), (1, Silence, Unknown)]);
}

#[test]
fn closed_port_and_expiry_fail_only_at_an_address_that_has_done_better() {
    let expired = Certificate(CertificateFault::Expired);
    let mut step = play(&[(0, reply(200, |it| it.is_verified = true), Pass)]);
    let rows = [
        (0, Unreachable, Fail(Fault::Unreachable)),
        (1, expired, Fail(Expired)),
        (2, Certificate(CertificateFault::WrongName), Untrusted),
    ];
    play_on(&mut step, Instant::now(), &rows);

    step.move_to("https://other.example");
    play_on(&mut step, Instant::now(), &[(0, Unreachable, Unknown), (1, Silence, Unknown), (2, expired, Untrusted)]);
    play(&[(0, status(200), Pass), (1, expired, Untrusted)]);
}

#[test]
fn refused_certificate_is_tried_again_after_a_pause_or_a_reload() {
    for (fault, pause) in [(CertificateFault::WrongName, 60), (CertificateFault::UnknownIssuer, 3600)] {
        let start = Instant::now();
        let mut step = Step::default();
        step.judge(Certificate(fault), start);
        let is_tried = |step: &Step, second| {
            let now = start + Duration::from_secs(second);
            step.should_verify(now) && !step.is_other_site(now)
        };
        assert_eq!([is_tried(&step, pause - 1), is_tried(&step, pause)], [false, true]);

        step.retry_certificate();
        assert!(is_tried(&step, 0));
    }
}

#[test]
fn guessed_port_counts_after_a_minute_without_a_break() {
    for (is_guess, open_at, verdict) in [
        (false, &[0][..], Fail(Fault::Unreachable)),
        (true, &[0, 5, 59], Unknown),
        (true, &[0, 5, 60], Fail(Fault::Unreachable)),
    ] {
        let mut step = Step::default();
        for renewal in [0, 86_400] {
            let start = Instant::now() + Duration::from_secs(renewal);
            for second in open_at {
                assert_eq!(step.judge_ports(true, is_guess, start + Duration::from_secs(*second)), Pass);
            }
            assert_eq!(step.judge_ports(false, is_guess, start + Duration::from_secs(61)), verdict, "{open_at:?}");
        }
    }
}

#[test]
fn expired_certificate_has_a_warning_only_if_the_address_has_had_a_valid_one() {
    let end = Some(Wall(1000));
    let mut step = Step::default();
    let warnings = [2000, 999, 1000, 2000].map(|now| step.judge_dates(end, Wall(now)));
    assert_eq!(warnings, [None, end, end, end]);
    assert_eq!(step.judge_dates(None, Wall(3000)), None);
}
