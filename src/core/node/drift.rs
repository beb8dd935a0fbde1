//! Connects `drift` to the node: the shell reports its config, and the node compares it with those of the members.

use std::collections::BTreeMap;

use super::{Node, Output};
use crate::boundary::effect::Effect;
use crate::config::shared::Comparison;
use crate::protocol::node_state::ShortDigest;
use crate::types::name::SecretName;
use crate::types::time::Now;

impl Node {
    /// Takes the digests of the running config, the [fingerprints](crate::protocol::config_digests::fingerprint) of the
    /// secrets in use, and whether the config on disk differs. The node gossips them if they have changed.
    pub fn report_config(
        &mut self,
        now: Now,
        config: &Comparison,
        fingerprints: &BTreeMap<SecretName, ShortDigest>,
        needs_reload: bool,
    ) {
        if self.drift.set_own(config, fingerprints, needs_reload) {
            self.carry_out(now, Effect::Announce);
            self.settle(now);
        }
    }

    /// Compares the configs without waiting for the periodic review, so that a warning ends as soon as a push does.
    pub(super) fn follow_drift(&mut self, now: Now) {
        if self.drift.has_news(&self.known) {
            self.review_drift(now);
        }
    }

    pub(super) fn review_drift(&mut self, now: Now) {
        self.known.has_config_news = false;
        let unseen = self.unseen().into_iter().cloned().collect();
        let reported = self.drift.reported(&self.known);
        if let Some(agreements) = self.drift.review(&self.known, now, &unseen) {
            self.outputs.push_back(Output::PersistAgreements(agreements));
        }
        if self.drift.reported(&self.known) != reported {
            self.carry_out(now, Effect::Announce);
        }
    }
}
