//! An application as `picored status` shows it in a terminal. Each row names the server's health, so that colour is not the
//! only sign of it. The reasons follow the rows, and one that several servers share is given once.

use picored_core::types::status::Status;
use picored_core::types::text::list;
use picored_core::types::time::Wall;

use super::standing::{Standing, receipts};
use super::{Application, describe, heading, standings};
use crate::terminal::{Table, Text, View};

/// The line about departed servers names this many.
const MAX_DEPARTED_NAMES: usize = 3;

/// Describes one application. The servers that are gone and out of DNS share one line.
pub(crate) fn view(status: &Status, app: &str, now: Wall) -> View {
    let mut application = Application::of(status, app, now);

    let departed = application.servers.extract_if(.., |it| !it.standing.counts());
    let departed = Vec::from_iter(departed.map(|it| it.standing.member));
    if !departed.is_empty() {
        application.notes.insert(0, format!("gone: {}", list(&departed, MAX_DEPARTED_NAMES)));
    }

    describe(status, application, false, |servers| rows(servers, now))
}

/// The first line of an application's view.
pub(crate) fn headline(status: &Status, app: &str) -> String {
    heading(status, app, &standings(status, app), &receipts(status, app))
}

/// A key that is greater for an application in a worse state.
pub(crate) fn severity(status: &Status, app: &str) -> (bool, usize) {
    let servers = standings(status, app);
    (!servers.iter().any(Standing::serves), servers.iter().filter(|it| !it.is_well() && !it.is_planned()).count())
}

fn rows(servers: &[(&str, &Standing)], now: Wall) -> View {
    let mut rows: Vec<[Text; 4]> = Vec::new();
    let mut reasons: Vec<(String, Vec<&str>)> = Vec::new();
    for &(name, server) in servers {
        let why = server.why();
        let remark = if why.is_some() { server.onset(now) } else { server.words(now) };
        let label = server.style().of(server.label());
        rows.push([name.into(), label, server.publish.join(" ").into(), remark.unwrap_or_default().into()]);

        let Some(why) = why else { continue };
        match reasons.iter_mut().find(|(reason, _)| *reason == why) {
            Some((_, names)) => names.push(name),
            None => reasons.push((why, vec![name])),
        }
    }

    let mut view = View::from(Table::indented().rows(rows));
    for (reason, names) in reasons {
        view.statement(format!("{}: {reason}", list(&names, names.len())));
    }
    view
}
