//! Whether the managed files of any node still list a member that is in maintenance. A drain waits for this.
//!
//! A *proxy* is a node with a handler that keeps a file up to date. The member asks each running proxy until it has
//! confirmed, and so does a node that has ordered the maintenance. Nothing is sent while no member is in maintenance.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;

use super::SingleScopes;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::scheduler::Scheduler;
use crate::governor::Gate;
use crate::protocol::message::Message;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::route::Route;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Snapshot;
use crate::types::status::ListedStatus;
use crate::types::time::Instant;

/// The pause between two requests grows with the time that a proxy has taken so far, within these limits.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// Applications on members, each as [`ShortDigest::of_sight`].
pub(super) type Listed = BTreeSet<ShortDigest>;

/// The endpoints that a run with this snapshot can write.
pub(super) fn listed_in(snapshot: &Snapshot) -> impl Iterator<Item = ShortDigest> {
    snapshot.apps.iter().flat_map(|(app, set)| set.endpoints.iter().map(|it| ShortDigest::of_sight(app, &it.member)))
}

/// The applications of a member that are in maintenance, each with the node state in which that began.
type Maintained = Vec<(AppName, (u64, u64))>;

/// The answers about one member. They count only for the maintenance about which they were asked.
#[derive(Debug, Default)]
pub(super) struct Inquiry {
    id: u64,
    maintained: Maintained,
    started: Instant,
    /// When to ask again. `None` once all proxies have confirmed.
    ask_at: Option<Instant>,
    answers: BTreeMap<NodeName, Listed>,
}

fn maintained(known: &Known, member: &NodeName) -> Maintained {
    let Some(state) = known.node_states.get(member) else { return Vec::new() };
    let apps = state.apps.iter().filter(|app| app.state == AppState::Maintenance);
    apps.map(|app| (app.name.clone(), (state.boot, app.changed))).collect()
}

/// The running proxies. A proxy that is down gets no visitors, and must not prevent maintenance.
fn proxies(known: &Known) -> impl Iterator<Item = &NodeName> {
    let running = known.view.running().map(|(name, _)| name);
    running.filter(|name| known.node_states.get(name).is_some_and(|state| state.has_files))
}

impl SingleScopes {
    /// Follows the maintenance of another member until it ends.
    pub(crate) fn inquire_about(&mut self, member: NodeName) {
        self.inquiries.entry(member).or_default();
    }

    /// When to ask proxies again.
    pub(crate) fn next_inquiry(&self) -> Option<Instant> {
        self.inquiries.values().filter_map(|inquiry| inquiry.ask_at).min()
    }

    /// Asks the proxies that have not confirmed yet, if that is due.
    pub(crate) fn ask_proxies(&mut self, known: &Known, scheduler: &mut Scheduler, now: Instant) {
        let own = &known.settings.name;
        if !maintained(known, own).is_empty() {
            self.inquire_about(own.clone());
        }
        self.inquiries.retain(|member, inquiry| {
            let maintained = maintained(known, member);
            if maintained.is_empty() {
                return false;
            }
            if maintained != inquiry.maintained {
                *inquiry = Inquiry { id: scheduler.rng.random(), maintained, started: now, ..Inquiry::default() };
            }
            let is_open = |proxy: &&NodeName| *proxy != own && inquiry.listed_by(member, proxy).next().is_some();
            let open: Vec<_> = proxies(known).filter(is_open).collect();
            if open.is_empty() {
                inquiry.ask_at = None;
            } else if inquiry.ask_at.is_none_or(|at| at <= now) {
                inquiry.ask_at = Some(now + (now.since(inquiry.started) / 8).clamp(MIN_PAUSE, MAX_PAUSE));
                let request = Message::FilesRequest { id: inquiry.id, member: member.clone() };
                open.into_iter().for_each(|proxy| scheduler.out.push(Effect::Tell(proxy.clone(), request.clone())));
            }
            true
        });
    }

    /// Whether a file of this node may list `app` on `member`, or is about to.
    fn may_list(&self, cx: Context<'_>, app: &AppName, member: &NodeName) -> bool {
        let Context { known, facts, .. } = cx;
        let is_wanted = facts.governor.published(app).any(|it| it == member);
        let is_last = facts.governor.delays(app).any(|it| it == (member, Gate::NeverEmpty));
        // A handler sees all applications by default, even for a hosts file. Such a handler is not held against the last
        // server of an application, which can never leave.
        let concerns = |it: &&Handler| known.mode(it).is_proxy() && it.sees(app) && !(is_last && it.apps.is_empty());
        known.settings.handlers.iter().filter(concerns).any(|handler| {
            let listed = self.books.get(&handler.name).and_then(|book| book.runs.listed.as_ref());
            is_wanted || listed.is_none_or(|listed| listed.contains(&ShortDigest::of_sight(app, member)))
        })
    }

    pub(crate) fn on_files_request(&self, cx: Context<'_>, from: Route, id: u64, member: &NodeName, out: &mut Outbox) {
        if let Some(seen) = cx.known.view.members().get(member) {
            let listed = seen.apps.keys().filter(|app| self.may_list(cx, app, member));
            let listed = listed.map(|app| ShortDigest::of_sight(app, member)).collect();
            out.send(from, Message::FilesResponse { id, listed });
        }
    }

    pub(crate) fn on_files_response(
        &mut self,
        (from, proxy): (Route, NodeName),
        id: u64,
        listed: Listed,
        out: &mut Outbox,
    ) {
        out.push(Effect::Close(from));
        if let Some(inquiry) = self.inquiries.values_mut().find(|inquiry| inquiry.id == id) {
            inquiry.answers.insert(proxy, listed);
        }
    }

    /// The applications of `member` that are in maintenance, each with a proxy that has not confirmed its removal.
    fn listed_by_proxies<'a>(&self, cx: Context<'a>, member: &NodeName) -> Vec<(AppName, &'a NodeName)> {
        let maintained = maintained(cx.known, member);
        let inquiry = self.inquiries.get(member).filter(|inquiry| inquiry.maintained == maintained);
        let is_listed = |(app, proxy): &(&AppName, &NodeName)| match **proxy == cx.known.settings.name {
            true => self.may_list(cx, app, member),
            false => inquiry.is_none_or(|inquiry| inquiry.listed_by(member, proxy).any(|listed| listed == *app)),
        };
        let pairs = maintained.iter().flat_map(|(app, _)| proxies(cx.known).map(move |proxy| (app, proxy)));
        pairs.filter(is_listed).map(|(app, proxy)| (app.clone(), proxy)).collect()
    }

    /// This node's applications that are in maintenance and may still be in a file. `None` if there is no proxy.
    pub(crate) fn own_listed_apps(&self, cx: Context<'_>) -> Option<BTreeSet<AppName>> {
        proxies(cx.known).next()?;
        Some(self.listed_by_proxies(cx, &cx.known.settings.name).into_iter().map(|(app, _)| app).collect())
    }

    pub(crate) fn listed_status(&self, cx: Context<'_>) -> Vec<ListedStatus> {
        let listed = self.inquiries.iter().flat_map(|(member, inquiry)| {
            self.listed_by_proxies(cx, member).into_iter().map(move |(app, proxy)| ListedStatus {
                member: member.to_string(),
                app: app.to_string(),
                node: proxy.to_string(),
                has_answered: *proxy == cx.known.settings.name || inquiry.answers.contains_key(proxy),
            })
        });
        listed.collect()
    }
}

impl Inquiry {
    /// The applications whose removal `proxy` has not confirmed.
    fn listed_by<'a>(&'a self, member: &'a NodeName, proxy: &NodeName) -> impl Iterator<Item = &'a AppName> {
        let answer = self.answers.get(proxy);
        let apps = self.maintained.iter().map(|(app, _)| app);
        apps.filter(move |app| answer.is_none_or(|listed| listed.contains(&ShortDigest::of_sight(app, member))))
    }
}
