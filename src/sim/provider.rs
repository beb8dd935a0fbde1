//! The DNS provider of a simulated site. It usually does what a run of a handler requests. In a bad mood it does so
//! slowly, late, in part or not at all. Its DNS records are what the world sees.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::node::Invocation;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::snapshot::EndpointSet;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::template::{fallback_name, publisher};

/// How long the handlers of a simulation may run.
pub const RUN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after a run's timeout its requests may still be carried out.
pub const MAX_WRITE_DELAY: Duration = Duration::from_secs(5);

/// How a provider may treat a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mood {
    /// It does everything, within seconds.
    Slow,
    /// It does nothing, and answers with an error.
    Failing,
    /// It does everything, but only after the run's timeout.
    Late,
    /// It does a part of it, and then answers with an error.
    Partial,
}

impl Mood {
    /// All moods.
    pub const ALL: [Self; 4] = [Self::Slow, Self::Failing, Self::Late, Self::Partial];
}

/// The members in the DNS record of each application.
pub(crate) type Sets = BTreeMap<AppName, BTreeSet<NodeName>>;

/// The provider's treatment of one run.
pub(crate) struct Answer {
    /// How long the run takes.
    pub(crate) takes: Duration,
    /// How the run ends, unless it succeeds.
    pub(crate) failure: Option<RunEnd>,
    /// How long after the run's start everything is written even though the run has ended. `None` if it is written in
    /// time, or not at all.
    pub(crate) late: Option<Duration>,
    /// The share of removals that is carried out. Additions are written first.
    pub(crate) share: f64,
}

impl Answer {
    /// No answer before the run's timeout. The write takes effect this long after the run's start.
    pub(crate) fn late(after: Duration) -> Self {
        let failure = Some(RunEnd::Stopped(StopReason::Timeout, "no answer".into()));
        Self { takes: RUN_TIMEOUT, failure, late: Some(after), share: 0.0 }
    }
}

/// The changes that a run requests.
pub(crate) struct Asked {
    /// The members that the DNS records should have.
    pub(crate) wanted: Sets,
    /// The members whose addresses the run knows. All other addresses are foreign, and stay.
    claimed: Sets,
}

impl Asked {
    pub(crate) fn new(run: &Invocation) -> Self {
        let sets = |members: fn(&EndpointSet) -> BTreeSet<NodeName>| {
            run.snapshot.apps.iter().map(|(app, set)| (app.clone(), members(set))).collect()
        };
        Self {
            wanted: sets(|set| set.endpoints.iter().map(|endpoint| endpoint.member.clone()).collect()),
            claimed: sets(|set| {
                set.claimed.iter().map(|address| publisher(address).unwrap_or_else(fallback_name)).collect()
            }),
        }
    }

    /// Whether the run removes `member` from the DNS record if it is there.
    pub(crate) fn removes(&self, app: &AppName, member: &NodeName) -> bool {
        let has = |sets: &Sets| sets.get(app).is_some_and(|members| members.contains(member));
        has(&self.claimed) && !has(&self.wanted)
    }
}

/// Decides how the provider treats the next run, with one of `moods` or none.
pub(crate) fn answer(moods: &[Mood], rng: &mut impl RngExt, prompt: Duration) -> Answer {
    let good = Answer { takes: prompt, failure: None, late: None, share: 1.0 };
    // In half of its answers it has no mood.
    let Some(mood) = moods.choose(rng).filter(|_| rng.random_bool(0.5)) else { return good };
    let some_time = Duration::from_millis(rng.random_range(20..9500));
    let error = |status: &str, share| Answer {
        takes: some_time,
        failure: Some(RunEnd::Retry(status.into())),
        late: None,
        share,
    };
    match mood {
        Mood::Slow => Answer { takes: some_time, ..good },
        Mood::Failing => error("503", 0.0),
        Mood::Late => Answer::late(RUN_TIMEOUT + MAX_WRITE_DELAY.mul_f64(rng.random())),
        Mood::Partial => error("502", rng.random_range(0.0..1.0)),
    }
}
