//! This node's own state and its view of the others: checks, node states, and the orders of operators.

mod beat;
mod certificates;
mod changes;
mod check_requests;
mod clock;
mod drain;
mod forget;
pub mod health;
mod hold;
mod leave;
mod maintenance;
mod observe;
mod own_state;
mod owned_addresses;
mod remote_handlers;
mod remote_maintenance;
mod sight;
mod witness;

use std::collections::BTreeMap;

use rand::rngs::StdRng;

use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::cluster::settings::Settings;
use crate::local::health::Health;
use crate::types::certificate::Certificate;
use crate::types::name::AppName;
use crate::types::time::{Instant, Now};

pub use self::beat::BeatError;
pub(crate) use self::clock::State as Clock;
pub use self::forget::ForgetError;
pub use self::hold::HoldError;
pub use self::maintenance::NoSuchApp;
pub(crate) use self::own_state::state_fits;

/// The checks of this node, and its way out of the cluster.
#[derive(Debug)]
pub(crate) struct Local {
    /// In the order of the applications in the settings.
    health: Vec<Health>,
    checks_started: u64,
    /// The certificate that each application's current check saw last.
    certificates: BTreeMap<AppName, Certificate>,
    check_requests: check_requests::State,
    observe: observe::State,
    orders: remote_maintenance::State,
    witness: Option<witness::Witness>,
    /// When the claims were last written to the disk.
    claims_kept: Option<Instant>,
    clock: Clock,
    /// Whether this node was joined at the last update of its view.
    looked_joined: bool,
    remote_handlers: remote_handlers::State,
    draining: Option<drain::Draining>,
    /// The applications that other servers must keep serving, or the drain is cancelled.
    relieved: Vec<AppName>,
    leaving: Option<leave::Leaving>,
    /// Whether this node was told to leave for good, and not only to stop.
    gives_up_vote: bool,
    /// Whether an operator has told this node to leave, so that its next start is in maintenance.
    is_retired: bool,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Local {
    pub(crate) fn new(now: Now, settings: &Settings, clock: Clock, rng: StdRng) -> Self {
        Self {
            health: settings.apps.iter().map(|app| Health::new(now.at, &app.check)).collect(),
            checks_started: 0,
            certificates: BTreeMap::new(),
            check_requests: check_requests::State::default(),
            observe: observe::State::default(),
            orders: remote_maintenance::State::default(),
            witness: settings.witness.clone().map(|check| witness::Witness::new(now.at, check)),
            claims_kept: None,
            clock,
            looked_joined: false,
            remote_handlers: remote_handlers::State::default(),
            draining: None,
            relieved: Vec::new(),
            leaving: None,
            gives_up_vote: false,
            is_retired: false,
            rng,
            out: Outbox::default(),
        }
    }

    /// Starts the checks that are due, and ends the orders whose time is over.
    pub(crate) fn handle_timeout(&mut self, known: &mut Known, now: Now) {
        if !known.is_leaving {
            self.answer_check_requests(known, now.at);
            self.start_checks(known, now.at);
            self.ask_witness(now.at);
            self.start_observing(now.at);
            self.expire_beats(known, now.at);
        }
        self.maintenance_due(known, now);
        self.holds_due(known, now);
    }

    /// When a check is due, or an order of an operator ends.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        let orders = [Self::maintenance_ends(known), Self::hold_ends(known), self.drain_ends(known)];
        let health = self.health.iter().filter_map(Health::poll_timeout).min();
        let witness = self.witness.as_ref().and_then(|witness| witness.poll_timeout(known.seen.at));
        let checks = [health, witness, self.observe.poll_timeout(), self.check_requests.poll_timeout()];
        // A leaving node checks nothing.
        let checks = checks.into_iter().filter(|_| !known.is_leaving);
        orders.into_iter().chain(checks).chain([self.orders.poll_timeout()]).flatten().min()
    }
}
