//! Prints the demo as it happens: each step with its evidence, then the comparison with a fixed record and the next command.
//!
//! Further details appear with `--verbose`. With `--json` nothing but one object for each step goes to
//! the output. Called by [`super::scenario`]. All methods fail only if the output is closed.

use std::io::{self, Write};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::types::text::printable;
use tokio::time::{Instant, sleep};

use super::report::{Denial, Events, Replacement, Runaway, Step, Visits};
use crate::diagnostics::uptime;
use crate::terminal::{Layout, Screen, Style};

/// As wide as a line's mark and time.
const INDENT: usize = 13;
/// The width of the labels in a step's evidence.
const LABEL_WIDTH: usize = 12;
/// The width of the column that names the source of the playground's news.
const SOURCE_WIDTH: usize = 6;
/// How often the running time of a step is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Short,
    Verbose,
    Json,
}

/// Where steps are written to.
#[derive(Debug)]
pub(super) struct Timeline {
    format: Format,
    screen: Screen,
}

impl Timeline {
    pub(super) fn new(format: Format) -> Self {
        Self { format, screen: if format == Format::Json { Screen::plain() } else { Screen::stdout() } }
    }

    /// Prints what `text` lays out, except with `--json`.
    fn show(&self, text: impl FnOnce(Layout) -> String) -> io::Result<()> {
        if self.format == Format::Json { Ok(()) } else { self.screen.print(&text(self.screen.layout())) }
    }

    /// Prints a paragraph, except with `--json`.
    pub(super) fn print(&self, text: &str) -> io::Result<()> {
        self.show(|layout| layout.wrap(Style::Plain, 0, text))
    }

    /// Adds a line to the last step, with `--verbose`.
    pub(super) fn detail(&self, text: &str) -> io::Result<()> {
        if self.format == Format::Verbose { self.show(|layout| detail_text(layout, Style::Dim, text)) } else { Ok(()) }
    }

    /// Begins a group of steps.
    pub(super) fn heading(&self, text: &str) -> io::Result<()> {
        self.show(|layout| format!("\n{}", layout.wrap(Style::Bold, 0, text)))
    }

    /// Prints things to try. Their commands are not wrapped, so that they can be copied.
    pub(super) fn suggest(&self, heading: &str, suggestions: &[(String, Vec<String>)]) -> io::Result<()> {
        let layout = self.screen.layout();
        let mut text = format!("\n{}\n\n", layout.wrap(Style::Bold, 0, heading));
        for (purpose, commands) in suggestions {
            text += &format!("{}\n", layout.wrap(Style::Plain, 0, purpose));
            for command in commands {
                text += &format!("  {}\n", layout.paint(Style::Cyan, command));
            }
        }
        self.aside(&text)
    }

    /// Prints what has happened in the playground. `text` may come from a script, so it is escaped.
    pub(super) fn news(&self, time: Duration, source: &str, style: Style, text: &str) -> io::Result<()> {
        let layout = self.screen.layout();
        let label = layout.paint(Style::Dim, &format!("{:>INDENT$}{source:SOURCE_WIDTH$}", time_column(time)));
        self.aside(&(label + &layout.wrap(style, INDENT + SOURCE_WIDTH, &printable(text))))
    }

    /// With `--json`, the playground's text goes to standard error.
    fn aside(&self, text: &str) -> io::Result<()> {
        if self.format == Format::Json { writeln!(io::stderr().lock(), "{text}") } else { self.screen.print(text) }
    }

    /// Runs `work`, and meanwhile shows what the demo is waiting for, and for how long.
    pub(super) async fn wait_for<T>(&self, text: &str, work: impl Future<Output = T>) -> io::Result<T> {
        let begin = Instant::now();
        tokio::pin!(work);
        loop {
            self.screen.progress(&format!(" .. {}{text}", time_column(begin.elapsed())))?;
            tokio::select! {
                result = &mut work => return Ok(result),
                () = sleep(PROGRESS_INTERVAL) => {}
            }
        }
    }

    /// Writes a step that ended.
    pub(super) fn ended(&self, title: &str, step: &Step) -> io::Result<()> {
        match self.format {
            Format::Json => self.screen.print(&step.json()),
            format => self.show(|layout| step_text(layout, title, step, format)),
        }
    }

    /// Prints the result of the whole demo.
    pub(super) fn compare(&self, visits: &Visits) -> io::Result<()> {
        self.show(|layout| comparison(layout, visits))
    }

    /// Proposes a command.
    pub(super) fn propose(&self, text: &str, command: &str) -> io::Result<()> {
        self.show(|layout| {
            format!("\n{}\n  {}", layout.wrap(Style::Plain, 0, text), layout.paint(Style::Bold, command))
        })
    }

    /// Erases the progress line of an interrupted step.
    pub(super) fn interrupted(&self) {
        // The demo is exiting, so a closed output does not matter.
        let _ = self.screen.replace_progress("");
    }
}

fn time_column(time: Duration) -> String {
    format!("{:>5.1} s  ", time.as_secs_f64())
}

fn detail_text(layout: Layout, style: Style, text: &str) -> String {
    format!("{:INDENT$}{}", "", layout.wrap(style, INDENT, text))
}

fn step_text(layout: Layout, title: &str, step: &Step, format: Format) -> String {
    let mark = if step.ok { layout.paint(Style::Green, " ok ") } else { layout.paint(Style::Red, "FAIL") };
    let mut lines = vec![format!("{mark}{}{}", time_column(step.seconds), layout.wrap(Style::Plain, INDENT, title))];
    lines.extend(evidence_lines(layout, &evidence(step)));
    if format == Format::Verbose {
        lines.extend(details(step).iter().map(|text| detail_text(layout, Style::Dim, text)));
    }
    lines.extend(step.error.iter().map(|error| detail_text(layout, Style::Plain, error)));
    lines.join("\n")
}

/// What a step about handlers has seen, as labels with their texts.
fn evidence(step: &Step) -> Vec<(&'static str, String)> {
    let mut rows: Vec<_> = step.handlers.iter().map(|it| (it.language, it.action.clone())).collect();
    if let Some(Denial { echo, connections, .. }) = &step.denial {
        rows.push(("read it", format!("got no file, and only {echo:?} when an API echoed it")));
        rows.push(("send it", format!("denied: the stranger's server saw {connections} connections")));
    }
    if let Some(Runaway { failover_seconds, loop_seconds, .. }) = &step.runaway {
        let (server, failover) = (step.node.unwrap_or_default(), failover_seconds.as_secs_f64());
        rows.push(("failover", format!("{server} failed during the loop, and left DNS in {failover:.1} s")));
        rows.push((
            "loop",
            format!("stopped by its CPU limit after {:.1} s, and rolled back", loop_seconds.as_secs_f64()),
        ));
    }
    if let Some(crash) = &step.crash {
        // Only the place and the type of the exception fit the line.
        rows.push(("crash", crash.rsplit_once(": ").map_or(crash.as_str(), |(start, _)| start).into()));
    }
    if let Some(Replacement { message_before, message_after, .. }) = &step.replacement {
        rows.push(("message", format!("{message_before:?} -> {message_after:?}")));
    }
    if let Some(Events { events_sent, events_received }) = &step.events {
        rows.push(("events", format!("{events_sent} sent meanwhile, {events_received} received")));
    }
    rows
}

fn evidence_lines(layout: Layout, rows: &[(&str, String)]) -> Vec<String> {
    let mut lines = Vec::new();
    for (label, text) in rows {
        let label = layout.paint(Style::Cyan, &format!("{label:LABEL_WIDTH$}"));
        lines.push(format!("{:INDENT$}{label}{}", "", layout.wrap(Style::Plain, INDENT + LABEL_WIDTH, text)));
    }
    lines
}

/// Further evidence for a step, and where its time went.
fn details(step: &Step) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(addresses) = &step.addresses {
        lines.push(format!("in DNS: {}", Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(" ")));
    }
    if let Some(split) = &step.split {
        let [detect, deliver, record, handler] =
            [split.detect_seconds, split.deliver_seconds, split.record_seconds, split.handler_seconds]
                .map(|time| time.as_secs_f64());
        lines.push(format!(
            "noticed after {detect:.3} s; {} started the handler {deliver:.3} s later",
            split.handler_node
        ));
        lines.push(format!("DNS changed after another {record:.3} s; the handler ran for {handler:.3} s"));
    }
    if let Some(Replacement { pids_before, pids_after, .. }) = &step.replacement {
        lines.push(format!("process ids before: {pids_before:?}\nprocess ids after:  {pids_after:?}"));
    }
    if let Some(Denial { denial, file, .. }) = &step.denial {
        lines.push(file.clone());
        // The rest of the outcome explains how to add the grant.
        lines.push(denial.split(';').next().unwrap_or_default().into());
    }
    lines.extend(step.crash.clone());
    if let Some(visits) = &step.visits {
        let outage = visits.longest_outage_seconds.as_secs_f64();
        lines.push(format!("it has no DNS cache and never retries\nlongest time without a page: {outage:.3} s"));
    }
    if let Some(app) = &step.uptime {
        lines.push(format!("`picored uptime` estimates this for visitors who cache DNS:\n{}", uptime::table(app)));
    }
    lines.extend(step.results.iter().cloned());
    lines
}

fn comparison(layout: Layout, visits: &Visits) -> String {
    let row = |style: Style, name: &str, failures: u64| {
        // Rounded down, so that 100% means no failure.
        let percent = 100 * (visits.requests - failures) / visits.requests.max(1);
        layout.wrap(style, 0, &format!("  {name:<20}{percent:>3}%  ({failures} failed)"))
    };
    let title = layout.wrap(Style::Plain, 0, &format!("Served, of the same {} visits:", visits.requests));
    let managed = row(Style::Bold, "with picored", visits.failures);
    format!("\n{title}\n{managed}\n{}", row(Style::Plain, "with a fixed record", visits.fixed_record_failures))
}

#[cfg(test)]
mod tests {
    use super::super::report::Split;
    use super::*;

    const fn plain(width: usize) -> Layout {
        Layout { width, has_colours: false }
    }

    fn killed() -> Step {
        let [detect_seconds, deliver_seconds, record_seconds, handler_seconds] =
            [5600, 1, 7, 8].map(Duration::from_millis);
        let handler_node = "web2".into();
        Step {
            ok: true,
            seconds: Duration::from_millis(5608),
            split: Some(Split { detect_seconds, deliver_seconds, record_seconds, handler_seconds, handler_node }),
            addresses: Some(["127.0.0.13", "127.0.0.2"].map(|text| text.parse().unwrap()).into()),
            ..Step::default()
        }
    }

    #[test]
    fn a_step_has_details_only_on_request() {
        assert_eq!(step_text(plain(80), "web1 killed", &killed(), Format::Short), " ok   5.6 s  web1 killed");
        assert_eq!(
            step_text(plain(80), "web1 killed", &killed(), Format::Verbose),
            " ok   5.6 s  web1 killed\n\
             \x20            in DNS: 127.0.0.2 127.0.0.13\n\
             \x20            noticed after 5.600 s; web2 started the handler 0.001 s later\n\
             \x20            DNS changed after another 0.007 s; the handler ran for 0.008 s"
        );
        let coloured = step_text(Layout { width: 80, has_colours: true }, "x", &killed(), Format::Short);
        assert!(coloured.starts_with("\x1b[32m ok \x1b[0m "));
    }

    #[test]
    fn a_failed_step_always_has_its_whole_error() {
        let failed = Step { error: Some("timed out after 60 s".into()), ..Step::default() };
        assert_eq!(
            step_text(plain(30), "x", &failed, Format::Short),
            "FAIL  0.0 s  x\n             timed out after\n             60 s"
        );
    }

    #[test]
    fn the_comparison_fits_40_columns_and_rounds_down() {
        let visits = |failures| Visits {
            requests: 1000,
            failures,
            fixed_record_failures: 333,
            longest_outage_seconds: Duration::ZERO,
        };
        assert_eq!(
            comparison(plain(40), &visits(1)),
            "\nServed, of the same 1000 visits:\n  with picored         99%  (1 failed)\n  with a fixed record  66%  (333 failed)"
        );
        assert!(comparison(plain(40), &visits(0)).contains(" 100%  (0 failed)"));
    }
}
