//! Connects to the published addresses of the members that this node visits, once they have answered a visit, or have failed
//! visits that another address has answered. The list is persisted, so neither a reload nor a restart ends a report.
//!
//! Gossip may take another way than the visitors, and a full visit is too expensive to repeat twice a minute. One watcher's loss
//! is only reported, because a firewall that blocks just this node looks the same. Two of them can remove a server (`observations`).
//!
//! A failed connection counts only if a *control* connection succeeds right after it. That goes to a third server's site, so a
//! broken uplink here raises no alarm. Without a third site, it goes to the witness. If the control fails too, the port is
//! only *unreached*, and `cluster/known/ports.rs` compares that with what the other members find.
//!
//! To notice a port that closes, a server connects to the addresses that have answered its visits, and to those that
//! give no response although another server's address does. It does so every 30 seconds, or up to every minute if it
//! watches more than two addresses. The alert is called `port/NAME`. An application with observers gets no such alert,
//! because the observers take the address out of DNS.
//!
//! A server remembers these addresses across restarts. It forgets the closed ones if all its notifiers ignore
//! `unreachable-address`, or at `picored reload --forget` if it has no notifier.

mod observations;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::addresses::Addresses;
use super::{RECHECK, REPEATS, RETRY, Schedule};
use crate::boundary::effect::AddressState;
use crate::boundary::visit::Question;
use crate::cluster::known::Known;
use crate::cluster::known::ports::ClosedPort;
use crate::cluster::view::Member;
use crate::config::App;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::visit_reports::VisitReport;
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;
use crate::types::visit::{AddressResult, Connection, Grade, PortState, WatchedPort};

/// An address must fail for this long, because its web server may be restarting.
const PATIENCE: Duration = Duration::from_secs(40);
/// A connection costs about 400 bytes. So the pause grows with the number of ports, from [`RECHECK`] to [`MAX_PAUSE`].
const PAUSE_PER_PORT: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// A port is reported as reopened for this long, so that the other watchers have noticed too, and the all-clear is sent.
const REOPENED_FOR: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct Watch {
    ports: Vec<Port>,
    /// Whether a visit has asked the other server since the last start.
    has_visited: bool,
    /// How long a port must stay open before its loss counts.
    min_open: Duration,
}

#[derive(Debug)]
struct Port {
    member: NodeName,
    address: SocketAddr,
    schedule: Schedule,
    /// The control connection, if that is the next one.
    control: Option<Question>,
    /// How many connections in a row have failed, for whatever reason.
    misses: u32,
    /// Since when connections have failed although this node's network works, and how many.
    failures: Option<(Instant, u32)>,
    /// Since when connections have failed together with their controls.
    unreached_since: Option<Instant>,
    state: PortState,
    was_open: bool,
    /// Since when it has been open, while that is too short for `was_open`.
    opened: Option<Instant>,
    /// When it has opened again, if that is recent.
    reopened: Option<Instant>,
}

/// The other members that have `app`, each with one of its addresses.
fn others<'a>(known: &'a Known, app: &'a App) -> impl Iterator<Item = (&'a NodeName, IpAddr)> {
    let members = known.view.current().filter(|(name, _)| **name != known.settings.name);
    let having = members.filter_map(|(name, member)| Some((name, member.apps.get(&app.name)?)));
    having.flat_map(|(name, app)| app.publish.iter().map(move |address| (name, *address)))
}

impl Port {
    fn new(member: &NodeName, address: SocketAddr, due: Instant) -> Self {
        Self {
            member: member.clone(),
            address,
            schedule: Schedule { due, ..Schedule::default() },
            control: None,
            misses: 0,
            failures: None,
            unreached_since: None,
            state: PortState::Open,
            was_open: false,
            opened: None,
            reopened: None,
        }
    }

    /// Whether its state is from before this node's start, and is about to be tested. It may have been repaired since.
    fn is_outdated(&self, known: &Known, app: &AppName) -> bool {
        self.state != PortState::Open && self.misses == 0 && known.passes_check(&self.member, app)
    }

    /// Its member, if that says that it serves `app`. Any other failure has its own problem.
    ///
    /// A suspect counts, because a server that has lost its address is suspected again and again.
    fn server<'a>(&self, known: &'a Known, app: &App) -> Option<&'a Member> {
        known.view.members().get(&self.member).filter(|_| known.passes_check(&self.member, &app.name))
    }

    /// Whether its member still has this address.
    fn exists(&self, known: &Known, app: &App) -> bool {
        let Some(member) = known.view.members().get(&self.member) else {
            // After a power cut, this node may be back before that member.
            return !known.view.has_seen(&self.member) && known.remembered.iter().any(|(name, _)| *name == self.member);
        };

        let is_arriving = member.handlers.is_none();
        let has_address = member.apps.get(&app.name).is_some_and(|seen| seen.publish.contains(&self.address.ip()));
        member.presence.is_member() && (is_arriving || has_address)
    }

    fn record_answer(&mut self, now: Instant, pause: Duration, min_open: Duration) {
        let reopened = if self.state == PortState::Open { self.reopened } else { Some(now) };
        let since = self.opened.unwrap_or(now);
        let was_open = self.was_open || now.since(since) >= min_open;
        let opened = (!was_open).then_some(since);
        let pause = if was_open { pause } else { RETRY };
        *self = Self { reopened, was_open, opened, ..Self::new(&self.member, self.address, now + pause) };
    }

    /// Records a connection that was not accepted, and chooses its control.
    fn record_miss(
        &mut self,
        known: &Known,
        app: &App,
        now: Instant,
        connection: Connection,
        third: Option<SocketAddr>,
    ) {
        self.misses = self.misses.saturating_add(1);

        let has_gossip_there = self.server(known, app).is_some_and(|it| it.address.ip() == self.address.ip());
        let is_one_way = !self.was_open && known.responds_to(&self.member) == Some(true);
        let is_host_reached = has_gossip_there || is_one_way || connection == Connection::Refused;
        self.control = match (third, &known.settings.witness) {
            (Some(address), _) => Some(Question::Port(address)),
            (None, Some(witness)) if !is_host_reached => {
                Some(Question::Witness(witness.clone(), Family::of(self.address.ip())))
            }
            (None, _) => return self.judge_miss(app, now, is_host_reached),
        };
        self.schedule.finish(now, Duration::ZERO);
    }

    fn judge_miss(&mut self, app: &App, now: Instant, counts: bool) {
        let detection = app.time_to_down().map_or(Duration::ZERO, |(_, hanging)| app.interval + hanging);
        let patience = PATIENCE.max(detection);

        if !counts {
            self.failures = None;
            if now.since(*self.unreached_since.get_or_insert(now)) >= patience {
                self.state = self.state.max(PortState::Unreached);
            }
            return self.schedule.finish(now, if self.state == PortState::Open { RECHECK } else { MAX_PAUSE });
        }

        let (since, count) = self.failures.get_or_insert((now, 0));
        *count = count.saturating_add(1);
        if *count >= REPEATS && now.since(*since) >= patience {
            self.state = PortState::Closed;
        }
        self.schedule.finish(now, if self.state == PortState::Closed { RECHECK } else { RETRY });
    }
}

impl Watch {
    /// Continues to watch the ports of `app` among those that were `stored`.
    pub(super) fn restore(app: &AppName, stored: &[WatchedPort]) -> Self {
        let mut watch = Self::default();
        for port in stored.iter().filter(|port| port.app == *app) {
            let new = Port::new(&port.member, port.address, Instant::default());
            watch.ports.push(Port { state: port.state, was_open: port.was_open, ..new });
        }
        watch
    }

    pub(super) fn stored(&self, app: &AppName) -> impl Iterator<Item = WatchedPort> {
        self.ports.iter().filter(|port| port.opened.is_none()).map(|port| WatchedPort {
            app: app.clone(),
            member: port.member.clone(),
            address: port.address,
            state: port.state,
            was_open: port.was_open,
        })
    }

    /// Stops watching the ports whose connections fail.
    pub(super) fn forget_closed(&mut self, visited: &mut Addresses) {
        for port in self.ports.extract_if(.., |port| port.state != PortState::Open || port.misses > 0) {
            visited.forget(port.address.ip());
        }
    }

    /// Watches the other servers' addresses that have answered this visit, or that should have.
    pub(super) fn record_visit(
        &mut self,
        known: &Known,
        app: &App,
        now: Instant,
        results: &[AddressResult],
        visited: &Addresses,
    ) {
        for (member, address) in visited.unresponsive() {
            if !known.accepts_closed_ports() && self.ports.iter().all(|port| port.address.ip() != address.ip()) {
                self.ports.push(Port::new(member, address, now));
            }
        }

        for (member, address) in others(known, app) {
            let Some(result) = results.iter().find(|it| it.address == address) else { continue };
            self.has_visited = true;

            let page = result.page.as_ref().filter(|_| !result.is_local && result.reply.grade() > Grade::Bad);
            let Some(page) = page else { continue };
            let pause = self.pause();
            let Some(port) = self.ports.iter_mut().find(|it| it.address.ip() == address) else {
                let mut new = Port::new(member, SocketAddr::new(address, page.port), now);
                new.record_answer(now, RECHECK, self.min_open);
                self.ports.push(new);
                continue;
            };

            // An answer at port 80 must not give the all-clear for a closed port 443.
            let watched = port.address.port();
            if port.state == PortState::Closed && page.port != watched && visited.has_port(watched) {
                continue;
            }

            port.address.set_port(page.port);
            port.member.clone_from(member);
            port.record_answer(now, pause, self.min_open);
        }
    }

    /// Stops watching the members that others have displaced from the `visited` ones. A member that is away stays, because its
    /// port may be closed after the reboot. A lost port stays until it answers.
    pub(super) fn retain_visited(&mut self, known: &Known, app: &App, visited: &Addresses) {
        self.min_open = visited.min_open;
        self.ports.retain(|port| {
            let is_reported = port.state == PortState::Closed || port.reopened.is_some();
            is_reported || port.server(known, app).is_none() || visited.includes(port.address.ip())
        });
    }

    fn pause(&self) -> Duration {
        let count = u32::try_from(self.ports.len()).unwrap_or(u32::MAX);
        PAUSE_PER_PORT.saturating_mul(count).clamp(RECHECK, MAX_PAUSE)
    }

    pub(super) fn start(&mut self, known: &Known, app: &App, now: Instant, number: u64) -> Option<Question> {
        self.ports.retain(|port| port.exists(known, app));
        for port in &mut self.ports {
            port.reopened.take_if(|at| now.since(*at) >= REOPENED_FOR);
            if port.server(known, app).is_none() {
                port.failures = None;
                port.unreached_since = None;
            }
        }

        let is_heard = |port: &Port| port.server(known, app).is_some_and(|server| !server.presence.is_suspect());
        let port = self.ports.iter_mut().find(|port| port.schedule.is_due(now) && is_heard(port))?;
        port.schedule.start(now, number);
        Some(port.control.clone().unwrap_or(Question::Port(port.address)))
    }

    /// The port to which the visit with this number connects, unless that is a control.
    pub(super) fn asked_port(&self, number: u64) -> Option<SocketAddr> {
        let port = self.ports.iter().find(|it| it.schedule.running == Some(number))?;
        port.control.is_none().then_some(port.address)
    }

    /// Records that `address` has accepted a connection, whichever application has asked.
    pub(super) fn record_accepted(&mut self, now: Instant, address: SocketAddr) {
        let pause = self.pause();
        if let Some(port) = self.ports.iter_mut().find(|it| it.address == address) {
            port.record_answer(now, pause, self.min_open);
        }
    }

    /// Records the result of a control, or of a connection that has failed.
    pub(super) fn finish(
        &mut self,
        known: &Known,
        app: &App,
        now: Instant,
        number: u64,
        connection: Connection,
        visited: &mut Addresses,
    ) {
        let Some(index) = self.ports.iter().position(|it| it.schedule.running == Some(number)) else { return };
        // A guessed port that was open only briefly may have been certbot's. The next visit decides.
        if self.ports[index].opened.is_some() {
            self.ports.remove(index);
            return visited.schedule.hurry();
        }
        let third = self.third_site(known, app, &self.ports[index]);

        let port = &mut self.ports[index];
        if port.control.take().is_some() {
            port.judge_miss(app, now, connection == Connection::Accepted);
        } else {
            port.record_miss(known, app, now, connection, third);
        }
    }

    /// The port of another member than that of `failed`, in the same family, which is the most likely to answer.
    ///
    /// A port that has long been closed is chosen even while its member is away. Otherwise each deploy behind firewalls that
    /// admit only a CDN would leave no third site, and raise an alarm.
    fn third_site(&self, known: &Known, app: &App, failed: &Port) -> Option<SocketAddr> {
        let others = self
            .ports
            .iter()
            .filter(|it| it.member != failed.member && it.address.is_ipv4() == failed.address.is_ipv4());
        let usable =
            others.filter(|it| it.server(known, app).is_some() || it.misses >= REPEATS || it.state != PortState::Open);
        usable.min_by_key(|it| it.misses).map(|it| it.address)
    }

    /// A member to which connections keep failing, even if this node may be the cause.
    pub(super) fn unanswered(&self) -> Option<&NodeName> {
        let is_unanswered = |it: &&Port| it.state != PortState::Open || it.misses >= REPEATS && it.failures.is_none();
        self.ports.iter().find(is_unanswered).map(|it| &it.member)
    }

    /// Whether connections to all watched ports of `member` keep failing.
    pub(super) fn has_lost(&self, member: &NodeName) -> bool {
        let mut ports = self.ports.iter().filter(|port| port.member == *member).peekable();
        ports.peek().is_some() && ports.all(|port| port.state != PortState::Open && port.misses > 0)
    }

    /// What this node gossips about the ports of `app`.
    pub(super) fn reports(&self, known: &Known, app: &AppName) -> BTreeMap<ShortDigest, VisitReport> {
        let mut ports =
            Vec::from_iter(self.ports.iter().filter(|it| it.state != PortState::Open || it.reopened.is_some()));
        ports.sort_by_key(|port| port.state);

        // The worst of a member's ports comes last, and stands for all.
        let mut reports = BTreeMap::new();
        for port in ports.into_iter().filter(|port| !port.is_outdated(known, app)) {
            let report = match port.state {
                PortState::Open => VisitReport::PortReopened,
                PortState::Unreached => VisitReport::PortUnreached(port.address),
                PortState::Closed => VisitReport::PortClosed(port.address),
            };
            reports.insert(ShortDigest::of_port(app, &port.member), report);
        }
        reports
    }

    /// A closed port whose member is in service.
    pub(super) fn closed_port(&self, known: &Known, app: &App) -> Option<ClosedPort> {
        let mut closed = self.ports.iter().filter(|port| port.state == PortState::Closed);
        let port = closed.find(|port| port.server(known, app).is_some() && !port.is_outdated(known, &app.name))?;

        Some(ClosedPort {
            app: app.name.clone(),
            server: port.member.clone(),
            address: port.address,
            watchers: vec![known.settings.name.clone()],
            is_shared: false,
        })
    }

    /// What one of two servers finds at the other's addresses.
    pub(super) fn state(&self, known: &Known, app: &App) -> AddressState {
        if let Some(closed) = self.closed_port(known, app) {
            return AddressState::Lost { text: closed.text(), remedy: closed.remedy(known) };
        }

        let count = others(known, app).count();
        let has_closed = self.ports.iter().any(|port| port.state == PortState::Closed);
        if has_closed || !self.has_visited && (count > 0 || known.view.members().len() < 2) {
            AddressState::Unknown
        } else if self.ports.len() == count {
            AddressState::Answering
        } else {
            AddressState::Unwatched
        }
    }
}
