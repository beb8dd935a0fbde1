//! What a node persists about the servers that have left for good or were forgotten.
//!
//! The config outlives such a server: `seeds` may have its address, and `expect` may count it. Without this memory, it would be
//! missed again once all nodes have restarted. `peers/gone.rs` keeps it current. Nothing here is sent to other nodes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The servers that are gone, in the terms of the config.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredGone {
    /// Their addresses, unless a member has been there since.
    pub addresses: BTreeSet<SocketAddr>,
    /// The host names among the seeds that have led to no other server, each with its port.
    pub names: BTreeSet<(String, u16)>,
    /// The most members that the cluster has had at once.
    pub peak_size: usize,
    /// How many of those are not gone, or have been replaced. A stop does not lower this.
    pub size: usize,
}

impl StoredGone {
    /// Whether no server is gone.
    pub(crate) fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.names.is_empty()
    }

    /// What is left of the config's `expect`. A cluster that has never been complete still waits for all its servers, because the
    /// unknown ones may have a leader of their own.
    pub(crate) fn remaining_of(&self, expect: usize) -> usize {
        if self.peak_size >= expect { expect.min(self.size) } else { expect }
    }
}
