//! The values that make a server itself, in the form in which a source and a receiver are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use picored_core::config::{App, Config, Handler};
use picored_core::types::standby::COPY_APP;
use serde::{Deserialize, Serialize};

use super::own_values::addresses::in_text;
use crate::net::interfaces;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Server {
    pub(super) name: String,
    pub(super) cluster: String,
    /// The address at which the other servers reach it.
    pub(super) gossip: SocketAddr,
    /// That address, the published ones, and those of its interfaces. None is a loopback address.
    pub(super) addresses: BTreeSet<IpAddr>,
    /// The applications that it checks itself.
    pub(super) apps: BTreeMap<String, Instance>,
    pub(super) writes_dns: bool,
}

/// One server's part in an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Instance {
    /// The entries of `publish`.
    pub(super) publish: Vec<String>,
    pub(super) priority: u8,
}

impl Instance {
    pub(super) fn of(app: &App) -> Self {
        let literal = app.publish.iter().map(ToString::to_string);
        let publish = literal.chain(app.publish_from.iter().map(ToString::to_string)).collect();
        Self { publish, priority: app.selection.inherited_priority.unwrap_or(app.selection.priority) }
    }
}

impl Server {
    /// This machine, which has `config`.
    pub(super) fn here(config: &Config) -> Self {
        let found = interfaces::read().unwrap_or_default();
        Self::new(config, found.into_iter().map(|interface| interface.address))
    }

    pub(super) fn new(config: &Config, interfaces: impl Iterator<Item = IpAddr>) -> Self {
        let gossip = gossip_address(config);
        let published = config.apps.iter().flat_map(|app| app.publish.iter().copied());
        let addresses = interfaces.chain(published).chain([gossip.ip()]);
        Self {
            name: config.node.name.to_string(),
            cluster: config.cluster.name.to_string(),
            gossip,
            addresses: addresses.filter(|address| !address.is_loopback() && !address.is_unspecified()).collect(),
            apps: config.apps.iter().map(|app| (app.name.to_string(), Instance::of(app))).collect(),
            writes_dns: config.handlers.iter().any(writes_dns),
        }
    }

    /// Whether `text` has one of its addresses.
    pub(super) fn is_named_in(&self, text: &str) -> bool {
        in_text(text).iter().any(|address| self.addresses.contains(address))
    }

    /// The `publish` of all its applications, if they agree.
    pub(super) fn common_publish(&self) -> Option<&Vec<String>> {
        common(self.apps.values().map(|app| &app.publish))
    }

    /// The priority of all its sites, if they agree.
    pub(super) fn common_priority(&self) -> Option<u8> {
        common(self.apps.iter().filter(|(name, _)| *name != COPY_APP).map(|(_, app)| app.priority))
    }
}

fn common<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)
}

/// Whether `handler` writes DNS records or moves a floating address.
fn writes_dns(handler: &Handler) -> bool {
    handler.publishes_by_section() == Some(true) && handler.files.is_empty()
}

/// The address at which other servers reach the server with `config`.
pub(in crate::cli) fn gossip_address(config: &Config) -> SocketAddr {
    let current =
        config.node.advertise_from.as_ref().and_then(|source| interfaces::first_advertised(source, None).ok());
    current.or(config.node.advertise).unwrap_or(config.node.bind)
}
