//! Snapshots of each view in a terminal of 80 columns, for a healthy site and for one in an outage.
//!
//! The inputs in `snapshots/` are answers of the demo's daemons. `UPDATE_EXPECT=1` renews the outputs beside them.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use picored_core::types::time::Wall;
use picored_core::types::uptime::Report;
use serde::Deserialize;

use super::status::Form;
use super::{events, handler, members, status, why};
use crate::admin::{Deliveries, NodeStatus};
use crate::diagnostics::uptime;
use crate::terminal::{Layout, View};

const TERMINAL: Layout = Layout { width: 80, has_colours: false };

/// What one daemon answered at the time `now`.
#[derive(Deserialize)]
struct Answers {
    now: String,
    status: NodeStatus,
    uptime: Report,
    events: Vec<serde_json::Value>,
}

fn file(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "src/cli/snapshots", name].iter().collect()
}

fn views(site: &str) -> [(&'static str, View); 11] {
    let answers: Answers = serde_json::from_slice(&fs::read(file(&format!("{site}.json"))).unwrap()).unwrap();
    let (node, now, idle) = (&answers.status, Wall::from_rfc3339(&answers.now).unwrap(), Deliveries::default());
    let events = |shows_all| {
        let mut view = View::default();
        answers.events.iter().for_each(|event| view.append(events::view(&event.to_string(), shows_all, now)));
        view
    };
    [
        ("status", status::fitted_view(&node.status, &idle, TERMINAL, 24, now)),
        ("status | fold -s", status::view(node, &idle, Form::Lines, false, now)),
        ("status --verbose", status::view(node, &idle, Form::Compact, true, now)),
        ("why www", why::view("www", &node.status, &idle, false, now)),
        ("why web2", why::view("web2", &node.status, &idle, false, now)),
        ("uptime", uptime::view(&answers.uptime, now)),
        ("members", members::view(&node.status, &[], false, now)),
        ("members --verbose", members::view(&node.status, &[], true, now)),
        ("handler list", handler::list::view(&node.status, &idle, now)),
        ("events", events(false)),
        ("events --verbose", events(true)),
    ]
}

/// A line for each of the three colours of states, with the texts that have it.
fn colours(view: &View) -> String {
    let painted = view.render(Layout { has_colours: true, ..Layout::PIPE });
    let line = |(name, code): (&str, &str)| {
        let texts: BTreeSet<_> = painted.split(code).skip(1).filter_map(|rest| rest.split('\x1b').next()).collect();
        (!texts.is_empty()).then(|| format!("[{name}] {texts:?}\n"))
    };
    [("green", "\x1b[32m"), ("yellow", "\x1b[33m"), ("red", "\x1b[31m")].into_iter().filter_map(line).collect()
}

#[test]
fn views_look_as_in_their_snapshots() {
    for site in ["healthy", "outage"] {
        let shown =
            views(site).map(|(verb, view)| format!("$ picored {verb}\n{}{}", view.render(TERMINAL), colours(&view)));
        expect_test::expect_file![file(&format!("{site}.txt"))].assert_eq(&shown.join("\n"));
    }
}

#[test]
fn a_terminal_gets_lines_that_fit_and_a_pipe_the_same_words_without_colours() {
    for (verb, view) in ["healthy", "outage"].into_iter().flat_map(views) {
        let (fitted, piped) = (view.render(TERMINAL), view.to_string());
        assert_eq!(fitted.lines().find(|line| line.chars().count() > TERMINAL.width), None, "{verb}");
        assert!(!piped.contains('\x1b'), "{verb}");
        let words: BTreeSet<_> = fitted.split_whitespace().collect();
        // The header of a column that has moved becomes a label in lower case.
        let is_header = |word: &str| word.chars().all(|it| it.is_ascii_uppercase());
        assert_eq!(piped.split_whitespace().find(|word| !words.contains(word) && !is_header(word)), None, "{verb}");
    }
}
