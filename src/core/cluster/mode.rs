//! How a handler is scheduled. This is the only place that reads `run_on`, and that derives the kind of scope from the
//! grants. The rest of the core asks the handler's [`Mode`].

use crate::config::{Access, Handler, RunOn};
use crate::types::event::EventKind;

/// The nodes that run a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunsOn {
    /// One node for all, usually the leader.
    One,
    /// Each node that shares the majority's config and component.
    Agreeing,
    /// Each node, for itself. No other node can do that work or undo it, so the nodes need not agree.
    PerNode,
}

/// The queues of a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scopes {
    /// One for each application, and one for the events without an application.
    PerApp,
    /// One for everything, so that runs never overlap: the handler has files, actions or values.
    Single,
}

/// The scheduling of one handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mode {
    pub(crate) runners: RunsOn,
    scopes: Scopes,
    /// Whether a node runs it only for events about that node.
    pub(crate) is_for_subject: bool,
    /// Whether it subscribes to `reconcile`.
    pub(crate) reconciles: bool,
    /// Whether it gets incidents instead of events.
    pub(crate) is_notifier: bool,
    /// Whether it has the role of a publisher, even if `dry_run` suspends that.
    pub(crate) has_role: bool,
    /// Whether it sends visitors to the applications that it sees.
    pub(crate) publishes: bool,
    /// Whether each of its events must be delivered, because it is not known to write the whole state. It has feeds.
    pub(crate) queues_events: bool,
    /// Whether its feeds omit planned work. A publisher must hear of it, or a drained server would stay published.
    pub(crate) only_failures: bool,
    /// Whether it has files or actions. Its runs can then cause events, as when a script restarts an application. So
    /// its failures are counted for the scope, and a new event resets neither their count nor their pause.
    pub(crate) changes_machine: bool,
    /// Whether each node keeps files of its own up to date with it.
    pub(crate) maintains_files: bool,
    /// Whether it does nothing else, so that a run with earlier inputs undoes no deploy and no remote change.
    pub(crate) has_recovery: bool,
    /// Whether it runs actions for values. Once given up, it waits for a new value or for the operator: another try
    /// would only restart the application again.
    pub(crate) is_deploy: bool,
}

impl Mode {
    pub(crate) fn new(handler: &Handler, is_notifier: bool, has_role: bool) -> Self {
        let changes_machine = handler.has_access(Access::Machine);
        let is_single = changes_machine || handler.has_access(Access::ClusterState);
        let reconciles = handler.on.contains(&EventKind::Reconcile);
        let maintains_files = handler.maintains_files();
        let has_role = has_role && !is_notifier;
        let queues_events = !(is_notifier || reconciles && (is_single || has_role));
        Self {
            runners: match handler.run_on {
                RunOn::One => RunsOn::One,
                RunOn::Every | RunOn::Subject if is_single => RunsOn::PerNode,
                RunOn::Every | RunOn::Subject => RunsOn::Agreeing,
            },
            scopes: if is_single { Scopes::Single } else { Scopes::PerApp },
            is_for_subject: handler.run_on == RunOn::Subject,
            reconciles,
            is_notifier,
            has_role,
            publishes: has_role && !handler.dry_run,
            queues_events,
            only_failures: handler.derived.only_failures && queues_events && !has_role,
            changes_machine,
            maintains_files,
            has_recovery: maintains_files && handler.actions.is_empty() && !handler.has_access(Access::Network),
            is_deploy: !handler.actions.is_empty() && !handler.values.is_empty(),
        }
    }

    pub(crate) fn has_single_scope(self) -> bool {
        self.scopes == Scopes::Single
    }

    pub(crate) fn has_one_runner(self) -> bool {
        self.runners == RunsOn::One
    }

    pub(crate) fn is_per_node(self) -> bool {
        self.runners == RunsOn::PerNode
    }

    /// Whether every node runs it for every event.
    pub(crate) fn runs_everywhere(self) -> bool {
        !self.has_one_runner() && !self.is_for_subject
    }

    /// Whether it only tells the outside world what has happened.
    pub(crate) const fn is_receiver(self) -> bool {
        !self.has_role && !self.changes_machine
    }

    /// Whether a drain waits for its files.
    pub(crate) const fn is_proxy(self) -> bool {
        self.maintains_files && self.publishes
    }

    /// Whether its runs may act on the current state, whatever their event.
    pub(crate) const fn follows_state(self) -> bool {
        self.reconciles || self.is_notifier
    }

    /// Whether its runner gossips the set that each run was given. Only the receipts of a publisher count, but the nodes
    /// may not agree yet on whether it is one.
    pub(crate) fn has_receipts(self) -> bool {
        self.has_one_runner() && self.reconciles
    }

    /// Whether another node takes over when its runs fail.
    pub(crate) fn has_stand_in(self) -> bool {
        self.has_one_runner() && (self.follows_state() || !self.changes_machine)
    }

    /// Whether a delivery must be dropped if this node is no longer its runner when try `attempt` starts. The new runner
    /// reconciles the scope, but would miss a single event. Where each node runs the handler, this node may have turned
    /// out to differ from the majority.
    pub(crate) fn rechecks_runner(self, attempt: u32) -> bool {
        self.reconciles || !self.has_one_runner() && attempt == 1
    }
}
