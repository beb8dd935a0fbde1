//! Runs the seeds of a storm against `known-failures.txt`. A failure that is not listed fails the test, and so does a
//! listed one that does not occur.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use crate::seeds::{number, seeds};

const LIST: &str = include_str!("known-failures.txt");
/// In the message of a panic, each mistake has a line that starts with this.
const MARK: &str = "mistake: ";

thread_local! {
    /// Whether this test runs storms. Their sites draw the provider's API.
    pub(crate) static IS_STORM: Cell<bool> = const { Cell::new(false) };
}

/// One line of the list.
struct Known<'a> {
    test: &'a str,
    /// How the mistake's line starts.
    mistake: &'a str,
    seeds: Vec<u64>,
}

fn parse(list: &str) -> impl Iterator<Item = Known<'_>> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let [test, mistake, seeds, _cause] = line.split(" | ").collect::<Vec<_>>()[..] else {
            panic!("expected `TEST | MISTAKE | SEEDS | CAUSE`: {line}");
        };
        Known { test, mistake, seeds: seeds.split(' ').map(|seed| seed.parse().unwrap()).collect() }
    })
}

/// Fails if there are `mistakes`, in a way that lets the list name each of them.
#[track_caller]
pub(crate) fn assert_none(mistakes: &[String], details: impl FnOnce() -> String) {
    assert!(mistakes.is_empty(), "{MARK}{}\n{}", mistakes.join(&format!("\n{MARK}")), details());
}

/// Runs `storm` with the first `count` seeds, and the first seed of each line of the list. With `PICORED_SEEDS` it runs
/// all listed seeds. The replay of one seed ignores the list.
pub(crate) fn storms(count: u64, mut storm: impl FnMut(u64)) {
    IS_STORM.set(true);
    if let Some(seed) = number("PICORED_SEED") {
        return storm(seed);
    }
    let thread = std::thread::current();
    let known: Vec<_> = parse(LIST).filter(|known| Some(known.test) == thread.name()).collect();
    let per_line = if number("PICORED_SEEDS").is_some() { usize::MAX } else { 1 };
    let listed = known.iter().flat_map(|known| known.seeds.iter().copied().take(per_line));
    let surprises = surprises(&known, seeds(count).into_iter().chain(listed).collect(), storm);
    assert!(surprises.is_empty(), "these differ from known-failures.txt:\n{}", surprises.join("\n"));
}

fn surprises(known: &[Known<'_>], seeds: BTreeSet<u64>, mut storm: impl FnMut(u64)) -> Vec<String> {
    let mut surprises = Vec::new();
    for seed in seeds {
        let mistakes = mistakes_of(|| storm(seed));
        let expected: Vec<_> = known.iter().filter(|it| it.seeds.contains(&seed)).map(|it| it.mistake).collect();
        let new = mistakes.iter().filter(|mistake| !expected.iter().any(|start| mistake.starts_with(start)));
        surprises.extend(new.map(|mistake| format!("seed {seed} fails: {mistake}")));
        let gone = expected.iter().filter(|start| !mistakes.iter().any(|mistake| mistake.starts_with(**start)));
        surprises.extend(gone.map(|start| format!("seed {seed} no longer has: {start}")));
    }
    surprises
}

/// The mistakes that `run` panics with. Any other panic is one mistake: the first line of its message.
fn mistakes_of(run: impl FnOnce()) -> Vec<String> {
    let Err(panic) = catch_unwind(AssertUnwindSafe(run)) else { return Vec::new() };
    let message = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
    let lines = || message.unwrap_or("panic").lines();
    let marked: Vec<_> = lines().filter_map(|line| line.strip_prefix(MARK)).map(String::from).collect();
    if marked.is_empty() { vec![lines().next().unwrap_or_default().into()] } else { marked }
}

#[test]
fn new_failures_and_listed_seeds_that_pass_are_reported() {
    let known: Vec<_> = parse("storm | wrong removal | 1 2 3 | a cause").collect();
    let found = surprises(&known, (1..=5).collect(), |seed| match seed {
        1 => assert_none(&["wrong removal: 1".into()], String::new),
        3 => assert_none(&["wrong removal: 2".into(), "empty record: 1".into()], String::new),
        4 => panic!("two lead"),
        _ => {}
    });
    assert_eq!(
        found,
        ["seed 2 no longer has: wrong removal", "seed 3 fails: empty record: 1", "seed 4 fails: two lead"]
    );
}

#[test]
fn each_listed_test_exists() {
    for Known { test, .. } in parse(LIST) {
        let (module, name) = test.split_once("::").unwrap();
        let folder = format!("{}/../storms/{module}", env!("CARGO_MANIFEST_DIR"));
        let path = if Path::new(&folder).is_dir() { format!("{folder}/mod.rs") } else { format!("{folder}.rs") };
        assert!(std::fs::read_to_string(path).unwrap().contains(&format!("fn {name}(")), "{test}");
    }
}
