//! The standing of each application on each of its members.
//!
//! It follows from the view's members, and each pass over the published sets needs all of it. So the view keeps it, and
//! updates only the members that have changed.

use std::collections::{BTreeMap, BTreeSet};

use super::{Member, MemberApp};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::presence::Presence;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::types::address::Family;
use crate::types::dirty::Dirty;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;

/// The applications that most of their observers reach over one address family only, with the other family.
pub(crate) type UnreachedFamilies = BTreeMap<AppName, BTreeMap<NodeName, Family>>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Claims {
    by_app: BTreeMap<AppName, BTreeMap<NodeName, AppHealth>>,
    /// The holds of all members. These and the unreached families are what one member's claims need from the others.
    holds: BTreeSet<ShortDigest>,
    unreached: UnreachedFamilies,
}

impl Claims {
    pub(super) fn new(members: &BTreeMap<NodeName, Member>, unreached: &UnreachedFamilies) -> Self {
        let mut claims = Self { by_app: BTreeMap::new(), holds: holds(members), unreached: unreached.clone() };
        members.iter().for_each(|(name, member)| claims.insert(name, member));
        claims
    }

    pub(super) fn of(&self, app: &AppName) -> &BTreeMap<NodeName, AppHealth> {
        static NONE: BTreeMap<NodeName, AppHealth> = BTreeMap::new();
        self.by_app.get(app).unwrap_or(&NONE)
    }

    pub(super) fn update(
        &mut self,
        members: &BTreeMap<NodeName, Member>,
        unreached: &UnreachedFamilies,
        dirty: &Dirty,
    ) {
        match dirty {
            Dirty::These(names) if self.holds == holds(members) && self.unreached == *unreached => {
                for name in names {
                    self.by_app.values_mut().for_each(|claims| drop(claims.remove(name)));
                    members.get(name).into_iter().for_each(|member| self.insert(name, member));
                }
                self.by_app.retain(|_, claims| !claims.is_empty());
                debug_assert_eq!(*self, Self::new(members, unreached), "an update of all members changes nothing more");
            }
            _ => *self = Self::new(members, unreached),
        }
    }

    fn insert(&mut self, name: &NodeName, member: &Member) {
        let is_held = |name: &str| !self.holds.is_empty() && self.holds.contains(&ShortDigest::of_held(name));
        for (app_name, app) in &member.apps {
            let endpoint = |&address| Endpoint { member: name.clone(), address, port: app.port };
            let claim = AppHealth {
                standing: standing(member, app),
                symptom: app.symptom,
                is_running: member.presence.is_running(),
                is_shared: false,
                is_unusable: false,
                is_untested: app.is_untested,
                fails_test: false,
                is_held: is_held(app_name.as_str()) || is_held(name.as_str()),
                is_unconfirmed: false,
                is_answering: false,
                may_serve: false,
                unreached_family: self.unreached.get(app_name).and_then(|families| families.get(name)).copied(),
                endpoints: app.publish.iter().map(endpoint).collect(),
            };
            self.by_app.entry(app_name.clone()).or_default().insert(name.clone(), claim);
        }
    }
}

fn holds(members: &BTreeMap<NodeName, Member>) -> BTreeSet<ShortDigest> {
    members.values().flat_map(|member| &member.holding).copied().collect()
}

const fn standing(member: &Member, app: &MemberApp) -> AppCondition {
    match (member.presence, app.up, app.state) {
        (_, true, _) => AppCondition::Up,
        (Presence::Stopped { .. } | Presence::Lost | Presence::Gone(_), ..) | (_, _, AppState::Maintenance) => {
            AppCondition::TakenOut
        }
        (Presence::Dead, ..) => AppCondition::MemberDown,
        (_, _, AppState::Unknown) => AppCondition::Unknown,
        (_, _, AppState::Down) => AppCondition::CheckFailed,
        (_, _, AppState::Up) => AppCondition::Unreached,
    }
}
