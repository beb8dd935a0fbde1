//! The log: one line for each event on standard output, as text for people or as JSON for programs.
//!
//! `picored run` sets it up once; all other code uses `tracing`. Log lines often contain text from a handler, a server or
//! another node. Such text cannot start a new line or move a terminal's cursor, because unprintable characters are
//! escaped. Each line is written at once. If nothing reads the log and the pipe is full, lines are dropped, and the next
//! line that fits says how many. Lines for systemd's journal start with their level.

mod journald;
pub(crate) mod trace;

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use picored_core::types::text::is_printable;
use picored_core::types::text::printable;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, span};

use crate::sys::clock;

pub use self::journald::{is_journal, with_level};

/// How lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// `2026-01-31T12:00:00.000Z INFO  message name=value`, for people; in colour on a terminal.
    #[default]
    Text,
    /// One JSON object a line: `timestamp`, `level`, `message`, the event's fields, `target`.
    Json,
}

/// The least severe kind of events that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
#[expect(missing_docs, reason = "the names say all there is")]
pub enum MinLevel {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

impl From<MinLevel> for Level {
    fn from(level: MinLevel) -> Self {
        match level {
            MinLevel::Error => Self::ERROR,
            MinLevel::Warn => Self::WARN,
            MinLevel::Info => Self::INFO,
            MinLevel::Debug => Self::DEBUG,
            MinLevel::Trace => Self::TRACE,
        }
    }
}

/// Sends this process's events to standard output from now on.
///
/// # Errors
/// If logging was already initialized.
pub fn init(format: Format, level: MinLevel) -> Result<(), tracing::dispatcher::SetGlobalDefaultError> {
    // https://no-color.org
    let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let colour = !plain && io::stdout().is_terminal();
    let look = Look { format, colour, has_levels: is_journal(io::stdout()) };
    tracing::dispatcher::set_global_default(dispatch(look, level, |line| write(io::stdout().lock(), line)))
}

/// How lines are written.
#[derive(Clone, Copy)]
struct Look {
    format: Format,
    colour: bool,
    /// Each line begins with its level, as the journal reads it.
    has_levels: bool,
}

fn dispatch(look: Look, level: MinLevel, writer: impl Fn(&str) -> usize + Send + Sync + 'static) -> Dispatch {
    Dispatch::new(Log { look, level: level.into(), missing: AtomicU64::new(0), is_cut: AtomicBool::new(false), writer })
}

/// The field that says how many lines were dropped before this one.
const MISSING: &str = "lines_missing";
/// A write of up to this length does not block on a descriptor that polls as writable.
const PART: usize = 4096;

/// Writes as much of a line as possible without blocking, and returns the number of bytes written. The reader may have
/// stopped for good, and blocking on it would stop this node's probes.
fn write(to: impl AsFd, line: &str) -> usize {
    let has_room = || poll(&mut [PollFd::new(&to, PollFlags::OUT)], Some(&Timespec::default())).is_ok_and(|it| it > 0);
    let mut written = 0;
    while written < line.len() && has_room() {
        let end = line.len().min(written + PART);
        let Ok(count) = rustix::io::write(&to, &line.as_bytes()[written..end]) else { break };
        written += count;
    }
    written
}

/// Writes events. It has no spans, because keeping track of them takes more memory than the log itself.
struct Log<F> {
    look: Look,
    level: Level,
    /// How many lines were dropped since the last successful write, and whether one was partly written.
    missing: AtomicU64,
    is_cut: AtomicBool,
    writer: F,
}

impl<F: Fn(&str) -> usize + Send + Sync + 'static> Subscriber for Log<F> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // h2 logs the frames of health checks, which may contain secrets.
        metadata.is_event() && *metadata.level() <= self.level && !metadata.target().starts_with("h2")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(self.level))
    }

    fn event(&self, event: &Event<'_>) {
        let missing = self.missing.swap(0, Ordering::Relaxed);
        let Look { format, colour, has_levels } = self.look;
        let mut line = match format {
            Format::Text => text(event, colour, missing),
            Format::Json => json(event, missing),
        };
        if has_levels {
            line = with_level(*event.metadata().level(), format, &line);
        }
        let is_cut = self.is_cut.swap(false, Ordering::Relaxed);
        if is_cut {
            line.insert(0, '\n');
        }
        // There is nowhere to report a failure to write the log.
        let written = (self.writer)(&line);
        if written < line.len() {
            self.missing.fetch_add(missing + 1, Ordering::Relaxed);
            self.is_cut.store(is_cut || written > 0, Ordering::Relaxed);
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

fn text(event: &Event<'_>, colour: bool, missing: u64) -> String {
    let (dim, bold, off) = if colour { ("\x1b[2m", "\x1b[1m", "\x1b[0m") } else { ("", "", "") };
    let level = *event.metadata().level();
    let colour = match level {
        _ if off.is_empty() => "",
        Level::ERROR => "\x1b[31m",
        Level::WARN => "\x1b[33m",
        Level::INFO => "\x1b[32m",
        _ => "\x1b[34m",
    };
    let mut line = Line::default();
    event.record(&mut line);
    if missing > 0 {
        line.fields.push((MISSING, missing.to_string()));
    }
    let (time, message) = (clock::now().rfc3339(), printable(&line.message));
    let mut text = format!("{dim}{time}{off} {colour}{level:<5}{off} {bold}{message}{off}");
    for (name, value) in &line.fields {
        text.extend([" ", dim, name, "=", off, &quoted(value)]);
    }
    text + "\n"
}

fn json(event: &Event<'_>, missing: u64) -> String {
    let time = format!("{:.6}", jiff::Timestamp::now());
    let mut fields = Fields(String::new());
    fields.put("timestamp", time);
    fields.put("level", event.metadata().level().as_str());
    event.record(&mut fields);
    fields.put("target", event.metadata().target());
    if missing > 0 {
        fields.put(MISSING, missing);
    }
    format!("{{{}}}\n", fields.0)
}

/// An event's fields as JSON: numbers and booleans keep their type, and everything else becomes a string.
struct Fields(String);

impl Fields {
    fn put(&mut self, name: &str, value: impl Into<Value>) {
        let comma = if self.0.is_empty() { "" } else { "," };
        let _ = write!(self.0, "{comma}{}:{}", Value::from(name), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field.name(), shown(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field.name(), value);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.put(field.name(), with_causes(value));
    }
}

/// Formats a value. If formatting fails, returns the output so far.
fn shown(value: &dyn fmt::Debug) -> String {
    let mut text = String::new();
    let _ = write!(text, "{value:?}");
    text
}

fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// An event's parts, in the order they were given.
#[derive(Default)]
struct Line {
    message: String,
    fields: Vec<(&'static str, String)>,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &shown(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message.push_str(value);
        } else {
            self.fields.push((field.name(), value.to_owned()));
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.record_str(field, &with_causes(value));
    }
}

/// Quotes a value if its end would otherwise be ambiguous.
fn quoted(value: &str) -> Cow<'_, str> {
    let clear = |c: char| is_printable(c) && !matches!(c, ' ' | '"' | '=' | '\\');
    if !value.is_empty() && value.chars().all(clear) {
        return Cow::Borrowed(value);
    }
    Cow::Owned(format!("\"{}\"", printable(&value.replace('\\', "\\\\").replace('"', "\\\""))))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, Write};
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// Returns the log output of `events` in this format.
    fn logged(format: Format, level: MinLevel, colour: bool, events: impl FnOnce()) -> String {
        let sink = Sink::default();
        let writer = sink.clone();
        let write = move |line: &str| writer.clone().write(line.as_bytes()).unwrap();
        let look = Look { format, colour, has_levels: false };
        tracing::dispatcher::with_default(&dispatch(look, level, write), events);
        String::from_utf8(sink.0.lock().unwrap().clone()).unwrap()
    }

    /// Tries to end the line, clear the screen and reverse the text direction.
    const HOSTILE: &str = "a\nERROR forged\r\x1b[2J\u{9b}2J\u{7f}\u{202e}\u{2028}\0\"=\\";

    #[test]
    fn text_has_time_level_message_and_fields() {
        let text = logged(Format::Text, MinLevel::Info, false, || {
            tracing::warn!(node = "web1", seconds = 1.5, path = %"/a b", empty = "", known = ?Some(3), "Grüße, \"you\"");
        });
        let (time, rest) = text.split_once(' ').unwrap();
        assert_eq!(rest, "WARN  Grüße, \"you\" node=web1 seconds=1.5 path=\"/a b\" empty=\"\" known=Some(3)\n");
        assert!(time.len() == 24 && time.starts_with("20") && time.ends_with('Z'), "{time}");
    }

    #[test]
    fn untrusted_text_cannot_start_a_new_line() {
        for colour in [false, true] {
            let text = logged(Format::Text, MinLevel::Info, colour, || {
                tracing::info!(said = HOSTILE, shown = %HOSTILE, debug = ?HOSTILE, "{HOSTILE}");
            });
            assert_eq!(text.matches('\n').count(), 1, "{text:?}");
            let own = ["\x1b[2m", "\x1b[1m", "\x1b[0m", "\x1b[32m"];
            let foreign = own.iter().fold(text.clone(), |text, sequence| text.replace(sequence, ""));
            assert_eq!(foreign.trim_end_matches('\n'), printable(foreign.trim_end_matches('\n')));
            assert!(foreign.contains(r"a\nERROR forged\r\u{1b}[2J\u{9b}2J\u{7f}\u{202e}\u{2028}\0"), "{foreign}");
            assert_eq!(text.contains('\x1b'), colour);
        }
        let json = logged(Format::Json, MinLevel::Info, false, || tracing::info!(said = HOSTILE, "{HOSTILE}"));
        assert_eq!(json.matches(['\n', '\r', '\x1b', '\0']).count(), 1, "{json:?}");
    }

    #[test]
    fn quoted_values_read_back() {
        for (value, expected) in [("a\\nb", r#""a\\nb""#), ("a\nb", r#""a\nb""#), ("\"", r#""\"""#), ("x=y", "\"x=y\"")]
        {
            assert_eq!(quoted(value), expected);
        }
    }

    #[test]
    fn json_is_one_flat_object_a_line() {
        let text = logged(Format::Json, MinLevel::Info, true, || {
            tracing::info!(target: "picored::log::tests", member = "web2", took_ms = 12_u64, share = 0.5, done = true, said = HOSTILE, "member up");
            tracing::error!("second");
        });
        let lines: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 2);
        let time = lines[0]["timestamp"].as_str().unwrap();
        assert!(time.len() == "2026-01-31T12:00:00.000000Z".len() && time.ends_with('Z'), "{time}");
        let mut first = lines[0].clone();
        first.as_object_mut().unwrap().remove("timestamp");
        assert_eq!(
            first,
            serde_json::json!({
                "level": "INFO", "message": "member up", "member": "web2", "took_ms": 12, "share": 0.5, "done": true,
                "said": HOSTILE, "target": "picored::log::tests",
            })
        );
        assert_eq!(lines[1]["level"], "ERROR");
    }

    /// A daemon that stopped probing because its log is not being read would be declared dead.
    #[test]
    fn unread_log_never_blocks_and_counts_dropped_lines() {
        let (reader, writer) = io::pipe().unwrap();
        let look = Look { format: Format::Json, colour: false, has_levels: true };
        let dispatch = dispatch(look, MinLevel::Info, move |line| write(&writer, line));
        tracing::dispatcher::with_default(&dispatch, || {
            (0..1000).for_each(|number| tracing::info!(number, said = "x".repeat(5000)));
            let mut lines = io::BufReader::new(reader).lines();
            let mut read = || {
                serde_json::from_str::<Value>(lines.next().unwrap().unwrap().trim_start_matches("<6>"))
                    .unwrap_or_default()
            };
            let mut whole = [read(), read(), read()].len();
            tracing::info!("there is room");
            tracing::info!("and more");
            // The last line was partly written, and that part is on its own line.
            let next = std::iter::from_fn(|| Some(read())).find(|line| {
                whole += usize::from(line["number"].is_number());
                line["message"] == "there is room"
            });
            assert_eq!(next.unwrap()[MISSING], 1000 - whole);
            assert_eq!(read()[MISSING], Value::Null);
        });
    }

    #[test]
    fn level_is_a_floor() {
        let all = [MinLevel::Error, MinLevel::Warn, MinLevel::Info, MinLevel::Debug, MinLevel::Trace];
        for (index, level) in all.into_iter().enumerate() {
            let text = logged(Format::Text, level, false, || {
                tracing::error!("e");
                tracing::warn!("w");
                tracing::info!("i");
                tracing::debug!("d");
                if trace::is_enabled() {
                    trace::log("handler", "topic", "t");
                }
            });
            assert_eq!(text.lines().count(), index + 1, "{text}");
        }
    }

    #[test]
    fn errors_are_logged_with_their_causes() {
        let cause = "x".parse::<u8>().unwrap_err();
        let error = anyhow::Error::new(cause).context("no number");
        let text = logged(Format::Text, MinLevel::Info, false, || {
            tracing::error!(error = &*error as &(dyn std::error::Error + 'static), "no");
        });
        assert!(text.ends_with("no error=\"no number: invalid digit found in string\"\n"), "{text}");
    }
}
