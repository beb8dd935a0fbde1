//! An uptime report in words, for `picored uptime`, `picored why --history` and the demo.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::types::text::list;
use picored_core::types::time::Wall;
use picored_core::types::uptime::{self, AppUptime, Outage, Report, Uptime, average};

use super::explain::when::{clock, moment};
use crate::terminal::{Style, Table, Text, View};

/// The newest failures of each server are listed, so that a flapping server hides no other.
const MAX_FAILURES: usize = 10;
/// The same for planned work.
const MAX_PLANNED: usize = 2;
const MAX_GAPS: usize = 5;
const MAX_APP_NAMES: usize = 3;

fn length(ms: u64) -> String {
    uptime::length(Duration::from_millis(ms))
}

/// Rounded down, so that 100% means no loss.
pub(crate) fn percent(share: f64) -> String {
    if share >= 1.0 { "100%".into() } else { format!("{:.3}%", (share * 1e5 + 1e-6).floor().min(99_999.0) / 1e3) }
}

/// The whole report.
pub(crate) fn view(report: &Report, now: Wall) -> View {
    let Report { node, from, recorded_since, seen_ms, apps, .. } = report;
    let mut view = View::default();
    let Some(recorded_since) = recorded_since else {
        view.paragraph(format!(
            "{node} has no history yet. It records while it is part of a majority: see `picored status`."
        ));
        return view;
    };
    let (since, seen) = (clock(from.max(recorded_since), now), length(*seen_ms));
    view.paragraph(format!("Since {since}, {node} has watched the cluster for {seen}."));
    if !report.unknown.is_empty() {
        let missed = length(report.unknown.iter().map(|gap| gap.length_ms).sum());
        view.paragraph(format!(
            "It has missed {missed}, so the servers' figures and the list lack any outage in that time."
        ));
    }
    for app in apps {
        view.gap();
        view.append(table(app));
    }
    if report.outages.iter().all(|it| it.planned) && !apps.is_empty() {
        view.gap();
        view.paragraph("No outage in the time that this server has seen.");
    }
    add_history(&mut view, report, now);
    view.gap();
    view.paragraph(Style::Dim.of(
        "These figures are the cluster's own estimate, from its checks, its DNS updates and the TTL. Planned work does \
         not lower a server's uptime. The site's uptime counts it, but misses the errors of a server that stays up.",
    ));
    view
}

/// The figures of one application.
pub(crate) fn table(app: &AppUptime) -> View {
    let lost = |ms, style: Style| if ms == 0 { "-".into() } else { style.of(length(ms)) };
    let row = |name: &str, it: &Uptime, figure: String, note: &str| {
        let (failed, planned) = (lost(it.total.failed_ms, Style::Red), lost(it.total.planned_ms, Style::Yellow));
        [format!("  {name}").into(), figure.into(), failed, planned, Style::Dim.of(note)]
    };
    let longest = app.servers.iter().map(|it| it.total.seen_ms).max().unwrap_or(0);
    let coverage =
        |it: &Uptime| (it.total.seen_ms < longest / 10 * 9).then(|| format!("known for {}", length(it.total.seen_ms)));
    let availability = |it: &Uptime| it.total.availability();
    let server = |it: &Uptime| row(&it.name, it, percent(availability(it)), &coverage(it).unwrap_or_default());
    let table = Table::with_header([app.name.as_str(), "uptime", "failures", "planned"])
        .rows(app.servers.iter().map(server))
        .rows(average(&app.servers, availability).map(|mean| ["  server average".into(), percent(mean)]));
    let Some(site) = &app.site else {
        return table.rows([["  the site", "unknown", "", "", "no handler has confirmed a DNS record"]]).into();
    };
    let range = site.range.filter(|it| it.unknown_ms > 0);
    let figure = range.map_or_else(|| percent(site.uptime), |it| format!("{} to {}", percent(it.min), percent(it.max)));
    let mut view = View::from(table.rows([row("the site", site, figure, "visits sent to a healthy server")]));
    if let Some(range) = range {
        let (unknown, known) = (length(range.unknown_ms), percent(site.uptime));
        view.statement(format!(
            "The range counts {unknown} of unknown time as lost or as served. The known time alone has {known}."
        ));
    }
    view
}

/// Adds the lists of failures, planned work and unknown times.
pub(crate) fn add_history(view: &mut View, report: &Report, now: Wall) {
    for (title, planned, max) in [("Outages", false, MAX_FAILURES), ("Planned work", true, MAX_PLANNED)] {
        let (all, mut counts) = (report.outages.iter().filter(|it| it.planned == planned), BTreeMap::new());
        let shown =
            all.clone().filter(|it| *counts.entry(&it.server).and_modify(|count| *count += 1).or_insert(1) <= max);
        add_section(view, title, shown.map(|it| outage(it, now)).collect(), all.count());
    }
    let mut gaps = Vec::from_iter(&report.unknown);
    // The longest gaps can hide the most.
    gaps.sort_by_key(|gap| std::cmp::Reverse(gap.length_ms));
    gaps.truncate(MAX_GAPS);
    gaps.sort_by_key(|gap| std::cmp::Reverse(&gap.from));
    let rows = gaps.iter().map(|gap| vec![moment(&gap.from, now).into(), length(gap.length_ms).into()]);
    let title = format!("Unknown, such as when {} was off or had no majority", report.node);
    add_section(view, &title, rows.collect(), report.unknown.len());
}

fn add_section(view: &mut View, title: &str, rows: Vec<Vec<Text>>, total: usize) {
    let more = total - rows.len();
    if total > 0 {
        view.heading(format!("{title}:"));
        view.table(Table::indented().rows(rows));
    }
    if more > 0 {
        view.statement(format!("and {more} more, which --json lists"));
    }
}

fn outage(it: &Outage, now: Wall) -> Vec<Text> {
    let place = it.server.as_ref().map(|server| format!(" on {server}")).unwrap_or_default();
    let length_text = match length(it.length_ms) {
        text if it.count > 1 => format!("{text} in {} outages", it.count),
        text if it.until.is_none() => format!("{text} so far"),
        text if it.partial => format!("{text} or more"),
        text => text,
    };
    let dns = match (it.dns_after_ms, it.was_in_dns) {
        (Some(..1000), _) => "; left DNS at once".into(),
        (Some(after), _) => format!("; left DNS after {}", length(after)),
        (None, Some(true)) if it.until.is_none() => "; still in DNS".into(),
        (None, Some(true)) => "; stayed in DNS".into(),
        (None, Some(false)) => "; was not in DNS".into(),
        (None, None) => String::new(),
    };
    vec![
        moment(&it.from, now).into(),
        (list(&it.apps, MAX_APP_NAMES) + &place).into(),
        if it.until.is_none() && !it.planned { Style::Red } else { Style::Plain }.of(length_text),
        format!("{}{dns}", it.text).into(),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The table for one server, and a site with this `range`.
    fn table_with(range: &Value) -> String {
        let server = json!({ "name": "web1", "uptime": 0.5, "seen_ms": 80_000, "failed_ms": 0, "planned_ms": 40_000 });
        let site = json!({ "uptime": 0.9, "seen_ms": 80_000, "failed_ms": 0, "planned_ms": 8000, "range": range });
        let app = json!({ "name": "www", "site": site, "average": 0.5, "servers": [server] });
        table(&serde_json::from_value(app).unwrap()).to_string()
    }

    #[test]
    fn planned_work_counts_only_against_the_site() {
        let expected = "www               uptime   failures  planned\n\
                        \x20 web1            100%     -         40 s\n\
                        \x20 server average  100%\n\
                        \x20 the site        90.000%  -         8 s      visits sent to a healthy server\n";
        assert_eq!(table_with(&Value::Null), expected);
        assert_eq!(table_with(&json!({ "min": 0.9, "max": 0.9, "unknown_ms": 0 })), expected);
    }

    #[test]
    fn a_site_with_unknown_time_has_a_range() {
        let text = table_with(&json!({ "min": 0.72, "max": 0.92, "unknown_ms": 20_000 }));
        assert!(text.contains("the site        72.000% to 92.000%") && text.contains("20 s of unknown time"), "{text}");
    }
}
