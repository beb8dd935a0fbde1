//! `picored events`: shows a running node's recent events, and follows new ones.

use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use super::client::Daemon;
use super::maintenance::duration;
use crate::admin::client;
use crate::daemon::driver::wall;
use crate::telemetry::events::{Happening, Lost, REMEMBERED, Wanted, kinds};
use crate::telemetry::log::printable;

/// Show what happened lately, as a running daemon saw it
///
/// Members and applications that come and go, checks that pass or fail, handler runs and how they ended, servers that
/// stay in DNS or out of it for a reason, upgrades, and trouble in the cluster. Shows the last 128 events since the daemon
/// started. With --since it also reads the history on disk, which goes back one or two megabytes.
///
/// With --json: one object a line, with `number`, `time`, `kind` and the fields of that kind. A reader that is too slow
/// gets {"lost": N} in place of the N events that it missed.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored events\n  picored events --since 1h --kind app-down --kind app-up\n  picored events --follow --json | jq -c 'select(.kind == \
                        \"ended\" and .outcome != \"done\")'\n  curl -N --unix-socket /run/picored/picored.sock \
                        'http://picored/v1/events?follow'"
)]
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
    #[command(flatten)]
    daemon: Daemon,
}

const _: () = assert!(REMEMBERED == 128, "the help says so");

fn all_kinds() -> String {
    kinds().collect::<Vec<_>>().join(", ")
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let json = args.daemon.json;
    let mut failure = None;
    let wanted = Wanted { follow: args.follow, since: args.since.map(ago), kinds: args.kinds.clone() };
    let take = |line: &str| {
        let line = if json { line.to_owned() } else { text(line) };
        let mut out = io::stdout().lock();
        match writeln!(out, "{line}").and_then(|()| out.flush()) {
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

/// Formats one line of human-readable output.
fn text(line: &str) -> String {
    if let Ok(Lost { lost }) = serde_json::from_str(line) {
        return format!("... {lost} events missed: this reader was too slow ...");
    }
    let Ok(happening) = serde_json::from_str::<Happening>(line) else {
        return printable(line).into_owned();
    };
    self::happening(happening)
}

/// Formats an event as one human-readable line.
pub(super) fn happening(it: Happening) -> String {
    let mut words = vec![it.time, format!("{:<11}", it.kind)];
    words.extend(it.handler);
    words.extend(it.app);
    words.extend(it.member.map(|member| format!("on {member}")));
    words.extend(it.state.or(it.reason));
    words.extend(it.event.map(|event| format!("({event})")));
    let mut said: Vec<String> = it.outcome.clone().into_iter().collect();
    said.extend(it.ended_as.filter(|end| it.outcome.as_ref() != Some(end)));
    said.extend(it.run_ms.map(|ms| format!("in {ms:.1} ms")));
    said.extend(it.attempt.filter(|attempt| *attempt > 1).map(|attempt| format!("try {attempt}")));
    said.extend(it.text.filter(|text| !text.is_empty()));
    // After a kind alone its padding is enough.
    let colon = if words.len() > 2 { ":" } else { "" };
    let line =
        if said.is_empty() { words.join(" ") } else { format!("{}{colon} {}", words.join(" "), said.join(", ")) };
    printable(&line).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_for_people() {
        for (json, expected) in [
            (
                r#"{"number":1,"time":"T","kind":"app-down","id":"x","app":"www","member":"web2"}"#,
                "T app-down    www on web2",
            ),
            (
                r#"{"number":2,"time":"T","kind":"ended","app":"www","handler":"dns","event":"app-down","attempt":2,
                "outcome":"retry","ended_as":"cpu","changed":false,"run_ms":12.34,"text":"too\nlong"}"#,
                "T ended       dns www (app-down): retry, cpu, in 12.3 ms, try 2, too\\nlong",
            ),
            (
                r#"{"number":3,"time":"T","kind":"ended","handler":"dns","event":"reconcile","outcome":"done",
                "ended_as":"done","run_ms":1.0,"text":""}"#,
                "T ended       dns (reconcile): done, in 1.0 ms",
            ),
            (
                r#"{"number":4,"time":"T","kind":"held","app":"www","member":"web2","reason":"budget","text":"later"}"#,
                "T held        www on web2 budget: later",
            ),
            (r#"{"number":5,"time":"T","kind":"joined","text":"3 members"}"#, "T joined      3 members"),
            (r#"{"lost":7}"#, "... 7 events missed: this reader was too slow ..."),
        ] {
            assert_eq!(text(json), expected);
        }
    }
}
