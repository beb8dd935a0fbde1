//! Finds the version and the grants of a handler that are in force.
//!
//! After an upgrade, a signed order or an edit, the config's section and its file no longer say what runs.

use picored_core::config::{Config, Handler, Source};
use picored_core::permissions::lock::Locked;
use picored_core::types::name::HandlerName;
use serde::Serialize;

use crate::admin::{ReadBase, client};
use crate::cli::common::runtime::runtime;
use crate::storage::state_dir::Components;

/// Where a report's component and grants come from.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Basis {
    /// The daemon runs them.
    Running,
    /// The lock names the component, and the config has the section.
    Pinned,
    /// Only the config and the command line name them.
    Config,
}

impl Basis {
    pub(super) const fn explanation(self) -> &'static str {
        match self {
            Self::Running => "yes: the daemon runs this version with these grants",
            Self::Pinned => "not confirmed by a daemon: this is the pinned version, with the config's section",
            Self::Config => "not confirmed by a daemon: this is what the section would grant to this source",
        }
    }
}

/// The section of `name` with the daemon's copy of its component as the source. `None` if neither the daemon nor its
/// lock knows one, or if this user may not ask them.
pub(super) fn find(config: &Config, name: &HandlerName) -> Option<(Handler, Basis)> {
    let running = ask_daemon(config, name).map(|section| (section, Basis::Running));
    // A daemon in a container has other paths.
    let is_here = |(section, _): &(Handler, _)| !matches!(&section.source, Source::File(path) if !path.exists());
    running.filter(is_here).or_else(|| Some((read_lock(config, name)?, Basis::Pinned)).filter(is_here))
}

/// Whether the daemon answers, and runs `name` by a signed order.
pub(super) fn is_signed(config: &Config, name: &HandlerName) -> bool {
    let handlers = runtime().ok().and_then(|it| it.block_on(client::handlers(&config.node.admin_socket)).ok());
    handlers.iter().flatten().any(|handler| handler.name == name.as_str() && handler.signed.is_some())
}

fn ask_daemon(config: &Config, name: &HandlerName) -> Option<Handler> {
    let command = ReadBase { handler: name.clone() };
    let base = runtime().ok()?.block_on(client::send(&config.node.admin_socket, &command)).ok()?;
    Handler::parse_section(&base.running_section?).ok()
}

/// The entry of `handler` in the lock. It is empty if this user cannot read that.
pub(super) fn locked(config: &Config, handler: &Handler) -> Locked {
    let components = Components::new(config.node.state_dir.clone(), handler.name.clone());
    Locked::of_now(components.locked().ok().flatten(), handler)
}

fn read_lock(config: &Config, name: &HandlerName) -> Option<Handler> {
    let own = config.handlers.iter().find(|handler| handler.name == *name)?;
    let components = Components::new(config.node.state_dir.clone(), name.clone());
    let locked = locked(config, own);
    let pin = locked.pinned.as_ref()?;
    Some(Handler { source: Source::File(components.path(&pin.sha256)), ..locked.with_approvals(own.clone()) })
}
