//! The difference between two configs, for a node that is running.
//!
//! [`diff`] is pure, so a plan can be shown without being applied. If a key changed that only a restart can apply, the
//! plan names it, and [`Plan::needs_restart`] forbids applying any of it: a config is applied whole or not at all. A
//! plan never has values, because some are secret. The driver asks for it, and the node applies it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::config::Selection;
use crate::config::{
    Action, App, Cluster, Config, GovernorRules, Handler, ManagedFile, Node, Operator, SecretSource, TurnRules,
};
use crate::types::name::{HandlerName, SecretName};

/// The effects of a reload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The changed keys that need a restart, as `section.key`, in the order of the documentation.
    pub restart: Vec<String>,
    /// The changes that a running node can apply: applications, handlers, files, actions and secrets, each sorted by
    /// name, then the node, the cluster, the governor and the operator.
    pub changes: Vec<Change>,
}

/// A change by a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The kind of thing that changes.
    pub what: Subject,
    /// Its name; `None` for the node, the cluster and the governor, which exist once.
    pub name: Option<String>,
    /// What happens to it.
    pub change: Kind,
    /// The changed keys, sorted, if it stays. A key of `[handler.config]` is `config.KEY`. `component` means that an
    /// unchanged source has a new component, and `keys` that the cluster's key file holds other keys.
    pub keys: Vec<String>,
}

/// The things that can change while a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// An `[[app]]`.
    App,
    /// A `[[handler]]`.
    Handler,
    /// The source of a secret in `[secrets]`. Its value can change without a reload.
    Secret,
    /// `[cluster]`.
    Cluster,
    /// `[governor]`.
    Governor,
    /// `[turns]`.
    Turns,
    /// A `[file.NAME]`.
    File,
    /// An `[action.NAME]`.
    Action,
    /// `[node]`. Only its tags and the times of a drain can change.
    Node,
    /// `[operator]`, and the `[[registry]]` rules for signed sections.
    Operator,
}

/// What happens to a thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It is new.
    Added,
    /// It is removed.
    Removed,
    /// It stays, with changes.
    Changed,
    /// It stays as it is: its file has a new component, which an operator must approve.
    Held,
}

impl Subject {
    /// The subject's name in JSON and messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::App => "app",
            Self::Handler => "handler",
            Self::Secret => "secret",
            Self::Cluster => "cluster",
            Self::Governor => "governor",
            Self::Turns => "turns",
            Self::File => "file",
            Self::Action => "action",
            Self::Node => "node",
            Self::Operator => "operator",
        }
    }
}

impl Kind {
    /// The kind's name in JSON and messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Removed => "removed",
            Self::Changed => "changed",
            Self::Held => "held",
        }
    }
}

impl Plan {
    /// Whether there is no difference.
    pub fn is_empty(&self) -> bool {
        self.restart.is_empty() && self.changes.is_empty()
    }

    /// Whether the plan cannot be applied to a running node.
    pub fn needs_restart(&self) -> bool {
        !self.restart.is_empty()
    }

    /// Records that the key file holds other keys, which [`diff`] cannot see.
    pub fn add_changed_keys(&mut self) {
        let cluster = self.changes.iter().position(|it| it.what == Subject::Cluster).unwrap_or_else(|| {
            let at = self.changes.iter().take_while(|it| it.what != Subject::Governor).count();
            let change = Change { what: Subject::Cluster, name: None, change: Kind::Changed, keys: Vec::new() };
            self.changes.insert(at, change);
            at
        });
        self.changes[cluster].keys.push("keys".to_owned());
        self.changes[cluster].keys.sort();
    }
}

/// For people: first the keys that need a restart, then a line for each change.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("nothing has changed");
        }
        let mut lines = Vec::new();
        if self.needs_restart() {
            lines.push(format!("needs a restart: {}", self.restart.join(", ")));
        }
        lines.extend(self.changes.iter().map(ToString::to_string));
        f.write_str(&lines.join("\n"))
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what.as_str())?;
        if let Some(name) = &self.name {
            write!(f, " {name}")?;
        }
        write!(f, ": {}", self.change.as_str())?;
        if self.keys.is_empty() { Ok(()) } else { write!(f, " {}", self.keys.join(", ")) }
    }
}

/// The plan that leads from `old` to `new`. The sources of the handlers in `replaced` have another component than the
/// one that runs.
pub fn diff(old: &Config, new: &Config, replaced: &BTreeSet<HandlerName>) -> Plan {
    // Here and below, the patterns have no `..`, so that a new key cannot be forgotten.
    let Config {
        node,
        cluster,
        apps,
        observed,
        handlers,
        files,
        actions,
        governor,
        turns,
        metrics,
        web,
        secrets,
        registries,
        operator,
    } = old;
    let mut restart = node_keys(node, &new.node);
    let (fixed, live) = cluster_keys(cluster, &new.cluster);
    restart.extend(fixed);
    restart.extend(differing([("metrics.listen", *metrics != new.metrics), ("web", *web != new.web)]));

    let mut changes = Vec::new();
    let by_name = |apps: [&[App]; 2]| apps.into_iter().flatten().map(|app| (app.name.clone(), app.clone())).collect();
    let (old_apps, new_apps) = (by_name([apps, observed]), by_name([&new.apps, &new.observed]));
    each(Subject::App, &old_apps, &new_apps, |_, old, new| app_keys(old, new), &mut changes);
    let by_name = |all: &[Handler]| all.iter().map(|handler| (handler.name.clone(), handler.clone())).collect();
    let keys = |name: &HandlerName, old: &Handler, new: &Handler| {
        handler_keys(old, new, replaced.contains(name) && !is_held(old, new))
    };
    each(Subject::Handler, &by_name(handlers), &by_name(&new.handlers), keys, &mut changes);
    let held = new.handlers.iter().filter(|new| {
        let old = handlers.iter().find(|old| old.name == new.name);
        replaced.contains(&new.name) && old.is_some_and(|old| is_held(old, new))
    });
    changes.extend(held.map(|handler| Change {
        what: Subject::Handler,
        name: Some(handler.name.to_string()),
        change: Kind::Held,
        keys: vec!["component".to_owned()],
    }));
    each(Subject::File, files, &new.files, |_, old, new| file_keys(old, new), &mut changes);
    each(Subject::Action, actions, &new.actions, |_, old, new| action_keys(old, new), &mut changes);
    let source = |_: &SecretName, old: &SecretSource, new: &SecretSource| differing([("source", old != new)]);
    each(Subject::Secret, secrets, &new.secrets, source, &mut changes);
    let sections = [
        (
            Subject::Node,
            differing([
                ("drain_timeout", node.drain.timeout != new.node.drain.timeout),
                ("drain_wait", node.drain.wait != new.node.drain.wait),
                ("tags", node.tags != new.node.tags),
            ]),
        ),
        (Subject::Cluster, live),
        (Subject::Governor, governor_keys(governor, &new.governor)),
        (Subject::Turns, turn_keys(turns, &new.turns)),
        // Without an operator key only the command line uses the registries, and it reads the file each time.
        (
            Subject::Operator,
            operator_keys(operator, &new.operator, operator.is_enabled() && *registries != new.registries),
        ),
    ];
    let changed = sections.into_iter().filter(|(_, keys)| !keys.is_empty());
    changes.extend(changed.map(|(what, keys)| Change { what, name: None, change: Kind::Changed, keys }));
    Plan { restart, changes }
}

/// Whether a new component at the source needs approval. It does not if the source is new for the handler, or is
/// watched.
fn is_held(old: &Handler, new: &Handler) -> bool {
    old.source == new.source && !old.watch && !new.watch
}

/// Collects the changes among named things.
fn each<N: Ord + ToString, T>(
    what: Subject,
    old: &BTreeMap<N, T>,
    new: &BTreeMap<N, T>,
    keys: impl Fn(&N, &T, &T) -> Vec<String>,
    changes: &mut Vec<Change>,
) {
    let names: BTreeSet<&N> = old.keys().chain(new.keys()).collect();
    for name in names {
        let (change, keys) = match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) => (Kind::Changed, keys(name, old, new)),
            (None, _) => (Kind::Added, Vec::new()),
            (_, None) => (Kind::Removed, Vec::new()),
        };
        if change != Kind::Changed || !keys.is_empty() {
            changes.push(Change { what, name: Some(name.to_string()), change, keys });
        }
    }
}

/// The names of the keys that differ.
fn differing<const N: usize>(keys: [(&str, bool); N]) -> Vec<String> {
    keys.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key.to_owned()).collect()
}

/// The changed keys of `[node]` that need a restart, because peers, sockets, state or the service depend on them.
fn node_keys(old: &Node, new: &Node) -> Vec<String> {
    let Node {
        name,
        bind,
        advertise,
        advertise_from,
        state_dir,
        admin_socket,
        drain: _,
        drain_on_term,
        leave_on_stop,
        tags: _,
    } = old;
    differing([
        ("node.name", *name != new.name),
        ("node.bind", *bind != new.bind),
        ("node.advertise", *advertise != new.advertise || *advertise_from != new.advertise_from),
        ("node.state_dir", *state_dir != new.state_dir),
        ("node.admin_socket", *admin_socket != new.admin_socket),
        ("node.drain_on_term", *drain_on_term != new.drain_on_term),
        ("node.leave_on_stop", *leave_on_stop != new.leave_on_stop),
    ])
}

/// The changed keys that need a restart, and those that do not.
fn cluster_keys(old: &Cluster, new: &Cluster) -> (Vec<String>, Vec<String>) {
    let Cluster { name, seeds, key_file, profile, expect, two_node, witness, resolver, test_visits } = old;
    let fixed = differing([
        ("cluster.name", *name != new.name),
        ("cluster.key_file", *key_file != new.key_file),
        ("cluster.profile", *profile != new.profile),
    ]);
    let live = differing([
        ("expect", *expect != new.expect),
        ("resolver", *resolver != new.resolver),
        ("seeds", *seeds != new.seeds),
        ("test_visits", *test_visits != new.test_visits),
        ("two_node", *two_node != new.two_node),
        ("witness", *witness != new.witness),
    ]);
    (fixed, live)
}

fn governor_keys(old: &GovernorRules, new: &GovernorRules) -> Vec<String> {
    let GovernorRules { budget_ratio, panic_ratio, flap_hold } = old;
    differing([
        ("budget_ratio", *budget_ratio != new.budget_ratio),
        ("flap_hold", *flap_hold != new.flap_hold),
        ("panic_ratio", *panic_ratio != new.panic_ratio),
    ])
}

fn turn_keys(old: &TurnRules, new: &TurnRules) -> Vec<String> {
    let TurnRules { healthy_for, recover_within, reboot_within, together_ratio, drain: _, rolling: _ } = old;
    differing([
        ("healthy_for", *healthy_for != new.healthy_for),
        ("reboot_within", *reboot_within != new.reboot_within),
        ("recover_within", *recover_within != new.recover_within),
        ("together_ratio", *together_ratio != new.together_ratio),
    ])
}

fn operator_keys(old: &Operator, new: &Operator, has_other_registries: bool) -> Vec<String> {
    let Operator { keys, cluster_id, http: _, dns: _, files: _, actions: _, unsigned_components, signed_values } = old;
    let mut keys = differing([
        ("cluster_id", *cluster_id != new.cluster_id),
        ("keys", *keys != new.keys),
        ("registry", has_other_registries),
        ("signed_values", *signed_values != new.signed_values),
        ("unsigned_components", *unsigned_components != new.unsigned_components),
    ]);
    keys.extend(old.differing_delegations(new).map(str::to_owned));
    keys.sort();
    keys
}

fn app_keys(old: &App, new: &App) -> Vec<String> {
    let App {
        name: _,
        publish,
        publish_from,
        check,
        interval,
        timeout,
        retry_interval,
        rise,
        fall,
        observe,
        port,
        tags,
        selection,
    } = old;
    let Selection { priority, inherited_priority, min_up, mode, fallback, fallback_after } = selection;
    let has_check = !old.is_only_observed() || !new.is_only_observed();
    differing([
        ("check", has_check && *check != new.check),
        ("fall", *fall != new.fall),
        ("fallback", *fallback != new.selection.fallback),
        ("fallback_after", *fallback_after != new.selection.fallback_after),
        ("interval", *interval != new.interval),
        ("min_up", *min_up != new.selection.min_up),
        ("mode", *mode != new.selection.mode),
        ("observe", *observe != new.observe),
        ("port", *port != new.port),
        ("priority", *priority != new.selection.priority || *inherited_priority != new.selection.inherited_priority),
        ("publish", *publish != new.publish || *publish_from != new.publish_from),
        ("retry_interval", *retry_interval != new.retry_interval),
        ("rise", *rise != new.rise),
        ("tags", *tags != new.tags),
        ("timeout", *timeout != new.timeout),
    ])
}

fn file_keys(old: &ManagedFile, new: &ManagedFile) -> Vec<String> {
    let ManagedFile { path, content, addresses, allow_empty, block, user, owner, group, mode, check, reload, timeout } =
        old;
    differing([
        ("addresses", *addresses != new.addresses),
        ("allow_empty", *allow_empty != new.allow_empty),
        ("any_text", discriminant(content) != discriminant(&new.content)),
        ("block", block.is_some() != new.block.is_some()),
        ("check", *check != new.check),
        ("comment", block.is_some() && new.block.is_some() && *block != new.block),
        ("group", *group != new.group),
        ("lines", *content != new.content),
        ("mode", *mode != new.mode),
        ("owner", *owner != new.owner),
        ("path", *path != new.path),
        ("reload", *reload != new.reload),
        ("timeout", *timeout != new.timeout),
        ("user", *user != new.user),
    ])
}

fn action_keys(old: &Action, new: &Action) -> Vec<String> {
    let Action { command, arguments, addresses, user, directory, env, secret_env, timeout, is_rolling, shares_output } =
        old;
    differing([
        ("addresses", *addresses != new.addresses),
        ("arguments", *arguments != new.arguments),
        ("command", *command != new.command),
        ("directory", *directory != new.directory),
        ("env", *env != new.env || *secret_env != new.secret_env),
        ("rolling", *is_rolling != new.is_rolling),
        ("share_output", *shares_output != new.shares_output),
        ("timeout", *timeout != new.timeout),
        ("user", *user != new.user),
    ])
}

fn handler_keys(old: &Handler, new: &Handler, has_other_bytes: bool) -> Vec<String> {
    let Handler {
        name: _,
        source,
        watch,
        on,
        apps,
        run_on,
        reconcile_every,
        timeout,
        memory_limit,
        args,
        config,
        http: _,
        dns: _,
        tags: _,
        values: _,
        files: _,
        actions: _,
        publishes,
        dry_run,
        notify_after,
        notify_ignore,
        derived,
    } = old;
    let names: BTreeSet<&String> = config.keys().chain(new.config.keys()).collect();
    let settings = names.into_iter().filter(|name| config.get(*name) != new.config.get(*name));
    let mut keys: Vec<String> = settings.map(|name| format!("config.{name}")).collect();
    keys.extend(differing([
        ("apps", *apps != new.apps),
        ("args", *args != new.args),
        ("component", *source == new.source && has_other_bytes),
        ("http", derived.deferred != new.derived.deferred && old.http == new.http),
        ("dry_run", *dry_run != new.dry_run),
        ("memory_limit", *memory_limit != new.memory_limit),
        ("notify_after", *notify_after != new.notify_after),
        ("notify_ignore", *notify_ignore != new.notify_ignore),
        ("on", *on != new.on || derived.deferred.is_some() && derived.events_from != new.derived.events_from),
        ("publishes", *publishes != new.publishes),
        ("reconcile_every", *reconcile_every != new.reconcile_every),
        ("run_on", *run_on != new.run_on),
        ("source", *source != new.source),
        ("timeout", *timeout != new.timeout || derived.has_default_timeout != new.derived.has_default_timeout),
        ("watch", *watch != new.watch),
    ]));
    keys.extend(old.differing_grants(new).map(str::to_owned));
    keys.sort();
    keys
}
