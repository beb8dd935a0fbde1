//! Which version of a handler runs after a damaged lock, a new file name, or a request for more grants.

use std::time::Duration;

use picored_core::config::{Config, Defaults, Handler};
use picored_core::lifecycle::{
    Authority, Candidate, Change, Context, Event, Lifecycle, Origin, Output, Pinning, Request, RequestError, Run,
    Takeover, Task,
};
use picored_core::permissions::lock::{Consent, Locked, Pin};
use picored_core::permissions::wants::Want;
use picored_core::types::event::{EventKind, RunEnd, StopReason};
use picored_core::types::time::{Instant, Now, Wall};
use picored_sim::version;

const LONG: &str = "name = 'h'\nsource = 'file:/h.wasm'";
const SHORT: &str = "name = 'h'\nprovider = 'file:/h.wasm'";
const UPGRADE: Request = Request::Upgrade(1, Consent::SameRights);

/// A life cycle, and a shell that stores the lock at once.
struct Shell {
    lifecycle: Lifecycle,
    handler: Handler,
    lock: Locked,
    elapsed: Duration,
    last_task: u64,
    /// Where the version is that the life cycle waits for.
    awaited: Option<Origin>,
    pinning: Option<Pinning>,
    answer: Option<Result<Change, RequestError>>,
}

impl Shell {
    fn new(section: &str) -> Self {
        let text = format!("node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\n[[handler]]\n{section}");
        Self {
            lifecycle: Lifecycle::default(),
            handler: Config::parse(&text).unwrap().handlers.remove(0),
            lock: Locked::default(),
            elapsed: Duration::ZERO,
            last_task: 0,
            awaited: None,
            pinning: None,
            answer: None,
        }
    }

    /// A handler whose first version runs.
    fn running() -> Self {
        let mut shell = Self::new(LONG);
        shell.install(Request::Load, component(1));
        shell
    }

    fn call(&mut self, call: impl FnOnce(&mut Lifecycle, &mut Context<'_>)) {
        let now = Now { at: Instant::from_origin(self.elapsed), wall: Wall(self.elapsed.as_secs() * 1000) };
        let mut cx = Context { handler: &self.handler, now, last_task: &mut self.last_task, out: Vec::new() };
        call(&mut self.lifecycle, &mut cx);

        for output in cx.out {
            match output {
                Output::Task(Task::Prepare { origin, .. }) => self.awaited = Some(origin),
                Output::Task(Task::Answer(_, answer)) => self.answer = Some(answer),
                Output::Task(Task::Store(lock, pinning)) => {
                    self.lock = *lock;
                    self.pinning = pinning;
                    self.send(Event::Stored(Ok(())));
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, event: Event) {
        self.call(|lifecycle, cx| lifecycle.handle(cx, event));
    }

    fn authority(&self) -> Authority {
        Authority::Lock(Ok(self.lock.clone()))
    }

    fn prepared(&mut self, found: Result<Candidate, RequestError>, authority: Authority) {
        self.awaited.take().expect("the life cycle waits for a version");
        self.send(Event::Prepared { number: self.last_task, found: found.map(Some), authority });
    }

    fn provide(&mut self, candidate: Candidate) {
        self.prepared(Ok(candidate), self.authority());
    }

    fn install(&mut self, request: Request, candidate: Candidate) {
        self.send(Event::Request(request));
        self.provide(candidate);
    }

    fn rename_file(&mut self, candidate: Candidate) {
        self.send(Event::NewFile { candidate, locked: self.lock.clone() });
    }

    fn end_run(&mut self, end: &RunEnd) {
        let version = self.lifecycle.version().unwrap();
        let run = Run { kind: EventKind::AppDown, end, started: Instant::from_origin(self.elapsed), is_crash: false };
        self.call(|lifecycle, cx| lifecycle.record_run(cx, version, run));
    }

    fn trap(&mut self) {
        self.end_run(&RunEnd::Stopped(StopReason::Trap, String::new()));
    }

    /// The marks of the version that runs, and of the one that waits for approval.
    fn marks(&self) -> (Option<u8>, Option<u8>) {
        let held = self.lock.held.as_ref().map(|pin| pin.sha256.bytes()[0]);
        (self.lifecycle.version().map(|digest| digest.bytes()[0]), held)
    }

    /// A component from which the short section derives a grant for `url`.
    fn asking_for(&self, mark: u8, url: &str) -> Candidate {
        let wants = [Want::new("http", &format!("POST {url}"), "")];
        let described = self.handler.described(&wants, Defaults::default()).unwrap();
        let pin = Pin::with_grants(version(mark), &described, &wants);
        Candidate { grants: pin.grants.clone(), pin, file: Some(version(1)), ..component(mark) }
    }
}

fn component(mark: u8) -> Candidate {
    Candidate { is_pinned: true, ..Candidate::unpinned(version(mark)) }
}

fn greedy(mark: u8) -> Candidate {
    let mut candidate = component(mark);
    candidate.pin.asks.insert("http GET https://elsewhere.example/".into());
    candidate
}

#[test]
fn after_damage_to_the_lock_a_component_waits_for_approval() {
    let mut shell = Shell::new(LONG);
    shell.lock.is_lost = true;
    shell.install(Request::Load, component(1));
    assert_eq!(shell.marks(), (None, Some(1)));

    shell.install(Request::Approve(1, version(1)), component(1));
    assert_eq!(shell.marks(), (Some(1), None));
}

#[test]
fn no_version_takes_over_while_the_lock_cannot_be_read() {
    let unreadable = Authority::Lock(Err("permission denied".into()));

    let mut shell = Shell::new(LONG);
    shell.send(Event::Request(Request::Load));
    shell.prepared(Ok(component(1)), unreadable.clone());
    assert_eq!(shell.lifecycle.state(), "is not pinned: permission denied");

    let mut shell = Shell::running();
    shell.send(Event::Request(UPGRADE));
    shell.prepared(Ok(component(2)), unreadable);
    assert_eq!(shell.marks(), (Some(1), None));
    assert!(matches!(shell.answer, Some(Err(RequestError::Disk(_)))), "{:?}", shell.answer);
}

#[test]
fn upgrade_is_refused_if_a_signed_order_has_arrived_during_its_compilation() {
    let mut shell = Shell::running();
    shell.send(Event::Request(UPGRADE));
    shell.prepared(Ok(component(2)), Authority::Order);

    assert_eq!(shell.marks(), (Some(1), None));
    assert_eq!(shell.answer, Some(Err(RequestError::signed("h"))));
}

#[test]
fn upgrade_before_the_first_load_is_compared_with_the_configured_component() {
    let mut shell = Shell::new(LONG);
    shell.send(Event::Request(UPGRADE));
    assert_eq!(shell.awaited, Some(Origin::Section));

    shell.provide(component(1));
    shell.provide(greedy(2));
    assert_eq!(shell.marks(), (Some(1), Some(2)));
}

#[test]
fn older_version_is_announced_and_needs_consent() {
    let numbered = |mark| {
        let mut candidate = component(mark);
        candidate.pin.version = format!("{mark}.0.0");
        candidate
    };
    let mut shell = Shell::new(LONG);
    shell.install(Request::Load, numbered(2));

    shell.install(Request::Upgrade(1, Consent::NoDowngrade), numbered(1));
    assert_eq!(shell.marks(), (Some(2), None));
    assert_eq!(shell.answer.take().unwrap().unwrap().downgrade.unwrap(), ["2.0.0", "1.0.0"]);

    shell.install(UPGRADE, numbered(1));
    assert_eq!(shell.marks(), (Some(1), None));
}

#[test]
fn new_file_name_is_an_upgrade_within_the_same_rights() {
    let mut shell = Shell::running();
    shell.rename_file(greedy(2));
    assert_eq!(shell.marks(), (Some(1), Some(2)));

    shell.rename_file(component(3));
    assert_eq!(shell.marks(), (Some(3), None));

    shell.trap();
    assert_eq!(shell.awaited, Some(Origin::Kept));
}

#[test]
fn new_file_name_for_the_running_component_keeps_its_probation() {
    let mut shell = Shell::running();
    shell.install(UPGRADE, component(2));
    shell.rename_file(component(2));

    shell.trap();
    assert_eq!(shell.awaited, Some(Origin::Before));
}

#[test]
fn watched_file_that_a_reload_finds_is_rolled_back_if_it_fails() {
    let mut shell = Shell::new(&format!("{LONG}\nwatch = true"));
    shell.install(Request::Load, Candidate::unpinned(version(1)));

    let found = Ok(Candidate::unpinned(version(2)));
    shell.send(Event::Replaced { takeover: Takeover::Upgrade, found, authority: shell.authority() });
    assert_eq!(shell.marks(), (Some(2), None));

    shell.trap();
    assert_eq!(shell.awaited, Some(Origin::Kept));
}

#[test]
fn component_of_an_earlier_source_is_not_pinned_as_the_new_file() {
    let mut shell = Shell::new(LONG);
    shell.install(Request::Load, Candidate { is_of_earlier_source: true, file: Some(version(2)), ..component(1) });

    assert_eq!(shell.pinning, Some(Pinning::EarlierSource));
    assert_eq!(shell.awaited, Some(Origin::File(None)), "the new file is still news");
}

#[test]
fn fallback_that_cannot_be_loaded_is_tried_only_once() {
    let mut shell = Shell::running();
    shell.install(UPGRADE, component(2));
    shell.trap();
    shell.prepared(Err(RequestError::Unfit("its copy is gone".into())), shell.authority());

    shell.trap();
    assert_eq!((shell.marks(), shell.awaited), ((Some(2), None), None));
}

#[test]
fn derived_grants_run_only_as_they_were_shown_and_approved() {
    let mut shell = Shell::new(SHORT);
    let shown = shell.asking_for(1, "https://a.example/");
    let other = shell.asking_for(1, "https://b.example/");
    shell.install(Request::Load, shown);
    assert_eq!(shell.marks(), (None, Some(1)));

    shell.install(Request::Approve(1, version(1)), other.clone());
    assert_eq!(shell.marks(), (None, Some(1)));

    shell.install(Request::Approve(2, version(1)), other);
    assert_eq!(shell.marks(), (Some(1), None));

    shell.install(UPGRADE, shell.asking_for(2, "https://c.example/"));
    assert_eq!(shell.marks(), (Some(1), Some(2)));
}

#[test]
fn repeated_load_does_not_replace_an_upgrade_that_waits_for_approval() {
    let mut shell = Shell::new(SHORT);
    shell.install(Request::Load, shell.asking_for(1, "https://a.example/"));
    shell.install(UPGRADE, shell.asking_for(2, "https://a.example/"));

    shell.install(Request::Load, shell.asking_for(1, "https://a.example/"));
    assert_eq!(shell.marks(), (None, Some(2)));
    assert!(shell.lifecycle.state().contains(&format!("approve h {}", version(2))), "{}", shell.lifecycle.state());
}

#[test]
fn retries_condemn_a_version_sooner_if_it_needs_no_network() {
    for (has_file, is_rolled_back) in [(false, false), (true, true)] {
        let mut shell = Shell::new(LONG);
        shell.handler.files.extend(has_file.then(|| "hosts".parse().unwrap()));
        shell.install(Request::Load, component(1));
        shell.install(UPGRADE, component(2));

        for _ in 0..2 {
            shell.end_run(&RunEnd::Retry("failed".into()));
            shell.elapsed += Duration::from_secs(20);
        }
        assert_eq!(shell.awaited, is_rolled_back.then_some(Origin::Kept));
    }
}
