//! Keeps one [`Absent`] for each member whose site is asked while its daemon is missing.
//!
//! These are the other one of two servers, and the members that `publisher/away.rs` names. `node/survivor.rs` calls this module
//! after each input.

use std::collections::{BTreeMap, BTreeSet};

use super::Visits;
use super::absent::{Absent, has_reached};
use super::addresses::MAX_VISITED;
use crate::cluster::known::Known;
use crate::cluster::known::away::AwaySite;
use crate::protocol::node_state::ShortDigest;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

impl Visits {
    /// Asks for the sites that are due, and returns what is known about those that are `away`.
    pub(crate) fn ask_missing(
        &mut self,
        known: &Known,
        now: Instant,
        away: &BTreeSet<(NodeName, AppName)>,
        names: impl Fn() -> Vec<(AppName, String)>,
    ) -> BTreeMap<ShortDigest, AwaySite> {
        let mut missing = BTreeSet::from_iter(known.missing_peer());
        for (member, app) in away {
            // Hundreds of failing servers must not all send requests to the last one that works.
            if known.view.claims(app).len() <= MAX_VISITED + 1 || has_reached(known, &self.apps, member, app) {
                missing.insert(member);
            }
        }

        self.absent.retain(|member, _| missing.contains(member));
        for member in missing {
            let absent = self.absent.entry(member.clone()).or_insert_with(|| Absent::new(known, now, member));
            absent.expire(known, now);
            if !absent.is_due(now) {
                continue;
            }

            for (app, question) in absent.start(known, now, &names(), &self.apps, self.started + 1) {
                self.start(known, app, question);
            }
        }

        let mut sites = BTreeMap::new();
        for (member, app) in away {
            if let Some(absent) = self.absent.get(member)
                && let Some(site) = absent.site(known, now, app, &self.apps)
            {
                sites.insert(ShortDigest::of_away_site(app, member), site);
            }
        }
        sites
    }

    fn missing_peer(&self, known: &Known) -> Option<&Absent> {
        self.absent.get(known.missing_peer()?)
    }

    /// See [`Known::answering`].
    pub(crate) fn answering(&self, known: &Known) -> BTreeSet<AppName> {
        self.missing_peer(known).map(Absent::answering).unwrap_or_default()
    }

    /// See [`Known::recognised`].
    pub(crate) fn recognised(&self, known: &Known, now: Instant) -> BTreeSet<AppName> {
        self.missing_peer(known).map(|peer| peer.recognised(now)).unwrap_or_default()
    }

    /// See [`Known::lacks_ipv4`].
    pub(crate) fn lacks_ipv4(&self, known: &Known) -> bool {
        self.missing_peer(known).is_some_and(Absent::lacks_ipv4)
    }

    /// Whether nothing listens at the gossip port of the missing one of two servers.
    pub(crate) fn peer_refuses_gossip(&self, known: &Known) -> bool {
        self.missing_peer(known).is_some_and(Absent::refuses_gossip)
    }

    pub(crate) fn hurry_absent(&mut self, now: Instant) {
        for absent in self.absent.values_mut() {
            absent.hurry(now);
        }
    }

    /// Whether a decision may depend on the visit with this number.
    pub(crate) fn is_awaited(&self, number: u64) -> bool {
        self.absent.values().any(|absent| absent.awaits(number))
    }

    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        self.absent.values().filter_map(|absent| absent.poll_timeout(known)).min()
    }
}
