//! This node's own state: the checks of its applications, and the node state that it gossips.

use std::collections::BTreeMap;

use super::Local;
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::settings::SettingsError;
use crate::config::App;
use crate::local::health::Health;
use crate::protocol::node_state::{
    AppReport, AppState, LocalHealth, MAX_NODE_STATE, NodeState, ROOM_FOR_APPS, ShortDigest,
};
use crate::protocol::reasons::Reasons;
use crate::protocol::restart::Checked;
use crate::protocol::visit_reports::{VisitReport, VisitReports};
use crate::protocol::wire::{self, Report};
use crate::types::certificate::Certificate;
use crate::types::failure::Failure;
use crate::types::maintenance::Term;
use crate::types::name::AppName;
use crate::types::time::Instant;

impl Local {
    pub(super) fn start_checks(&mut self, known: &Known, now: Instant) {
        for (app, health) in known.settings.apps.iter().zip(&mut self.health) {
            let number = self.checks_started + 1;
            if health.start_check(now, number) {
                self.checks_started = number;
                self.out.output(Output::Check { number, app: Box::new(app.clone()) });
            }
        }
    }

    pub(crate) fn on_check_done(&mut self, known: &mut Known, now: Instant, number: u64, result: Result<(), Failure>) {
        self.on_witness_done(known, now, number, &result);
        self.on_observed(known, now, number, &result);
        let (mut apps, rng) = (known.settings.apps.iter().zip(&mut self.health), &mut self.rng);
        if let Some(index) = apps.position(|(app, health)| health.finish_check(now, number, app, &result, rng)) {
            self.verdict_changed(known, index);
        } else {
            self.announce_symptoms(known);
        }
        self.answer_check_requests(known, now);
    }

    /// Announces a symptom that has changed without a new verdict.
    pub(super) fn announce_symptoms(&mut self, known: &Known) {
        let announced = known.node_states.get(&known.settings.name).into_iter().flat_map(|own| &own.apps);
        if announced.zip(&self.health).any(|(app, health)| app.symptom != health.symptom()) {
            self.out.push(Effect::Announce);
        }
    }

    /// Withdraws the good results from before a pause, so that they do not put this node back into DNS.
    pub(crate) fn expire_results(&mut self, now: Instant) {
        for health in &mut self.health {
            let running = health.running();
            if health.expire_result(now) {
                self.out.outputs(running.map(|number| Output::EndCheck { number }));
                self.out.push(Effect::Announce);
            }
        }
    }

    /// Reports a changed verdict on the application at `index`.
    pub(super) fn verdict_changed(&mut self, known: &Known, index: usize) {
        let (app, health) = (known.settings.apps[index].name.clone(), &self.health[index]);
        let state = health.state();
        let reason = if state == AppState::Down { health.reason().to_owned() } else { String::new() };
        self.out.notice(Notice::Health { app, state, reason });
        self.out.push(Effect::Announce);
    }

    /// The node state, with the reasons of other owners' `faults`, and the reports about `ports` and `responses`.
    /// A turn may `restrict` an application's state.
    pub(crate) fn own_state(
        &self,
        known: &Known,
        sequence: u64,
        faults: &[(ShortDigest, String)],
        [ports, responses]: [&[(ShortDigest, VisitReport)]; 2],
        restrict: impl Fn(&AppName, AppState) -> AppState,
    ) -> NodeState {
        let before = known.node_states.get(&known.settings.name);
        let apps = known.settings.apps.iter().zip(&self.health).map(|(app, health)| {
            let is_maintained = self.draining.is_some() || known.maintained.contains_key(&app.name);
            let publish = known.addresses.published(app);
            let state =
                if is_maintained { AppState::Maintenance } else { restrict(&app.name, verdict(known, app, health)) };
            let before = before.and_then(|node_state| node_state.apps.iter().find(|it| it.name == app.name));
            let changed = before.filter(|it| it.state == state).map_or(sequence, |it| it.changed);
            let is_untested = known.is_untested(app);
            AppReport { state, symptom: health.symptom(), is_untested, changed, publish, ..AppReport::new(app) }
        });
        let apps = self.with_details(known, apps.collect());
        let sites = known.away_sites.iter().map(|(subject, site)| (*subject, site.report()));
        let visits: Vec<_> = sites.chain(ports.iter().copied()).collect();
        NodeState {
            node: known.settings.name.clone(),
            boot: known.settings.boot,
            sequence,
            leaving: self.leaving.as_ref().map(|_| known.membership.identity().generation),
            keeps_vote: self.leaving.as_ref().is_some_and(|leaving| leaving.keeps_vote),
            departure: self.leaving.as_ref().map(|leaving| leaving.departure),
            is_transient: known.settings.leave_on_stop,
            apps,
            // Other owners know these.
            ready: false,
            handlers: Vec::new(),
            failing: Vec::new(),
            values: None,
            keys: Some(known.settings.keys.fingerprints()).filter(|keys| !keys.primary.is_of_no_key()),
            rollouts: None,
            has_files: false,
            turn: None,
            work: None,
            warnings: Default::default(),
            drills: Vec::new(),
            splits: 0,
            config: None,
            survivor_rule: self.survivor_rule(known),
            local_health: LocalHealth::Working,
            holding: Self::holding_tags(known),
            sees_down: self.sees_down_tags(known),
            observes: known.settings.observed.iter().map(|app| ShortDigest::of_app(&app.name)).collect(),
            release: known.release,
            tags: known.settings.tags.clone(),
            is_stopping: self.draining.is_some(),
            reasons: self.reasons(known, faults),
            visits: VisitReports::new(&[&visits, responses].concat()),
            later: known.later.clone(),
        }
    }

    /// Adds each inherited priority, the end and the note of each maintenance, and the state of each certificate, as far as the
    /// node state has room.
    fn with_details(&self, known: &Known, mut apps: Vec<AppReport>) -> Vec<AppReport> {
        /// For the empty fields before a detail, and the longer length prefix.
        const OVERHEAD: usize = 16;
        let mut used = None;
        let mut fits = |apps: &[AppReport], size: usize| {
            let observed = known.settings.observed.len() * size_of::<ShortDigest>();
            let required =
                || apps.iter().map(AppReport::size).sum::<usize>() + wire::size(&known.settings.tags) + observed;
            let used = used.get_or_insert_with(required);
            *used += size + OVERHEAD;
            *used <= ROOM_FOR_APPS
        };
        for (index, app) in known.settings.apps.iter().enumerate() {
            let inherited = app.selection.inherited_priority;
            apps[index].inherited_priority = inherited.filter(|_| fits(&apps, wire::size(&inherited)));

            // Any stop looks like maintenance, so a term tells the others that this one may take long.
            let is_stopping = self.draining.is_some() || self.leaving.is_some();
            let term = known.maintained.get(&app.name).filter(|term| is_stopping || **term != Term::default());
            apps[index].maintenance = term.filter(|term| fits(&apps, wire::size(*term))).cloned();
            let certificate = self.certificate(app);
            if certificate != Certificate::Fine && fits(&apps, wire::size(&certificate)) {
                apps[index].certificate = certificate;
            }
        }
        apps
    }

    fn reasons(&self, known: &Known, faults: &[(ShortDigest, String)]) -> Reasons {
        let own = known.settings.apps.iter().zip(&self.health).map(|(app, it)| (&app.name, &known.settings.name, it));
        let mut failed = Vec::new();
        let mut timeouts = Vec::new();
        for (app, member, health) in own.chain(self.observed_health()) {
            if health.state() != AppState::Down {
                continue;
            }
            failed.push((app, member, health.reason()));
            if health.is_timeout() {
                timeouts.push(health.reason());
            }
        }

        let unaddressed = known.settings.apps.iter().filter_map(|app| Some((&app.name, known.addresses.failure(app)?)));
        let unaddressed: Vec<_> = unaddressed.collect();
        let checks = unaddressed.iter().map(|(app, why)| (*app, &known.settings.name, why.as_str())).chain(failed);
        let checks = checks.map(|(app, member, reason)| (ShortDigest::of_sight(app, member), reason));
        let faults = faults.iter().map(|(subject, text)| (*subject, text.as_str()));
        Reasons::new(faults.chain(checks), &timeouts)
    }

    /// Why the last check of this node's `app` failed, in full, while it is down.
    pub(crate) fn check_failure(&self, known: &Known, app: &AppName) -> Option<&str> {
        let (_, health) = known.settings.apps.iter().zip(&self.health).find(|(it, _)| it.name == *app)?;
        (health.state() == AppState::Down).then(|| health.reason()).filter(|reason| !reason.is_empty())
    }

    /// This node's applications with their states, whatever maintenance there is.
    pub(crate) fn own_health<'a>(&'a self, known: &'a Known) -> impl Iterator<Item = (&'a App, AppState, &'a Health)> {
        known.settings.apps.iter().zip(&self.health).map(|(app, health)| (app, verdict(known, app, health), health))
    }

    /// Checks these applications now, if they would otherwise wait for their `interval`.
    pub(crate) fn check_soon(&mut self, known: &Known, apps: &[AppName]) {
        let all = known.settings.apps.iter().zip(&mut self.health);
        all.filter(|(app, it)| apps.contains(&app.name) && it.is_settled()).for_each(|(_, it)| it.hurry(known.seen.at));
    }

    /// The current results of the checks.
    pub(crate) fn checked(&self, known: &Known) -> Vec<Checked> {
        known.settings.apps.iter().zip(&self.health).map(|(app, health)| health.checked(app)).collect()
    }

    /// Restores the results that the checks had before a restart.
    pub(crate) fn resume_checks(&mut self, known: &Known, now: Instant) {
        let Some(note) = &known.restart_note else { return };
        for (key, checked) in &note.observed {
            self.observe.recalled.entry(key.clone()).or_default().push(checked.clone());
        }
        for (index, app) in known.settings.apps.iter().enumerate() {
            if let Some(health) = note.checks.iter().find_map(|checked| Health::resumed(now, app, checked)) {
                self.health[index] = health;
            }
            if self.health[index].state() != AppState::Unknown {
                self.verdict_changed(known, index);
            }
        }
    }

    /// Replaces the applications after a reload. Those with the same name and check keep their health.
    pub(crate) fn replace_apps(&mut self, known: &mut Known, now: Instant, apps: Vec<App>) {
        let old = std::mem::take(&mut known.settings.apps).into_iter().zip(std::mem::take(&mut self.health));
        let mut old: BTreeMap<_, _> = old.map(|(app, health)| (app.name.clone(), (app, health))).collect();
        let mut unwanted = Vec::new();
        let health = apps.iter().map(|app| match old.remove(&app.name) {
            Some((before, mut health)) => {
                if is_checked_otherwise(&before, app) {
                    unwanted.extend(health.running());
                    self.certificates.remove(&app.name);
                    health.start_over(now, &app.check);
                }
                health
            }
            None => Health::new(now, &app.check),
        });
        self.health = health.collect();
        self.certificates.retain(|name, _| !old.contains_key(name));
        unwanted.extend(old.values().filter_map(|(_, health)| health.running()));
        self.out.outputs(unwanted.into_iter().map(|number| Output::EndCheck { number }));
        known.addresses.configure(now, &apps, known.settings.advertise_from.as_ref());
        known.settings.apps = apps;
        self.end_foreign_maintenance(known);
        self.reset_observed(known);
    }
}

/// The state of `app` by its checks and its addresses.
fn verdict(known: &Known, app: &App, health: &Health) -> AppState {
    match health.state() {
        // The members keep what they publish now, so a restart removes no address.
        AppState::Up if known.addresses.is_pending(app) => AppState::Unknown,
        AppState::Up if known.addresses.failure(app).is_some() => AppState::Down,
        state => state,
    }
}

/// Fails if the node state is too large to be sent.
pub(crate) fn state_fits(node_state: &NodeState) -> Result<(), SettingsError> {
    let size = wire::size(&Report::from(node_state));
    if size > MAX_NODE_STATE { Err(SettingsError::RecordTooLarge(size)) } else { Ok(()) }
}

/// Whether the application's check has changed, so that earlier results say nothing about it.
fn is_checked_otherwise(before: &App, after: &App) -> bool {
    let App { publish, publish_from, port, tags, observe, selection, .. } = before.clone();
    App { publish, publish_from, port, tags, observe, selection, ..after.clone() } != *before
}
