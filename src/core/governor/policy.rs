//! Primary and backup: which of an application's healthy members are published, and which are on standby.
//!
//! The `single` mode keeps its server, here web1. If the checks of both web1 and web2 fail, picored does not switch
//! from web1 to web2 as long as web1 is running. After a restart of all servers, web1 stays chosen if it returns within
//! the failover time.
//!
//! The limits `budget` and `panic` do not apply in this mode, because one server replaces another.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::Mode;
use crate::types::name::NodeName;
use crate::types::snapshot::Endpoint;

/// The member's name in the endpoints of a fallback.
pub const FALLBACK: &str = "fallback";

/// The settings of an application that apply to the whole cluster. An application with the default settings on all its
/// members has no policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The priority of each member that has the application.
    pub priorities: BTreeMap<NodeName, u8>,
    /// The next priority is published too while fewer members than this are up.
    pub min_up: usize,
    /// How many members are published.
    pub mode: Mode,
    /// The endpoints to publish when no member is up, sorted.
    pub fallback: Vec<Endpoint>,
    /// For how long no member must be up before that.
    pub fallback_after: Duration,
}

/// The members among which a policy chooses.
pub(super) struct Candidates<'a> {
    /// Published, and up.
    pub(super) serving: Vec<&'a NodeName>,
    /// Published and not up, but not to be replaced: their failure is not certain yet, or an operator holds them.
    pub(super) reserved: Vec<&'a NodeName>,
    /// Up, and not published.
    pub(super) available: Vec<&'a NodeName>,
}

/// What a policy makes of the candidates.
pub(super) struct Choice<'a> {
    /// The available members that are needed. The others are on standby.
    pub(super) entering: Vec<&'a NodeName>,
    needed: Needed<'a>,
}

/// The published members that are still needed.
enum Needed<'a> {
    /// Those of this priority or a better one.
    UpTo(u8),
    Only(&'a NodeName),
}

impl Policy {
    /// A member that no longer has the application comes last.
    pub fn priority(&self, member: &NodeName) -> u8 {
        self.priorities.get(member).copied().unwrap_or(u8::MAX)
    }

    /// Whether `member` is published whenever it is up.
    pub fn always_publishes(&self, member: &NodeName) -> bool {
        self.mode == Mode::All && self.priorities.values().all(|other| *other >= self.priority(member))
    }

    /// Whether only one of two healthy members with these priorities is published.
    pub fn is_exclusive(&self, [first, second]: [u8; 2]) -> bool {
        self.mode != Mode::All || first != second && self.min_up < 2
    }

    /// The `impaired` candidates serve only some clients. They may be published next to others, but take nobody's place.
    pub(super) fn choose<'a>(&self, candidates: &Candidates<'a>, impaired: &[&NodeName]) -> Choice<'a> {
        let sound = |members: &[&'a NodeName]| -> Vec<&'a NodeName> {
            members.iter().copied().filter(|member| !impaired.contains(member)).collect()
        };
        let (serving, available) = (&sound(&candidates.serving), &sound(&candidates.available));
        let reserved = &candidates.reserved;
        match self.mode {
            Mode::All => {
                // A reserved member keeps backups from entering. But only members that are up can displace one.
                let enough = self.cutoff(serving.iter().chain(available).chain(reserved).copied());
                let entering = candidates.available.iter().copied().filter(|it| self.priority(it) <= enough).collect();
                Choice { entering, needed: Needed::UpTo(self.cutoff(serving.iter().chain(available).copied())) }
            }
            Mode::Single | Mode::Primary => match self.best(serving).or_else(|| self.best(reserved)) {
                Some(incumbent) => Choice { entering: Vec::new(), needed: Needed::Only(incumbent) },
                None => {
                    let successor = self.best(available);
                    let needed = successor.map_or(Needed::UpTo(u8::MAX), Needed::Only);
                    Choice { entering: successor.into_iter().collect(), needed }
                }
            },
        }
    }

    /// Those of `members` that would be published if they alone were up.
    pub(super) fn needed<'a>(&self, members: Vec<&'a NodeName>) -> Vec<&'a NodeName> {
        self.choose(&Candidates { serving: Vec::new(), reserved: Vec::new(), available: members }, &[]).entering
    }

    /// Whether a published member is not needed any more.
    pub(super) fn is_surplus(&self, choice: &Choice<'_>, member: &NodeName) -> bool {
        match choice.needed {
            Needed::UpTo(priority) => self.priority(member) > priority,
            Needed::Only(chosen) => member != chosen,
        }
    }

    /// The best priority that, together with the better ones, has `min_up` of these members.
    fn cutoff<'a>(&self, members: impl Iterator<Item = &'a NodeName>) -> u8 {
        let mut priorities: Vec<_> = members.map(|member| self.priority(member)).collect();
        priorities.sort_unstable();
        priorities.get(self.min_up.saturating_sub(1)).copied().unwrap_or(u8::MAX)
    }

    /// The member with the best priority; the name breaks a tie.
    fn best<'a>(&self, members: &[&'a NodeName]) -> Option<&'a NodeName> {
        members.iter().copied().min_by_key(|member| (self.priority(member), *member))
    }
}
