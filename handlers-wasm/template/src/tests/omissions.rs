//! Runs against an imitated file whose shapes refuse 198.51.100.0/24, and whose check rejects the weight 0.

use picored_handler::{Failure, Outcome, local};

use super::cluster;
use crate::history::History;
use crate::snapshot::Snapshot;
use crate::update::{State, update};

const WEIGHTS: &str = "{% for e in endpoints('api') %}{{ e.address }} w={{ e.tags.w | int }}\n{% endfor %}";
const TWO_APPS: &str = "{{ endpoints('api') | join(' ') }}\n{{ endpoints('blog') | join(' ') }}\n";

#[derive(Default)]
struct File {
    state: State,
    now: u32,
    /// Each text that the service has loaded.
    loaded: Vec<String>,
    checks: usize,
    /// The check fails this many times, whatever the text.
    broken_checks: usize,
}

impl File {
    fn run(&mut self, source: &str, snapshot: &Snapshot) -> Result<Outcome, Failure> {
        let (mut state, now) = (self.state.clone(), self.now);
        let outcome = update(("f", source), snapshot, &mut state, now, &mut |text| self.put(text))?;
        self.state = State { history: History::parse(&state.history.text()), ..state };
        Ok(outcome)
    }

    fn put(&mut self, text: &str) -> Result<bool, local::Error> {
        let error = |kind: &str, reason: String| Err(local::Error { kind: kind.into(), reason });
        if let Some(index) = text.lines().position(|line| line.contains("198.51.100.")) {
            return error("shape", format!("file `f`: shape: line {}, refused", index + 1));
        }
        if self.text() == text {
            return Ok(false);
        }
        self.checks += 1;
        if self.checks <= self.broken_checks || text.contains("w=0") {
            return error("check", "rejected".into());
        }
        self.loaded.push(text.into());
        Ok(true)
    }

    fn text(&self) -> &str {
        self.loaded.last().map_or("", String::as_str)
    }

    /// Runs [`WEIGHTS`] for web1, web2 and so on with these weights. An empty one stands for a dead server.
    fn weights(&mut self, weights: &[&str]) -> Result<Outcome, Failure> {
        let alive = (1..).zip(weights).filter(|(_, weight)| !weight.is_empty());
        let lines: Vec<_> = alive.map(|(n, weight)| format!("api published web{n} 10.0.0.{n} 80 w={weight}")).collect();
        self.run(WEIGHTS, &cluster(&lines.iter().map(String::as_str).collect::<Vec<_>>()))
    }
}

fn attribute<'a>(outcome: &'a Outcome, key: &str) -> &'a str {
    outcome.attributes.iter().find(|(name, _)| name == key).map_or("", |(_, text)| text)
}

fn assert_warns(outcome: &Result<Outcome, Failure>, start: &str, stale: &str) {
    let outcome = outcome.as_ref().unwrap();
    assert!(attribute(outcome, "warning").starts_with(start) && attribute(outcome, "stale") == stale, "{outcome:?}");
}

#[test]
fn rejected_server_is_omitted_until_it_is_corrected() {
    let mut file = File::default();
    file.weights(&["1", "1", "1"]).unwrap();
    // The second run changes nothing, and the third removes a dead server.
    for third in ["1", "1", ""] {
        assert_warns(&file.weights(&["1", "0", third]), "the file omits web2: `check` rejects", "");
    }
    assert_eq!(file.weights(&["1", "2", ""]).unwrap().attributes, []);
    assert_eq!(file.loaded[1..], ["10.0.0.1 w=1\n10.0.0.3 w=1\n", "10.0.0.1 w=1\n", "10.0.0.1 w=1\n10.0.0.2 w=2\n"]);
}

#[test]
fn search_for_rejected_servers_never_loads_a_text_without_another_one() {
    let mut file = File::default();
    assert_warns(&file.weights(&["1", "0", "1", "0"]), "the file omits web2 (and 1 more)", "");
    assert_eq!(file.loaded, ["10.0.0.1 w=1\n10.0.0.3 w=1\n"]);
}

#[test]
fn only_changed_servers_are_suspected() {
    let (mut file, mut weights) = (File::default(), ["1"; 50]);
    file.weights(&weights).unwrap();
    weights[49] = "0";
    assert_warns(&file.weights(&weights), "the file omits web50:", "");
    assert_eq!(file.checks, 4);
}

#[test]
fn check_that_fails_for_another_reason_omits_nothing() {
    let mut file = File { broken_checks: 1, ..File::default() };
    assert_eq!(file.weights(&["1", "1"]).unwrap().attributes, []);
    assert_eq!(file.text(), "10.0.0.1 w=1\n10.0.0.2 w=1\n");

    file.broken_checks = usize::MAX;
    let failed = file.weights(&["1", "1", "1"]);
    assert!(matches!(&failed, Err(Failure::Retry(reason)) if reason == "cannot add web3: rejected"), "{failed:?}");
}

#[test]
fn most_servers_are_never_omitted() {
    let mut file = File::default();
    assert!(matches!(file.weights(&["0"]), Err(Failure::Retry(_))));
    assert!(matches!(file.weights(&["1", "0", "0"]), Err(Failure::Retry(_))));
    assert!(matches!(file.weights(&["1", "x", "x"]), Err(Failure::Permanent(_))));
    assert_eq!(file.loaded, [""; 0]);
}

#[test]
fn last_printed_server_is_never_omitted() {
    let source = "flush\n{% for m in members if m.tags.db is defined %}{{ m.address }}\n{% endfor %}";
    let members = ["* alive web1 10.0.0.1 0", "* alive web2 10.0.0.2 0", "* alive db1 198.51.100.1 0 db=1"];
    assert!(matches!(File::default().run(source, &cluster(&members)), Err(Failure::Permanent(_))));
}

#[test]
fn server_on_whose_tags_the_template_fails_is_omitted() {
    for tags in ["", " w=heavy"] {
        let mut file = File::default();
        let entries = [&*format!("api published web1 10.0.0.1 80{tags}"), "api published web2 10.0.0.2 80 w=1"];
        assert_warns(&file.run(WEIGHTS, &cluster(&entries)), "the file omits web1: the template fails", "");
        assert_eq!(file.text(), "10.0.0.2 w=1\n");
    }
}

#[test]
fn refused_address_is_omitted_with_all_its_lines_and_nothing_else() {
    let mut file = File::default();
    let source = "{% for e in endpoints('api') %}[{{ e.member }}]\n{{ e.address }}\n{% endfor %}";
    let entries = ["api published web1 10.0.0.1 80", "api published web1 198.51.100.1 80"];
    assert_warns(&file.run(source, &cluster(&entries)), "the file omits web1: `lines` or `addresses`", "");
    assert_eq!(file.text(), "[web1]\n10.0.0.1\n");
}

#[test]
fn vanished_application_keeps_its_lines_while_the_others_change() {
    let mut file = File::default();
    let entries = ["api published a 10.0.0.1 80", "api published b 10.0.0.2 80", "blog published c 10.0.0.3 80"];
    file.run(TWO_APPS, &cluster(&entries)).unwrap();
    for count in [2, 1] {
        assert_warns(&file.run(TWO_APPS, &cluster(&entries[..count])), "application `blog` has nothing", "");
    }
    assert_eq!(file.loaded[1..], ["10.0.0.1:80\n10.0.0.3:80\n"]);

    let optional = "{{ endpoints('blog') | default(['none']) | join }}";
    assert_eq!(file.run(optional, &cluster(&entries[..1])).unwrap().attributes, []);
    assert_eq!(file.text(), "none");
}

#[test]
fn application_that_never_appears_causes_a_warning_once_it_has_blocked_another_for_a_minute() {
    let (mut file, api) = (File::default(), cluster(&["api published a 10.0.0.1 80"]));
    for (now, snapshot) in [(0, &cluster(&["* alive a 10.0.0.1 0"])), (100, &api), (159, &api)] {
        file.now = now;
        assert_eq!(file.run(TWO_APPS, snapshot).unwrap().attributes, []);
    }
    file.now = 160;
    assert_warns(&file.run(TWO_APPS, &api), "the file is out of date, because application `blog`", "true");
}

#[test]
fn missing_value_causes_a_warning_only_if_the_file_is_out_of_date() {
    let (mut file, members) = (File::default(), ["* alive a 10.0.0.1 0", "* alive b 10.0.0.2 0"]);
    let source = "{{ value('unset') }} {{ members | join }}";
    assert_eq!(file.run(source, &cluster(&members)).unwrap().attributes, []);
    file.run("{{ members | join }}", &cluster(&members)).unwrap();
    assert_eq!(file.run(source, &cluster(&members)).unwrap().attributes, []);
    assert_warns(&file.run(source, &cluster(&members[..1])), "the file is out of date, because value `unset`", "true");

    let (source, mut snapshot) = ("{{ value('release') }}", cluster(&members));
    file.run(source, &snapshot).unwrap();
    snapshot.values.insert("release".into(), None);
    assert_warns(&file.run(source, &snapshot), "the file is out of date, because value `release`", "true");
}
