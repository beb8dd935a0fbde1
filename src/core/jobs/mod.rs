//! `picored chosen`: which server runs an application's scheduled jobs.
//!
//! A node asks the leader each time, so nothing is sent or stored while no job is due. The leader chooses a healthy,
//! published server and stays with it. Each "yes" is a lease of [`LEASE`], and no other server gets one before it has
//! ended. A new leader knows nothing of earlier leases, so it grants none for that long after its election. A "yes" counts
//! only within [`ANSWER_TIMEOUT`] of the question. So two servers never hear it within [`MIN_JOB_GAP`] of each other.
//!
//! A question without an answer also goes through other members, so one broken link skips no job.
//!
//! When only the gossip between two servers breaks, each of them leads. Each still loads the other's site, so both know the same
//! candidates, and choose by a fixed order. Neither keeps an earlier choice, because only one of them knows it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use crate::boundary::effect::{Effect, Outbox};
use crate::boundary::{JobVerdict, Output};
use crate::cluster::known::Known;
use crate::governor::Governor;
use crate::protocol::job::{JobChoice, JobRelay};
use crate::protocol::message::Message;
use crate::protocol::node_state::AppState;
use crate::protocol::route::Route;
use crate::types::ablation::Safeguard;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

const LEASE: Duration = Duration::from_secs(10);
/// A silent server says "yes" until its own check has noticed a failure. With the default timing, that takes up to another lease.
const SILENT_LEASE: Duration = LEASE.saturating_mul(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The least time between one server's last "yes" and another's first. Clocks may differ by this much without a job
/// running twice.
pub const MIN_JOB_GAP: Duration = LEASE.saturating_sub(ANSWER_TIMEOUT);
/// The pause before an unanswered question is sent again.
const RESEND: Duration = Duration::from_millis(250);

/// No member has this application.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no server has an application {0}; the applications are: {1}")]
pub struct UnknownApp(AppName, String);

/// What jobs need from the other owners.
pub(crate) struct Facts<'a> {
    /// The elected leader, which may have lost its majority.
    pub(crate) leader: Option<&'a NodeName>,
    /// Whether this node leads now.
    pub(crate) leads: bool,
    pub(crate) governor: &'a Governor,
    /// The other one of two servers, if it is unreachable and its daemon may still run.
    pub(crate) silent_peer: Option<&'a NodeName>,
}

/// A question of this node that has no answer yet.
#[derive(Debug)]
struct Question {
    app: AppName,
    deadline: Instant,
    send_at: Instant,
    is_sent: bool,
}

/// The server that this leader has chosen for an application.
#[derive(Debug)]
struct Lease {
    holder: NodeName,
    until: Instant,
}

#[derive(Debug)]
pub(crate) struct Jobs {
    questions: BTreeMap<u64, Question>,
    leases: BTreeMap<AppName, Lease>,
    /// When the leases of earlier leaders have ended.
    grants_from: Instant,
    /// The applications that were not healthy here when the other one of two servers fell silent.
    unhealthy_at_split: BTreeSet<AppName>,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Jobs {
    pub(crate) fn new(rng: StdRng) -> Self {
        let (questions, leases) = (BTreeMap::new(), BTreeMap::new());
        Self {
            questions,
            leases,
            grants_from: Instant::default(),
            unhealthy_at_split: BTreeSet::new(),
            rng,
            out: Outbox::default(),
        }
    }

    pub(crate) fn on_elected(&mut self, now: Instant) {
        // The survivor of two is elected again when the other's site falls silent, and that server's lease is longer.
        let ends = std::mem::take(&mut self.leases).into_values().map(|lease| lease.until);
        self.grants_from = ends.fold(now + LEASE, Instant::max);
    }

    /// Records what the other one of two servers last knew of this one, because it has gone missing or is back.
    pub(crate) fn follow_absence(&mut self, known: &Known) {
        let has_met = known.absent.as_ref().is_some_and(|peer| known.node_states.get(peer).is_some());
        let apps = known.settings.apps.iter().map(|app| &app.name);
        let unhealthy = apps.filter(|app| has_met && !is_healthy(known, &known.settings.name, app));
        self.unhealthy_at_split = unhealthy.cloned().collect();
    }

    /// The choice of both servers, if the silent one is a candidate: the better priority, and then the first name.
    fn choice_in_split<'a>(&self, known: &'a Known, facts: &Facts<'a>, app: &'a AppName) -> Option<&'a NodeName> {
        let peer = facts.silent_peer.filter(|_| known.safeguards.has(Safeguard::SilentCandidate))?;
        if !known.site_answers(app, peer) {
            return None;
        }
        if self.unhealthy_at_split.contains(app) {
            // The peer does not ask for a site that it last saw failing. So it never learns of a recovery, and keeps the job,
            // even if this node has replaced it in DNS.
            return Some(peer);
        }
        if !is_silent_candidate(known, facts, peer, app) {
            return None;
        }

        let policy = facts.governor.policy(app);
        let priority = |member: &NodeName| policy.and_then(|it| it.priorities.get(member)).copied().unwrap_or(1);
        candidates(known, facts, app).chain([peer]).min_by_key(|member| (priority(member), *member))
    }

    /// Counts the leases that the silent one of two servers may be granting itself. Otherwise this node would take over the
    /// moment that server's site fails.
    pub(crate) fn assume_silent_leases(&mut self, known: &Known, facts: &Facts<'_>, now: Instant) {
        for app in &known.answering {
            if let Some(holder) = self.choice_in_split(known, facts, app).filter(|it| Some(*it) == facts.silent_peer) {
                self.leases.insert(app.clone(), Lease { holder: holder.clone(), until: now + SILENT_LEASE });
            }
        }
    }

    /// Queues a question, and returns the id that its [`Output::JobVerdict`] will have.
    pub(crate) fn ask(&mut self, known: &Known, now: Instant, app: &AppName) -> Result<u64, UnknownApp> {
        // A node that has not joined yet does not know the applications of the others.
        if known.is_joined() && known.view.apps().all(|it| it != app) {
            let names: Vec<_> = known.view.apps().map(AppName::as_str).collect();
            return Err(UnknownApp(app.clone(), if names.is_empty() { "none".into() } else { names.join(", ") }));
        }
        let id = self.rng.random();
        self.questions
            .insert(id, Question { app: app.clone(), deadline: now + ANSWER_TIMEOUT, send_at: now, is_sent: false });
        Ok(id)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.questions.values().map(|it| it.send_at.min(it.deadline)).min()
    }

    /// Sends the questions that are due, and ends those that have had no answer in time.
    pub(crate) fn advance(&mut self, known: &Known, facts: &Facts<'_>, now: Instant) {
        let own = &known.settings.name;
        for (id, mut question) in std::mem::take(&mut self.questions) {
            if now >= question.deadline {
                self.finish(id, JobVerdict::NoLeader);
            } else if facts.leads {
                let choice = self.choose(known, facts, now, &question.app, own);
                self.finish(id, verdict(known, &question.app, choice));
            } else {
                if now >= question.send_at {
                    question.send_at = now + RESEND;
                    if let Some(leader) = facts.leader.filter(|leader| *leader != own) {
                        let request = Message::JobRequest { id, app: question.app.clone() };
                        self.out.push(Effect::Tell(leader.clone(), request));
                    }
                    if std::mem::replace(&mut question.is_sent, true) {
                        self.ask_through_member(known, facts, id, &question.app);
                    }
                }
                self.questions.insert(id, question);
            }
        }
    }

    fn ask_through_member(&mut self, known: &Known, facts: &Facts<'_>, id: u64, app: &AppName) {
        let others = known.running_others().filter(|(name, _)| Some(*name) != facts.leader);
        let Some((member, _)) = others.choose(&mut self.rng) else { return };

        let relay = JobRelay { id, app: app.clone(), asker: known.settings.name.clone(), choice: None };
        self.out.push(Effect::Tell(member.clone(), Message::JobRelay(relay)));
    }

    /// Handles a relayed message as its asker, as the leader, or as the one member between them.
    pub(crate) fn on_relay(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        (from, sender): (Route, &NodeName),
        relay: JobRelay,
    ) {
        let own = &known.settings.name;
        match relay.choice {
            Some(choice) if relay.asker == *own => self.on_response(known, now, from, relay.id, choice),
            Some(_) => {
                self.out.push(Effect::Close(from));
                // Only the leader's own answer is passed on. If another node has taken over the asker's address, that
                // node would otherwise send the answer to itself without end.
                if facts.leader == Some(sender) && sender != own {
                    self.out.push(Effect::Tell(relay.asker.clone(), Message::JobRelay(relay)));
                }
            }
            None if facts.leads => {
                let choice = Some(self.choose(known, facts, now, &relay.app, &relay.asker));
                self.out.send(from, Message::JobRelay(JobRelay { choice, ..relay }));
            }
            None => {
                if let Some(leader) = facts.leader.filter(|leader| *leader != own && relay.asker == *sender) {
                    self.out.push(Effect::Tell(leader.clone(), Message::JobRelay(relay)));
                }
            }
        }
    }

    /// Answers another node, if this one leads.
    pub(crate) fn on_request(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        (from, sender): (Route, &NodeName),
        id: u64,
        app: &AppName,
    ) {
        if facts.leads {
            let choice = self.choose(known, facts, now, app, sender);
            self.out.send(from, Message::JobResponse { id, choice });
        }
    }

    pub(crate) fn on_response(&mut self, known: &Known, now: Instant, from: Route, id: u64, choice: JobChoice) {
        self.out.push(Effect::Close(from));
        if let Some((_, question)) = self.questions.extract_if(id..=id, |_, it| now < it.deadline).next() {
            self.finish(id, verdict(known, &question.app, choice));
        }
    }

    fn finish(&mut self, id: u64, verdict: JobVerdict) {
        self.out.output(Output::JobVerdict { id, verdict });
    }

    /// The leader's choice for `app`. Renews the lease if the chosen node is `asker`.
    fn choose(&mut self, known: &Known, facts: &Facts<'_>, now: Instant, app: &AppName, asker: &NodeName) -> JobChoice {
        let previous = self.leases.get(app);
        let is_previous = |member: &&NodeName| previous.is_some_and(|lease| lease.holder == **member);
        let holder = self
            .choice_in_split(known, facts, app)
            .or_else(|| candidates(known, facts, app).find(is_previous))
            .or_else(|| candidates(known, facts, app).next());
        let Some(holder) = holder else { return JobChoice::NoCandidate };

        let mut until = previous.map_or(self.grants_from, |lease| lease.until);
        if !is_previous(&holder) && now < until && known.safeguards.has(Safeguard::JobLease) {
            return JobChoice::Changing;
        }
        if holder == asker {
            until = now + LEASE;
        }
        self.leases.insert(app.clone(), Lease { holder: holder.clone(), until });
        JobChoice::Node(holder.clone())
    }
}

fn candidates<'a>(known: &'a Known, facts: &Facts<'a>, app: &'a AppName) -> impl Iterator<Item = &'a NodeName> {
    facts.governor.published(app).filter(move |member| is_healthy(known, member, app))
}

/// Whether the silent `peer`, whose site answers, takes itself for published, as far as this node can tell.
fn is_silent_candidate(known: &Known, facts: &Facts<'_>, peer: &NodeName, app: &AppName) -> bool {
    if known.node_states.get(peer).is_none() {
        // This node has restarted since, so only the receipts tell.
        return known.published_last().any(|(receipt, _)| receipt.app == *app && receipt.has_published(peer));
    }

    // A server that has recovered writes itself back, and this node may read the record only minutes later.
    let returns =
        known.recognised.contains(app) && facts.governor.policy(app).is_none_or(|it| it.always_publishes(peer));
    returns || facts.governor.is_published(app, peer)
}

fn is_healthy(known: &Known, member: &NodeName, app: &AppName) -> bool {
    let seen = known.view.members().get(member).and_then(|it| it.apps.get(app));
    seen.is_some_and(|it| it.up && it.state == AppState::Up) && !known.is_stopping(member)
}

fn verdict(known: &Known, app: &AppName, choice: JobChoice) -> JobVerdict {
    match choice {
        JobChoice::Node(other) if known.lost_peer() == Some(&other) => JobVerdict::Silent(other),
        JobChoice::Node(other) if other != known.settings.name => JobVerdict::Other(other),
        JobChoice::Node(own) if is_healthy(known, &own, app) => JobVerdict::Chosen,
        // This node knows of its own failure before the leader does.
        JobChoice::Node(_) | JobChoice::Changing => JobVerdict::Changing,
        JobChoice::NoCandidate => JobVerdict::NoCandidate,
    }
}
