//! Problems that keep this node from its cluster, or put the cluster at risk. They are looked for once a second, shown
//! in `picored status` while they last, and logged when they start and end.
//!
//! Each rule below names what does not answer, over which protocol, and what to check. None relies on the word of a
//! stranger alone, and none sends anything.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::Peers;
use super::families::with_hint;
use super::reachability::Seed;
use super::stream::Unanswered;
use crate::boundary::Notice;
use crate::cluster::known::Known;
use crate::protocol::envelope::OpenError;
use crate::protocol::node_state::ShortDigest;
use crate::types::name::HandlerName;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::time::{Instant, Now};

/// A problem that ends sooner is not reported.
const LASTS: Duration = Duration::from_secs(10);
/// How often to look while there is no problem.
const AT_REST: Duration = Duration::from_secs(5);

/// The subject of a problem. Each subject is reported once, even if its text changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Seed(SocketAddr),
    SeedName(String, u16),
    LastSeed,
    Udp,
    Tcp,
    Address,
    Strangers,
    Handler(HandlerName),
    NoHandler,
    Overflow,
}

impl Subject {
    const fn kind(&self) -> ProblemKind {
        match self {
            Self::Seed(_) | Self::SeedName(..) | Self::LastSeed => ProblemKind::Seed,
            Self::Udp => ProblemKind::Udp,
            Self::Tcp => ProblemKind::Tcp,
            Self::Address => ProblemKind::Address,
            Self::Strangers => ProblemKind::Strangers,
            Self::Handler(_) => ProblemKind::OneHandler,
            Self::NoHandler => ProblemKind::NoHandler,
            Self::Overflow => ProblemKind::Overflow,
        }
    }

    fn name(&self, known: &Known) -> String {
        match self {
            Self::Seed(address) => address.to_string(),
            Self::SeedName(name, port) => format!("{name}:{port}"),
            Self::Handler(handler) => handler.to_string(),
            Self::Udp | Self::Tcp | Self::Address | Self::Strangers => known.settings.name.to_string(),
            Self::LastSeed | Self::NoHandler | Self::Overflow => known.settings.cluster.to_string(),
        }
    }

    /// Whether the problem has already lasted long enough when it is found.
    const fn is_certain(&self) -> bool {
        matches!(self, Self::LastSeed | Self::Udp | Self::Tcp | Self::Address)
    }
}

/// How another node differs if its messages are refused for this reason, and what to do.
const fn differs(refusal: OpenError) -> (&'static str, &'static str) {
    match refusal {
        OpenError::Cluster => ("another cluster.name", "Make cluster.name the same on both"),
        OpenError::Version => ("another release of picored", "Install the same release on both"),
        _ => (
            "another cluster key",
            "Unless one of the two was broken into, copy the file of cluster.key_file from one to the other",
        ),
    }
}

/// What is wrong, and what to check.
type Words = (String, String);

/// The problem that a node state or the leader's decision was cut.
fn overflow(known: &Known) -> Option<Words> {
    let mut senders = Vec::new();
    if known.has_cut_decision {
        senders.push("the leader");
    }
    for state in known.node_states.iter() {
        if state.has_overflow() && known.is_running(&state.node) {
            senders.push(state.node.as_str());
        }
    }
    if senders.is_empty() {
        return None;
    }

    let text = format!(
        "the messages of {} have no room for all applications, so some changes may be late or missing",
        list(&senders, 5)
    );
    Some((text, "Repair or forget the servers that fail, or use one application for several sites.".into()))
}

#[derive(Debug)]
struct Problem {
    since: Now,
    is_reported: bool,
    words: Words,
}

impl Problem {
    fn status(&self, known: &Known, subject: &Subject) -> ProblemStatus {
        let (text, remedy) = self.words.clone();
        subject.kind().about(subject.name(known), text, remedy).since(self.since.wall)
    }
}

#[derive(Debug, Default)]
pub(crate) struct State {
    found: BTreeMap<Subject, Problem>,
    looked: Option<Instant>,
}

impl Peers {
    /// Looks for problems, and reports those that have started or ended.
    pub(super) fn detect_problems(&mut self, known: &Known, now: Now) {
        let is_quiet = self.problems.found.is_empty() && known.is_joined() && !self.is_hard_to_reach();
        let wait = if is_quiet { AT_REST } else { Duration::ZERO };
        if known.is_leaving || self.problems.looked.is_some_and(|looked| now.at.since(looked) < wait) {
            return;
        }
        self.problems.looked = Some(now.at);
        let mut before = std::mem::take(&mut self.problems.found);
        let mut notices = Vec::new();
        for (subject, words) in self.find_problems(known, now.at) {
            let old = before.remove(&subject);
            let (since, was_reported) = old.map_or((now, false), |old| (old.since, old.is_reported));
            let is_reported = was_reported || subject.is_certain() || now.at.since(since.at) >= LASTS;
            let problem = Problem { since, is_reported, words };
            if is_reported && !was_reported {
                notices.push(Notice::Problem { problem: Box::new(problem.status(known, &subject)), is_over: false });
            }
            self.problems.found.insert(subject, problem);
        }
        let over = before.iter().filter(|(_, problem)| problem.is_reported);
        notices.extend(over.map(|(subject, problem)| {
            let problem = Box::new(problem.status(known, subject));
            Notice::Problem { problem, is_over: true }
        }));
        notices.into_iter().for_each(|notice| self.out.notice(notice));
    }

    pub(crate) fn problem_status(&self, known: &Known) -> Vec<ProblemStatus> {
        let reported = self.problems.found.iter().filter(|(_, problem)| problem.is_reported);
        reported.map(|(subject, problem)| problem.status(known, subject)).collect()
    }

    fn find_problems(&mut self, known: &Known, now: Instant) -> Vec<(Subject, Words)> {
        let mut found = self.silent_seeds(known);
        found.extend(self.seeds_of_other_family(known).into_iter().map(|(seed, words)| (Subject::Seed(seed), words)));
        found.extend(self.udp_problem(known, now).map(|words| (Subject::Udp, words)));
        found.extend(self.tcp_problem(known, now).map(|words| (Subject::Tcp, words)));
        found.extend(known.addresses.problem().map(|words| (Subject::Address, words)));
        found.extend(self.strangers(known, now).map(|words| (Subject::Strangers, words)));
        found.extend(Self::lone_handlers(known));
        found.extend(overflow(known).map(|words| (Subject::Overflow, words)));
        found
    }

    fn silent_seeds(&self, known: &Known) -> Vec<(Subject, Words)> {
        let silent = self.unmet_seeds(known);
        let mut found: Vec<_> = silent.map(|seed| (Subject::Seed(seed), self.silent_seed(known, seed))).collect();
        found.extend(self.exchange.unresolved().map(|(name, port)| {
            let text = format!("no address was found for the seed {name}:{port}");
            let remedy = "Check the name in cluster.seeds, and the DNS resolver of this server.".to_owned();
            (Subject::SeedName(name.clone(), *port), (text, remedy))
        }));

        if self.has_lost_all_seeds(known) {
            let text = "all seeds are gone, so a new server with this config cannot join";
            let remedy = "Put a name that leads to the running servers into cluster.seeds, here and in the image.";
            found.push((Subject::LastSeed, (text.to_owned(), remedy.to_owned())));
        }
        found
    }

    fn silent_seed(&self, known: &Known, seed: SocketAddr) -> Words {
        let Seed { refused, by_stream, .. } = self.reach.seed(&seed);
        if let Some(refusal) = refused {
            let (what, remedy) = differs(refusal);
            let text = format!("the seed {seed} has {what} than this server, so they refuse each other's messages");
            return (text, format!("{remedy}."));
        }
        let text = match by_stream {
            Some(Unanswered::Refused) => "does not answer over UDP, and refuses TCP connections",
            Some(Unanswered::Silent) => "answers neither over UDP nor over TCP",
            Some(Unanswered::Cut) => "does not answer over UDP, and ends each TCP connection without an answer",
            Some(Unanswered::Mute) => "does not answer over UDP, and accepts TCP connections but never answers",
            None => "does not answer over UDP",
        };
        let port = seed.port();
        let remedy = match by_stream {
            Some(Unanswered::Refused) => {
                "Check that picored runs there, and that cluster.seeds has the right address and port.".to_owned()
            }
            Some(Unanswered::Cut | Unanswered::Mute) => {
                "Compare cluster.name and the file of cluster.key_file on both \
                                                         servers, and check that the address is one of picored."
                    .to_owned()
            }
            Some(Unanswered::Silent) | None => format!(
                "Check the address in cluster.seeds, that the server is up, and that firewalls let port {port} through \
                 for UDP and TCP. Remove a seed that no longer exists: it counts for the majority."
            ),
        };
        (format!("the seed {seed} {text}"), with_hint(known, seed, remedy))
    }

    /// Whether this node is alone, and refuses the messages of another node.
    fn strangers(&self, known: &Known, now: Instant) -> Option<Words> {
        let is_alone = known.membership.active().next().is_none();
        let (from, refusal) = self.reach.stranger(now).filter(|_| is_alone)?;
        let (what, remedy) = differs(refusal);
        let text = format!("this server is alone, and a server at {from} has {what}, so its messages are refused");
        Some((text, format!("If it belongs to this cluster: {remedy}.")))
    }

    /// Handlers that only one server has, or only dead ones. `protection` judges a publisher that only one server has.
    fn lone_handlers(known: &Known) -> Vec<(Subject, Words)> {
        let own = &known.settings.name;
        if !known.is_joined() || known.membership.active().next().is_none() {
            return Vec::new();
        }
        if known.settings.handlers.is_empty() {
            return Vec::from_iter(Self::dead_handlers(known));
        }

        let mut problems = Vec::new();
        for handler in &known.settings.handlers {
            let name = &handler.name;
            let mode = known.mode(handler);
            if !mode.has_one_runner() || mode.publishes || Self::is_on_other_server(known, name) {
                continue;
            }

            let text = format!("only {own} has the handler {name}: if this server dies, no other server runs it");
            let remedy = format!(
                "Give a second server the same [[handler]] section for {name}: it takes over when the first one dies."
            );
            problems.push((Subject::Handler(name.clone()), (text, remedy)));
        }
        problems
    }

    /// The problem that all servers with handlers are dead.
    fn dead_handlers(known: &Known) -> Option<(Subject, Words)> {
        let mut first_dead = None;
        for (name, member) in known.view.members() {
            let has_handlers = known.node_states.get(name).is_some_and(|state| !state.handlers.is_empty());
            if !has_handlers || member.presence.has_departed() {
                continue;
            }
            if member.presence.is_running() {
                return None;
            }
            first_dead.get_or_insert(name);
        }

        let holder = first_dead?;
        let text = "all servers with handlers are down: nothing updates the DNS record".to_owned();
        let remedy = format!("Repair {holder}, or give this server its [[handler]] sections and reload.");
        Some((Subject::NoHandler, (text, remedy)))
    }

    /// Whether another server that is running or dead has `handler`.
    fn is_on_other_server(known: &Known, handler: &HandlerName) -> bool {
        let tag = ShortDigest::of_name(handler);
        for (name, member) in known.view.members() {
            if member.presence.has_departed() || *name == known.settings.name {
                continue;
            }
            if known.node_states.get(name).is_some_and(|state| state.handler(tag).is_some()) {
                return true;
            }
        }
        false
    }
}
