//! The health of this node's own applications: when to check them, and what the results mean.
//!
//! `rise` good checks in a row make an application up, and `fall` bad ones make it down, as in HAProxy. While the last
//! result contradicts the state, the next check does not wait for the whole `interval`. It starts one `retry_interval`
//! after the start of the last one, or at its end if that is later. The default `retry_interval` is the `timeout`. So
//! an application that hangs is down within `timeout * fall` of the first check that it did not answer.
//!
//! With `overlap`, an application that is up gets its next check while the last one still waits, so a hang is found sooner
//! without a shorter timeout. These checks form a round. It has no more checks than are missing for `fall`, and passes
//! if one of them passes, so the order of their results does not matter.
//!
//! An application with a `ttl` is not checked. It sends beats, which count as good checks. If a beat is late or reports
//! a failure, the application is down at once.

use std::time::Duration;

use rand::RngExt;

use crate::config::{App, Check, Spoken};
use crate::protocol::node_state::{AppState, Symptom};
use crate::protocol::restart::Checked;
use crate::types::failure::Failure;
use crate::types::time::Instant;

/// If this node looks for a beat this much too late, it was asleep itself, and may not have read the beat yet.
const STALL_THRESHOLD: Duration = Duration::from_millis(100);
/// The time to read such a beat.
const TO_READ: Duration = Duration::from_secs(1);

/// Checks are intermittent if at least [`MIN_FAILURES`] of this many results have failed, and not all in a row.
const HISTORY: u32 = 12;
const MIN_FAILURES: u32 = 3;
/// This many consecutive failures clear the history, so that an outage does not count as intermittent.
const OUTAGE: u32 = 6;

/// The health of one application.
#[derive(Debug)]
pub struct Health {
    state: AppState,
    in_a_row: u32,
    /// A bit for each of the last [`HISTORY`] results, set for a failure. The lowest is the latest.
    history: u16,
    last_was_good: Option<bool>,
    /// When the check with that result started, or the beat came.
    last_started: Option<Instant>,
    /// The same for the last good result.
    pub(crate) passed_at: Option<Instant>,
    reason: String,
    /// Whether the last failed check found that nothing listens.
    is_refused: bool,
    /// When the latest check started.
    started: Instant,
    schedule: Schedule,
    /// The numbers of the running checks, and when each started.
    running: Vec<(u64, Instant)>,
    /// Set while checks may overlap.
    overlap: Option<Overlap>,
}

/// How checks overlap.
#[derive(Clone, Copy, Debug)]
struct Overlap {
    /// How long a check runs before the next one starts.
    delay: Duration,
    /// The application's `fall`.
    fall: u32,
}

/// What happens next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Schedule {
    /// The next check starts at this time.
    Due(Instant),
    /// Checks are running, and another one starts at this time, if any.
    Running(Option<Instant>),
    /// A check has passed, and the results of those that are still running do not count.
    Passed,
    /// The application must beat by this time, or is late.
    Beat(Instant),
    /// The same, after this node was asleep at the first deadline.
    LastCall(Instant),
    /// The application is late, and this node waits for its next beat.
    Late,
}

impl Schedule {
    fn first(now: Instant, check: &Check) -> Self {
        match check {
            Check::Http(_) | Check::Tcp(_) | Check::Exec(_) => Self::Due(now),
            Check::Ttl(ttl) => Self::Beat(now + *ttl),
        }
    }
}

impl Health {
    /// An application whose state is unknown. Its first check is due at once, its first beat within one `ttl`.
    pub fn new(now: Instant, check: &Check) -> Self {
        Self {
            state: AppState::Unknown,
            in_a_row: 0,
            history: 0,
            last_was_good: None,
            last_started: None,
            passed_at: None,
            reason: String::new(),
            is_refused: false,
            started: now,
            schedule: Schedule::first(now, check),
            running: Vec::new(),
            overlap: None,
        }
    }

    /// The results so far, for the next life of this node.
    pub fn checked(&self, app: &App) -> Checked {
        Checked {
            config: fingerprint(app),
            is_up: (self.state != AppState::Unknown).then_some(self.state == AppState::Up),
            failures: self.failures(),
            reason: self.reason.clone(),
            is_refused: self.is_refused,
        }
    }

    /// Goes on with the results from before a restart. `None` if they are of another application or config.
    pub fn resumed(now: Instant, app: &App, checked: &Checked) -> Option<Self> {
        (checked.config == fingerprint(app)).then(|| Self {
            state: checked.is_up.map_or(AppState::Unknown, |is_up| if is_up { AppState::Up } else { AppState::Down }),
            in_a_row: checked.failures,
            last_was_good: Some(false),
            reason: checked.reason.clone(),
            is_refused: checked.is_refused,
            ..Self::new(now, &app.check)
        })
    }

    /// Starts over with another check, due as with [`Self::new`]. The state stays until the new check has enough
    /// results to change it, because a wrong removal is worse than a late one. Results of the old check no longer
    /// count, even if one is still running.
    pub fn start_over(&mut self, now: Instant, check: &Check) {
        (self.in_a_row, self.last_was_good, self.schedule) = (0, None, Schedule::first(now, check));
        (self.running, self.overlap, self.history) = (Vec::new(), None, 0);
    }

    /// Makes an application that is up unknown after this node was paused, until one good result. A beat cannot be asked
    /// for, so it stands until its `ttl` ends. Returns whether the state changed.
    pub fn expire_result(&mut self, now: Instant) -> bool {
        let has_valid_beat = matches!(self.schedule, Schedule::Beat(by) | Schedule::LastCall(by) if now < by);
        let expires = self.state == AppState::Up && !has_valid_beat;
        if expires {
            self.require_new_result(now);
        }
        expires
    }

    /// Makes the state unknown until a check that starts from now on has confirmed one. An application that beats and is down
    /// stays so, because its next beat may never come.
    pub fn require_new_result(&mut self, now: Instant) {
        let is_probed = matches!(self.schedule, Schedule::Due(_) | Schedule::Running(_) | Schedule::Passed);
        if is_probed {
            (self.running, self.overlap, self.schedule) = (Vec::new(), None, Schedule::Due(now));
        }
        if is_probed || self.state == AppState::Up {
            self.state = AppState::Unknown;
        }
    }

    /// The application's state.
    pub fn state(&self) -> AppState {
        self.state
    }

    /// What the latest results show beyond the state.
    pub fn symptom(&self) -> Symptom {
        let runs = (self.history & !(self.history << 1)).count_ones();
        if self.state == AppState::Down && self.is_refused {
            Symptom::Refused
        } else if runs > 1 && self.history.count_ones() >= MIN_FAILURES {
            Symptom::Intermittent
        } else {
            Symptom::Steady
        }
    }

    /// The last result, if its check started at `since` or later. The first failures of an application that is still up
    /// count whenever they were.
    pub fn result_since(&self, since: Instant) -> Option<bool> {
        let is_failing = self.state == AppState::Up && self.failures() > 0;
        self.last_was_good.filter(|_| is_failing || self.last_started.is_some_and(|started| started >= since))
    }

    /// Whether the last result agrees with the state, so that the next check waits for the `interval`.
    pub fn is_settled(&self) -> bool {
        self.state == if self.last_was_good == Some(true) { AppState::Up } else { AppState::Down }
    }

    /// The reason of the last failed check.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// The number of the latest check that is still running.
    pub fn running(&self) -> Option<u64> {
        self.running.last().map(|(number, _)| *number)
    }

    /// When the next check is due, or a beat will be late. `None` if a running check must end first, or when the beat is
    /// already late.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.schedule {
            Schedule::Due(next) | Schedule::Beat(next) | Schedule::LastCall(next) => Some(next),
            Schedule::Running(next) => next,
            Schedule::Passed | Schedule::Late => None,
        }
    }

    /// Makes the next check due now, if none is running.
    pub fn hurry(&mut self, now: Instant) {
        if let Schedule::Due(next) = &mut self.schedule {
            *next = now.min(*next);
        }
    }

    /// Gives up the running check of an application that is down, if it started before `since`, and makes the next one
    /// due. Returns its number.
    pub fn abandon_check(&mut self, now: Instant, since: Instant) -> Option<u64> {
        let (number, _) = self.running.pop_if(|(_, started)| self.state == AppState::Down && *started < since)?;
        if self.running.is_empty() {
            self.schedule = Schedule::Due(now);
        }
        Some(number)
    }

    /// Starts the due check as `number`, which must be new. Returns false if none is due.
    pub fn start_check(&mut self, now: Instant, number: u64) -> bool {
        let due = matches!(self.schedule, Schedule::Due(next) | Schedule::Running(Some(next)) if next <= now);
        if due {
            self.running.push((number, now));
            self.started = now;
            let possible_failures = self.failures() as usize + self.running.len();
            let overlap = self.overlap.filter(|overlap| possible_failures < overlap.fall as usize);
            self.schedule = Schedule::Running(overlap.map(|overlap| now + overlap.delay));
        }
        due
    }

    /// Records the result of check `number`, if it is running. Returns whether the state changed.
    pub fn finish_check(
        &mut self,
        now: Instant,
        number: u64,
        app: &App,
        result: &Result<(), Failure>,
        rng: &mut impl RngExt,
    ) -> bool {
        let Some(index) = self.running.iter().position(|(running, _)| *running == number) else { return false };
        let (_, started) = self.running.remove(index);
        let mut changed = false;
        if self.schedule != Schedule::Passed {
            self.last_started = Some(started);
            changed = self.count(result, app.rise, app.fall);
            if self.state != AppState::Up || !app.check.may_overlap() {
                self.overlap = None;
            } else if result.is_ok() {
                // An application that is always slow must not get extra requests for that.
                let delay = app.retry_interval().max(now.since(started) * 2);
                (self.overlap, self.schedule) = (Some(Overlap { delay, fall: app.fall }), Schedule::Passed);
            }
        }
        if self.running.is_empty() {
            let wait = if self.is_settled() {
                app.interval.mul_f64(rng.random_range(0.9..=1.1))
            } else {
                app.retry_interval()
            };
            self.schedule = Schedule::Due(Instant::max(now, self.started + wait));
        }
        changed
    }

    /// Records a beat of the application, which has this `ttl`. Returns whether the state changed.
    pub fn beat(&mut self, now: Instant, app: &App, ttl: Duration, result: &Result<(), String>) -> bool {
        (self.schedule, self.last_started) = (Schedule::Beat(now + ttl), Some(now));
        self.count(&result.clone().map_err(Failure::from_report), app.rise, 1)
    }

    /// Checks whether the beat of the application, which has this `ttl`, is late. If this node was asleep at the
    /// deadline, the application's machine may have been too. Then the application gets that time again, once. Returns
    /// whether the state changed.
    pub fn expire_beat(&mut self, now: Instant, app: &App, ttl: Duration) -> bool {
        match self.schedule {
            Schedule::Beat(by) if now.since(by) > STALL_THRESHOLD => {
                self.schedule = Schedule::LastCall(now + Duration::min(now.since(by) + TO_READ, ttl));
                false
            }
            Schedule::Beat(by) | Schedule::LastCall(by) if by <= now => {
                self.schedule = Schedule::Late;
                self.count(&Err(format!("no beat within {}", Spoken(ttl)).into()), app.rise, 1)
            }
            _ => false,
        }
    }

    /// The number of bad results since the last good one.
    fn failures(&self) -> u32 {
        if self.last_was_good == Some(false) { self.in_a_row } else { 0 }
    }

    /// Counts one result. Returns whether the state changed.
    fn count(&mut self, result: &Result<(), Failure>, rise: u32, fall: u32) -> bool {
        let good = result.is_ok();
        self.in_a_row = if self.last_was_good == Some(good) { self.in_a_row.saturating_add(1) } else { 1 };
        self.last_was_good = Some(good);
        self.passed_at = if good { self.last_started } else { self.passed_at };
        // Refusals come from restarts, which are no errors that others could share.
        let is_error = result.as_ref().is_err_and(|failure| !failure.is_refusal());
        let history = (self.history << 1 | u16::from(is_error)) & ((1 << HISTORY) - 1);
        self.history = if self.failures() < OUTAGE { history } else { 0 };
        if let Err(failure) = result {
            self.reason.clone_from(&failure.text);
            self.is_refused = failure.is_refusal();
        }
        let (verdict, needed) = if good { (AppState::Up, rise) } else { (AppState::Down, fall) };
        let changed = self.state != verdict && self.in_a_row >= needed;
        if changed {
            self.state = verdict;
        }
        changed
    }
}

/// A hash of what is checked and published. Another release may compute another one, and then checks again.
fn fingerprint(app: &App) -> u64 {
    crate::protocol::wire::short_hash(format!("{:?}", (&app.name, &app.publish, &app.check)).as_bytes())
}

#[cfg(test)]
mod overlap_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::TcpCheck;
    use crate::types::name::AppName;
    use crate::types::tag::Tags;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    fn app() -> App {
        App {
            name: AppName::new("www").unwrap(),
            publish: vec![],
            publish_from: Vec::new(),
            check: Check::Tcp(TcpCheck { host: "127.0.0.1".into(), port: 80 }),
            interval: Duration::from_secs(5),
            timeout: Duration::from_secs(2),
            retry_interval: None,
            rise: 2,
            fall: 3,
            observe: None,
            port: None,
            tags: Tags::new(),
            selection: Default::default(),
        }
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
}
