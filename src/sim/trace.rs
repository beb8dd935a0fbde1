//! What was done to a cluster and what its nodes reported, as lines for people: the latest ones, and those before the
//! first mistake.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use picored_core::node::{Invocation, Notice};
use picored_core::types::event::DeliveryId;
use picored_core::types::name::NodeName;
use picored_core::types::time::Instant;

use crate::oracle::Violation;
use crate::provider::{Asked, Sets};
use crate::template::node_name;

/// How many lines are kept.
const KEPT: usize = 2000;
/// How many of the latest lines are printed, and how many before the first mistake are kept for good.
const AROUND: usize = 40;

/// One thing that was done or reported.
#[derive(Clone, Debug)]
pub struct Line {
    /// The time.
    pub at: Instant,
    /// The machine, if it concerns one.
    pub machine: Option<usize>,
    /// The event.
    pub what: What,
}

/// The event that a line reports.
#[derive(Clone, Debug)]
pub enum What {
    /// The simulation did something to a machine or the network.
    Fault(String),
    /// A node reported something.
    Notice(Notice),
    /// A run of a handler started.
    Run(Box<Invocation>),
    /// A delivery was written to the disk.
    Persisted(DeliveryId),
    /// A notifier sent this message.
    Said(String),
    /// The provider changed a DNS record. The text has its members, by application.
    Written(String),
    /// Something was reported or done that is wrong.
    Wrong(String),
    /// The invariant of a feature did not hold.
    Broken(Violation),
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machine = self.machine.map(|machine| node_name(machine).to_string()).unwrap_or_default();
        write!(f, "{:>11.3} s  {machine:<8} ", self.at.since_origin().as_secs_f64())?;
        match &self.what {
            What::Fault(text) => write!(f, "-- {text}"),
            What::Run(run) if run.delivery.is_queued => {
                write!(f, "runs {}: {}", run.delivery.id, run.delivery.event.id)
            }
            What::Run(run) => write!(f, "runs {}: {}", run.delivery.id, listed(&Asked::new(run).members())),
            What::Persisted(id) => write!(f, "persists {id}"),
            What::Said(text) => write!(f, "=> the chat has: {text}"),
            What::Broken(violation) => write!(f, "!! {violation}"),
            What::Written(text) => write!(f, "=> DNS has {text}"),
            What::Wrong(text) => write!(f, "!! {text}"),
            What::Notice(notice) => match notice {
                Notice::Event(event) => f.write_str(&event.id),
                Notice::Leader(Some(leader)) => write!(f, "{} leads, voters: {}", leader.name, leader.voters.join(" ")),
                Notice::Leader(None) => f.write_str("nobody leads"),
                Notice::Joined { members } => write!(f, "joined: {members} members"),
                Notice::Health { app, state, reason } => write!(f, "{app} is {} {reason}", state.as_str()),
                Notice::Rejoined { generation } => write!(f, "was taken for dead: goes on as #{generation}"),
                Notice::Refused { refusal, from, count } => write!(f, "refused {count} from {from}: {refusal}"),
                Notice::Held { app, member, reason, standing } => {
                    write!(f, "holds {app} on {member}: {reason}, as {}", standing.explanation())
                }
                Notice::Released { app, member, reason, .. } => {
                    write!(f, "holds {app} on {member} no longer: {reason}")
                }
                Notice::Ended { delivery, outcome, .. } => write!(f, "{} ends: {outcome:?}", delivery.id),
                other => write!(f, "{other:?}"),
            },
        }
    }
}

/// The history of a simulation.
#[derive(Default)]
pub struct Trace {
    /// The latest lines, oldest first.
    pub lines: VecDeque<Line>,
    /// Whether it keeps all lines, and has lines for the ends of deliveries too.
    pub is_complete: bool,
    /// The lines before the first mistake. Empty while there is none.
    pub(crate) first_mistake: Vec<String>,
}

impl Trace {
    pub(crate) fn push(&mut self, line: Line) {
        let is_wrong = match &line.what {
            What::Wrong(_) => true,
            What::Broken(violation) => violation.invariant == crate::Invariant::NeverEmpty,
            _ => false,
        };
        if !self.is_complete && matches!(line.what, What::Persisted(_) | What::Notice(Notice::Ended { .. })) {
            return;
        }
        if !self.is_complete && self.lines.len() == KEPT {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
        if is_wrong && self.first_mistake.is_empty() {
            self.first_mistake = self.last();
        }
    }

    pub(crate) fn whole(&self) -> String {
        self.lines.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    }

    fn last(&self) -> Vec<String> {
        let skipped = self.lines.len().saturating_sub(AROUND);
        self.lines.iter().skip(skipped).map(ToString::to_string).collect()
    }

    /// The lines before the first mistake, if there was one, and the latest lines.
    pub(crate) fn text(&self) -> String {
        let last = self.last().join("\n");
        if self.first_mistake.is_empty() {
            return last;
        }
        format!("until the first mistake:\n{}\nat the end:\n{last}", self.first_mistake.join("\n"))
    }
}

/// The members of each application, as one line.
pub(crate) fn listed(sets: &Sets) -> String {
    let names = |members: &BTreeSet<NodeName>| members.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ");
    sets.iter().map(|(app, members)| format!("{app} on {}", names(members))).collect::<Vec<_>>().join("; ")
}
