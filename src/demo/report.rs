//! What the demo shows: each step with its measured times, as a line for people or an object for programs.
//!
//! On a terminal the current step is shown with its running time, and is overwritten when it ends; elsewhere only
//! finished steps are printed. With `--json` nothing but the objects goes to the output.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use picored_core::types::uptime::AppUptime;
use serde::{Serialize, Serializer};

use super::client::Tally;
use super::logs::Run;
use crate::diagnostics::uptime;

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Step {
    /// The step's name.
    pub step: &'static str,
    /// Whether the step passed.
    pub ok: bool,
    /// The node that the step run_steps on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<&'static str>,
    /// From the action (such as a stop, a kill or a start) until its expected result.
    #[serde(serialize_with = "seconds")]
    pub seconds: Duration,
    /// Where that time went.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
    /// The record's addresses afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<BTreeSet<IpAddr>>,
    /// What the visitor saw.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub visits: Option<Visits>,
    /// The evidence that a handler was replaced.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// The evidence that a request was refused.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// What a deploy did on each server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub results: Vec<String>,
    /// What `picored uptime` reports about the website.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uptime: Option<AppUptime>,
    /// Why the step failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Where the time of a step went. Detect, deliver and record make up the whole.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Split {
    /// From the beginning until a node logged the event.
    #[serde(serialize_with = "seconds")]
    pub detect_seconds: Duration,
    /// From there until a handler was started.
    #[serde(serialize_with = "seconds")]
    pub deliver_seconds: Duration,
    /// From there until the record was changed.
    #[serde(serialize_with = "seconds")]
    pub record_seconds: Duration,
    /// How long the handler ran, as measured by the host.
    #[serde(serialize_with = "seconds")]
    pub handler_seconds: Duration,
    /// The node that ran it.
    pub handler_node: String,
}

impl Split {
    /// How the time from `begin` to `changed` was spent; `None` if no node logged the run's event.
    pub fn new(begin: SystemTime, run: &Run, changed: SystemTime) -> Option<Self> {
        let noticed = run.noticed?;
        // All times come from one wall clock. If it was set back in between, the difference is clamped to zero.
        let between = |from: SystemTime, to: SystemTime| to.duration_since(from).unwrap_or_default();
        Some(Self {
            detect_seconds: between(begin, noticed),
            deliver_seconds: between(noticed, run.started),
            record_seconds: between(run.started, changed),
            handler_seconds: run.run,
            handler_node: run.node.clone(),
        })
    }
}

/// What the visitor saw.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Visits {
    /// How many requests.
    pub requests: u64,
    /// How many of them failed.
    pub failures: u64,
    /// See [`Tally::fixed_record_failures`].
    pub fixed_record_failures: u64,
    /// See [`Tally::longest_outage`].
    #[serde(serialize_with = "seconds")]
    pub longest_outage_seconds: Duration,
}

impl From<Tally> for Visits {
    fn from(tally: Tally) -> Self {
        let Tally { requests, failures, fixed_record_failures, longest_outage, .. } = tally;
        Self { requests, failures, fixed_record_failures, longest_outage_seconds: longest_outage }
    }
}

/// The nodes' process ids and the handler's message, before and after its component was replaced.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Replacement {
    /// The process ids that the nodes reported before.
    pub pids_before: [u32; 3],
    /// The process ids that they reported afterwards.
    pub pids_after: [u32; 3],
    /// The body that the old component posted.
    pub message_before: String,
    /// The body that the new component posted.
    pub message_after: String,
}

/// A handler's request that no grant allows.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Denial {
    /// The requested URL.
    pub url: String,
    /// The outcome of the run.
    pub denial: String,
    /// The number of connections that reached the server at `url`.
    pub connections: usize,
}

/// Seconds with microseconds, which is as exact as the logs are.
fn seconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((duration.as_secs_f64() * 1e6).round() / 1e6)
}

impl Step {
    /// The step for programs: one line of JSON.
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("a step is plain data with text for keys")
    }

    /// The step for people: what it was, how long it took, and where the time went.
    pub fn text(&self, title: &str, colours: Colours) -> String {
        let (mark, colour) = if self.ok { (" ok ", GREEN) } else { ("FAIL", RED) };
        let mut text = format!("{} {:>9.3} s  {title}", colours.paint(colour, mark), self.seconds.as_secs_f64());
        if let Some(addresses) = &self.addresses {
            let list: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
            let _ = write!(text, ": {}", colours.paint(BOLD, &list.join(" ")));
        }
        let mut detail = |line: String| {
            let _ = write!(text, "\n{INDENT}{}", colours.paint(DIM, &line));
        };
        if let Some(split) = &self.split {
            let [detect, deliver, record, handler] =
                [split.detect_seconds, split.deliver_seconds, split.record_seconds, split.handler_seconds]
                    .map(|time| time.as_secs_f64());
            detail(format!(
                "noticed after {detect:.3} s, handler started {deliver:.3} s later, DNS changed {record:.3} s later"
            ));
            detail(format!("{} ran the handler, for {handler:.3} s", split.handler_node));
        }
        if let Some(visits) = &self.visits {
            detail(format!("with picored:        {}", served(visits.requests, visits.failures)));
            detail(format!("with a fixed record: {}", served(visits.requests, visits.fixed_record_failures)));
            if visits.failures > 0 {
                let outage = visits.longest_outage_seconds.as_secs_f64();
                detail("With picored, requests fail until the address has left DNS, not until the repair.".into());
                detail(format!(
                    "Longest time without a page: {outage:.3} s. This visitor has no DNS cache and never retries."
                ));
            }
        }
        if let Some(Replacement { pids_before, pids_after, message_before, message_after }) = &self.replacement {
            detail(format!("the old component sent: {message_before:.60}..."));
            detail(format!("the new component sent: {message_after:.60}..."));
            detail(format!("process ids before: {pids_before:?}, after: {pids_after:?}"));
        }
        if let Some(Denial { denial, connections, .. }) = &self.denial {
            // The rest of the outcome explains how to add the grant.
            detail(denial.split(';').next().unwrap_or_default().into());
            detail(format!("the server there saw {connections} connections"));
        }
        if let Some(app) = &self.uptime {
            detail("`picored uptime` shows the cluster's own estimate, for visitors who cache DNS for the TTL:".into());
            uptime::table(app).lines().map(str::to_owned).for_each(&mut detail);
        }
        self.results.iter().cloned().for_each(&mut detail);
        if let Some(error) = &self.error {
            detail(error.clone());
        }
        text
    }
}

/// The share is rounded down, so that 100% means no failure.
fn served(requests: u64, failures: u64) -> String {
    let percent = 100 * (requests - failures) / requests.max(1);
    format!("{percent}% served ({requests} requests, {failures} failed)")
}

const GREEN: &str = "32";
const RED: &str = "31";
const BOLD: &str = "1";
const DIM: &str = "2";
/// As wide as a line's mark and time.
const INDENT: &str = "                  ";

/// Whether text is coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colours {
    /// With escape codes.
    On,
    /// As it is.
    Off,
}

impl Colours {
    fn paint(self, code: &str, text: &str) -> String {
        match self {
            Self::On => format!("\x1b[{code}m{text}\x1b[0m"),
            Self::Off => text.into(),
        }
    }
}

/// Where steps are written to, as they happen.
#[derive(Debug)]
pub struct Timeline {
    json: bool,
    /// On a terminal: the current step is shown.
    live: bool,
    colours: Colours,
}

impl Timeline {
    /// A timeline on standard output, with live progress and colours if that is a terminal.
    pub fn new(json: bool) -> Self {
        let live = !json && io::stdout().is_terminal();
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Self { json, live, colours: if live && !plain { Colours::On } else { Colours::Off } }
    }

    /// Prints a line, except with `--json`.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn print(&self, text: &str) -> io::Result<()> {
        if self.json { Ok(()) } else { line(text) }
    }

    /// Adds a line to the last step, except with `--json`.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn detail(&self, text: &str) -> io::Result<()> {
        self.print(&format!("{INDENT}{}", self.colours.paint(DIM, text)))
    }

    /// Prints a line that is not part of the timeline; with `--json` it goes to standard error.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn aside(&self, text: &str) -> io::Result<()> {
        if self.json { writeln!(io::stderr().lock(), "{text}") } else { line(text) }
    }

    /// Shows how long `title` has been running.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn pending(&self, title: &str, elapsed: Duration) -> io::Result<()> {
        if !self.live {
            return Ok(());
        }
        let mut out = io::stdout().lock();
        let waiting = self.colours.paint(DIM, &format!(" ..  {:>8.1} s   {title}", elapsed.as_secs_f64()));
        write!(out, "\r\x1b[2K{waiting}")?;
        out.flush()
    }

    /// Explains the delay when there is no live progress.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn busy(&self) -> io::Result<()> {
        if self.live {
            return Ok(());
        }
        self.print(
            "The daemons are still compiling a handler. This takes a while in a debug build or on a busy machine.",
        )
    }

    /// Writes a step that ended.
    ///
    /// # Errors
    /// If the output is closed.
    pub fn ended(&self, title: &str, step: &Step) -> io::Result<()> {
        if self.json {
            return line(&step.json());
        }
        let clear = if self.live { "\r\x1b[2K" } else { "" };
        line(&format!("{clear}{}", step.text(title, self.colours)))
    }

    /// Terminates the progress line of an interrupted step.
    pub fn interrupted(&self) {
        if self.live {
            // The demo is exiting, so a closed output does not matter.
            let _ = line("");
        }
    }
}

fn line(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}")?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000) + Duration::from_millis(ms)
    }

    fn killed() -> Step {
        let run =
            Run { node: "web2".into(), noticed: Some(at(5600)), started: at(5601), run: Duration::from_micros(8200) };
        Step {
            step: "node-killed",
            ok: true,
            node: Some("web1"),
            seconds: Duration::from_millis(5608),
            split: Split::new(at(0), &run, at(5608)),
            addresses: Some(["127.0.0.13", "127.0.0.2"].map(|text| text.parse().unwrap()).into()),
            ..Step::default()
        }
    }

    #[test]
    fn a_step_serializes_to_one_json_object() {
        assert_eq!(
            killed().json(),
            concat!(
                r#"{"step":"node-killed","ok":true,"node":"web1","seconds":5.608,"#,
                r#""detect_seconds":5.6,"deliver_seconds":0.001,"record_seconds":0.007,"#,
                r#""handler_seconds":0.0082,"handler_node":"web2","addresses":["127.0.0.2","127.0.0.13"]}"#
            )
        );
        let visits = Visits {
            requests: 20,
            failures: 3,
            fixed_record_failures: 7,
            longest_outage_seconds: Duration::from_millis(250),
        };
        let client = Step { step: "client", ok: true, visits: Some(visits), ..Step::default() };
        assert_eq!(
            client.json(),
            concat!(
                r#"{"step":"client","ok":true,"seconds":0.0,"requests":20,"failures":3,"#,
                r#""fixed_record_failures":7,"longest_outage_seconds":0.25}"#
            )
        );
        let failed = Step { step: "web-back", error: Some("a \"b\"\nc".into()), ..Step::default() };
        assert_eq!(failed.json(), r#"{"step":"web-back","ok":false,"seconds":0.0,"error":"a \"b\"\nc"}"#);
    }

    #[test]
    fn a_step_is_formatted_as_text() {
        let text = killed().text("web1 killed", Colours::Off);
        assert_eq!(
            text,
            " ok      5.608 s  web1 killed: 127.0.0.2 127.0.0.13\n\
             \x20                 noticed after 5.600 s, handler started 0.001 s later, DNS changed 0.007 s later\n\
             \x20                 web2 ran the handler, for 0.008 s"
        );
        assert!(killed().text("web1 killed", Colours::On).starts_with("\x1b[32m ok \x1b[0m "));
        let visits = Visits {
            requests: 168,
            failures: 38,
            fixed_record_failures: 56,
            longest_outage_seconds: Duration::from_millis(258),
        };
        let visitor = |visits| Step { ok: true, visits: Some(visits), ..Step::default() }.text("x", Colours::Off);
        assert_eq!(
            visitor(visits.clone()),
            " ok      0.000 s  x\n\
             \x20                 with picored:        77% served (168 requests, 38 failed)\n\
             \x20                 with a fixed record: 66% served (168 requests, 56 failed)\n\
             \x20                 With picored, requests fail until the address has left DNS, not until the repair.\n\
             \x20                 Longest time without a page: 0.258 s. This visitor has no DNS cache and never retries."
        );
        let none_failed = visitor(Visits { failures: 0, longest_outage_seconds: Duration::ZERO, ..visits });
        assert!(none_failed.contains("100% served (168 requests, 0 failed)"), "{none_failed}");
        assert!(none_failed.ends_with("56 failed)"), "{none_failed}");
        let failed = Step { error: Some("timed out".into()), ..Step::default() }.text("x", Colours::Off);
        assert_eq!(failed, "FAIL     0.000 s  x\n                  timed out");
    }

    #[test]
    fn split_times_add_up_and_are_never_negative() {
        let split = killed().split.unwrap();
        assert_eq!(split.detect_seconds + split.deliver_seconds + split.record_seconds, Duration::from_millis(5608));
        let run = Run { node: "web1".into(), noticed: Some(at(5)), started: at(4), run: Duration::ZERO };
        assert_eq!(Split::new(at(6), &run, at(7)).unwrap().detect_seconds, Duration::ZERO);
        assert_eq!(Split::new(at(6), &Run { noticed: None, ..run }, at(7)), None);
    }
}
