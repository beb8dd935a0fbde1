//! The steps of a drill with their results, and what it has not tested: for people, as JSON, and for the daemon.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

use picored_core::types::drill::{DrillReport, DrillStep};
use picored_core::types::name::AppName;
use picored_core::types::status::DrillResult;
use picored_core::types::text::shorten;
use serde::Serialize;

use super::evidence::{Evidence, Fault};
use super::printer::Printer;
use super::untested::{Gravity, Untested};
use crate::admin::RecordDrill;
use crate::admin::client::ClientError;
use crate::cli::common::output;
use crate::terminal::{Screen, Style, View};

/// The column in which the text of a step begins.
const TEXT_COLUMN: usize = 24;
/// The maximum length of a reason in a request to the daemon, in bytes.
const MAX_REASON: usize = 500;

/// Why a drill ends early.
#[derive(Debug)]
pub(super) enum Abort {
    /// Nothing was changed.
    Refused {
        text: String,
        remedy: String,
    },
    Failed {
        text: String,
        remedy: String,
    },
    /// It has found a fault of one application.
    Found {
        app: AppName,
        fault: Fault,
        text: String,
        remedy: String,
    },
    Interrupted,
}

impl Abort {
    pub(super) fn refused(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Refused { text: text.into(), remedy: remedy.into() }
    }

    pub(super) fn found(app: &AppName, fault: Fault, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Found { app: app.clone(), fault, text: text.into(), remedy: remedy.into() }
    }

    pub(super) fn failed(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Failed { text: text.into(), remedy: remedy.into() }
    }
}

impl From<ClientError> for Abort {
    fn from(error: ClientError) -> Self {
        Self::failed(error.to_string(), "When the daemon answers again, see `picored status`.")
    }
}

/// The result of a step or of the drill, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Skipped,
    Passed,
    Partial,
    Interrupted,
    Refused,
    Failed,
}

#[derive(Serialize)]
struct Step {
    step: DrillStep,
    result: Outcome,
    seconds: f64,
    text: String,
    remedy: String,
}

/// Something that the drill should have shown, and has not.
struct Gap {
    /// `None` if it concerns all applications.
    app: Option<AppName>,
    text: String,
}

pub(super) struct Report {
    server: String,
    is_json: bool,
    printer: Printer,
    /// The step that is under way, and when it began.
    current: (DrillStep, Instant),
    steps: Vec<Step>,
    pub(super) evidence: Evidence,
    gaps: Vec<Gap>,
    /// How many of them concern only the health check.
    gaps_in_check: usize,
    /// The applications that the drill leaves out, each with the reason.
    excluded: BTreeMap<AppName, String>,
    pub(super) untested: Untested,
}

impl Report {
    pub(super) fn new(server: &str, is_json: bool) -> Self {
        Self {
            server: server.to_owned(),
            is_json,
            printer: Printer::new(if is_json { Screen::stderr() } else { Screen::stdout() }),
            current: (DrillStep::Look, Instant::now()),
            steps: Vec::new(),
            evidence: Evidence::default(),
            gaps: Vec::new(),
            gaps_in_check: 0,
            excluded: BTreeMap::new(),
            untested: Untested::default(),
        }
    }

    pub(super) fn begin(&mut self, step: DrillStep) {
        self.current = (step, Instant::now());
    }

    /// Shows what the current step waits for, and until when.
    pub(super) fn wait(&self, text: &str, end: Instant) {
        self.printer.count_down(&format!("{}: {text}", self.current.0.as_str()), end);
    }

    pub(super) fn note(&self, text: impl AsRef<str>) {
        let mut view = View::default();
        view.paragraph(text);
        self.printer.print(view);
    }

    pub(super) fn pass(&mut self, text: impl Into<String>) {
        self.end_step(Outcome::Passed, text.into(), String::new());
    }

    pub(super) fn skip(&mut self, text: impl Into<String>) {
        self.end_step(Outcome::Skipped, text.into(), String::new());
    }

    pub(super) fn abort(&mut self, abort: Abort) {
        match abort {
            Abort::Refused { text, remedy } => self.end_step(Outcome::Refused, text, remedy),
            Abort::Failed { text, remedy } => {
                self.evidence.fail(self.current.0, &text);
                self.end_step(Outcome::Failed, text, remedy);
            }
            Abort::Found { app, fault, text, remedy } => {
                self.evidence.add_fault(app, fault, &text);
                let has_changed_nothing = self.current.0 == DrillStep::Look;
                self.end_step(if has_changed_nothing { Outcome::Refused } else { Outcome::Failed }, text, remedy);
            }
            Abort::Interrupted => self.end_step(Outcome::Interrupted, "interrupted".into(), String::new()),
        }
    }

    fn end_step(&mut self, result: Outcome, text: String, remedy: String) {
        let (step, began) = self.current;
        let seconds = began.elapsed().as_millis() as f64 / 1000.0;
        let (style, word) = match result {
            Outcome::Passed | Outcome::Partial => (Style::Green, "ok"),
            Outcome::Skipped => (Style::Dim, "skipped"),
            Outcome::Interrupted => (Style::Yellow, "ended"),
            Outcome::Refused => (Style::Red, "REFUSED"),
            Outcome::Failed => (Style::Red, "FAILED"),
        };

        let mut view = View::default();
        view.item(style.of(format!("{word:<8}")) + format!("{:<6}{seconds:>6.1} s  ", step.as_str()), &text);
        if !remedy.is_empty() {
            view.item(" ".repeat(TEXT_COLUMN), &remedy);
        }
        self.printer.print(view);
        self.steps.push(Step { step, result, seconds, text, remedy });
    }

    /// Lists something as not tested. The drill can pass nevertheless.
    pub(super) fn limit(&mut self, text: impl Into<String>) {
        self.untested.add(Gravity::Limit, text);
    }

    /// Lists something as not tested, so that `app`, or each application, passes only in part.
    pub(super) fn gap(&mut self, app: Option<&AppName>, text: impl Into<String>) {
        let text = text.into();
        self.untested.add(Gravity::Gap, &text);
        self.gaps.push(Gap { app: app.cloned(), text });
    }

    /// Lists the health check as not tested. `detail` ends the sentence.
    pub(super) fn gap_in_check(&mut self, app: Option<&AppName>, detail: &str) {
        self.gaps_in_check += 1;
        self.gap(app, format!("whether the check notices a dead application {detail}"));
    }

    pub(super) fn exclude(&mut self, app: &AppName, reason: &str) {
        self.gap(Some(app), format!("{app}, because {reason}"));
        self.excluded.insert(app.clone(), reason.to_owned());
    }

    pub(super) fn was_interrupted(&self) -> bool {
        self.steps.iter().any(|it| it.result == Outcome::Interrupted)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.worst_step().result == Outcome::Failed
    }

    /// The first of the steps with the worst result.
    fn worst_step(&self) -> &Step {
        self.steps.iter().rev().max_by_key(|it| it.result).expect("each drill ends its first step")
    }

    /// The result to store for `app`. The earlier one stays after an interruption, or another application's failure.
    pub(super) fn record(&self, app: &AppName) -> Option<RecordDrill> {
        let worst = self.worst_step();
        let gap = self.gaps.iter().find(|gap| gap.app.as_ref().is_none_or(|it| it == app));
        let finding = self.evidence.finding(app);

        let (result, reason, step) = match (worst.result, self.excluded.get(app), &finding, gap) {
            (Outcome::Interrupted, ..) => return None,
            (_, Some(reason), ..) => (DrillResult::Refused, reason.as_str(), None),
            (_, _, Some(found), _) => (found.result.clone(), found.reason.as_str(), Some(found.step)),
            (Outcome::Failed, ..) => return None,
            (Outcome::Refused, ..) => (DrillResult::Refused, worst.text.as_str(), None),
            (.., Some(gap)) => (DrillResult::Partial, gap.text.as_str(), None),
            (.., None) => (DrillResult::Passed, "", None),
        };
        let (reason, passed) = (shorten(reason, MAX_REASON), self.evidence.passed(app));
        Some(RecordDrill { app: app.clone(), report: DrillReport { result, reason, step, passed } })
    }

    /// Prints the end, and returns the exit code.
    pub(super) fn finish(mut self) -> anyhow::Result<ExitCode> {
        let best = if self.gaps.is_empty() { Outcome::Passed } else { Outcome::Partial };
        let result = self.worst_step().result.max(best);
        self.untested.add(Gravity::General, "whether the other servers have the same data, files and further pages");
        self.untested
            .add(Gravity::General, "a whole server failing, alerts, access from other networks, and full traffic");

        self.note("");
        self.printer.print(self.summary(result));
        self.printer.flush();
        if self.is_json {
            output::print_json(&serde_json::json!({
                "node": self.server,
                "result": result,
                "steps": self.steps,
                "not_tested": self.untested.texts(),
            }))?;
        }
        Ok(if result <= Outcome::Partial { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Whether DNS has followed the removal, and only the check is left to test.
    fn has_proven_dns(&self) -> bool {
        self.gaps.len() == self.gaps_in_check
            && self.steps.iter().any(|it| it.step == DrillStep::Dns && it.result == Outcome::Passed)
    }

    fn summary(&self, result: Outcome) -> View {
        let words = match result {
            Outcome::Passed => "passed",
            Outcome::Partial | Outcome::Skipped if self.has_proven_dns() => "passed: picored can change DNS",
            Outcome::Partial | Outcome::Skipped => "passed the steps that it could run",
            Outcome::Interrupted => "was interrupted",
            Outcome::Refused => "was refused, and changed nothing",
            Outcome::Failed => "failed",
        };

        let mut view = View::default();
        view.heading(format!("The drill of {} {words}.", self.server));
        if !matches!(result, Outcome::Refused | Outcome::Interrupted) {
            view.paragraph("Not tested:");
            for text in self.untested.texts() {
                view.item("- ", text);
            }
        }
        view
    }
}
