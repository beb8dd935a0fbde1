//! `picored deliveries`: the handler runs of a node that are under way, wait or were given up.

use std::process::ExitCode;

use picored_core::dispatcher::ledger::DEAD_LETTERS;
use picored_core::types::status::DeliveryStatus;
use picored_core::types::time::Wall;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::{Deliveries, client};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::when::clock;
use crate::terminal::{Table, View};

/// List the events that this server's handlers still have to handle, or gave up on
///
/// A delivery is one event on its way to one handler. This command lists the deliveries that are waiting or running.
///
/// picored tries a failed delivery again, even after a restart of the daemon. It gives up after 16 tries, or when the
/// handler reports that another try is useless. The delivery is then called a dead letter. picored keeps the newest 32
/// dead letters of each handler for 72 hours.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored deliveries
  picored deliveries --dead --json | jq -r '.[].delivery'")]
pub(super) struct Args {
    /// List the dead letters instead. `picored redeliver` tries one of them again
    #[arg(long)]
    dead: bool,
    #[command(flatten)]
    daemon: Daemon,
}

const _: () = assert!(DEAD_LETTERS == 32, "the help says so");

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let answer = args.daemon.ask(async |socket| client::deliveries(&socket).await)?;
    if args.daemon.json {
        output::print_json(if args.dead { &answer.dead } else { &answer.pending })?;
    } else {
        output::show(&view(&answer, args.dead, wall()))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn view(Deliveries { pending, dead }: &Deliveries, of_dead: bool, now: Wall) -> View {
    let shown = if of_dead { dead } else { pending };
    let time = if of_dead { "GIVEN UP" } else { "SINCE OR DUE" };
    let table = Table::with_header(["DELIVERY", "SCOPE", "EVENT", "STATE", "TRY", time, "LAST END"]);
    let mut view = View::from(table.rows(shown.iter().map(|it| row(it, now))));
    if !of_dead && !dead.is_empty() {
        view.gap();
        view.paragraph(format!("{} given up: `picored deliveries --dead` lists them", dead.len()));
    }
    view
}

fn row(delivery: &DeliveryStatus, now: Wall) -> [String; 7] {
    let DeliveryStatus { delivery, scope, event, state, attempt, time, last, .. } = delivery.clone();
    let last = last.map_or_else(|| "-".into(), |last| format!("{}: {}", last.ended_as, last.text));
    [delivery, scope, event, state.to_string(), attempt.to_string(), clock(&time, now), last]
}

#[cfg(test)]
mod tests {
    use picored_core::types::stored_delivery::LastEnd;

    use super::*;

    fn text(deliveries: &Deliveries, of_dead: bool) -> String {
        view(deliveries, of_dead, Wall(0)).to_string()
    }

    #[test]
    fn deliveries_given_up_are_counted_below_the_table() {
        let last = LastEnd { ended_as: "retry".into(), text: "busy".into() };
        let delivery = DeliveryStatus {
            delivery: "dns/3".into(),
            handler: "dns".into(),
            scope: "www".into(),
            event: "app-down".into(),
            event_id: "e".into(),
            member: None,
            state: "waiting".into(),
            attempt: 2,
            time: "T".into(),
            last: Some(last),
        };
        let dead = DeliveryStatus { state: "dead".into(), attempt: 10, ..delivery.clone() };
        let all = Deliveries { pending: vec![delivery], dead: vec![dead] };
        assert_eq!(
            text(&all, false),
            "DELIVERY  SCOPE  EVENT     STATE    TRY  SINCE OR DUE  LAST END\n\
             dns/3     www    app-down  waiting  2    T             retry: busy\n\n\
             1 given up: `picored deliveries --dead` lists them\n"
        );
        assert!(text(&all, true).ends_with("\ndns/3     www    app-down  dead   10   T         retry: busy\n"));
    }
}
