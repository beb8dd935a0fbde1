//! Which version of a handler runs on this node, and when a new one has failed.
//!
//! A new version is on trial until one of its runs succeeds. If its first three runs fail, the version before takes
//! over again, unless its own last run here failed too. Nothing is loaded or run here: the node reports how runs ended,
//! and lets the shell do the rest.

use crate::types::digest::Digest;
use crate::types::event::{RunEnd, StopReason};

/// The number of failed first runs after which the version before takes over again.
pub const TRIAL_RUNS: u32 = 3;

/// Why a version starts to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Takeover {
    /// The handler was loaded for the first time in this process.
    Load,
    /// It got another component: by command, or because its watched file changed.
    Upgrade,
    /// The operator went back to the version before.
    Rollback,
    /// A signed order was committed. The whole cluster judges this version, so it is not on trial here.
    Rollout,
}

/// The versions of one handler.
#[derive(Debug, Default)]
pub struct Versions {
    current: Option<Digest>,
    /// Whether the last run of the current version failed.
    fails: bool,
    trial: Option<Trial>,
}

#[derive(Debug)]
struct Trial {
    before: Digest,
    before_fails: bool,
    failures: u32,
}

impl Versions {
    /// The version that new runs use; `None` before the first was loaded.
    pub fn current(&self) -> Option<Digest> {
        self.current
    }

    /// `version` takes over. After a rollback it is not on trial: the operator has just left the version that would
    /// replace it.
    pub fn take_over(&mut self, version: Digest, takeover: Takeover) {
        let before = self.current.replace(version).filter(|before| *before != version);
        self.trial = before.filter(|_| takeover == Takeover::Upgrade).map(|before| Trial {
            before,
            before_fails: self.fails,
            failures: 0,
        });
        self.fails &= before.is_none();
    }

    /// Counts a run of `version`. If the current version has failed its trial, the version before takes over and is
    /// returned.
    ///
    /// A pause that a provider asked for does not count.
    pub fn ended(&mut self, version: Digest, end: &RunEnd) -> Option<Digest> {
        let fails = match end {
            RunEnd::Done { .. } => false,
            // Neither a provider's pause nor a run that this node itself stopped says anything about the version.
            RunEnd::RetryAfter(..) | RunEnd::Stopped(StopReason::Fenced, _) => return None,
            RunEnd::Retry(_) | RunEnd::Permanent(_) | RunEnd::Stopped(..) => true,
        };
        if self.current != Some(version) {
            // The run started before another version took over.
            if let Some(trial) = self.trial.as_mut().filter(|trial| trial.before == version) {
                trial.before_fails = fails;
            }
            return None;
        }
        self.fails = fails;
        if !fails {
            self.trial = None;
        }
        let trial = self.trial.as_mut()?;
        trial.failures += 1;
        if trial.failures < TRIAL_RUNS || trial.before_fails {
            return None;
        }
        self.end_trial()
    }

    /// Whether the last run of the current version failed.
    pub fn fails(&self) -> bool {
        self.fails
    }

    /// If the current version is on trial, the version before takes over and is returned.
    pub fn end_trial(&mut self) -> Option<Digest> {
        let before = self.trial.as_ref()?.before;
        *self = Self { current: Some(before), fails: false, trial: None };
        Some(before)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const A: Digest = Digest::new([0xa; 32]);
    const B: Digest = Digest::new([0xb; 32]);
    const C: Digest = Digest::new([0xc; 32]);

    /// One step: a version takes over, or a run ends.
    enum Step {
        Load(Digest),
        Upgrade(Digest),
        Rollback(Digest),
        Good(Digest),
        Bad(Digest),
        Pause(Digest),
        Fenced(Digest),
    }
    use Step::{Bad, Fenced, Good, Load, Pause, Rollback, Upgrade};

    /// The steps, from 1, after which an earlier version came back, and that version.
    fn comebacks(steps: &[Step]) -> Vec<(usize, Digest)> {
        let mut versions = Versions::default();
        let mut comebacks = Vec::new();
        let mut bad_ends = [
            RunEnd::Stopped(StopReason::Trap, String::new()),
            RunEnd::Retry(String::new()),
            RunEnd::Permanent(String::new()),
        ]
        .into_iter()
        .cycle();
        for (index, step) in steps.iter().enumerate() {
            let (version, end) = match *step {
                Load(version) => {
                    versions.take_over(version, Takeover::Load);
                    continue;
                }
                Upgrade(version) => {
                    versions.take_over(version, Takeover::Upgrade);
                    continue;
                }
                Rollback(version) => {
                    versions.take_over(version, Takeover::Rollback);
                    continue;
                }
                Good(version) => {
                    (version, RunEnd::Done { changed: false, text: String::new(), attributes: Vec::new() })
                }
                Bad(version) => (version, bad_ends.next().expect("it cycles")),
                Pause(version) => (version, RunEnd::RetryAfter(Duration::ZERO, String::new())),
                Fenced(version) => (version, RunEnd::Stopped(StopReason::Fenced, String::new())),
            };
            if let Some(before) = versions.ended(version, &end) {
                assert_eq!(versions.current(), Some(before));
                comebacks.push((index + 1, before));
            }
        }
        comebacks
    }

    #[test]
    fn three_failures_of_a_new_version_bring_back_the_one_before() {
        assert_eq!(comebacks(&[Load(A), Good(A), Upgrade(B), Bad(B), Bad(B), Bad(B)]), [(6, A)]);
        assert_eq!(
            comebacks(&[Load(A), Upgrade(B), Bad(B), Bad(B), Bad(B)]),
            [(5, A)],
            "the old version may work, as it has not failed here"
        );
        // This happens once: the old version is not on trial itself.
        let more = [Load(A), Good(A), Upgrade(B), Bad(B), Bad(B), Bad(B), Bad(B), Bad(A), Bad(A), Bad(A), Bad(B)];
        assert_eq!(comebacks(&more), [(6, A)]);
        // The version that came back counts as a working one.
        let again = [Load(A), Good(A), Upgrade(B), Bad(B), Bad(B), Bad(B), Upgrade(C), Bad(C), Bad(C), Bad(C)];
        assert_eq!(comebacks(&again), [(6, A), (10, A)]);
    }

    #[test]
    fn a_version_that_worked_once_stays() {
        assert_eq!(comebacks(&[Load(A), Good(A), Upgrade(B), Bad(B), Bad(B), Good(B), Bad(B), Bad(B), Bad(B)]), []);
    }

    #[test]
    fn a_version_that_failed_itself_does_not_come_back() {
        assert_eq!(comebacks(&[Load(A), Good(A), Bad(A), Upgrade(B), Bad(B), Bad(B), Bad(B), Bad(B)]), []);
        assert_eq!(comebacks(&[Upgrade(B), Bad(B), Bad(B), Bad(B)]), [], "there is no version before");
        // B never worked, so C's trial ends with C.
        let steps = [Load(A), Good(A), Upgrade(B), Bad(B), Upgrade(C), Bad(C), Bad(C), Bad(C)];
        assert_eq!(comebacks(&steps), []);
    }

    #[test]
    fn runs_that_began_before_the_takeover_count_for_their_own_version() {
        assert_eq!(comebacks(&[Load(A), Good(A), Upgrade(B), Bad(B), Bad(A), Bad(B), Bad(B)]), []);
        assert_eq!(comebacks(&[Load(A), Upgrade(B), Good(A), Bad(B), Bad(B), Bad(B)]), [(6, A)]);
        assert_eq!(comebacks(&[Load(A), Good(A), Upgrade(B), Upgrade(C), Bad(B), Bad(B), Bad(B), Bad(C)]), []);
    }

    #[test]
    fn a_pause_that_a_provider_asked_for_does_not_count() {
        let steps = [Load(A), Good(A), Pause(A), Upgrade(B), Bad(B), Pause(B), Pause(B), Bad(B), Bad(B)];
        assert_eq!(comebacks(&steps), [(9, A)]);
    }

    #[test]
    fn a_run_that_the_node_stopped_does_not_count() {
        let steps = [Load(A), Good(A), Fenced(A), Upgrade(B), Fenced(B), Fenced(B), Fenced(B), Bad(B), Bad(B), Bad(B)];
        assert_eq!(comebacks(&steps), [(10, A)]);
    }

    #[test]
    fn a_version_after_a_rollback_stays() {
        let steps = [Load(A), Good(A), Upgrade(B), Good(B), Rollback(A), Bad(A), Bad(A), Bad(A), Bad(A)];
        assert_eq!(comebacks(&steps), []);
    }

    #[test]
    fn the_same_version_again_is_no_trial() {
        assert_eq!(comebacks(&[Load(A), Good(A), Upgrade(A), Bad(A), Bad(A), Bad(A)]), []);
    }
}
