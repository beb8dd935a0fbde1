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
use crate::types::failure::{Failure, FailureKind};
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
    /// Whether it has used up its time.
    is_timeout: bool,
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
            is_timeout: false,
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

    /// Whether the last failed check has used up its time.
    pub(super) const fn is_timeout(&self) -> bool {
        self.is_timeout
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
                self.count(&Err(Failure::timeout(format!("no beat within {}", Spoken(ttl)))), app.rise, 1)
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
            self.is_timeout = failure.kind == FailureKind::Timeout;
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
mod tests;
