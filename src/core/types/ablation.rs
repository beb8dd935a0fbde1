//! The measures that keep a node's view true, most of them added to foca. Each has a name, so that the simulator can
//! switch one off and show what it is good for.
//!
//! In a daemon all of them are on, and this module does nothing. Only the simulator's tests switch one off, which
//! needs a build with debug assertions.

/// One thing that keeps this node's view true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// Foca's own verdicts are dropped, and so are its down notices to members that have refuted in time.
    DownNoticeFilter,
    /// Suspects are told once a second that they are suspected, so that they can refute.
    BuddyNotice,
    /// A member that others suspect as well has less time to refute.
    Confirmations,
    /// A node that is itself doing badly waits longer for others.
    LocalHealth,
    /// A suspect is asked over TCP before the verdict.
    Question,
    /// A node that was cut off forgets its verdicts on others.
    StartingOver,
    /// Every update is sent at least ten times.
    Transmissions,
    /// No verdict falls right after this process stood still.
    StallPostponement,
    /// Missing members and seeds are greeted now and then.
    Greeting,
    /// This node compares its view with one member now and then, and with each member that returns.
    Exchange,
    /// No handler reads the values while newer ones are being fetched.
    ValueCatchUp,
    /// The record of a turn outlasts the node state of its holder.
    TurnRecords,
    /// A turn waits until other servers have taken over its applications.
    TurnCover,
    /// A server that fails soon after its turn stops the same work on the others.
    TurnWatch,
    /// A server that a turn holds back serves when the site needs it.
    TurnStandby,
    /// A call of a rolling action that is done earns no further turn.
    DoneWork,
    /// No server is chosen for jobs before the lease of the previous one has ended.
    JobLease,
    /// Two servers that reach only each other's sites choose the same one for jobs.
    SilentCandidate,
    /// Servers stay published when removals do not help.
    Stay,
    /// Members keep copies of feeds.
    SharedFeed,
    /// A handler that reads the health runs when it changes, even without an event.
    HealthRuns,
    /// The survivor of two servers keeps the other one while its site answers.
    SiteAnswers,
    /// It adds the other one only if the page there is still the site's.
    SitePage,
    /// The survivor of two servers repeats its write.
    SurvivorRetries,
    /// The survivor of two servers checks that its change has left no name empty.
    EmptyNames,
    /// A node that was offline probes a silent member again before it removes or reports it.
    SecondProbe,
    /// The incidents that two servers have opened while they were apart all outlast their meeting.
    LoneIncidents,
    /// A dead member that loses its vote is forgotten too, so that it does not count again after a restart.
    Forgetting,
    /// Nothing counts as removed from the config while a server has not been seen since this node started.
    UnseenConfigs,
}

impl Safeguard {
    /// All defences.
    pub const ALL: [Self; 29] = [
        Self::DownNoticeFilter,
        Self::BuddyNotice,
        Self::Confirmations,
        Self::LocalHealth,
        Self::Question,
        Self::StartingOver,
        Self::Transmissions,
        Self::StallPostponement,
        Self::Greeting,
        Self::Exchange,
        Self::ValueCatchUp,
        Self::TurnRecords,
        Self::TurnCover,
        Self::TurnWatch,
        Self::TurnStandby,
        Self::DoneWork,
        Self::JobLease,
        Self::SilentCandidate,
        Self::Stay,
        Self::SharedFeed,
        Self::HealthRuns,
        Self::SiteAnswers,
        Self::SitePage,
        Self::SurvivorRetries,
        Self::EmptyNames,
        Self::SecondProbe,
        Self::LoneIncidents,
        Self::Forgetting,
        Self::UnseenConfigs,
    ];
}

/// The defences that are on: all, unless the simulator switched one off.
#[derive(Clone, Copy, Debug, Default)]
pub struct Safeguards {
    #[cfg(debug_assertions)]
    missing: Option<Safeguard>,
}

impl Safeguards {
    /// Whether this defence is on.
    pub(crate) fn has(self, safeguard: Safeguard) -> bool {
        #[cfg(debug_assertions)]
        return self.missing != Some(safeguard);
        #[cfg(not(debug_assertions))]
        {
            let _ = safeguard;
            true
        }
    }

    /// All defences but one.
    #[cfg(debug_assertions)]
    pub const fn without(safeguard: Safeguard) -> Self {
        Self { missing: Some(safeguard) }
    }
}
