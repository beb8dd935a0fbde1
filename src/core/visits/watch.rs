//! With two servers, each connects to the other's published addresses twice a minute, once they have answered a visit.
//!
//! Gossip may take another way than the visitors, and no third server can observe. A lost address is only reported, because a
//! firewall that blocks just this node looks the same. It counts if this node's own network works in that address family.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::{RECHECK, REPEATS, RETRY, Schedule};
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::config::App;
use crate::node::effect::AddressState;
use crate::protocol::node_state::AppState;
use crate::types::address::Family;
use crate::types::name::NodeName;
use crate::types::snapshot::MemberState;
use crate::types::time::Instant;
use crate::types::visit::{AddressResult, Connection, Grade, Question};

/// An address must fail for this long, because its web server may be restarting.
const PATIENCE: Duration = Duration::from_secs(40);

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
    /// Whether the last connection got no reply, so that the next one goes to the witness.
    needs_witness: bool,
    /// Since when connections have failed although this node's network works, and how many.
    failures: Option<(Instant, u32)>,
    is_lost: bool,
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
        let member = known.view.members().get(&self.member)?;
        let is_up = member.apps.get(&app.name).is_some_and(|it| it.up && it.state == AppState::Up);
        (is_up && member.state.is_active()).then_some(member)
    }

    fn finish(&mut self, known: &Known, app: &App, now: Instant, connection: Connection) {
        let is_from_witness = std::mem::take(&mut self.needs_witness);
        let has_gossip_there = self.server(known, app).is_some_and(|it| it.address.ip() == self.address.ip());

        let counts = match connection {
            _ if is_from_witness => connection == Connection::Accepted,
            Connection::Accepted => {
                self.is_lost = false;
                false
            }
            Connection::Refused => true,
            Connection::Silent if known.settings.witness.is_some() && !has_gossip_there => {
                self.needs_witness = true;
                return self.schedule.finish(now, Duration::ZERO);
            }
            Connection::Silent => has_gossip_there,
            Connection::NoAddress => false,
        };
        if !counts {
            self.failures = None;
            return self.schedule.finish(now, RECHECK);
        }

        let (since, count) = self.failures.get_or_insert((now, 0));
        *count = count.saturating_add(1);
        let detection = app.time_to_down().map_or(Duration::ZERO, |(_, hanging)| app.interval + hanging);
        self.is_lost |= *count >= REPEATS && now.since(*since) >= PATIENCE.max(detection);
        self.schedule.finish(now, if self.is_lost { RECHECK } else { RETRY });
    }
}

impl Watch {
    /// Watches the other server's addresses that have answered this visit.
    pub(super) fn record_visit(&mut self, known: &Known, app: &App, now: Instant, results: &[AddressResult]) {
        for (member, address) in others(known, app) {
            let Some(result) = results.iter().find(|it| it.address == address) else { continue };
            self.has_visited = true;

            let page = result.page.as_ref().filter(|_| !result.is_local && result.reply.grade() > Grade::Bad);
            let Some(page) = page else { continue };
            self.ports.retain(|it| it.address.ip() != address);
            self.ports.push(Port {
                member: member.clone(),
                address: SocketAddr::new(address, page.port),
                schedule: Schedule { due: now + RECHECK, ..Schedule::default() },
                needs_witness: false,
                failures: None,
                is_lost: false,
            });
        }
    }

    pub(super) fn start(&mut self, known: &Known, app: &App, now: Instant, number: u64) -> Option<Question> {
        self.ports.retain(|port| others(known, app).any(|it| it == (&port.member, port.address.ip())));
        for port in self.ports.iter_mut().filter(|it| it.server(known, app).is_none()) {
            port.failures = None;
        }

        let is_heard = |port: &Port| port.server(known, app).is_some_and(|it| it.state != MemberState::Suspect);
        let port = self.ports.iter_mut().find(|it| it.schedule.is_due(now) && is_heard(it))?;
        port.schedule.start(now, number);
        Some(match known.settings.witness.as_ref().filter(|_| port.needs_witness) {
            Some(witness) => Question::Witness(witness.clone(), Family::of(port.address.ip())),
            None => Question::Port(port.address),
        })
    }

    pub(super) fn finish(&mut self, known: &Known, app: &App, now: Instant, number: u64, connection: Connection) {
        if let Some(port) = self.ports.iter_mut().find(|it| it.schedule.running == Some(number)) {
            port.finish(known, app, now, connection);
        }
    }

    /// The addresses that have stopped answering, each with its member.
    pub(super) fn lost(&self) -> impl Iterator<Item = (&NodeName, IpAddr)> {
        self.ports.iter().filter(|it| it.is_lost).map(|it| (&it.member, it.address.ip()))
    }

    pub(super) fn state(&self, known: &Known, app: &App) -> AddressState {
        let own = &known.settings.name;
        let lost = self.ports.iter().find(|it| it.is_lost && it.server(known, app).is_some());
        if let Some(Port { member, address, .. }) = lost {
            return AddressState::Lost {
                text: format!(
                    "{own} can no longer connect to {} at {address} ({member}), whose check passes",
                    app.name
                ),
                remedy: format!(
                    "Visitors may fail there too, and picored does not remove {member} for this. Check its firewall, its \
                     uplink and whether it still has that address, or run `picored maintenance on` there. If you have blocked \
                     only {own} on purpose, `picored reload` on {own} accepts that."
                ),
            };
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
