//! The output of the demo's processes: the last lines of each, and the facts in the nodes' JSON log lines.
//!
//! They tell the demo when a node noticed something and which handler run changed the DNS record, to the microsecond. The
//! logs are in a watch channel: [`super::process`] writes them, [`super::testbed`] and `scenario` wait on them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, SystemTime};

use serde_json::Value;

/// How many last lines of a process are kept, to be shown if something goes wrong.
const TAIL_LINES: usize = 20;
/// How much later a node may log the start of a run: on a slow disk, persisting the delivery comes first.
const MAX_LOG_DELAY: Duration = Duration::from_secs(5);
/// How many facts are kept. A whole demo has some hundreds; this bounds one that is left running.
const MAX_FACTS: usize = 4096;

/// The kinds of log line that the demo uses.
#[derive(Clone, Debug, PartialEq)]
pub enum FactKind {
    /// The node joined the cluster.
    Joined,
    /// The node raised an event.
    Event {
        /// The event's id, the same on every node.
        id: String,
    },
    /// A run of a handler began.
    Started {
        /// The delivery, unique on the node while it lives.
        delivery: String,
        /// The event that it is for.
        event_id: String,
    },
    /// A run ended.
    Ended {
        /// The delivery, unique on the node while it lives.
        delivery: String,
        /// Whether the handler reported a change.
        changed: bool,
        /// How long the handler ran.
        run: Duration,
    },
    /// A run failed.
    Failed {
        /// The handler.
        handler: String,
        /// The run's error.
        error: String,
    },
    /// A handler made a call that no grant allows.
    CallRefused,
    /// A new version of a handler took over.
    Upgraded {
        /// The handler.
        handler: String,
        /// The start of the version's digest.
        version: String,
    },
    /// A new version of a handler did not load.
    UpgradeRefused {
        /// The handler.
        handler: String,
        /// The error.
        reason: String,
    },
    /// An earlier version of a handler took over again.
    RolledBack {
        /// The handler.
        handler: String,
        /// The start of that version's digest.
        version: String,
    },
}

/// A fact, the node that logged it, and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Fact {
    /// The node.
    pub node: String,
    /// The log line's own time.
    pub at: SystemTime,
    /// What the line reports.
    pub kind: FactKind,
}

/// The run of a handler that made a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The node it ran on.
    pub node: String,
    /// When a node first noticed its event, if one logged it.
    pub noticed: Option<SystemTime>,
    /// When it was started.
    pub started: SystemTime,
    /// How long the handler ran.
    pub run: Duration,
}

/// The collected output of all processes.
#[derive(Clone, Debug, Default)]
pub struct Logs {
    tails: BTreeMap<String, VecDeque<String>>,
    facts: VecDeque<Fact>,
    dropped_facts: usize,
    running: BTreeSet<String>,
    unexpected_exit: Option<String>,
}

impl Logs {
    /// Records that `process` was started.
    pub fn begin(&mut self, process: &str) {
        self.running.insert(process.into());
        self.tails.entry(process.into()).or_default();
    }

    /// Records that `process` is about to be killed, so that its exit is expected.
    pub fn expect_end(&mut self, process: &str) {
        self.running.remove(process);
    }

    /// Records that `process` ended.
    pub fn end(&mut self, process: &str) {
        if self.running.remove(process) {
            self.unexpected_exit = Some(process.into());
        }
    }

    /// The last process that exited unexpectedly.
    pub fn unexpected_exit(&self) -> Option<&str> {
        self.unexpected_exit.as_deref()
    }

    /// Records a line of `process`. Every line goes into its tail, and known log lines are parsed too.
    pub fn line(&mut self, process: &str, line: &str) {
        if let Some((at, kind)) = read(line) {
            if self.facts.len() == MAX_FACTS {
                self.facts.pop_front();
                self.dropped_facts += 1;
            }
            self.facts.push_back(Fact { node: process.into(), at, kind });
        }
        let tail = self.tails.entry(process.into()).or_default();
        if tail.len() == TAIL_LINES {
            tail.pop_front();
        }
        tail.push_back(line.into());
    }

    /// The last lines of each process that printed anything, by name.
    pub fn tails(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = &str>)> {
        let tails = self.tails.iter().filter(|(_, lines)| !lines.is_empty());
        tails.map(|(process, lines)| (process.as_str(), lines.iter().map(String::as_str)))
    }

    /// How many facts were ever recorded.
    pub fn fact_count(&self) -> usize {
        self.dropped_facts + self.facts.len()
    }

    /// The facts that were recorded after the first `count`.
    pub fn facts_after(&self, count: usize) -> impl Iterator<Item = &Fact> {
        self.facts.iter().skip(count.saturating_sub(self.dropped_facts))
    }

    /// The first result of `pick` among the facts from `since` on.
    pub fn find_since<T>(&self, since: SystemTime, pick: fn(&Fact) -> Option<T>) -> Option<T> {
        self.facts.iter().filter(|fact| fact.at >= since).find_map(pick)
    }

    /// When `node` first logged a join after `since`.
    pub fn joined(&self, node: &str, since: SystemTime) -> Option<SystemTime> {
        let facts = self.facts.iter().filter(|fact| fact.node == node && fact.at >= since);
        facts.filter(|fact| fact.kind == FactKind::Joined).map(|fact| fact.at).min()
    }

    /// The DNS handler's run that was in progress at `moment` and reported a change. Events before `begin` are ignored.
    pub fn run_around(&self, begin: SystemTime, moment: SystemTime) -> Option<Run> {
        self.facts.iter().find_map(|end| {
            let FactKind::Ended { delivery, changed: true, run } = &end.kind else { return None };
            if end.at < moment || !delivery.starts_with("dns/") {
                return None;
            }
            // A retry has the same name, and a restarted node counts from the start again: take the last start.
            let starts = self.facts.iter().filter_map(|fact| match &fact.kind {
                FactKind::Started { delivery: started, event_id } => {
                    (fact.node == end.node && started == delivery).then_some((fact.at, event_id))
                }
                _ => None,
            });
            let (started, event_id) = starts.filter(|(at, _)| *at <= end.at).max_by_key(|(at, _)| *at)?;
            (started <= moment + MAX_LOG_DELAY).then(|| Run {
                node: end.node.clone(),
                noticed: self.first_notice(event_id, begin),
                started: started.min(moment),
                run: *run,
            })
        })
    }

    /// When a run's event was first logged. A `reconcile`, such as that of a new leader, is never logged: its cause is the
    /// first change of a member or an application.
    fn first_notice(&self, event_id: &str, since: SystemTime) -> Option<SystemTime> {
        let first = |is_cause: &dyn Fn(&str) -> bool| {
            let facts = self.facts.iter().filter(|fact| matches!(&fact.kind, FactKind::Event { id } if is_cause(id)));
            facts.map(|fact| fact.at).filter(|at| *at >= since).min()
        };
        first(&|id| id == event_id).or_else(|| first(&|id| id.starts_with("member-") || id.starts_with("app-")))
    }
}

/// Parses a line of a node's log; `None` if the demo does not use it.
fn read(line: &str) -> Option<(SystemTime, FactKind)> {
    let line: Value = serde_json::from_str(line).ok()?;
    let text = |key: &str| line.get(key).and_then(Value::as_str);
    let owned = |key: &str| text(key).map(str::to_owned);
    let kind = match (text("target")?, text("message")?) {
        ("picored::node", "joined") => FactKind::Joined,
        ("picored::event", _) => FactKind::Event { id: owned("id")? },
        ("picored::delivery", "started") => {
            FactKind::Started { delivery: owned("delivery")?, event_id: owned("event_id")? }
        }
        ("picored::delivery", "ended") if text("ended_as").is_some_and(|it| it != "done") => {
            FactKind::Failed { handler: owned("handler")?, error: owned("text")? }
        }
        ("picored::delivery", "ended") => FactKind::Ended {
            delivery: owned("delivery")?,
            changed: line.get("changed").and_then(Value::as_bool).unwrap_or(false),
            run: Duration::try_from_secs_f64(line.get("run_ms").and_then(Value::as_f64)? / 1000.0).ok()?,
        },
        ("picored::handler", "a call was refused") => FactKind::CallRefused,
        ("picored::handler", "upgraded") => {
            FactKind::Upgraded { handler: owned("handler")?, version: owned("version")? }
        }
        ("picored::handler", "upgrade-refused") => {
            FactKind::UpgradeRefused { handler: owned("handler")?, reason: owned("reason")? }
        }
        ("picored::handler", "rolled-back") => {
            FactKind::RolledBack { handler: owned("handler")?, version: owned("version")? }
        }
        _ => return None,
    };
    Some((timestamp(text("timestamp")?)?, kind))
}

fn timestamp(text: &str) -> Option<SystemTime> {
    text.parse::<jiff::Timestamp>().ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use picored_core::types::time::Wall;

    use super::*;

    fn at(seconds: f64) -> SystemTime {
        timestamp("2026-03-01T12:00:00.000000Z").unwrap() + Duration::from_secs_f64(seconds)
    }

    fn logs(lines: &[(&str, f64, &str)]) -> Logs {
        let mut logs = Logs::default();
        for (node, seconds, rest) in lines {
            logs.line(node, &format!(r#"{{"timestamp":"2026-03-01T12:00:{seconds:09.6}Z",{rest}}}"#));
        }
        logs
    }

    const NOTICED: &str = r#""target":"picored::event","message":"app-down","id":"e1","app":"www","member":"web2""#;
    const STARTED: &str = r#""target":"picored::delivery","message":"started","delivery":"dns/7","event_id":"e1""#;
    const ENDED: &str =
        r#""target":"picored::delivery","message":"ended","delivery":"dns/7","changed":true,"run_ms":3.2"#;

    #[test]
    fn timestamps_are_parsed_to_the_microsecond() {
        for ms in [0, 951_782_400_000, 951_868_799_999, 1_700_000_000_123, 4_102_444_799_999] {
            let read = timestamp(&Wall(ms).rfc3339().replace('Z', "000Z"))
                .unwrap()
                .duration_since(SystemTime::UNIX_EPOCH)
                .unwrap();
            assert_eq!(read.as_micros(), u128::from(ms) * 1000, "{}", Wall(ms).rfc3339());
        }
        let micro = timestamp("1970-01-01T00:00:01.000001Z").unwrap();
        assert_eq!(micro.duration_since(SystemTime::UNIX_EPOCH).unwrap(), Duration::from_micros(1_000_001));
        for bad in [
            "",
            "Z",
            "2026-03-01",
            "2026-03-01T12:00:00",
            "2026-13-01T12:00:00.000000Z",
            "2026-03-01T24:00:00.000000Z",
            "2026-03-01T12:00:-1.000000Z",
            "2026-03-01T12:00:00.000NaNZ",
        ] {
            assert_eq!(timestamp(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn the_run_that_made_a_change_is_found_with_its_event() {
        let logs = logs(&[
            ("web3", 2.5, NOTICED),
            ("web1", 2.0, NOTICED),
            ("web1", 2.1, STARTED),
            ("web1", 2.2, &ENDED.replace("true", "false")),
            ("web1", 2.3, STARTED),
            ("web2", 2.35, STARTED),
            ("web1", 2.4, ENDED),
        ]);
        let run =
            Run { node: "web1".into(), noticed: Some(at(2.0)), started: at(2.3), run: Duration::from_secs_f64(0.0032) };
        assert_eq!(logs.run_around(at(0.0), at(2.35)), Some(run));
        let logged_late = logs.run_around(at(0.0), at(2.25)).unwrap();
        assert_eq!((logged_late.node.as_str(), logged_late.started), ("web1", at(2.25)));
        assert_eq!(logs.run_around(at(0.0), at(2.45)), None, "after the last run");
        let unchanged = self::logs(&[("web1", 2.1, STARTED), ("web1", 2.2, &ENDED.replace("true", "false"))]);
        assert_eq!(unchanged.run_around(at(0.0), at(2.15)), None, "the run reported no change");
    }

    #[test]
    fn a_run_is_found_without_its_event() {
        let run = logs(&[("web1", 1.0, STARTED), ("web1", 1.2, ENDED)]).run_around(at(0.0), at(1.1)).unwrap();
        assert_eq!(run.noticed, None);
        let logs = logs(&[("web1", 1.0, NOTICED), ("web1", 1.0, STARTED), ("web1", 1.2, ENDED)]);
        assert_eq!(logs.run_around(at(1.05), at(1.1)).unwrap().noticed, None, "noticed before");
    }

    #[test]
    fn a_reconcile_is_traced_to_the_change_before_it() {
        let (elected, died) = (NOTICED.replace("e1", "leader/web1"), NOTICED.replace("e1", "member-down/web2"));
        let lines = [("web1", 0.5, &*elected), ("web1", 0.8, &*died), ("web1", 1.0, STARTED), ("web1", 1.2, ENDED)];
        assert_eq!(logs(&lines).run_around(at(0.0), at(1.1)).unwrap().noticed, Some(at(0.8)));
    }

    #[test]
    fn earlier_joins_are_ignored() {
        let joined = r#""target":"picored::node","message":"joined","members":3"#;
        let logs = logs(&[("web1", 1.0, joined), ("web1", 5.0, joined)]);
        assert_eq!(logs.joined("web1", at(0.0)), Some(at(1.0)));
        assert_eq!(logs.joined("web1", at(2.0)), Some(at(5.0)));
        assert_eq!(logs.joined("web1", at(6.0)), None);
        assert_eq!(logs.joined("web2", at(0.0)), None);
    }

    #[test]
    fn unknown_lines_go_into_a_bounded_tail() {
        let mut logs = Logs::default();
        for line in ["", "panicked", "{}", "[1]", r#"{"timestamp":1,"target":2,"message":3}"#] {
            logs.line("web1", line);
        }
        assert!(logs.facts.is_empty());
        for number in 0..100 {
            logs.line("web1", &number.to_string());
        }
        let (process, lines) = logs.tails().next().unwrap();
        assert_eq!(process, "web1");
        assert_eq!(lines.collect::<Vec<_>>().first(), Some(&"80"));
    }

    #[test]
    fn only_unexpected_exits_are_reported() {
        let mut logs = Logs::default();
        logs.begin("web1");
        logs.begin("web2");
        logs.expect_end("web1");
        logs.end("web1");
        assert_eq!(logs.unexpected_exit(), None);
        logs.end("web2");
        assert_eq!(logs.unexpected_exit(), Some("web2"));
    }
}
