//! `picored events`: shows a running node's recent events, and follows new ones.

use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use picored_core::types::time::Wall;

use super::common::arguments::duration;
use super::common::client::Daemon;
use crate::admin::client;
use crate::daemon::driver::wall;
use crate::diagnostics::explain::{self, when};
use crate::telemetry::events::{Happening, Lost, REMEMBERED, Wanted, kinds};
use crate::terminal::{Screen, Style, Text, View};

/// Most kinds of events fit into this many columns.
const KIND_WIDTH: usize = 11;

/// Show what has happened lately, as this server saw it
///
/// Each line is a sentence, such as "web2 left DNS". A handler's run appears only if it failed or changed something. With
/// --verbose, --kind or --json, nothing is left out, and each event has its kind.
///
/// The daemon remembers the last 128 events since its start. With --since it also reads the history on disk, which has
/// one to two megabytes.
///
/// `picored help api` describes each kind of event, and the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored events\n  picored events --since 1h --kind app-down --kind app-up\n  \
                        picored events --follow --json | jq -c 'select(.kind == \"ended\")'")]
pub(super) struct Args {
    /// Keep showing new events until Ctrl-C, or until the daemon stops
    #[arg(long, short)]
    follow: bool,
    /// How far back to start, such as 1h or 2d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    since: Option<Duration>,
    #[arg(long = "kind", value_name = "KIND")]
    #[arg(help = format!("Show only this kind of event; repeat it for more kinds. Kinds: {}", all_kinds()))]
    kinds: Vec<String>,
    /// Show all events, with their kinds and details
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    daemon: Daemon,
}

const _: () = assert!(REMEMBERED == 128, "the help says so");

fn all_kinds() -> String {
    kinds().collect::<Vec<_>>().join(", ")
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (json, shows_all, screen) = (args.daemon.json, args.verbose || !args.kinds.is_empty(), Screen::stdout());
    let mut failure = None;
    let wanted = Wanted { follow: args.follow, since: args.since.map(ago), kinds: args.kinds.clone() };
    let take = |line: &str| {
        let text = if json { format!("{line}\n") } else { view(line, shows_all, wall()).render(screen.layout()) };
        let mut out = io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        }
    };
    args.daemon.ask(async |socket| client::events(&socket, &wanted, take).await)?;
    match failure {
        // A reader such as `head` may stop early.
        Some(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// The time of day that long ago, in the format of events.
pub(super) fn ago(long: Duration) -> String {
    wall().before(long).rfc3339()
}

/// One line of the daemon's answer, for people: its sentence if it has one, or with `shows_all` its fields.
pub(super) fn view(line: &str, shows_all: bool, now: Wall) -> View {
    let mut view = View::default();
    if let Ok(Lost { lost }) = serde_json::from_str(line) {
        view.paragraph(format!("... {lost} events missed: this reader was too slow ..."));
        return view;
    }
    match serde_json::from_str::<Happening>(line) {
        Ok(it) if shows_all => add(&mut view, it, now),
        Ok(it) => add_sentence(&mut view, &it, now),
        Err(_) => view.paragraph(line),
    }
    view
}

/// Adds an event's time and sentence. The part before the details is in colour.
fn add_sentence(view: &mut View, event: &Happening, now: Wall) {
    let Some(sentence) = event.sentence() else { return };
    let sentence = when::with_clock_times(&sentence, now);
    let (summary, details) = sentence.split_at(sentence.find(": ").unwrap_or(sentence.len()));

    let style = match event.outcome.as_deref() {
        Some("done") => Style::Dim,
        Some(_) => Style::Red,
        None => style(&event.kind),
    };
    view.item(Style::Dim.of(when::clock(&event.time, now)) + "  ", style.of(summary) + details);
}

/// Adds an event: its time, its kind, what it is about, and what happened.
pub(super) fn add(view: &mut View, it: Happening, now: Wall) {
    let padding = " ".repeat(KIND_WIDTH.saturating_sub(it.kind.len()) + 2);
    let label = Style::Dim.of(when::clock(&it.time, now)) + "  " + style(&it.kind).of(&it.kind) + padding;
    let mut subject = Vec::from_iter(it.handler);
    subject.extend(it.app);
    subject.extend(it.member.map(|member| format!("on {member}")));
    let delay = |reason| if it.kind == "held" { format!("is delayed ({reason})") } else { reason };
    subject.extend(it.state.or(it.reason.map(delay)));
    subject.extend(it.event.map(|event| format!("({event})")));
    let mut details = Vec::from_iter(it.ended_as.filter(|end| it.outcome.as_ref() != Some(end)));
    details.extend(it.run_ms.map(|ms| format!("in {ms:.1} ms")));
    details.extend(it.attempt.filter(|attempt| *attempt > 1).map(|attempt| format!("try {attempt}")));
    details.extend(it.text.filter(|text| !text.is_empty()).map(|text| when::with_clock_times(&text, now)));
    let details = it.outcome.as_deref().map(explain::outcome).into_iter().chain(details.iter().map(Text::from));
    let details = details.reduce(|all, next| all + ", " + next);
    let colon = if subject.is_empty() || details.is_none() { "" } else { ": " };
    view.item(label, Text::from(subject.join(" ")) + colon + details.unwrap_or_default());
}

fn style(kind: &str) -> Style {
    match kind {
        "no-leader" | "cut-off" | "fallback" | "rolled-back" => Style::Red,
        "held" | "degraded" | "problem" | "config-mismatch" | "refused" | "upgrade-refused" => Style::Yellow,
        "dns-removed" | "dns-added" => Style::Bold,
        "reunited" | "recovered" | "config-agreed" => Style::Green,
        _ if kind.ends_with("-down") => Style::Red,
        _ if kind.ends_with("-up") || kind.ends_with("-over") => Style::Green,
        _ => Style::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_for_people() {
        for (json, expected) in [
            (
                r#"{"number":1,"time":"T","kind":"app-down","id":"x","app":"www","member":"web2"}"#,
                "T  app-down     www on web2",
            ),
            (
                r#"{"number":2,"time":"T","kind":"ended","app":"www","handler":"dns","event":"app-down","attempt":2,
                "outcome":"retry","ended_as":"cpu","changed":false,"run_ms":12.34,"text":"too\nlong"}"#,
                "T  ended        dns www (app-down): retry, cpu, in 12.3 ms, try 2, too\\nlong",
            ),
            (
                r#"{"number":3,"time":"T","kind":"ended","handler":"dns","event":"reconcile","outcome":"done",
                "ended_as":"done","run_ms":1.0,"text":""}"#,
                "T  ended        dns (reconcile): done, in 1.0 ms",
            ),
            (
                r#"{"number":4,"time":"T","kind":"held","app":"www","member":"web2","reason":"budget","text":"later"}"#,
                "T  held         www on web2 is delayed (budget): later",
            ),
            (r#"{"number":5,"time":"T","kind":"joined","text":"3 members"}"#, "T  joined       3 members"),
            (r#"{"lost":7}"#, "... 7 events missed: this reader was too slow ..."),
        ] {
            assert_eq!(view(json, true, Wall(0)).to_string(), format!("{expected}\n"));
        }
    }
}
