//! Addresses that members have published. They outlive the process: after a power cut, nothing else could tell the address
//! of a server that does not return from a stranger's.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::Local;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::types::address::OwnedAddresses;
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Now};

/// How many addresses are kept. If there are more, those that no member claims any more are dropped.
const MAX_CLAIMED: usize = 4096;
/// Claims of members are kept at most this often. Each time takes a write to the disk, and in a starting cluster there
/// is something new all the time.
const PERSIST_INTERVAL: Duration = Duration::from_secs(5);

impl Local {
    /// Persists the members' claimed addresses if there are new ones. A member that is back at a new address
    /// leaves the old one in the DNS record, so the handlers reconcile.
    pub(crate) fn persist_owned_addresses(&mut self, known: &mut Known, now: Now) {
        let is_over = |kept: Instant| now.at.since(kept) >= PERSIST_INTERVAL;
        if known.is_joined() && self.claims_kept.is_none_or(is_over) && known.view.take_new_claims() {
            self.claims_kept = Some(now.at);
            let apps = known.view.apps();
            let claims = apps.flat_map(|app| {
                known.view.claimed(app).map(|(address, member)| (app.clone(), (*address, Some(member.clone()))))
            });
            let own = &known.settings.name;
            let untested = Vec::from_iter(known.settings.apps.iter().filter(|app| known.is_untested(app)));
            let claims = claims
                .filter(|(app, (_, member))| member.as_ref() != Some(own) || untested.iter().all(|it| it.name != *app));
            let kept = &known.claims;
            let claims = claims.filter(|(app, claim)| kept.get(app).is_none_or(|kept| !kept.contains(claim)));
            let claims: Vec<_> = claims.collect();
            // The handlers already know an address that the member had since this node's start.
            let is_noted = |app: &AppName, address: &IpAddr| known.view.claimed(app).any(|(noted, _)| noted == address);
            let has_moved = |(app, (_, member)): &&(AppName, (IpAddr, Option<NodeName>))| {
                let mut kept = kept.get(app).into_iter().flatten();
                kept.any(|(address, owner)| owner == member && !is_noted(app, address))
            };
            let moved: Vec<_> = claims.iter().filter(has_moved).map(|(app, _)| app.clone()).collect();
            self.add_claimed(known, claims);
            self.out.push(Effect::Reconcile(moved));
        }
    }

    /// Persists this node's own addresses of `app`, which thereby are no longer untested.
    pub(crate) fn admit_addresses(&mut self, known: &mut Known, app: &AppName) {
        let Some(config) = known.settings.apps.iter().find(|it| it.name == *app) else { return };
        let addresses = known.addresses.published(config).into_iter().chain(config.selection.fallback.iter().copied());
        let claims = addresses.map(|address| (app.clone(), (address, Some(known.settings.name.clone())))).collect();
        self.add_claimed(known, claims);
        self.out.push(Effect::Announce);
    }

    /// Merges the claims that others know of, including those of members that were gone before this node started.
    pub(crate) fn on_claims(&mut self, known: &mut Known, claims: Vec<(AppName, IpAddr)>) {
        let kept = &known.claims;
        let is_known =
            |app: &AppName, address: &IpAddr| kept.get(app).is_some_and(|kept| kept.iter().any(|it| it.0 == *address));
        let new = claims.into_iter().filter(|(app, address)| !is_known(app, address));
        self.add_claimed(known, new.map(|(app, address)| (app, (address, None))).collect());
    }

    fn add_claimed(&mut self, known: &mut Known, mut new: Vec<(AppName, (IpAddr, Option<NodeName>))>) {
        let is_joined = known.is_joined();
        let kept = &mut known.claims;
        if new.is_empty() {
            return;
        }
        let count = |kept: &OwnedAddresses| kept.values().map(BTreeSet::len).sum::<usize>();
        // A joining node does not know yet which addresses are claimed now.
        if count(kept) + new.len() > MAX_CLAIMED && is_joined {
            let apps = || known.node_states.iter().flat_map(|node_state| &node_state.apps);
            let is_claimed =
                |name: &AppName, address: &IpAddr| apps().any(|app| app.name == *name && app.publish.contains(address));
            new.retain(|(name, (address, _))| is_claimed(name, address));
            for (name, addresses) in kept.iter_mut() {
                addresses.retain(|(address, _)| is_claimed(name, address));
            }
        }
        let room = MAX_CLAIMED.saturating_sub(count(kept));
        // Without its own claim, this node would stay untested for good.
        let (own, others): (Vec<_>, Vec<_>) =
            new.into_iter().partition(|(_, (_, member))| member.as_ref() == Some(&known.settings.name));
        for (app, (address, member)) in own.into_iter().chain(others.into_iter().take(room)) {
            let kept = kept.entry(app).or_default();
            kept.remove(&(address, None));
            kept.insert((address, member));
        }
        self.out.output(Output::KeepClaimed(kept.clone()));
    }
}
