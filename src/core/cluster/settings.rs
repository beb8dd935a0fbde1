//! A node's initial settings, and the errors for invalid ones.

use std::net::SocketAddr;

use crate::config::{AddressSource, App, GovernorRules, Handler, Profile, Seed, TcpCheck, TurnRules, TwoNode};
use crate::protocol::keys::Keyring;
use crate::protocol::node_state::MAX_NODE_STATE;
use crate::types::name::{ClusterName, NodeName};
use crate::types::tag::Tags;

/// A node's config and identity.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Unique in the cluster.
    pub name: NodeName,
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The cluster's keys.
    pub keys: Keyring,
    /// Higher than at any start before, and on the disk before the first datagram is sent.
    pub boot: u64,
    /// The address that other nodes dial.
    pub advertise: SocketAddr,
    /// The source whose address replaces that of `advertise` as soon as it has one.
    pub advertise_from: Option<AddressSource>,
    /// Where to look for members.
    pub seeds: Vec<Seed>,
    /// How fast the gossip is.
    pub profile: Profile,
    /// How many members the cluster has at least.
    pub expect: usize,
    /// The rule for the survivor when one of two nodes is missing.
    pub two_node: TwoNode,
    /// An address that tells one of two nodes whether its own network works.
    pub witness: Option<TcpCheck>,
    /// Whether to make test visits.
    pub test_visits: bool,
    /// Whether this server is not expected back once it has stopped or died.
    pub leave_on_stop: bool,
    /// How careful removals are.
    pub governor: GovernorRules,
    /// The rules for turns.
    pub turns: TurnRules,
    /// The kernel's boot id, which changes when the machine reboots.
    pub machine_boot: String,
    /// This node's tags.
    pub tags: Tags,
    /// This node's applications.
    pub apps: Vec<App>,
    /// The applications that it observes on other nodes without having them.
    pub observed: Vec<App>,
    /// Its handlers.
    pub handlers: Vec<Handler>,
    /// The seed of all its randomness.
    pub random: [u8; 32],
}

/// Why a node cannot start, or cannot take another config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The node's own state is too large to travel.
    #[error(
        "the applications and handlers of this server take {0} bytes of what it can tell the others, and {MAX_NODE_STATE} are \
         possible: use shorter names, fewer of them or fewer publish addresses"
    )]
    RecordTooLarge(usize),
    /// The node is leaving, and does nothing else.
    #[error("this server is leaving its cluster")]
    Leaving,
}
