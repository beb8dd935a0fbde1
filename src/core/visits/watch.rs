//! Connects to the published addresses of the members that this node visits, once they have answered a visit.
//!
//! Gossip may take another way than the visitors, and a full visit is too expensive to repeat twice a minute. A lost address is
//! only reported, because a firewall that blocks just this node looks the same.
//!
//! A failed connection counts only if a *control* connection succeeds right after it. That goes to a third server's site, so a
//! broken uplink here or firewalls that admit only a CDN raise no alarm. Without a third site, it goes to the witness.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::addresses::Addresses;
use super::{RECHECK, REPEATS, RETRY, Schedule};
use crate::cluster::known::Known;
use crate::cluster::known::ports::{ClosedPort, REOPENED};
use crate::cluster::view::Member;
use crate::config::App;
use crate::node::effect::AddressState;
use crate::protocol::node_state::ShortDigest;
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::MemberState;
use crate::types::time::Instant;
use crate::types::visit::{AddressResult, Connection, Grade, Question};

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
    /// Whether a visit has asked the other server since the last start or reload.
    has_visited: bool,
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
    is_lost: bool,
    /// When it has ceased to be lost, if that is recent.
    reopened: Option<Instant>,
}

/// The other members that have `app`, each with one of its addresses.
fn others<'a>(known: &'a Known, app: &'a App) -> impl Iterator<Item = (&'a NodeName, IpAddr)> {
    let members = known.view.members().iter().filter(|(name, it)| **name != known.settings.name && !it.is_gone());
    let having = members.filter_map(|(name, member)| Some((name, member.apps.get(&app.name)?)));
    having.flat_map(|(name, app)| app.publish.iter().map(move |address| (name, *address)))
}

impl Port {
    /// Its member, if that says that it serves `app`. Any other failure has its own problem.
    ///
    /// A suspect counts, because a server that has lost its address is suspected again and again.
    fn server<'a>(&self, known: &'a Known, app: &App) -> Option<&'a Member> {
        known.view.members().get(&self.member).filter(|_| known.serves(&self.member, &app.name))
    }

    /// Whether its member still has this address.
    fn exists(&self, known: &Known, app: &App) -> bool {
        let member = known.view.members().get(&self.member).filter(|it| !it.is_gone());
        member.and_then(|it| it.apps.get(&app.name)).is_some_and(|it| it.publish.contains(&self.address.ip()))
    }

    fn record_answer(&mut self, now: Instant, pause: Duration) {
        if self.is_lost {
            self.reopened = Some(now);
        }

        (self.control, self.misses, self.failures, self.is_lost) = (None, 0, None, false);
        self.schedule = Schedule { due: now + pause, ..Schedule::default() };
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
        let is_host_reached = has_gossip_there || connection == Connection::Refused;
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
        if !counts {
            self.failures = None;
            return self.schedule.finish(now, if self.misses < REPEATS { RECHECK } else { MAX_PAUSE });
        }

        let (since, count) = self.failures.get_or_insert((now, 0));
        *count = count.saturating_add(1);
        let detection = app.time_to_down().map_or(Duration::ZERO, |(_, hanging)| app.interval + hanging);
        self.is_lost |= *count >= REPEATS && now.since(*since) >= PATIENCE.max(detection);
        self.schedule.finish(now, if self.is_lost { RECHECK } else { RETRY });
    }
}

impl Watch {
    /// Watches the other servers' addresses that have answered this visit.
    pub(super) fn record_visit(&mut self, known: &Known, app: &App, now: Instant, results: &[AddressResult]) {
        for (member, address) in others(known, app) {
            let Some(result) = results.iter().find(|it| it.address == address) else { continue };
            self.has_visited = true;

            let page = result.page.as_ref().filter(|_| !result.is_local && result.reply.grade() > Grade::Bad);
            let Some(page) = page else { continue };
            let pause = self.pause();
            if let Some(port) = self.ports.iter_mut().find(|it| it.address.ip() == address) {
                port.address.set_port(page.port);
                port.member.clone_from(member);
                port.record_answer(now, pause);
                continue;
            }

            self.ports.push(Port {
                member: member.clone(),
                address: SocketAddr::new(address, page.port),
                schedule: Schedule { due: now + RECHECK, ..Schedule::default() },
                control: None,
                misses: 0,
                failures: None,
                is_lost: false,
                reopened: None,
            });
        }
    }

    /// Stops watching the members that others have displaced from the `visited` ones. A member that is away stays, because its
    /// port may be closed after the reboot. A lost port stays until it answers.
    pub(super) fn retain_visited(&mut self, known: &Known, app: &App, visited: &Addresses) {
        self.ports.retain(|port| {
            let is_reported = port.is_lost || port.reopened.is_some();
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
            }
        }

        let is_heard = |port: &Port| port.server(known, app).is_some_and(|it| it.state != MemberState::Suspect);
        let port = self.ports.iter_mut().find(|it| it.schedule.is_due(now) && is_heard(it))?;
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
            port.record_answer(now, pause);
        }
    }

    /// Records the result of a control, or of a connection that has failed.
    pub(super) fn finish(&mut self, known: &Known, app: &App, now: Instant, number: u64, connection: Connection) {
        let Some(index) = self.ports.iter().position(|it| it.schedule.running == Some(number)) else { return };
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
        let usable = others.filter(|it| it.server(known, app).is_some() || it.misses >= REPEATS);
        usable.min_by_key(|it| it.misses).map(|it| it.address)
    }

    /// A member to which connections keep failing, even if this node may be the cause.
    pub(super) fn unanswered(&self) -> Option<&NodeName> {
        let is_unanswered = |it: &&Port| it.is_lost || it.misses >= REPEATS && it.failures.is_none();
        self.ports.iter().find(is_unanswered).map(|it| &it.member)
    }

    /// What this node gossips about the ports of `app`.
    pub(super) fn reports(&self, app: &AppName) -> BTreeMap<ShortDigest, String> {
        let mut reports = BTreeMap::new();
        for port in &self.ports {
            if port.is_lost {
                reports.insert(ShortDigest::of_port(app, &port.member), port.address.to_string());
            } else if port.reopened.is_some() {
                reports.entry(ShortDigest::of_port(app, &port.member)).or_insert_with(|| REOPENED.to_owned());
            }
        }
        reports
    }

    /// The addresses that have stopped answering, each with its member.
    pub(super) fn lost(&self) -> impl Iterator<Item = (&NodeName, IpAddr)> {
        self.ports.iter().filter(|it| it.is_lost).map(|it| (&it.member, it.address.ip()))
    }

    /// A lost port whose member is in service.
    pub(super) fn closed_port(&self, known: &Known, app: &App) -> Option<ClosedPort> {
        let port = self.ports.iter().find(|it| it.is_lost && it.server(known, app).is_some())?;
        let watchers = vec![known.settings.name.clone()];
        Some(ClosedPort { app: app.name.clone(), server: port.member.clone(), address: port.address, watchers })
    }

    /// What one of two servers finds at the other's addresses.
    pub(super) fn state(&self, known: &Known, app: &App) -> AddressState {
        if let Some(closed) = self.closed_port(known, app) {
            return AddressState::Lost { text: closed.text(), remedy: closed.remedy() };
        }

        let count = others(known, app).count();
        if self.lost().next().is_some() || !self.has_visited && (count > 0 || known.view.members().len() < 2) {
            AddressState::Unknown
        } else if self.ports.len() == count {
            AddressState::Answering
        } else {
            AddressState::Unwatched
        }
    }
}
