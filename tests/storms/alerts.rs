//! Drawn troubles on a site with a pager. The judge knows only what was done to the machines, and what the pager has received.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::{Handler, Source, TcpCheck};
use picored_core::types::event::RunEnd;
use picored_core::types::status::ProblemKind;
use picored_sim::{Simulation, System, node_name, run_with_problems};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::setting::{secs, settled, without_holds};

/// The `notify_after` that the judge expects, in seconds.
const WAIT: u64 = 300;
/// By this many seconds the nodes may misjudge the length of one outage.
const DETECTION: u64 = 25;

struct Site {
    simulation: Simulation,
    /// The machine, the start and the end of each outage, in seconds.
    outages: Vec<(usize, u64, u64)>,
    mistakes: Vec<String>,
}

impl Site {
    fn new(seed: u64, count: usize, notify_after: Duration, notify_ignore: Vec<&'static str>) -> Self {
        let mut template = without_holds();
        template.witness = (count == 2).then(|| TcpCheck::new("192.0.2.254", 443));
        template.handlers.push(Handler {
            name: "pager".parse().unwrap(),
            source: Source::Builtin("notify".into()),
            config: Default::default(),
            notify_after,
            notify_ignore,
            ..template.handlers[0].clone()
        });
        let mut simulation = settled(seed, System::Picored, template, count);
        simulation.run(secs(30));
        Self { simulation, outages: Vec::new(), mistakes: Vec::new() }
    }

    /// Returns the incidents that have paged in that time, and those of the other messages.
    fn run(&mut self, seconds: u64, problems: &[(usize, ProblemKind)]) -> [Vec<String>; 2] {
        let before = self.simulation.handlers.chat.len();
        run_with_problems(&mut self.simulation, seconds, problems);
        let new = &self.simulation.handlers.chat[before..];
        [true, false].map(|pages| new.iter().filter(|it| it.pages() == pages).map(|it| it.incident.clone()).collect())
    }

    fn require(&mut self, holds: bool, mistake: &str) {
        if !holds {
            self.mistakes.push(mistake.to_owned());
        }
    }

    /// One server fails. That must page if it lasts, and must not if the outages of the last hour are short in sum.
    fn outage(&mut self, machine: usize, is_death: bool, seconds: u64) {
        let start = self.simulation.elapsed().as_secs();
        if is_death {
            self.simulation.kill(machine);
        } else {
            self.simulation.set_apps(machine, false);
        }
        let [pages, _] = self.run(seconds, &[]);

        self.outages.push((machine, start, start + seconds));
        let recent = self.outages.iter().filter(|(it, _, end)| *it == machine && end + 3600 + DETECTION > start);
        let at_most: u64 = recent.map(|(_, start, end)| end - start + DETECTION).sum();
        self.require(pages.is_empty() || at_most >= WAIT, "needless page");
        self.require(!pages.is_empty() || seconds < WAIT + DETECTION, "missing page");
    }

    fn repair(&mut self, machine: usize) {
        if !self.simulation.runs(machine) {
            self.simulation.start(machine);
        }
        self.simulation.set_apps(machine, true);
        self.run(200, &[]);
        self.require_no_alert();
    }

    fn require_no_alert(&mut self) {
        let mut open = BTreeSet::new();
        for message in self.simulation.handlers.chat.iter().filter(|it| !it.is_harmless) {
            if message.pages() {
                open.insert(message.incident.clone());
            } else {
                open.remove(&message.incident);
            }
        }
        self.require(open.is_empty(), "open alert");
    }

    fn forget(&mut self, machine: usize) {
        self.simulation.forget((machine + 1) % self.simulation.len(), machine).unwrap();
        let [_, others] = self.run(40, &[]);
        self.require(others == [format!("server/{}", node_name(machine))], "not one removal");
        self.require_no_alert();
    }

    /// A disk is full. If that lasts, it is one warning, one reminder a week later, and one all-clear.
    fn full_disk(&mut self, machine: usize, is_lasting: bool) {
        let problems = [(machine, ProblemKind::Disk)];
        let first = self.run(if is_lasting { 700 } else { 450 }, &problems);
        for machine in 0..self.simulation.len() {
            self.simulation.set_clock_forward(machine, secs(7 * 24 * 3600));
        }
        let heard = [first, self.run(30, &problems), self.run(700, &[])];

        let expected = if is_lasting { &["warning/disk", "reminder", "warning/disk"][..] } else { &[] };
        self.require(heard.iter().all(|[pages, _]| pages.is_empty()), "needless page");
        self.require(heard.concat().concat() == expected, "wrong warnings");
    }

    /// A server fails and recovers while the pager is out of reach. Afterwards, one message says so and leaves no alert.
    fn unheard_outage(&mut self, machine: usize, is_death: bool, seconds: u64) {
        self.simulation.handlers.chat_end = Some(RunEnd::Retry("status 503".into()));
        if is_death {
            self.simulation.kill(machine);
        } else {
            self.simulation.set_apps(machine, false);
        }
        self.run(seconds, &[]);
        self.repair(machine);

        self.simulation.handlers.chat_end = None;
        let [pages, others] = self.run(400, &[]);
        self.require(pages.is_empty(), "needless page");
        self.require(others == [format!("server/{}", node_name(machine))], "not one closing message");
    }

    /// The database of all servers stops and returns. That is one page and one all-clear.
    fn database_outage(&mut self, seconds: u64) {
        let count = self.simulation.len();
        (0..count).for_each(|machine| self.simulation.set_apps(machine, false));
        let first = self.run(seconds, &[]);
        (0..count).for_each(|machine| self.simulation.set_apps(machine, true));
        let last = self.run(400, &[]);

        let lengths = [first, last].map(|messages| messages.map(|it| it.len()));
        self.require(lengths == [[1, 0], [0, 1]], "not one message for each change");
        self.require_no_alert();
    }

    fn kill_site(&mut self) {
        (0..self.simulation.len()).for_each(|machine| self.simulation.set_apps(machine, false));
        let [pages, _] = self.run(DETECTION, &[]);
        self.require(!pages.is_empty(), "missing page");
    }
}

#[test]
fn people_hear_of_what_needs_them_and_of_nothing_else() {
    storms(8, |seed| {
        let count = 2 + (seed % 4) as usize;
        let mut site = Site::new(seed, count, secs(WAIT), Vec::new());
        for _ in 0..6 {
            let rng = site.simulation.rng();
            let (machine, is_lasting) = (rng.random_range(0..count), rng.random_ratio(1, 3));
            let seconds = rng.random_range(if is_lasting { 280..400 } else { 30..150 });
            match rng.random_range(0..6) {
                0 => site.full_disk(machine, !is_lasting),
                1 if count > 3 => {
                    site.outage(machine, true, seconds);
                    site.forget(machine);
                }
                kind => site.outage(machine, kind < 4, seconds),
            }
            site.repair(machine);
        }

        site.kill_site();
        site.mistakes.extend(site.simulation.violations().iter().map(ToString::to_string));
        assert_none(&site.mistakes, || format!("{:?}\n{:#?}", site.outages, site.simulation.handlers.chat));
    });
}

#[test]
fn each_outage_is_told_once_also_if_it_is_shared_or_the_pager_is_down() {
    storms(8, |seed| {
        let count = 2 + (seed % 4) as usize;
        let mut site = Site::new(seed, count, Duration::ZERO, Vec::new());
        for _ in 0..3 {
            let rng = site.simulation.rng();
            let machine = rng.random_range(0..count);
            let seconds = rng.random_range(60..200);
            match rng.random_range(0..3) {
                0 => site.database_outage(seconds),
                kind => site.unheard_outage(machine, kind == 1, seconds),
            }
        }

        site.mistakes.extend(site.simulation.violations().iter().map(ToString::to_string));
        assert_none(&site.mistakes, || format!("{:#?}", site.simulation.handlers.chat));
    });
}

/// The controls of the judge.
#[test]
fn other_settings_are_noticed() {
    let mut eager = Site::new(1, 3, Duration::ZERO, Vec::new());
    eager.outage(1, true, 60);
    eager.require_no_alert();
    assert_eq!(eager.mistakes, ["needless page", "open alert"]);

    let mut deaf = Site::new(1, 3, secs(540), vec!["disk"]);
    deaf.full_disk(2, true);
    deaf.outage(1, true, 400);
    assert_eq!(deaf.mistakes, ["wrong warnings", "missing page"]);

    let mut patient = Site::new(1, 3, secs(WAIT), Vec::new());
    patient.unheard_outage(1, true, 60);
    patient.database_outage(0);
    assert_eq!(patient.mistakes, ["not one closing message", "not one message for each change"]);
}
