//! A node state as it travels.
//!
//! The node's own condition and the health of its applications change often, and always fit into a datagram. The
//! descriptions of its applications and handlers rarely change, but can be long. If everything together does not fit,
//! the longer of these two lists is replaced by its digest. A node that already has that list needs nothing more;
//! another one asks for the whole state over TCP.
//!
//! A node's tags and the digests of its config travel with its first application, because that is the part which a node can
//! leave out of a datagram. A node without applications has room for them in the datagram.

use std::net::IpAddr;

use super::{Later, Wire, bytes, fields, kinds, read_sized, short_hash, size, write_sized};
use crate::config::{Mode, Selection};
use crate::protocol::config_digests::{ConfigDigests, SectionDigests};
use crate::protocol::drill::{BlindCheck, DrillNews};
use crate::protocol::keys::Fingerprints;
use crate::protocol::node_state::{
    AppReport, AppState, HandlerTag, LocalHealth, NodeState, Release, ShortDigest, SurvivorRule, Symptom, Version,
};
use crate::protocol::reasons::Reasons;
use crate::protocol::turn::{Turn, WorkReport};
use crate::protocol::values::Summary;
use crate::protocol::visit_reports::{VisitReport, VisitReports};
use crate::types::certificate::Certificate;
use crate::types::maintenance::Term;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Departure;
use crate::types::status::Warnings;
use crate::types::tag::Tags;

/// What a node says of itself, as far as it travels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    node: NodeName,
    boot: u64,
    sequence: u64,
    leaving: Option<u64>,
    ready: bool,
    failing: Vec<ShortDigest>,
    holding: Vec<ShortDigest>,
    sees_down: Vec<ShortDigest>,
    /// The state of each application, and the sequence at which it last changed.
    health: Vec<(AppState, u64)>,
    apps: List<Description>,
    handlers: List<HandlerTag>,
    release: Release,
    is_stopping: bool,
    reasons: Reasons,
    /// The node's tags, if it has no applications.
    tags: Tags,
    values: Option<Summary>,
    keys: Option<Fingerprints>,
    rollouts: Option<u64>,
    keeps_vote: bool,
    has_files: bool,
    local_health: LocalHealth,
    departure: Option<Departure>,
    turn: Option<Turn>,
    /// A bit for each application with this symptom.
    refused: u64,
    intermittent: u64,
    work: Option<Box<WorkReport>>,
    survivor_rule: SurvivorRule,
    observes: Vec<ShortDigest>,
    is_transient: bool,
    warnings: Warnings,
    drills: Vec<DrillNews>,
    splits: u8,
    visits: VisitReports,
    /// A bit for each application whose addresses are untested.
    untested: u64,
    /// The digests of the node's config, if it has no applications.
    config: Option<Box<ConfigDigests>>,
    later: Later,
}

/// A list, or its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
enum List<T> {
    Whole(Vec<T>),
    /// The start of its SHA-256.
    Digest(u64),
}

/// An application without its health.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Description {
    name: AppName,
    port: u16,
    publish: Vec<IpAddr>,
    observers: u8,
    /// Here and not with its health, because only this list can be left out of a datagram.
    maintenance: Option<Term>,
    tags: Tags,
    /// The node's tags, in its first application.
    node_tags: Tags,
    selection: Option<Box<Selection>>,
    certificate: Certificate,
    /// Turns the single mode of `selection` into the primary mode.
    follows_primary: bool,
    inherited_priority: Option<u8>,
    /// The digests of the node's config, in its first application.
    node_config: Option<Box<ConfigDigests>>,
    later: Later,
}

fields!(growing Report {
    node, boot, sequence, leaving, ready, failing, holding, sees_down, health, apps, handlers, release;
    optional is_stopping, reasons, tags, values, keys, rollouts, keeps_vote, departure, has_files, local_health, turn,
        refused, intermittent, work, survivor_rule, observes, is_transient, warnings, drills, splits, visits,
        untested, config;
    later
});
fields!(growing Description {
    name, port, publish, observers;
    optional tags, node_tags, selection, maintenance, certificate, follows_primary, inherited_priority, node_config;
    later
});
fields!(fixed HandlerTag { name, config, component });
fields!(fixed ConfigDigests { sections, secrets, behind, needs_reload, is_cut });
fields!(fixed SectionDigests { shared, declared });
fields!(fixed Release { major, minor, patch });
fields!(fixed Warnings { bits });
fields!(fixed DrillNews { app, has_failure, blind_check });
fields!(fixed BlindCheck { check, time });
kinds!(Departure { 0 Stopped, 1 Left, 2 Forgotten });
kinds!(AppState { 0 Unknown, 1 Up, 2 Down, 3 Maintenance });
kinds!(Certificate { 0 Fine, 1 Unchecked, 2 Expiring { host, until } });
kinds!(SurvivorRule { 0 Undecided, 1 Hold, 2 Trust, 3 Witness, 4 SilentWitness, 5 WitnessOnPeer });
kinds!(VisitReport { 0 SiteAnswers, 1 SiteGone, 2 PortClosed(address), 3 PortUnreached(address), 4 PortReopened });
kinds!(LocalHealth { 0 Working, 1 Unproven, 2 Warning, 3 Failing });

/// Its fields are fixed, so the inherited priority travels in the [`Description`].
impl Wire for Selection {
    fn write(&self, to: &mut Vec<u8>) {
        self.priority.write(to);
        self.min_up.write(to);
        self.mode.write(to);
        self.fallback.write(to);
        self.fallback_after.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some(Self {
            priority: Wire::read(from)?,
            inherited_priority: None,
            min_up: Wire::read(from)?,
            mode: Wire::read(from)?,
            fallback: Wire::read(from)?,
            fallback_after: Wire::read(from)?,
        })
    }
}

/// Nodes refuse a node state with a third mode, so the primary mode travels as the single mode and a flag.
impl Wire for Mode {
    fn write(&self, to: &mut Vec<u8>) {
        (*self != Self::All).write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some(if bool::read(from)? { Self::Single } else { Self::All })
    }
}

impl Wire for Reasons {
    fn write(&self, to: &mut Vec<u8>) {
        self.0.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Vec::read(from).map(Self).filter(|reasons| size(reasons) <= Self::MAX_SIZE)
    }
}

impl Wire for VisitReports {
    fn write(&self, to: &mut Vec<u8>) {
        self.0.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Wire::read(from).map(Self)
    }
}

impl<T: Wire> Wire for List<T> {
    fn write(&self, to: &mut Vec<u8>) {
        match self {
            Self::Whole(items) => {
                true.write(to);
                items.write(to);
            }
            Self::Digest(digest) => (false, *digest).write(to),
        }
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some(if bool::read(from)? { Self::Whole(Wire::read(from)?) } else { Self::Digest(Wire::read(from)?) })
    }
}

impl<T: Wire + Clone> List<T> {
    /// The list, or the one that a node already has if that is the same.
    fn complete(self, known: impl FnOnce() -> Option<Vec<T>>) -> Option<Vec<T>> {
        match self {
            Self::Whole(items) => Some(items),
            Self::Digest(digest) => known().filter(|items| self::digest(items) == digest),
        }
    }

    /// The bytes that its digest would save.
    fn savings(&self) -> usize {
        match self {
            Self::Whole(items) => size(items).saturating_sub(size(&u64::MAX)),
            Self::Digest(_) => 0,
        }
    }

    fn shorten(&mut self) {
        if let Self::Whole(items) = self {
            *self = Self::Digest(digest(items));
        }
    }
}

fn digest<T: Wire>(items: &Vec<T>) -> u64 {
    short_hash(&bytes(items))
}

/// Replaces the mode `from` by `to`.
fn with_mode(mut selection: Option<Box<Selection>>, from: Mode, to: Mode) -> Option<Box<Selection>> {
    selection.iter_mut().filter(|it| it.mode == from).for_each(|it| it.mode = to);
    selection
}

fn descriptions(node_state: &NodeState) -> Vec<Description> {
    let mut node_tags = node_state.tags.clone();
    let mut node_config = node_state.config.clone();
    let describe = |app: AppReport| Description {
        name: app.name,
        port: app.port,
        publish: app.publish,
        observers: app.observers,
        maintenance: app.maintenance,
        tags: app.tags,
        node_tags: std::mem::take(&mut node_tags),
        follows_primary: app.selection.as_ref().is_some_and(|it| it.mode == Mode::Primary),
        selection: with_mode(app.selection, Mode::Primary, Mode::Single),
        certificate: app.certificate,
        inherited_priority: app.inherited_priority,
        node_config: node_config.take(),
        later: app.later,
    };
    node_state.apps.iter().cloned().map(describe).collect()
}

const _: () = assert!(crate::config::MAX_APPS <= u64::BITS as usize, "each application has a bit for a symptom");

/// The bit of the application at `index`. A report with more applications than any config has none for the rest.
fn bit(index: usize) -> u64 {
    u32::try_from(index).map_or(0, |index| 1_u64.unbounded_shl(index))
}

fn apps_with(node_state: &NodeState, has_bit: fn(&AppReport) -> bool) -> u64 {
    node_state.apps.iter().enumerate().filter(|(_, app)| has_bit(app)).map(|(index, _)| bit(index)).sum()
}

impl From<&NodeState> for Report {
    /// The whole state.
    fn from(node_state: &NodeState) -> Self {
        let NodeState { node, boot, sequence, leaving, ready, failing, holding, sees_down, release, later, .. } =
            node_state.clone();
        let health = node_state.apps.iter().map(|app| (app.state, app.changed)).collect();
        let apps = List::Whole(descriptions(node_state));
        let handlers = List::Whole(node_state.handlers.clone());
        Self {
            node,
            boot,
            sequence,
            leaving,
            ready,
            failing,
            holding,
            sees_down,
            health,
            apps,
            handlers,
            release,
            is_stopping: node_state.is_stopping,
            reasons: node_state.reasons.clone(),
            values: node_state.values,
            keys: node_state.keys,
            rollouts: node_state.rollouts,
            keeps_vote: node_state.keeps_vote,
            has_files: node_state.has_files,
            local_health: node_state.local_health,
            departure: node_state.departure,
            turn: node_state.turn,
            work: node_state.work.clone(),
            survivor_rule: node_state.survivor_rule,
            is_transient: node_state.is_transient,
            observes: node_state.observes.clone(),
            warnings: node_state.warnings,
            drills: node_state.drills.clone(),
            splits: node_state.splits,
            visits: node_state.visits.clone(),
            refused: apps_with(node_state, |app| app.symptom == Symptom::Refused),
            intermittent: apps_with(node_state, |app| app.symptom == Symptom::Intermittent),
            untested: apps_with(node_state, |app| app.is_untested),
            tags: if node_state.apps.is_empty() { node_state.tags.clone() } else { Tags::new() },
            config: if node_state.apps.is_empty() { node_state.config.clone() } else { None },
            later,
        }
    }
}

impl Report {
    /// The node that says it.
    pub fn node(&self) -> &NodeName {
        &self.node
    }

    /// The version of the state.
    pub fn version(&self) -> Version {
        (self.boot, self.sequence)
    }

    /// The node's generation if it said that it leaves.
    pub(crate) fn leaving(&self) -> Option<u64> {
        self.leaving
    }

    /// The same in at most `at_most` bytes, which must leave room for everything but the two lists.
    #[must_use]
    pub fn within(mut self, at_most: usize) -> Self {
        while size(&self) > at_most && self.apps.savings().max(self.handlers.savings()) > 0 {
            if self.apps.savings() > self.handlers.savings() { self.apps.shorten() } else { self.handlers.shorten() }
        }
        self
    }

    /// The whole state. Lists that did not travel are taken from an earlier state of the same node. None if that has
    /// others.
    pub fn complete(self, known: Option<&NodeState>) -> Option<NodeState> {
        let Self { node, boot, sequence, leaving, ready, failing, holding, sees_down, release, later, .. } = self;
        let apps = self.apps.complete(|| known.map(descriptions))?;
        let handlers = self.handlers.complete(|| known.map(|known| known.handlers.clone()))?;
        let tags = apps.first().map_or(self.tags, |first| first.node_tags.clone());
        let config = apps.first().map_or(self.config, |first| first.node_config.clone());
        let apps = apps.into_iter().zip(self.health).enumerate().map(|(index, (app, (state, changed)))| {
            let symptom = match bit(index) {
                bit if self.refused & bit != 0 => Symptom::Refused,
                bit if self.intermittent & bit != 0 => Symptom::Intermittent,
                _ => Symptom::Steady,
            };
            let Description {
                name, port, publish, observers, maintenance, tags, selection, certificate, later, ..
            } = app;
            let selection =
                if app.follows_primary { with_mode(selection, Mode::Single, Mode::Primary) } else { selection };
            AppReport {
                name,
                state,
                symptom,
                is_untested: self.untested & bit(index) != 0,
                changed,
                port,
                publish,
                observers,
                maintenance,
                tags,
                selection,
                inherited_priority: app.inherited_priority,
                certificate,
                later,
            }
        });
        let apps = apps.collect();
        Some(NodeState {
            node,
            boot,
            sequence,
            leaving,
            apps,
            ready,
            handlers,
            failing,
            holding,
            sees_down,
            release,
            is_stopping: self.is_stopping,
            reasons: self.reasons,
            values: self.values,
            keys: self.keys,
            rollouts: self.rollouts,
            keeps_vote: self.keeps_vote,
            has_files: self.has_files,
            local_health: self.local_health,
            departure: self.departure,
            turn: self.turn,
            work: self.work,
            survivor_rule: self.survivor_rule,
            is_transient: self.is_transient,
            observes: self.observes,
            warnings: self.warnings,
            drills: self.drills,
            splits: self.splits,
            visits: self.visits,
            config,
            tags,
            later,
        })
    }
}
