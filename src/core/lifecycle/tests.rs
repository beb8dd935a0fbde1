//! Tries every order of the ways in, up to [`DEPTH`] steps, against a model of the shell.

use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use crate::config::Config;
use crate::permissions::lock::{Consent, Pin};
use crate::types::event::{EventKind, RunEnd, StopReason};
use crate::types::time::{Instant, Wall};

const DEPTH: usize = 5;
/// The marks of the components that the file has at first and later, that asks for more, and that an order names.
const FIRST: u8 = 1;
const EDITED: u8 = 2;
const GREEDY: u8 = 3;
const ORDERED: u8 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Restart,
    Upgrade,
    UpgradeAskingForMore,
    EditFile,
    Reload,
    Approve,
    Rollback,
    /// A signed order takes over, or is rolled back to the config.
    Rollout,
    Trap,
    Prove,
    /// Compilations start to hang, or end.
    ToggleCompiler,
    ToggleDisk,
}

const STEPS: [Step; 12] = {
    use Step::*;
    [
        Restart,
        Upgrade,
        UpgradeAskingForMore,
        EditFile,
        Reload,
        Approve,
        Rollback,
        Rollout,
        Trap,
        Prove,
        ToggleCompiler,
        ToggleDisk,
    ]
};

const fn version(mark: u8) -> Digest {
    Digest::new([mark; 32])
}

/// A life cycle, its shell, and what an observer has seen.
#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches of the model")]
struct World {
    lifecycle: Lifecycle,
    history: Vec<Step>,
    millis: u64,
    last_task: u64,
    section: usize,
    lock: Locked,
    file: u8,
    is_signed: bool,
    is_hanging: bool,
    is_full: bool,
    compiling: Vec<(u64, Origin)>,
    current: Option<Digest>,
    kept: Option<Digest>,
    offered: Option<Digest>,
    unanswered: BTreeSet<Ticket>,
    approved: BTreeSet<Digest>,
    /// The last version that was loaded, proven or gone back to.
    trusted: Option<Digest>,
    /// The versions whose last run has trapped.
    trapped: BTreeSet<Digest>,
    has_lost_a_write: bool,
    reverts: usize,
}

impl World {
    fn now(&mut self) -> Now {
        self.millis += 1;
        Now { at: Instant::default() + Duration::from_millis(self.millis), wall: Wall(self.millis) }
    }

    fn call(&mut self, sections: &[Handler], call: impl FnOnce(&mut Lifecycle, &mut Context<'_>)) {
        let (handler, now) = (&sections[self.section], self.now());
        let mut cx = Context { handler, now, last_task: &mut self.last_task, out: Vec::new() };
        call(&mut self.lifecycle, &mut cx);
        let mut stored = None;
        for output in cx.out {
            match output {
                Output::Task(Task::Prepare { number, origin }) => self.compiling.push((number, origin)),
                Output::Task(Task::Store(locked, _)) => {
                    self.has_lost_a_write |= self.is_full;
                    stored = Some(if self.is_full { Err("full".into()) } else { Ok(()) });
                    if !self.is_full {
                        self.lock = Some(*locked).filter(|locked| !locked.is_empty()).unwrap_or_default();
                    }
                }
                Output::Task(Task::EndProbation) => self.lock.probation = None,
                Output::Task(Task::Switch { kept }) => {
                    assert!(kept.is_none() || [self.current, self.kept].contains(&kept), "{:?}", self.history);
                    (self.current, self.kept) = (self.offered.take(), kept);
                }
                Output::Task(Task::Stop(_)) => (self.current, self.kept, self.trusted) = (None, None, None),
                Output::Task(Task::Answer(ticket, _)) => assert!(self.unanswered.remove(&ticket), "{:?}", self.history),
                Output::Task(Task::Release { .. }) => self.offered = None,
                Output::TookOver { takeover, version, before, failure, .. } => {
                    self.observe(takeover, version, before, failure.is_some());
                }
                Output::Refused(_) => {}
            }
        }
        if let Some(stored) = stored {
            self.send(sections, Event::Stored(stored));
        }
    }

    fn observe(&mut self, takeover: Takeover, version: Digest, before: Option<Digest>, is_revert: bool) {
        if is_revert {
            self.reverts += 1;
            assert!(!self.trapped.contains(&version), "went back to a failing version: {:?}", self.history);
            let working = self.trusted.filter(|trusted| !self.trapped.contains(trusted));
            assert!(working.is_none_or(|it| it == version), "went back to an unproven version: {:?}", self.history);
        }
        // A stored probation goes on after a start, and after an order. Its fallback is not followed through the order.
        let resumes = takeover != Takeover::Upgrade && self.lifecycle.probation().is_some();
        self.trusted.take_if(|trusted| resumes && *trusted == self::version(ORDERED));
        if !resumes && (takeover != Takeover::Upgrade || before.is_none()) {
            self.trusted = Some(version);
        }
        if takeover == Takeover::Upgrade && self.trusted.is_some_and(|it| self.trapped.contains(&it)) {
            self.trusted = None;
        }
        self.trapped.remove(&version);
    }

    fn send(&mut self, sections: &[Handler], event: Event) {
        self.call(sections, |it, cx| it.handle(cx, event));
    }

    fn command(&mut self, sections: &[Handler], request: impl FnOnce(Ticket) -> Request) {
        let ticket = 10 + self.history.len() as u64;
        let request = request(ticket);
        self.unanswered.extend(request.ticket());
        self.send(sections, Event::Request(request));
    }

    fn authority(&self) -> Authority {
        if self.is_signed { Authority::Order } else { Authority::Lock(Ok(self.lock.clone())) }
    }

    /// What the shell finds at `origin`.
    fn find(&mut self, handler: &Handler, origin: Origin) -> Result<Option<Candidate>, RequestError> {
        let (sha256, file) = (|pin: &Pin| pin.sha256, version(self.file));
        let found = match origin {
            Origin::Section if self.is_signed => Some(version(ORDERED)),
            Origin::Section => self.lock.pinned.as_ref().map(sha256).or(Some(file)),
            Origin::File(known) if known == Some(file) => return Ok(None),
            Origin::File(_) => Some(file),
            Origin::Upload(ticket) => Some(version(if ticket > 100 { GREEDY } else { ticket as u8 })),
            Origin::Held(held) => self.lock.held.as_ref().map(sha256).filter(|it| *it == held),
            Origin::Before => self.lock.before.as_ref().map(sha256),
            Origin::Earlier => self.lock.earlier_pin().map(sha256),
            Origin::Kept => self.kept,
        };
        self.offered = found;
        let mut candidate = Candidate::unpinned(found.ok_or_else(|| RequestError::Conflict("there is none".into()))?);
        candidate.pin.asks.extend((found == Some(version(GREEDY))).then(|| "http GET /".into()));
        candidate.is_pinned = !handler.watch && !self.is_signed;
        candidate.file = matches!(origin, Origin::Section | Origin::File(_) | Origin::Upload(_)).then_some(file);
        Ok(Some(candidate))
    }

    fn replace(&mut self, sections: &[Handler], takeover: Takeover) {
        let found = Ok(self.find(&sections[self.section], Origin::Section).unwrap().unwrap());
        self.send(sections, Event::Replaced { takeover, found, authority: self.authority() });
    }

    fn run(&mut self, sections: &[Handler], end: &RunEnd) {
        let (Some(version), started) = (self.current, self.now().at) else { return };
        self.call(sections, |it, cx| {
            it.record_run(cx, version, Run { kind: EventKind::AppDown, end, started, is_crash: false });
        });
    }

    fn take(&mut self, sections: &[Handler], step: Step) {
        self.history.push(step);
        match step {
            Step::Restart => {
                (self.lifecycle, self.current, self.kept) = Default::default();
                (self.compiling, self.unanswered) = Default::default();
                self.send(sections, Event::Request(Request::Load));
            }
            Step::Upgrade => self.command(sections, |ticket| Request::Upgrade(ticket, Consent::SameRights)),
            Step::UpgradeAskingForMore => self.command(sections, |it| Request::Upgrade(it + 100, Consent::SameRights)),
            Step::EditFile => {
                self.file = if self.file == FIRST { EDITED } else { FIRST };
                self.command(sections, |_| Request::ReadFile);
            }
            // A signed section overrides the config's.
            Step::Reload if self.is_signed => {}
            Step::Reload => {
                self.section = 1 - self.section;
                self.replace(sections, Takeover::Load);
            }
            Step::Approve => {
                let held = self.lock.held.as_ref().map_or(version(0), |held| held.sha256);
                self.approved.insert(held);
                self.command(sections, |ticket| Request::Approve(ticket, held));
            }
            Step::Rollback => self.command(sections, Request::Rollback),
            Step::Rollout => {
                self.is_signed = !self.is_signed;
                self.replace(sections, if self.is_signed { Takeover::Rollout } else { Takeover::Rollback });
            }
            Step::Trap => {
                self.trapped.extend(self.current);
                self.run(sections, &RunEnd::Stopped(StopReason::Trap, String::new()));
            }
            Step::Prove => {
                self.trapped.retain(|it| Some(*it) != self.current);
                let done = RunEnd::Done { changed: true, text: String::new(), attributes: Vec::new() };
                (0..10).for_each(|_| self.run(sections, &done));
                // A rollback that has begun is completed.
                self.trusted = self.current.filter(|_| self.compiling.is_empty() || !self.is_reverting());
            }
            Step::ToggleCompiler => self.is_hanging = !self.is_hanging,
            Step::ToggleDisk => self.is_full = !self.is_full,
        }
        // A version in memory needs no compiler.
        while let Some(at) = self.compiling.iter().position(|(_, origin)| !self.is_hanging || *origin == Origin::Kept) {
            let (number, origin) = self.compiling.remove(at);
            let found = self.find(&sections[self.section], origin);
            self.send(sections, Event::Prepared { number, found, authority: self.authority() });
        }
    }

    fn is_reverting(&self) -> bool {
        self.lifecycle.requests().any(Request::goes_back)
    }

    fn check(&self, handler: &Handler) {
        let (history, current) = (&self.history, self.current);
        assert_eq!(self.lifecycle.version(), current, "{history:?}");
        assert!(current.is_none() || self.is_signed == (current == Some(version(ORDERED))), "{history:?}");
        // The first component is pinned without approval, whichever it is.
        let needs_approval = |it: &Digest| *it == version(GREEDY) && self.lock.before.is_some();
        assert!(current.filter(needs_approval).is_none_or(|it| self.approved.contains(&it)), "{history:?}");
        if self.is_hanging {
            return;
        }
        assert!(!self.lifecycle.is_busy() && self.unanswered.is_empty(), "{history:?}");
        if !self.has_lost_a_write {
            assert!(current.is_some(), "{history:?}");
            assert!(
                handler.watch || self.is_signed || self.lock.pinned.as_ref().map(|it| it.sha256) == current,
                "{history:?}"
            );
        }
        let has_way_back = self.trusted.is_some_and(|trusted| !self.trapped.contains(&trusted));
        assert!(!(has_way_back && current.is_some_and(|it| self.trapped.contains(&it))), "it stays: {history:?}");
    }

    /// Returns how many versions were rolled back in all histories that start with this one.
    fn explore(&self, sections: &[Handler], depth: usize) -> usize {
        let next = |step| {
            let mut world = self.clone();
            world.take(sections, step);
            world.check(&sections[0]);
            world.explore(sections, depth - 1)
        };
        if depth == 0 { self.reverts } else { STEPS.into_iter().map(next).sum() }
    }
}

#[test]
fn every_order_of_changes_ends_on_a_version_that_may_run_and_works() {
    for (watch, is_loading) in [(false, false), (false, true), (true, false)] {
        let sections = ["1s", "2s"].map(|timeout| {
            let text = format!(
                "[node]\nname = \"a\"\nbind = \"127.0.0.1:7946\"\n[cluster]\nname = \"c\"\n[[handler]]\nname = \"h\"\n\
                 source = \"file:/h.wasm\"\nwatch = {watch}\nconfig.timeout = \"{timeout}\""
            );
            Config::parse(&text).unwrap().handlers.remove(0)
        });
        let mut world = World { file: FIRST, is_hanging: is_loading, ..World::default() };
        world.take(&sections, Step::Restart);
        assert!(world.explore(&sections, DEPTH) > 0);
    }
}
