//! A site and its clock. While time passes, the judges see the machines, the provider's record and the pager, but no node.

use std::collections::BTreeMap;

use picored_core::config::Seed;
use picored_core::node::{Settings, Stored};
use picored_core::types::event::RunEnd;
use picored_sim::{Simulation, System, Template, address, node_name};

use super::layout::Layout;
use super::pager::{Facts, Pager};
use super::retirement::add_shop;
use super::visits::{TTL, Visits};
use crate::setting::{draw_api_in_storms, number, secs};

/// When all has been well for this many seconds, each documented pause is over, and each warning has had its all-clear.
pub(super) const CALM: u64 = 15 * 60;
/// The seconds between two looks while nothing changes.
const IDLE_STEP: u64 = 30;
/// A person corrects a fixed record when a server has failed for this many seconds.
const CORRECTION: u64 = 20 * 60;

pub(super) struct Site {
    pub(super) simulation: Simulation,
    pub(super) layout: Layout,
    /// The machine that plays each server.
    pub(super) servers: Vec<usize>,
    /// The machine whose uplink has failed.
    pub(super) offline: Option<usize>,
    /// The ends of a broken link.
    pub(super) apart: Vec<usize>,
    /// The machine whose site answers 502.
    pub(super) deploying: Option<usize>,
    /// The machines whose config has a second site, and the incident of that site's failure.
    pub(super) with_shop: Vec<usize>,
    pub(super) shop_trouble: Option<String>,
    pub(super) provider_fails_until: u64,
    pub(super) pager: Pager,
    /// With picored's record, a fixed one, one that a person corrects, and one that follows each failure at once.
    pub(super) visits: [Visits; 4],
    /// Since when the site has not worked on each machine.
    failing_since: BTreeMap<usize, u64>,
    /// The first mistake of each kind.
    pub(super) mistakes: Vec<String>,
    /// What led to each of them.
    pub(super) traces: String,
    last_trouble: u64,
}

impl Site {
    pub(super) fn new(seed: u64, layout: Layout, template: Template) -> Self {
        let mut simulation = Simulation::new(seed, System::Picored, template, layout.size());
        simulation.trace.is_complete = number("PICORED_TRACE").is_some();
        draw_api_in_storms(&mut simulation);
        simulation.visits.has_timeouts = true;
        simulation.handlers.connect_timeout = Some(secs(5));
        // Both of two servers may lead, also after a replacement.
        simulation.has_separate_clusters = layout.size() == 2;

        let mut site = Self {
            simulation,
            layout,
            servers: (0..layout.size()).collect(),
            offline: None,
            apart: Vec::new(),
            deploying: None,
            with_shop: Vec::new(),
            shop_trouble: None,
            provider_fails_until: 0,
            pager: Pager::default(),
            visits: Default::default(),
            failing_since: BTreeMap::new(),
            mistakes: Vec::new(),
            traces: String::new(),
            last_trouble: 0,
        };
        site.pager.may_forget = layout.size() > 2;

        for machine in 0..layout.size() {
            site.install(machine);
        }
        site.simulation.run(secs(90));
        site
    }

    pub(super) fn now(&self) -> u64 {
        self.simulation.elapsed().as_secs()
    }

    /// The config of a machine. As with `join-script`, its seeds are the servers that were there before it.
    pub(super) fn settings(&mut self, machine: usize) -> Settings {
        let mut settings = self.simulation.settings(machine);
        if self.layout != Layout::Fleet {
            let older = self.servers.iter().filter(|it| **it < machine);
            settings.seeds = older.map(|it| Seed::Address(address(*it, 0))).collect();
        }
        if self.with_shop.contains(&machine) {
            add_shop(&mut settings);
        }
        settings
    }

    /// The first start of a machine.
    pub(super) fn install(&mut self, machine: usize) {
        let settings = self.settings(machine);
        let is_newcomer = machine > 0 && self.layout != Layout::Fleet;

        self.simulation.handlers.tokens.insert(machine, 1);
        self.simulation.start_from(machine, settings.advertise, settings, Stored { is_newcomer, ..Stored::default() });
    }

    pub(super) fn start(&mut self, machine: usize) {
        let settings = self.settings(machine);
        self.simulation.start_as(machine, settings);
    }

    /// The servers whose site a visitor can load. That needs no daemon, so whoever turns a machine off also stops its site.
    pub(super) fn working(&self) -> Vec<usize> {
        let works = |machine: &usize| {
            self.simulation.apps_answer(*machine) && ![self.offline, self.deploying].contains(&Some(*machine))
        };
        self.servers.iter().copied().filter(works).collect()
    }

    /// The machines in the provider's record.
    pub(super) fn record(&self) -> Vec<usize> {
        let names = self.simulation.record(&self.simulation.template().apps[0].name).into_iter().flatten();
        names.map(|name| name.as_str().trim_start_matches("web").parse::<usize>().unwrap() - 1).collect()
    }

    /// The servers that a person would have left in a fixed record.
    fn kept_by_hand(&mut self, working: &[usize]) -> Vec<usize> {
        let now = self.now();
        self.failing_since.retain(|machine, _| !working.contains(machine));

        let mut kept = self.servers.clone();
        kept.retain(|it| working.contains(it) || now - *self.failing_since.entry(*it).or_insert(now) < CORRECTION);
        kept
    }

    /// Those of `machines` that belong in DNS.
    fn preferred<'a>(&self, machines: &'a [usize]) -> &'a [usize] {
        if self.layout == Layout::Backup { &machines[..machines.len().min(1)] } else { machines }
    }

    pub(super) fn is_calm(&self) -> bool {
        self.now() >= self.last_trouble + CALM
    }

    pub(super) fn fail(&mut self, mistake: &str) {
        let kind = mistake.split(|it: char| it.is_ascii_digit()).next().unwrap();
        if self.mistakes.iter().all(|known| !known.starts_with(kind)) {
            self.mistakes.push(format!("{mistake} (at {} s)", self.now()));
            self.traces += &format!("\nbefore {kind}:\n{}", self.recent_lines());
        }
    }

    fn recent_lines(&self) -> String {
        let recent = self.simulation.lines().filter(|line| line.at.since_origin().as_secs() + 2 * CALM > self.now());
        recent.map(|line| format!("{line}\n")).collect()
    }

    pub(super) fn run(&mut self, seconds: u64) {
        let end = self.now() + seconds;
        let settled = self.now().max(self.provider_fails_until) + 3 * TTL;

        while self.now() < end {
            let step = if self.now() < settled { 1 } else { IDLE_STEP.min(end - self.now()) };
            self.update_provider();
            picored_sim::run_with_problems(&mut self.simulation, 1, &[]);
            self.simulation.run(secs(step - 1));
            self.judge(step);
        }
    }

    fn update_provider(&mut self) {
        self.simulation.run_ends.clear();
        if self.now() < self.provider_fails_until {
            self.simulation.run_ends.extend(self.servers.iter().map(|it| (*it, RunEnd::Retry("status 503".into()))));
        }
    }

    fn judge(&mut self, seconds: u64) {
        let (now, record, working) = (self.now(), self.record(), self.working());
        let kept = self.kept_by_hand(&working);
        let records = [&record, self.preferred(&self.servers), self.preferred(&kept), self.preferred(&working)];
        let is_right = record.len() == records[1].len() && record.iter().all(|it| records[1].contains(it));
        for (visits, record) in self.visits.iter_mut().zip(records) {
            visits.count(now, seconds, record, &working);
        }

        let facts = self.facts(&record, &working);
        if !facts.troubles.is_empty() {
            self.last_trouble = now;
        }

        self.pager.observe(now, &facts);
        for message in std::mem::take(&mut self.simulation.handlers.chat) {
            let mistake = self.pager.receive(&message);
            if let Some(mistake) = mistake {
                self.fail(&mistake);
            }
        }

        if let Some(violation) = self.simulation.violations().last() {
            self.fail(&violation.to_string());
        }
        if let Some(incident) = self.pager.unreported() {
            self.fail(&format!("missing page: {incident}"));
        }
        if let Some(incident) = self.pager.unresolved().filter(|_| self.is_calm()) {
            self.fail(&format!("open alert: {incident}"));
        }
        if self.is_calm() && !is_right {
            self.fail(&format!("wrong record: machines {record:?}"));
        }
    }

    fn facts(&self, record: &[usize], working: &[usize]) -> Facts {
        let is_in_touch =
            |it: &usize| self.simulation.runs(*it) && self.offline != Some(*it) && !self.apart.contains(it);
        let troubled: Vec<_> = self.servers.iter().filter(|it| !is_in_touch(it) || !working.contains(it)).collect();
        let provider_fails = !self.simulation.run_ends.is_empty();

        let mut troubles: Vec<_> = troubled.iter().map(|it| format!("server/{}", node_name(**it))).collect();
        troubles.extend(provider_fails.then(|| "dns".to_owned()));
        troubles.extend(self.shop_trouble.clone().filter(|it| !troubles.contains(it)));
        Facts {
            troubles,
            is_site_down: record.iter().all(|it| !working.contains(it)),
            can_fail_over: !working.is_empty() && !provider_fails,
            is_removal_blocked: provider_fails && troubled.iter().any(|machine| record.contains(machine)),
        }
    }
}
