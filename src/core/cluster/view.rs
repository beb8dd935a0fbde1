//! This node's view of the cluster, and the events that follow when it changes.
//!
//! Events are differences between two views, not copies of messages. So a lost, repeated or late message only changes
//! when an event is seen. An application counts as up while its member is active and its owner reports it up. An owner
//! that has just restarted and does not know the state yet leaves it as it was.

mod claims;
mod events;
mod health;
mod tags;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use self::claims::{Claims, UnreachedFamilies};
pub(crate) use self::events::{app_event_id, member_event_id};
use self::events::{app_events, member_event};
use self::tags::Tags;
use crate::cluster::app_health::AppHealth;
use crate::cluster::presence::Presence;
use crate::protocol::node_state::{AppState, HandlerTag, NodeState, ShortDigest, Symptom, Version};
use crate::types::dirty::Dirty;
use crate::types::event::Event;
use crate::types::instance::Health;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;

/// An application with more claims forgets the earlier addresses of its members, which pile up if they keep changing.
const MAX_CLAIMS: usize = 4096;

/// What is known about one member now.
#[derive(Clone, Debug)]
pub struct Fact<'a> {
    /// Its name.
    pub name: &'a NodeName,
    /// The address at which it gossips.
    pub address: SocketAddr,
    /// Its generation.
    pub generation: u64,
    /// Whether it is still there.
    pub presence: Presence,
    /// What it reports about itself.
    pub node_state: Option<&'a NodeState>,
    /// Its applications that their observers report down, with the version of the newest such report.
    pub observed: BTreeMap<AppName, Version>,
}

/// One member of the view.
#[derive(Clone, Debug)]
pub struct Member {
    /// The digest of its name.
    pub(crate) digest: ShortDigest,
    /// The [revision](View::revision) in which it was last updated.
    pub(crate) revision: u64,
    /// The address at which it gossips.
    pub address: SocketAddr,
    /// Its generation.
    pub generation: u64,
    /// Whether it is still there.
    pub presence: Presence,
    /// Its applications.
    pub apps: BTreeMap<AppName, MemberApp>,
    /// Whether it reports that it can run handlers now.
    pub ready: bool,
    /// Its handlers; `None` until it has reported about itself.
    pub handlers: Option<Vec<HandlerTag>>,
    /// The scopes and handlers whose runs fail on this member.
    pub failing: Vec<ShortDigest>,
    /// The applications and members that an operator holds on this member.
    pub holding: Vec<ShortDigest>,
    /// The applications of other members that it cannot reach.
    pub sees_down: Vec<ShortDigest>,
}

impl Member {
    fn new(fact: &Fact<'_>, before: Option<&Self>, apps: BTreeMap<AppName, MemberApp>, revision: u64) -> Self {
        let mut member = Self {
            digest: before.map_or_else(|| ShortDigest::of_node(fact.name), |before| before.digest),
            revision,
            address: fact.address,
            generation: fact.generation,
            presence: fact.presence,
            apps,
            ready: false,
            handlers: None,
            failing: Vec::new(),
            holding: Vec::new(),
            sees_down: Vec::new(),
        };

        if let Some(state) = fact.node_state {
            member.ready = state.ready;
            member.handlers = Some(state.handlers.clone());
            member.failing.clone_from(&state.failing);
            member.holding.clone_from(&state.holding);
            member.sees_down.clone_from(&state.sees_down);
        }
        member
    }

    /// The member's entry for this handler, if the member is running and has it.
    pub fn handler(&self, name: ShortDigest) -> Option<&HandlerTag> {
        if !self.presence.is_running() {
            return None;
        }
        self.handlers.as_ref()?.iter().find(|tag| tag.name == name)
    }

    /// Whether it has reported this handler, even if it does not run now.
    pub(crate) fn has_handler(&self, name: ShortDigest) -> bool {
        self.handlers.iter().flatten().any(|tag| tag.name == name)
    }

    /// Whether the view of this member is complete: it is away, or has reported the state of its applications, now or
    /// in an earlier generation.
    fn is_known(&self) -> bool {
        if !self.presence.is_running() {
            return true;
        }
        self.handlers.is_some() && self.apps.values().all(|app| app.up || app.state != AppState::Unknown)
    }
}

/// An application on a member.
#[derive(Clone, Debug)]
pub struct MemberApp {
    /// The digest of the application on this member.
    pub(crate) digest: ShortDigest,
    /// The state that the owner reports.
    pub state: AppState,
    /// How its checks fail.
    pub symptom: Symptom,
    /// Whether its addresses are new, and have not answered another member yet.
    pub is_untested: bool,
    /// Whether it counts as up.
    pub up: bool,
    /// When `up` last changed; unknown if that was before this node first saw the application.
    pub since: Option<Wall>,
    /// Its health for handlers, and when this node first saw that.
    pub(crate) health: Health,
    pub(crate) health_since: Wall,
    /// The port of its endpoints.
    pub port: u16,
    /// The addresses to publish while it is up.
    pub publish: Vec<IpAddr>,
    /// How many other members must observe it.
    pub observers: u8,
    /// The version of the newest observer report, if the observers report it down.
    pub observed: Option<Version>,
}

impl MemberApp {
    /// Whether it counts as down only because its port has closed to the other members.
    pub(crate) const fn has_closed_port(&self) -> bool {
        self.observed.is_some() && self.observers == 0
    }
}

/// This node's view.
#[derive(Debug, Default)]
pub struct View {
    members: BTreeMap<NodeName, Member>,
    revision: u64,
    last_removal: u64,
    tags: Tags,
    /// All names that were ever members, including forgotten ones.
    seen: BTreeSet<NodeName>,
    claimed: BTreeMap<AppName, BTreeSet<(IpAddr, NodeName)>>,
    has_new_claims: bool,
    claims: Claims,
    /// Takes effect with the next update.
    pub(crate) unreached_families: UnreachedFamilies,
}

impl View {
    /// All members by name, including those that have recently gone.
    pub fn members(&self) -> &BTreeMap<NodeName, Member> {
        &self.members
    }

    /// The presence of a server. `None` if it is not in the view.
    pub fn presence(&self, name: &NodeName) -> Option<Presence> {
        Some(self.members.get(name)?.presence)
    }

    /// The members whose daemons run.
    pub fn running(&self) -> impl Iterator<Item = (&NodeName, &Member)> + Clone {
        self.members.iter().filter(|(_, member)| member.presence.is_running())
    }

    /// The members that run or are expected back.
    pub fn current(&self) -> impl Iterator<Item = (&NodeName, &Member)> + Clone {
        self.members.iter().filter(|(_, member)| member.presence.is_member())
    }

    /// A number that changes whenever [`Self::members`] may have changed.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The last revision in which a member has disappeared.
    pub(crate) const fn last_removal(&self) -> u64 {
        self.last_removal
    }

    /// The different tags that the other active members have for this handler.
    pub(crate) fn tags_of_others(&self, handler: ShortDigest) -> impl Iterator<Item = &HandlerTag> + Clone {
        self.tags.of(handler)
    }

    /// Whether a node with this name was ever a member.
    pub fn has_seen(&self, name: &NodeName) -> bool {
        self.seen.contains(name)
    }

    /// Whether the state of every application of every active member is known. If not, endpoints may be missing here
    /// that members with a longer history know to be up.
    pub fn is_complete(&self) -> bool {
        self.members.values().all(Member::is_known)
    }

    /// Whether any member has this handler, even a dead or stopped one.
    pub(crate) fn has_handler(&self, handler: ShortDigest) -> bool {
        self.current().any(|(_, member)| member.has_handler(handler))
    }

    /// Whether any member can run this handler.
    pub fn has_runner(&self, handler: ShortDigest) -> bool {
        self.members.values().any(|member| member.ready && member.handler(handler).is_some())
    }

    /// All applications that any member ever had.
    pub fn all_apps(&self) -> impl Iterator<Item = &AppName> {
        self.claimed.keys()
    }

    /// Whether `app` is one of [`Self::all_apps`].
    pub(crate) fn has_had_app(&self, app: &AppName) -> bool {
        self.claimed.contains_key(app)
    }

    /// The applications that a member has now, up or down.
    pub fn apps(&self) -> impl Iterator<Item = &AppName> {
        self.claimed.keys().filter(|app| !self.claims(app).is_empty())
    }

    /// The standing of `app` on each member that has it, and its endpoints there.
    pub fn claims(&self, app: &AppName) -> &BTreeMap<NodeName, AppHealth> {
        self.claims.of(app)
    }

    /// The members on which an operator holds the application or member of this name. A hold on a member that is down
    /// or stopped still counts.
    pub fn holders(&self, name: &str) -> impl Iterator<Item = &NodeName> {
        let tag = ShortDigest::of_held(name);
        self.members.iter().filter(move |(_, member)| member.holding.contains(&tag)).map(|(name, _)| name)
    }

    /// Every address that any member ever claimed for `app`, and that member, sorted.
    pub fn claimed(&self, app: &AppName) -> impl Iterator<Item = &(IpAddr, NodeName)> {
        self.claimed.get(app).into_iter().flatten()
    }

    /// Notes the addresses that a member claims, or claimed in an earlier generation: its own, and its fallback.
    pub fn record_claims(&mut self, node_state: &NodeState) {
        for app in &node_state.apps {
            let claimed = self.claimed.entry(app.name.clone()).or_default();
            let addresses = || app.publish.iter().chain(app.selection.iter().flat_map(|it| &it.fallback));
            let count = claimed.len();
            claimed.extend(addresses().map(|address| (*address, node_state.node.clone())));
            self.has_new_claims |= claimed.len() > count;
            // Not together with a new address, because handlers must still remove the one before it.
            if claimed.len() == count && count > MAX_CLAIMS && !app.publish.is_empty() {
                claimed.retain(|(address, member)| *member != node_state.node || addresses().any(|it| it == address));
            }
        }
    }

    /// Whether new claims were noted since the last call.
    pub fn take_new_claims(&mut self) -> bool {
        std::mem::take(&mut self.has_new_claims)
    }

    /// Updates the `stale` members from the facts, and returns the events. A stale member without a fact is gone. `own`
    /// is this node, whose own coming and going is no event.
    pub fn update<'a>(
        &mut self,
        wall: Wall,
        own: &NodeName,
        dirty: &Dirty,
        facts: impl Iterator<Item = Fact<'a>>,
    ) -> Vec<Event> {
        self.revision += 1;
        let mut events = Vec::new();
        let before: BTreeMap<_, _> = match dirty {
            Dirty::These(names) => names.iter().filter_map(|name| self.members.remove_entry(name)).collect(),
            Dirty::All => std::mem::take(&mut self.members),
        };
        for (name, member) in &before {
            if name != own {
                self.tags.remove(member);
            }
        }

        for fact in facts.filter(|fact| dirty.includes(fact.name)) {
            let before = before.get(fact.name);
            let member_event = member_event(wall, own, before, &fact);
            let apps = apps_after(wall, before, &fact);
            if let Some(node_state) = fact.node_state {
                self.record_claims(node_state);
            }
            events.extend(member_event.clone());
            events.extend(app_events(wall, before, &apps, &fact, member_event.as_ref()));

            if before.is_none() {
                self.seen.insert(fact.name.clone());
            }
            let member = Member::new(&fact, before, apps, self.revision);
            if fact.name != own {
                self.tags.add(&member);
            }
            self.members.insert(fact.name.clone(), member);
        }

        if before.keys().any(|name| !self.members.contains_key(name)) {
            self.last_removal = self.revision;
        }
        self.claims.update(&self.members, &self.unreached_families, dirty);
        events
    }
}

fn apps_after(wall: Wall, before: Option<&Member>, fact: &Fact<'_>) -> BTreeMap<AppName, MemberApp> {
    let mut apps = BTreeMap::new();
    let Some(node_state) = fact.node_state else { return apps };

    let is_running = fact.presence.is_running();
    // A report from an earlier generation says nothing about this one.
    let is_outdated = is_running && !node_state.is_of_life(fact.generation);

    for app in &node_state.apps {
        let state = if is_outdated { AppState::Unknown } else { app.state };
        let reports_up = is_running && state == AppState::Up;
        let observed = if reports_up { fact.observed.get(&app.name).copied() } else { None };
        let mut after = MemberApp {
            digest: ShortDigest::of_sight(&app.name, fact.name),
            state,
            symptom: app.symptom,
            is_untested: app.is_untested,
            up: reports_up && observed.is_none(),
            since: None,
            health: Health::Unknown,
            health_since: wall,
            port: app.port,
            publish: app.publish.clone(),
            observers: app.observers,
            observed,
        };

        let earlier = before.and_then(|member| member.apps.get(&app.name));
        if let Some(earlier) = earlier {
            // The application stays as it was, at its old address: at a new one it was never seen to be up.
            if earlier.up && state == AppState::Unknown {
                after.up = is_running;
                after.port = earlier.port;
                after.publish.clone_from(&earlier.publish);
            }
            after.since = if earlier.up == after.up { earlier.since } else { Some(wall) };
        }

        after.health = health::health(fact, &after, earlier);
        if let Some(earlier) = earlier
            && earlier.health == after.health
        {
            after.health_since = earlier.health_since;
        }
        apps.insert(app.name.clone(), after);
    }
    apps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::app_health::AppCondition;
    use crate::cluster::presence::Reach;
    use crate::protocol::node_state::tests::node_state;

    fn name(text: &str) -> NodeName {
        NodeName::new(text).unwrap()
    }

    /// The number of members on which `www` is up.
    fn up_on(view: &View) -> usize {
        let claims = view.claims(&AppName::new("www").unwrap());
        claims.values().filter(|claim| claim.standing == AppCondition::Up).count()
    }

    /// One step: takes each member's name, generation, state and own report, and returns the ids of the events.
    fn step(view: &mut View, facts: &[(&str, u64, Presence, Option<&NodeState>)]) -> Vec<String> {
        let names: Vec<_> = facts.iter().map(|fact| name(fact.0)).collect();
        let facts = facts.iter().zip(&names).map(|(&(_, generation, presence, node_state), name)| Fact {
            name,
            address: "127.0.0.1:1".parse().unwrap(),
            generation,
            presence,
            node_state,
            observed: BTreeMap::new(),
        });
        view.update(Wall(0), &name("me"), &Dirty::All, facts).into_iter().map(|event| event.id).collect()
    }

    const ALIVE: Presence = Presence::Running(Reach::Direct);
    const SUSPECT: Presence = Presence::Running(Reach::Suspect);
    const DOWN: Presence = Presence::Dead;
    const LEFT: Presence = Presence::Gone(None);

    #[test]
    fn a_member_comes_fails_and_returns() {
        let mut view = View::default();
        let up = node_state("a", 1, 2, AppState::Up);
        assert_eq!(step(&mut view, &[("a", 1, ALIVE, None)]), ["member-up/a/1"]);
        assert_eq!(step(&mut view, &[("a", 1, ALIVE, Some(&up))]), ["app-up/www/a/1/2"]);
        assert_eq!(step(&mut view, &[("a", 1, SUSPECT, Some(&up))]), [""; 0]);
        assert_eq!(step(&mut view, &[("a", 1, DOWN, Some(&up))]), ["member-down/a/1", "member-down/a/1/www"]);
        assert_eq!(step(&mut view, &[("a", 1, DOWN, Some(&up))]), [""; 0], "once");
        // It was taken for dead and refuted: the same boot, in which the application was up.
        assert_eq!(step(&mut view, &[("a", 2, ALIVE, Some(&up))]), ["member-up/a/2", "member-up/a/2/www"]);
    }

    #[test]
    fn a_report_from_an_earlier_boot_does_not_count() {
        let mut view = View::default();
        let (up, later) = (node_state("a", 1, 2, AppState::Up), node_state("a", 5000, 2, AppState::Up));
        step(&mut view, &[("a", 1, ALIVE, Some(&up))]);
        step(&mut view, &[("a", 1, DOWN, Some(&up))]);
        assert_eq!(step(&mut view, &[("a", 5000, ALIVE, Some(&up))]), ["member-up/a/5000"]);
        assert_eq!(step(&mut view, &[("a", 5000, ALIVE, Some(&later))]), ["app-up/www/a/5000/2"]);
    }

    #[test]
    fn a_leave_is_no_failure() {
        let mut view = View::default();
        let up = node_state("a", 1, 2, AppState::Up);
        step(&mut view, &[("a", 1, ALIVE, Some(&up))]);
        assert_eq!(step(&mut view, &[("a", 1, LEFT, Some(&up))]), ["member-left/a/1", "member-left/a/1/www"]);
        assert_eq!(step(&mut view, &[("a", 1, DOWN, Some(&up))]), [""; 0], "a member that left does not fail as well");
    }

    #[test]
    fn this_nodes_start_is_no_event_but_its_applications_are() {
        let mut view = View::default();
        let up = node_state("me", 1, 2, AppState::Up);
        assert_eq!(step(&mut view, &[("me", 1, ALIVE, Some(&up))]), ["app-up/www/me/1/2"]);
    }

    #[test]
    fn a_quick_restart_changes_nothing_until_the_owner_reports() {
        let mut view = View::default();
        let (up, fresh) = (node_state("a", 1, 2, AppState::Up), node_state("a", 2, 1, AppState::Unknown));
        step(&mut view, &[("a", 1, ALIVE, Some(&up))]);
        assert_eq!(step(&mut view, &[("a", 2, ALIVE, Some(&fresh))]), [""; 0]);
        assert_eq!(up_on(&view), 1);
        let down = node_state("a", 2, 3, AppState::Down);
        assert_eq!(step(&mut view, &[("a", 2, ALIVE, Some(&down))]), ["app-down/www/a/2/3"]);
    }

    #[test]
    fn only_stale_members_are_updated() {
        let (mut view, up) = (View::default(), node_state("a", 1, 2, AppState::Up));
        step(&mut view, &[("a", 1, ALIVE, Some(&up)), ("b", 1, ALIVE, None)]);
        let fact = |name, presence| Fact {
            name,
            address: "127.0.0.1:1".parse().unwrap(),
            generation: 1,
            presence,
            node_state: None,
            observed: BTreeMap::new(),
        };
        let (a, b) = (name("a"), name("b"));
        let events = view.update(
            Wall(0),
            &name("me"),
            &Dirty::These([b.clone()].into()),
            [fact(&a, DOWN), fact(&b, DOWN)].into_iter(),
        );
        let ids: Vec<_> = events.iter().map(|event| event.id.as_str()).collect();
        assert_eq!(ids, ["member-down/b/1"]);
        assert_eq!(view.members()[&a].presence, ALIVE);
        view.update(Wall(0), &name("me"), &Dirty::These([b].into()), std::iter::empty());
        assert_eq!(view.members().keys().collect::<Vec<_>>(), [&a], "a forgotten member is gone");
    }

    #[test]
    fn unknown_is_not_up_for_a_newcomer() {
        let mut view = View::default();
        let fresh = node_state("a", 1, 1, AppState::Unknown);
        assert_eq!(step(&mut view, &[("a", 1, ALIVE, Some(&fresh))]), ["member-up/a/1"]);
        assert_eq!(up_on(&view), 0);
    }

    #[test]
    fn nodes_that_hear_news_in_another_order_agree_on_ids() {
        let up = node_state("a", 1, 2, AppState::Up);
        let (mut slow, mut fast) = (View::default(), View::default());
        let all: Vec<_> = [(ALIVE, None), (ALIVE, Some(&up)), (DOWN, Some(&up))]
            .into_iter()
            .flat_map(|(presence, node_state)| step(&mut slow, &[("a", 1, presence, node_state)]))
            .collect();
        let skipped: Vec<_> = [(ALIVE, Some(&up)), (DOWN, Some(&up))]
            .into_iter()
            .flat_map(|(presence, node_state)| step(&mut fast, &[("a", 1, presence, node_state)]))
            .collect();
        assert_eq!(all.last(), skipped.last());
        assert_eq!(all[0], skipped[0]);
    }

    #[test]
    fn since_is_when_this_node_saw_the_change() {
        let (mut view, a, www) = (View::default(), name("a"), AppName::new("www").unwrap());
        let node_state = |sequence, state| node_state("a", 1, sequence, state);
        let mut since = |wall, presence, node_state: &NodeState| {
            let (name, node_state, address) = (&a, Some(node_state), "127.0.0.1:1".parse().unwrap());
            let fact = Fact { name, address, generation: 1, presence, node_state, observed: BTreeMap::new() };
            view.update(Wall(wall), &NodeName::new("me").unwrap(), &Dirty::All, [fact].into_iter());
            view.members()[&a].apps[&www].since
        };
        assert_eq!(since(1, ALIVE, &node_state(2, AppState::Up)), None, "it was up before");
        assert_eq!(since(2, ALIVE, &node_state(3, AppState::Down)), Some(Wall(2)));
        assert_eq!(since(3, ALIVE, &node_state(4, AppState::Maintenance)), Some(Wall(2)), "still not up");
        assert_eq!(since(4, ALIVE, &node_state(5, AppState::Up)), Some(Wall(4)));
        assert_eq!(since(5, DOWN, &node_state(5, AppState::Up)), Some(Wall(5)));
    }

    #[test]
    fn an_application_no_longer_configured_goes_down() {
        let mut view = View::default();
        let up = node_state("a", 1, 2, AppState::Up);
        step(&mut view, &[("a", 1, ALIVE, Some(&up))]);
        let none = NodeState { sequence: 3, apps: vec![], ..up };
        assert_eq!(step(&mut view, &[("a", 1, ALIVE, Some(&none))]), ["app-down/www/a/1/3"]);
    }

    #[test]
    fn claims_outlive_their_member_and_its_address() {
        let mut view = View::default();
        let first = node_state("a", 1, 2, AppState::Up);
        let mut moved = node_state("a", 2, 1, AppState::Up);
        moved.apps[0].publish = vec!["192.0.2.9".parse().unwrap()];
        step(&mut view, &[("a", 1, ALIVE, Some(&first))]);
        step(&mut view, &[("a", 2, ALIVE, Some(&moved))]);
        step(&mut view, &[]);
        let www = AppName::new("www").unwrap();
        let expected: Vec<IpAddr> = vec!["192.0.2.1".parse().unwrap(), "192.0.2.9".parse().unwrap()];
        assert_eq!(view.claimed(&www).map(|(address, _)| *address).collect::<Vec<_>>(), expected);
        assert_eq!(up_on(&view), 0);
    }
}
