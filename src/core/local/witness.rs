//! A witness for two nodes: an address that each of them reaches in its own way, such as the provider's gateway.
//!
//! Of two nodes neither one is a majority. If the other node is missing and the witness answers, this node's own
//! network works, and it decides alone. The witness says nothing about the other node, which may be alive and reach the
//! witness too.
//!
//! So each node may remove the other one, unless its site answers (`visits`). `dispatcher::guards::survivor` decides who has the last
//! word. The quorum disk of cluster managers is similar, but it arbitrates, and an operator has to run it.

use std::net::IpAddr;
use std::time::Duration;

use super::Local;
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::config::{App, Check, TcpCheck, TwoNode};
use crate::local::health::Health;
use crate::protocol::node_state::{AppState, SurvivorRule};
use crate::types::dirty::Dirty;
use crate::types::failure::Failure;
use crate::types::name::AppName;
use crate::types::status::WitnessStatus;
use crate::types::time::Instant;

/// How often the witness is asked when it has just become needed.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The pause then grows with the time for which it has been needed, divided by this.
const PAUSE_DIVISOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// How often it is asked otherwise, so that an operator learns in time if it does not answer.
const AT_REST: Duration = Duration::from_secs(60);
/// How long an answer may take.
const TIMEOUT: Duration = Duration::from_secs(2);
/// This many failures in a row are reported.
const FALL: u32 = 3;

/// This node's witness. It is probed like an application.
#[derive(Debug)]
pub(crate) struct Witness {
    app: App,
    health: Health,
    asked: Instant,
    needed_since: Option<Instant>,
    /// Until when the last answer counts.
    attested_until: Instant,
    /// Whether the last question has had no answer.
    has_missed: bool,
}

impl Witness {
    pub(crate) fn new(now: Instant, check: TcpCheck) -> Self {
        let check = Check::Tcp(check);
        Self {
            health: Health::new(now, &check),
            app: App {
                interval: AT_REST,
                timeout: TIMEOUT,
                rise: 1,
                fall: FALL,
                ..App::new(AppName::new("witness").expect("letters"), check)
            },
            asked: now,
            needed_since: None,
            attested_until: now,
            has_missed: false,
        }
    }

    fn attests(&self, now: Instant) -> bool {
        now < self.attested_until
    }

    /// When the witness is to be asked next, or when its last answer stops counting.
    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let ends = Some(self.attested_until).filter(|_| self.attests(now));
        [self.health.poll_timeout(), ends].into_iter().flatten().min()
    }
}

/// Whether the witness is given as an address that another member has, and this node has not.
fn is_witness_on_peer(known: &Known) -> bool {
    let Some(witness) = &known.settings.witness else { return false };
    let Ok(address) = witness.host.parse::<IpAddr>() else { return false };
    if address.is_loopback() {
        return false;
    }

    let mut is_on_peer = false;
    for (name, member) in known.view.current() {
        if member.address.ip() == address || member.apps.values().any(|app| app.publish.contains(&address)) {
            if *name == known.settings.name {
                return false;
            }
            is_on_peer = true;
        }
    }
    is_on_peer
}

impl Local {
    /// Whether the witness has just answered.
    pub(crate) fn is_attested(&self, now: Instant) -> bool {
        self.witness.as_ref().is_some_and(|witness| witness.attests(now))
    }

    /// What this node would do if it were the only one left of two.
    pub(crate) fn survivor_rule(&self, known: &Known) -> SurvivorRule {
        match (known.settings.two_node, self.witness.as_ref().map(|it| it.health.state())) {
            (TwoNode::TrustSurvivor, _) => SurvivorRule::Trust,
            (_, Some(_)) if is_witness_on_peer(known) => SurvivorRule::WitnessOnPeer,
            (_, Some(AppState::Up)) => SurvivorRule::Witness,
            (_, Some(_)) => SurvivorRule::SilentWitness,
            (TwoNode::Hold, None) => SurvivorRule::Hold,
            (TwoNode::Undecided, None) => SurvivorRule::Undecided,
        }
    }

    /// Replaces or removes the witness.
    pub(crate) fn replace_witness(&mut self, known: &mut Known, now: Instant, witness: Option<TcpCheck>) {
        if known.settings.witness != witness {
            let before = std::mem::replace(&mut self.witness, witness.clone().map(|check| Witness::new(now, check)));
            let running = before.and_then(|before| before.health.running());
            self.out.outputs(running.map(|number| Output::EndCheck { number }));
            known.settings.witness = witness;
        }
    }

    /// Asks the witness more often while it is needed.
    pub(crate) fn need_witness(&mut self, now: Instant, is_needed: bool) {
        let Some(witness) = &mut self.witness else { return };
        if is_needed != witness.needed_since.is_some() {
            witness.needed_since = is_needed.then_some(now);
            self.doubt_witness(now);
        }
    }

    /// Discards the last answer. While the witness is needed, it is asked at once.
    pub(crate) fn doubt_witness(&mut self, now: Instant) {
        let Some(witness) = &mut self.witness else { return };
        witness.attested_until = now;
        if witness.needed_since.is_some() {
            witness.health.hurry(now);
        }
    }

    pub(super) fn ask_witness(&mut self, now: Instant) {
        let Some(witness) = &mut self.witness else { return };
        let number = self.checks_started + 1;
        if witness.health.start_check(now, number) {
            (self.checks_started, witness.asked) = (number, now);
            self.out.output(Output::AskWitness { number, app: Box::new(witness.app.clone()) });
        }
    }

    /// Handles a check's result if it belongs to the witness.
    pub(super) fn on_witness_done(
        &mut self,
        known: &mut Known,
        now: Instant,
        number: u64,
        result: &Result<(), Failure>,
    ) {
        let Some(witness) = self.witness.as_mut().filter(|it| it.health.running() == Some(number)) else {
            return;
        };
        let has_missed = std::mem::replace(&mut witness.has_missed, result.is_err());
        witness.app.interval = AT_REST;
        if let Some(since) = witness.needed_since {
            witness.app.interval = (now.since(since) / PAUSE_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE);
            if result.is_ok() {
                // It counts until the next answer is overdue, whose question comes with a jitter.
                witness.attested_until = witness.asked + witness.app.interval.mul_f64(1.1) + TIMEOUT;
                if has_missed {
                    self.out.push(Effect::ProbeAgain);
                }
            }
            // The consequences are drawn in one place.
            known.dirty = Dirty::All;
        }
        if witness.health.finish_check(now, number, &witness.app, result, &mut self.rng) {
            let state = witness.health.state();
            let reason = if state == AppState::Down { witness.health.reason().to_owned() } else { String::new() };
            self.out.notice(Notice::Witness { state, reason });
        }
    }

    pub(crate) fn witness_status(&self) -> Option<WitnessStatus> {
        let witness = self.witness.as_ref()?;
        let Check::Tcp(TcpCheck { host, port, .. }) = &witness.app.check else { return None };
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        Some(WitnessStatus { address: format!("{host}:{port}"), state: witness.health.state().as_str().into() })
    }
}
