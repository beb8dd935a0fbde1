//! Whether a server is still there.
//!
//! This is the life of web2, as the other servers see it:
//!
//! 1. **It runs.** It votes, and is in the DNS record while its check passes. If it misses a probe, it is suspected for
//!    some seconds, which changes neither.
//! 2. **It is killed**, or loses power. When the suspicion is over, it is *dead*. It leaves the record once a majority of
//!    the voters cannot reach it (`election/voters.rs`). It keeps its vote, because it may only be cut off: otherwise both
//!    sides of a split could be a majority.
//! 3. **Or its daemon is stopped**, as for a reboot. It asks to be taken out of the record, and waits briefly for that
//!    (`local/drain.rs`). Then it says goodbye (`local/leave.rs`), so nobody takes it for dead. It is *stopped*, and keeps
//!    its vote until the leader drops that after an hour.
//! 4. **It is forgotten**, by `picored forget`, or by a majority after 72 hours of being dead or stopped (`local/forget.rs`).
//!    Now it is *gone*: no member, without a vote, and out of the record. `picored leave` and a stop with `leave_on_stop`
//!    lead here directly.
//! 5. **If it had `leave_on_stop` and died**, it is forgotten early, once it is out of the record and if three voters remain
//!    (`node/lost.rs`). For the rest of the 72 hours it is *lost*: it has no vote, but handlers still see a dead server.
//! 6. **It returns** from any of these by starting again. It gets its vote back, and enters the record when its check passes.
//!
//! With only two voters, one alone is no majority. That changes three steps:
//!
//! - If web2 is killed, nobody leads, and it stays in the record. But with a witness that answers, or with
//!   `trust-survivor`, web1 makes itself the only voter. It removes web2 unless the site there answers (`visits/absent.rs`).
//!   If the witness stops answering, web1 stops leading (`node/survivor.rs`).
//! - If web2 is stopped, it gives its vote up at once, so that web1 can lead. If web1 then restarts, it needs the witness
//!   or `trust-survivor` to lead again.
//! - Only an operator can forget web2.
//!
//! In a cluster of any size, only a leader decides on a removal. A gate such as an operator's hold may delay the removal of
//! a failed server, but not of a stopped or gone one (`governor`). The record never becomes empty, even if its last server
//! is gone (`governor/outage.rs`). While no server is healthy, a dead or stopped one may also stay because its site could
//! still work (`publisher/away.rs`).
//!
//! | | running | dead | stopped | lost | gone |
//! |---|---|---|---|---|---|
//! | `is_running` | yes | | | | |
//! | `is_member` | yes | yes | yes | | |
//! | `has_vote` | yes | yes | at first | | |
//! | `has_failed` | | yes | | yes | |
//! | `has_departed` | | | yes | yes | yes |
//!
//! A server that this node has not seen since its start is not in the view, and counts like a dead voter
//! (`peers/missing.rs`). `Presence::announced` tells whether it has said goodbye.

use crate::protocol::node_state::NodeState;
use crate::types::snapshot::{Departure, MemberState};

/// Whether a server is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It answers, or is only suspected.
    Running(Reach),
    /// It has stopped answering without a goodbye.
    Dead,
    /// Its daemon was stopped. It is still a member, and its site may still serve.
    Stopped {
        /// Whether it still counts for the majority.
        has_vote: bool,
    },
    /// It has died, and was forgotten early because it had `leave_on_stop`.
    Lost,
    /// It has left for good, or was forgotten. Its node state may not say which.
    Gone(Option<Departure>),
}

/// How well a running server can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It answers datagrams.
    Direct,
    /// It answers only over TCP.
    TcpOnly,
    /// It has missed a probe, and may still refute the suspicion.
    Suspect,
}

impl Presence {
    /// The departure that `state` announces. Without one, only probes can tell whether the server runs.
    pub(crate) fn announced(state: &NodeState) -> Option<Self> {
        state.leaving?;
        if state.keeps_vote {
            return Some(Self::Stopped { has_vote: true });
        }

        Some(match state.departure {
            Some(Departure::Stopped) => Self::Stopped { has_vote: false },
            Some(Departure::Forgotten) if state.is_transient => Self::Lost,
            departure => Self::Gone(departure),
        })
    }

    /// Whether its daemon runs, as far as this node knows.
    pub const fn is_running(self) -> bool {
        matches!(self, Self::Running(_))
    }

    /// Whether it runs, and is not even suspected.
    pub const fn answers(self) -> bool {
        matches!(self, Self::Running(Reach::Direct | Reach::TcpOnly))
    }

    /// Whether it is suspected, but not declared dead yet.
    pub const fn is_suspect(self) -> bool {
        matches!(self, Self::Running(Reach::Suspect))
    }

    /// Whether its daemon was stopped, with or without its vote.
    pub const fn is_stopped(self) -> bool {
        matches!(self, Self::Stopped { .. })
    }

    /// Whether it belongs to the cluster: it runs, or is expected back.
    pub const fn is_member(self) -> bool {
        match self {
            Self::Running(_) | Self::Dead | Self::Stopped { .. } => true,
            Self::Lost | Self::Gone(_) => false,
        }
    }

    /// Whether it counts for the majority. A large cluster chooses its voters among these.
    pub const fn has_vote(self) -> bool {
        match self {
            Self::Running(_) | Self::Dead => true,
            Self::Stopped { has_vote } => has_vote,
            Self::Lost | Self::Gone(_) => false,
        }
    }

    /// Whether it has ended without a goodbye, and no operator has dealt with that.
    pub const fn has_failed(self) -> bool {
        match self {
            Self::Dead | Self::Lost => true,
            Self::Running(_) | Self::Stopped { .. } | Self::Gone(_) => false,
        }
    }

    /// Whether its end was announced, by itself or in its place, so that nobody expects an answer.
    pub const fn has_departed(self) -> bool {
        match self {
            Self::Stopped { .. } | Self::Lost | Self::Gone(_) => true,
            Self::Running(_) | Self::Dead => false,
        }
    }

    /// Its spelling in JSON and metrics.
    pub const fn spelling(self) -> (MemberState, Option<Departure>) {
        match self {
            Self::Running(Reach::Direct) => (MemberState::Alive, None),
            Self::Running(Reach::TcpOnly) => (MemberState::Degraded, None),
            Self::Running(Reach::Suspect) => (MemberState::Suspect, None),
            Self::Dead => (MemberState::Down, None),
            Self::Stopped { .. } => (MemberState::Left, Some(Departure::Stopped)),
            Self::Lost => (MemberState::Left, Some(Departure::Forgotten)),
            Self::Gone(departure) => (MemberState::Left, departure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Presence::{Dead, Gone, Lost, Running, Stopped};
    use super::*;
    use crate::protocol::node_state::AppState;
    use crate::protocol::node_state::tests::node_state;

    #[test]
    fn a_node_state_announces_each_departure() {
        let running = node_state("web2", 1, 1, AppState::Up);
        assert_eq!(Presence::announced(&running), None);

        // A departure of `None` is from a release that gives no reason.
        let cases = [
            (true, Some(Departure::Stopped), false, Stopped { has_vote: true }),
            (true, None, false, Stopped { has_vote: true }),
            (false, Some(Departure::Stopped), false, Stopped { has_vote: false }),
            (false, Some(Departure::Forgotten), true, Lost),
            (false, Some(Departure::Forgotten), false, Gone(Some(Departure::Forgotten))),
            (false, Some(Departure::Left), true, Gone(Some(Departure::Left))),
            (false, None, false, Gone(None)),
        ];
        for (keeps_vote, departure, is_transient, expected) in cases {
            let state = NodeState { leaving: Some(1), keeps_vote, departure, is_transient, ..running.clone() };
            assert_eq!(Presence::announced(&state), Some(expected));
            assert_eq!(state.has_no_vote(), !expected.has_vote());
        }
    }

    #[test]
    fn each_presence_has_its_answers_and_its_released_spelling() {
        let cases = [
            (Running(Reach::Direct), "answers running member vote", "alive", None),
            (Running(Reach::TcpOnly), "answers running member vote", "degraded", None),
            (Running(Reach::Suspect), "running member vote", "suspect", None),
            (Dead, "member vote failed", "down", None),
            (Stopped { has_vote: true }, "member vote departed", "left", Some("stopped")),
            (Stopped { has_vote: false }, "member departed", "left", Some("stopped")),
            (Lost, "failed departed", "left", Some("forgotten")),
            (Gone(Some(Departure::Left)), "departed", "left", Some("left")),
            (Gone(Some(Departure::Forgotten)), "departed", "left", Some("forgotten")),
            (Gone(None), "departed", "left", None),
        ];
        for (presence, expected, state, departure) in cases {
            let answers = [
                ("answers", presence.answers()),
                ("running", presence.is_running()),
                ("member", presence.is_member()),
                ("vote", presence.has_vote()),
                ("failed", presence.has_failed()),
                ("departed", presence.has_departed()),
            ];
            for (question, answer) in answers {
                assert_eq!(answer, expected.contains(question), "{presence:?}: {question}");
            }

            let spelling = presence.spelling();
            assert_eq!(spelling.0.as_str(), state);
            assert_eq!(spelling.1.map(Departure::as_str), departure);
        }
    }
}
