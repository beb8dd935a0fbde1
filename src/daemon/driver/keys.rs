//! The cluster's keys in a reload: compares the key file with the keys in use, and refuses a change that would cut this
//! node off. The status reports a key file that has changed, because a restart applies it unchecked.

use hyper::StatusCode;
use picored_core::config::diff::Plan;
use picored_core::node::KeyImpact;
use picored_core::protocol::keys::{Fingerprints, Keyring};
use picored_core::types::name::NodeName;
use picored_core::types::text::list;

use super::Driver;
use crate::admin::ApiError;
use crate::storage::state_dir::cluster_keys;

/// How many servers a message names.
const MAX_NAMES: usize = 5;

const ROTATION: &str = "Rotate the key in three steps, each on all servers before the next: add the new key as the second \
                        line, swap the two lines, remove the old key. `picored members` shows the keys of each server.";

impl Driver {
    /// Adds a change of the keys to `plan`, and returns a warning if it locks out servers that are down.
    ///
    /// # Errors
    /// If the change would cut this node off from a live member.
    pub(super) fn plan_keys(&self, keys: &Keyring, plan: &mut Plan) -> Result<Option<String>, ApiError> {
        let new = keys.fingerprints();
        if new == self.node.keys() {
            return Ok(None);
        }
        plan.add_changed_keys();
        // The restart may be a move to another cluster, and nothing of this plan is applied.
        if plan.needs_restart() {
            return Ok(None);
        }
        let KeyImpact { cut_off, locked_out } = self.node.key_impact(new);
        if !cut_off.is_empty() {
            let reason = format!(
                "nothing was changed: {}, which would cut this server off from {}. {ROTATION}",
                self.key_difference(new),
                names(&cut_off)
            );
            return Err(ApiError::new(StatusCode::CONFLICT, reason));
        }
        Ok((!locked_out.is_empty()).then(|| {
            format!(
                "this server does not reach {} now, and the new cluster keys may keep them apart: make sure that they \
                 have the same key file",
                names(&locked_out)
            )
        }))
    }

    /// Applies keys that [`Self::plan_keys`] has accepted.
    pub(super) fn apply_keys(&mut self, keys: Keyring) {
        let (before, after) = (self.node.keys(), keys.fingerprints());
        if before != after {
            self.node.replace_keys(self.clock.now(), keys);
            tracing::info!(target: "picored::node", %before, %after, "the cluster keys have changed");
        }
    }

    /// The text and remedy if the key file does not hold the keys in use.
    pub(super) fn key_problem(&self) -> Option<(String, &'static str)> {
        let on_disk = match cluster_keys(self.reload.config().cluster.key_file.as_deref()) {
            Ok(keys) => Some(keys.fingerprints()).filter(|keys| *keys != self.node.keys())?,
            Err(error) => {
                return Some((error.to_string(), "The keys in use still work, but picored would not start again."));
            }
        };
        let (difference, cut_off) = (self.key_difference(on_disk), self.node.key_impact(on_disk).cut_off);
        Some(if cut_off.is_empty() {
            (difference, "Run `picored reload` to apply the file.")
        } else {
            let text = format!("{difference}: a restart would cut this server off from {}", names(&cut_off));
            (text, "Restore the key file, or give the other servers its keys too. Then run `picored reload`.")
        })
    }

    fn key_difference(&self, on_disk: Fingerprints) -> String {
        format!("the cluster key file has changed from {} to {on_disk}", self.node.keys())
    }
}

fn names(nodes: &[NodeName]) -> String {
    list(&nodes.iter().map(NodeName::as_str).collect::<Vec<_>>(), MAX_NAMES)
}
