//! What this node knows of itself and its cluster. All owners read it. `peers` and `local` change it, and so does
//! `node`, which also stores there what one owner has found and several others need.

pub(crate) mod away;
pub(crate) mod cost;
mod evidence;
pub(crate) mod handlers;
mod observers;
mod pair;
pub(crate) mod ports;
mod priorities;
mod published;
mod standby;
pub(crate) mod websites;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

pub(crate) use self::observers::Tally;
use crate::cluster::app_health::AppCondition;
use crate::cluster::dynamic_addresses::DynamicAddresses;
use crate::cluster::presence::Presence;
use crate::cluster::settings::Settings;
use crate::cluster::view::{Member, View};
use crate::config::Handler;
use crate::membership::Membership;
use crate::protocol::envelope::{self, MAX_DATAGRAM, MAX_FRAME};
use crate::protocol::gone::StoredGone;
use crate::protocol::identity::{Identity, Place};
use crate::protocol::node_state::{NodeState, NodeStates, Release, ShortDigest};
use crate::protocol::receipt::{Receipt, Receipts};
use crate::protocol::restart::RestartNote;
use crate::protocol::route::{Connection, Route};
use crate::protocol::turn::{Turn, WorkReport};
use crate::protocol::verdicts::Verdicts;
use crate::protocol::wire::Later;
use crate::types::ablation::Safeguards;
use crate::types::address::OwnedAddresses;
use crate::types::delivery::ScopeKey;
use crate::types::dirty::Dirty;
use crate::types::maintenance::Term;
use crate::types::name::{AppName, HoldName, NodeName};
use crate::types::role::StoredRoles;
use crate::types::status::TurnPhase;
use crate::types::time::{Instant, Now, Wall};

/// How many bytes a message's tag and length add to a packet of foca's.
const MESSAGE_OVERHEAD: usize = 4;
/// How often a node compares its view with one random member.
pub(crate) const PERIOD: Duration = Duration::from_secs(30);
/// An application whose checks never agree stays unknown for ever. Nothing else waits for it longer than this.
pub(crate) const MAX_SETTLE_TIME: Duration = Duration::from_secs(30);

pub(crate) struct Known {
    pub(crate) settings: Settings,
    /// The current addresses of the interfaces and of `auto` in the settings.
    pub(crate) addresses: DynamicAddresses,
    pub(crate) safeguards: Safeguards,
    /// The release that this node reports.
    pub(crate) release: Release,
    /// What this node says besides all that this release can read.
    pub(crate) later: Later,
    /// The members, their node states, and the view that follows from both.
    pub(crate) membership: Membership,
    pub(crate) node_states: NodeStates,
    pub(crate) view: View,
    /// The members whose entry in the view may be wrong.
    pub(crate) dirty: Dirty,
    /// Whether a member that need not be dirty has announced other values.
    pub(crate) has_value_news: bool,
    /// Whether the digests of a config have changed since they were last compared.
    pub(crate) has_config_news: bool,
    pub(crate) cost: cost::Cost,
    pub(crate) receipts: Receipts,
    /// The observers' verdicts in the leader's last decision.
    pub(crate) verdicts: Verdicts,
    /// Whether that decision had no room for all its entries.
    pub(crate) has_cut_decision: bool,
    pub(crate) handlers: handlers::Handlers,
    /// The addresses that members have published, also before this node's start.
    pub(crate) claims: OwnedAddresses,
    /// The members when this node last ran.
    pub(crate) remembered: Vec<Place>,
    /// The servers that were gone for good by then.
    pub(crate) gone: StoredGone,
    /// Whether this node was set up to join a running cluster, and had never joined it before this start.
    pub(crate) is_newcomer: bool,
    /// The receipts of that time, until this node has joined and merged them into `receipts`.
    pub(crate) stored_receipts: Vec<Receipt>,
    pub(crate) stored_roles: StoredRoles,
    /// The note of the life right before this one, until this node has joined.
    pub(crate) restart_note: Option<RestartNote>,
    /// This node's applications in maintenance.
    pub(crate) maintained: BTreeMap<AppName, Term>,
    /// The holds of operators on this node, and when each ends by itself.
    pub(crate) held: BTreeMap<HoldName, Option<Wall>>,
    /// The time of the last call.
    pub(crate) seen: Now,
    pub(crate) started: Instant,
    pub(crate) started_wall: Wall,
    pub(crate) joined_at: Option<Instant>,
    /// Whether this node has known enough to run handlers.
    pub(crate) has_settled_in: bool,
    pub(crate) is_leaving: bool,
    /// Since when there has been a leader. A change of leaders is no break.
    pub(crate) led_since: Option<Instant>,
    /// Whether this node is the survivor of two, and may decide.
    pub(crate) is_survivor: bool,
    /// The other one of two servers, while it is suspected, down or unseen, and the config lets this node act alone.
    pub(crate) absent: Option<NodeName>,
    /// The same while it is stopped. It may be back behind a broken link, but nothing reports it as a failure.
    pub(crate) stopped_peer: Option<NodeName>,
    /// Whether that stopped server has written itself back into DNS.
    pub(crate) is_peer_back: bool,
    /// The applications whose site still answers on that server.
    pub(crate) answering: BTreeSet<AppName>,
    /// The applications whose page there is still the site's, so that the server may be added to DNS.
    pub(crate) recognised: BTreeSet<AppName>,
    /// Whether a site answers there only over IPv6, and this node does not reach its witness over IPv4 either.
    pub(crate) lacks_ipv4: bool,
    /// What this node finds at the sites of published members whose daemons are away, while no member is healthy.
    pub(crate) away_sites: BTreeMap<ShortDigest, away::AwaySite>,
    /// The closed ports that this node reports as an observer, under the tags of observers.
    pub(crate) port_observations: Vec<ShortDigest>,
    /// Whether members from before this node's start still have time to return, before their addresses are removed.
    pub(crate) awaits_returns: bool,
}

/// How many members the cluster has.
pub(crate) struct Census {
    /// The members that answer, including this node.
    pub(crate) seen: usize,
    /// Also those that are suspected, down or stopped.
    pub(crate) listed: usize,
    /// Also those that are known by their names or addresses alone.
    pub(crate) size: usize,
    /// The members that are known by their names alone.
    pub(crate) unseen: BTreeSet<NodeName>,
    /// Members that do not count, as they have another name now.
    pub(crate) renamed: BTreeSet<NodeName>,
}

impl Known {
    /// What a node knows at its first start.
    pub(crate) fn new(now: Now, settings: Settings, rng: StdRng) -> Self {
        let identity = Identity { name: settings.name.clone(), generation: settings.boot, address: settings.advertise };
        let max_packet = MAX_DATAGRAM - envelope::overhead(&settings.name) - MESSAGE_OVERHEAD;
        let mut addresses = DynamicAddresses::default();
        addresses.configure(now.at, &settings.apps, settings.advertise_from.as_ref());
        Self {
            addresses,
            safeguards: Safeguards::default(),
            release: Release::OWN,
            later: Later::default(),
            membership: Membership::new(identity, settings.profile, max_packet, rng),
            node_states: NodeStates::default(),
            view: View::default(),
            dirty: Dirty::All,
            has_value_news: false,
            has_config_news: false,
            cost: cost::Cost::default(),
            receipts: Receipts::default(),
            verdicts: Verdicts::default(),
            has_cut_decision: false,
            handlers: handlers::Handlers::default(),
            claims: OwnedAddresses::new(),
            remembered: Vec::new(),
            gone: StoredGone::default(),
            is_newcomer: false,
            stored_receipts: Vec::new(),
            stored_roles: StoredRoles::new(),
            restart_note: None,
            maintained: BTreeMap::new(),
            held: BTreeMap::new(),
            seen: now,
            started: now.at,
            started_wall: now.wall,
            joined_at: None,
            has_settled_in: false,
            is_leaving: false,
            led_since: None,
            is_survivor: false,
            absent: None,
            stopped_peer: None,
            is_peer_back: false,
            answering: BTreeSet::new(),
            recognised: BTreeSet::new(),
            lacks_ipv4: false,
            away_sites: BTreeMap::new(),
            port_observations: Vec::new(),
            awaits_returns: true,
            settings,
        }
    }

    pub(crate) const fn is_joined(&self) -> bool {
        self.joined_at.is_some()
    }

    /// For how long there has been a leader without a break.
    pub(crate) fn majority_for(&self, now: Instant) -> Duration {
        self.led_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// How long it takes to find a dead member.
    pub(crate) fn failover_time(&self) -> Duration {
        self.membership.probe_period() * 2 + self.membership.shortest_suspicion()
    }

    /// How long a silent member has to answer a question over TCP. Connecting may take three round trips, so that one
    /// packet can get lost.
    pub(crate) fn answer_time(&self) -> Duration {
        self.membership.probe_timeout() * 3
    }

    /// Whether `member` is alive or only suspected.
    pub(crate) fn is_running(&self, member: &NodeName) -> bool {
        self.view.presence(member).is_some_and(Presence::is_running)
    }

    /// The members whose daemons run, without this node.
    pub(crate) fn running_others(&self) -> impl Iterator<Item = (&NodeName, &Member)> {
        self.view.running().filter(|(name, _)| **name != self.settings.name)
    }

    /// Whether there was a leader at the last look.
    pub(crate) const fn sees_majority(&self) -> bool {
        self.led_since.is_some()
    }

    /// Whether this node is a member: it has found its cluster and is not leaving it.
    pub(crate) fn is_member(&self) -> bool {
        self.is_joined() && !self.is_leaving
    }

    /// Whether this node may be a runner.
    pub(crate) fn is_ready(&self) -> bool {
        self.has_settled_in && self.is_member()
    }

    /// Whether a member has `leave_on_stop`.
    pub(crate) fn is_transient(&self, name: &NodeName) -> bool {
        self.node_states.get(name).is_some_and(|it| it.is_transient)
    }

    /// Whether any member has `leave_on_stop`, so that the voters change without an operator.
    pub(crate) fn is_fleet(&self) -> bool {
        self.node_states.iter().any(|it| it.is_transient)
    }

    /// Whether this node may forget members by itself. A node that is alone may be the one that is cut off.
    pub(crate) fn may_forget(&self) -> bool {
        self.sees_majority() && self.membership.active().next().is_some()
    }

    /// The departure that the node state of a server announces. That server need not be in the view.
    pub(crate) fn announced_departure(&self, name: &NodeName) -> Option<Presence> {
        Presence::announced(self.node_states.get(name)?)
    }

    /// Whether a server has left for good or was forgotten. It need not be in the view.
    pub(crate) fn is_former_member(&self, name: &NodeName) -> bool {
        self.announced_departure(name).is_some_and(|presence| !presence.is_member())
    }

    /// Whether a server counts for no majority. It may only be stopped, and so still be a member.
    pub(crate) fn has_lost_its_vote(&self, name: &NodeName) -> bool {
        self.node_states.get(name).is_some_and(NodeState::has_no_vote)
    }

    /// How many bytes of lines or entries fit into one datagram or frame, beside the names of the range. A node that
    /// this one dialed may not know it yet, and reads no more than a datagram's size. A node that dialed this one reads
    /// a whole frame.
    pub(crate) fn budget(&self, to: Route) -> usize {
        let at_most = match to.connection() {
            Some(Connection::Accepted(_)) => MAX_FRAME,
            Some(Connection::Dialed(_)) | None => MAX_DATAGRAM,
        };
        at_most - envelope::overhead(&self.settings.name) - 160
    }

    pub(crate) fn handler(&self, key: &ScopeKey) -> Option<&Handler> {
        self.settings.handlers.iter().find(|handler| handler.name == key.handler)
    }

    /// Why the check of `app` on `member` fails: its own check, or else that of an observer.
    pub(crate) fn check_failure(&self, app: &AppName, member: &NodeName) -> Option<&str> {
        self.failure_reporter(app, member)?.reasons.of(ShortDigest::of_sight(app, member))
    }

    /// The node state that gives that reason: the member's own, or else an observer's.
    pub(crate) fn failure_reporter(&self, app: &AppName, member: &NodeName) -> Option<&NodeState> {
        let check = ShortDigest::of_sight(app, member);
        let observers = self.view.running().filter(|(_, observer)| !observer.sees_down.is_empty());

        for checker in std::iter::once(member).chain(observers.map(|(name, _)| name)) {
            let Some(state) = self.node_states.get(checker) else { continue };
            if state.reasons.of(check).is_some() {
                return Some(state);
            }
        }
        None
    }

    /// Why the check of `app` fails on `member` while its turn drains. No work can be the cause yet.
    pub(crate) fn failure_before_work(&self, app: &AppName, member: &NodeName) -> Option<&str> {
        self.turn(member).filter(|turn| turn.phase == TurnPhase::Draining && !turn.has_failed)?;
        self.check_failure(app, member).filter(|_| self.is_running(member))
    }

    /// Whether `app` is in maintenance on a running `member`, whose checks go on and do not fail.
    pub(crate) fn works_in_maintenance(&self, app: &AppName, member: &NodeName) -> bool {
        let claim = self.view.claims(app).get(member);
        claim.is_some_and(|claim| claim.standing == AppCondition::TakenOut && claim.is_running)
            && !self.is_stopping(member)
            && self.check_failure(app, member).is_none()
    }

    /// Which files or actions fail on `member`, and why.
    pub(crate) fn fault(&self, member: &NodeName) -> Option<&str> {
        self.node_states.get(member)?.reasons.of(ShortDigest::of_fault(member))
    }

    /// The turn that `member` has or waits for, according to its node state.
    pub(crate) fn turn(&self, member: &NodeName) -> Option<Turn> {
        self.node_states.get(member)?.turn
    }

    /// What `member` reports about the work of its turns.
    pub(crate) fn work(&self, member: &NodeName) -> Option<&WorkReport> {
        self.node_states.get(member)?.work.as_deref()
    }

    /// Whether `app` is healthy on `member`, and a turn keeps it out of DNS while the site can do without it.
    pub(crate) fn is_turn_standby(&self, member: &NodeName, app: &AppName) -> bool {
        let mut apps = self.node_states.get(member).into_iter().flat_map(|state| &state.apps).zip(0..u64::BITS);
        self.work(member).is_some_and(|report| apps.any(|(it, bit)| it.name == *app && report.standby >> bit & 1 == 1))
    }

    /// The rolling handlers that this node runs for itself. Their values are its releases.
    pub(crate) fn deploy_handlers(&self) -> impl Iterator<Item = &Handler> {
        self.settings.handlers.iter().filter(|it| self.settings.turns.is_rolling(it) && self.mode(it).is_per_node())
    }

    /// Whether `member` drains in order to stop.
    pub(crate) fn is_stopping(&self, member: &NodeName) -> bool {
        self.node_states.get(member).is_some_and(|node_state| node_state.is_stopping)
    }

    /// Whether `member` was stopped and should be back by now. A turn reports that itself.
    pub(crate) fn is_overdue(&self, member: &NodeName) -> bool {
        let is_stopped = self.view.presence(member).is_some_and(Presence::is_stopped);
        if !is_stopped || self.turn(member).is_some_and(|turn| turn.phase.is_open()) {
            return false;
        }

        let Some(verdict) = self.membership.verdict(member) else { return false };
        self.outlasts_reboot(member, verdict.since, self.seen)
    }

    /// Whether an absence `since` then is longer than a reboot may take, and no maintenance explains it.
    pub(crate) fn outlasts_reboot(&self, member: &NodeName, since: Instant, now: Now) -> bool {
        let apps = self.node_states.get(member).into_iter().flat_map(|state| &state.apps);
        let mut terms = apps.filter_map(|app| app.maintenance.as_ref());
        now.at.since(since) >= self.settings.turns.reboot_within
            && terms.all(|term| term.until.is_some_and(|until| until <= now.wall))
    }

    /// Takes a node state if it is newer, and records who must act on it.
    pub(crate) fn merge_state(&mut self, node_state: NodeState) {
        let name = node_state.node.clone();
        let held = self.node_states.get(&name);
        let has_other_reports = held.map_or(&[][..], |it| &it.sees_down) != node_state.sees_down;
        // A node that has just started needs several passes to take over the published sets.
        let is_about_values = self.has_settled_in && held.is_some_and(|held| changes_only_values(held, &node_state));
        let has_other_config = held.and_then(|it| it.config.as_ref()) != node_state.config.as_ref();
        if !self.node_states.take(node_state) {
            return;
        }
        self.has_config_news |= has_other_config;
        if is_about_values {
            self.has_value_news = true;
            self.cost.skipped_passes += 1;
        } else if has_other_reports {
            self.dirty = Dirty::All;
        } else {
            self.dirty.add(&name);
        }
    }

    /// Takes a node state that this node has written, and gossips it.
    pub(crate) fn spread(&mut self, now: Instant, node_state: NodeState) {
        self.membership.broadcast(now, &node_state);
        self.merge_state(node_state);
        self.membership.gossip(now);
    }
}

/// Whether `new` directly follows `old`, and differs in nothing but its values. After a gap even an equal state is news: it
/// may end a turn that only a claim has shown.
fn changes_only_values(old: &NodeState, new: &NodeState) -> bool {
    old.values != new.values
        && *new == NodeState { sequence: old.sequence.saturating_add(1), values: new.values, ..old.clone() }
}
