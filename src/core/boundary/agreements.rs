//! What a node persists about the sections and secrets that servers have had in common. `drift` maintains it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::protocol::node_state::ShortDigest;
use crate::types::name::NodeName;

/// Something that servers compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// The list of the shared config's sections. It shows that one was added or removed.
    SectionList,
    /// The section whose title has this digest.
    Section(ShortDigest),
    /// The secret whose name has this digest.
    Secret(ShortDigest),
}

/// One server's version of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Servers have the same number if their versions were once equal.
    pub group: u32,
    /// Its digest.
    pub value: ShortDigest,
    /// The digest of the keys that the server has declared to be its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<ShortDigest>,
    /// Orders the changes of this item as this node has seen them. 0 if it has seen none on that server.
    pub change: u32,
}

/// The last known versions of one item.
pub type Versions = BTreeMap<NodeName, Version>;

/// The versions of all items.
pub type Agreements = Vec<(Item, Versions)>;
