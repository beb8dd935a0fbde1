//! An uptime report in words, for `picored uptime`, `picored why --history` and the demo.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::types::text::list;
use picored_core::types::uptime::{self, AppUptime, Outage, Report, Uptime, average};

use crate::telemetry::log::add_line;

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

/// `2026-01-31 03:01:30`
fn time(rfc3339: &str) -> String {
    rfc3339.get(..19).unwrap_or(rfc3339).replace('T', " ")
}

/// The whole report.
pub(crate) fn text(report: &Report) -> String {
    let Report { node, from, recorded_since, seen_ms, apps, .. } = report;
    let Some(recorded_since) = recorded_since else {
        return format!(
            "{node} has no history yet. It records while it is part of a majority: see `picored status`.\n"
        );
    };
    let (since, seen) = (time(from.max(recorded_since)), length(*seen_ms));
    let mut text = format!("Since {since} UTC, {node} has watched the cluster for {seen}.\n");
    if !report.unknown.is_empty() {
        let missed = length(report.unknown.iter().map(|gap| gap.length_ms).sum());
        text +=
            &format!("It has missed {missed}, so the servers' figures and the list lack any outage in that time.\n");
    }
    apps.iter().for_each(|app| text += &format!("\n{}", table(app)));
    if report.outages.iter().all(|it| it.planned) && !apps.is_empty() {
        text += "\nNo outage in the time that this server has seen.\n";
    }
    text + &history(report)
        + "\nThese figures are the cluster's own estimate, from its checks, its DNS updates and the TTL.\n\
           Planned work does not lower a server's uptime. The site's uptime counts every lost visit.\n"
}

/// The figures of one application.
pub(crate) fn table(app: &AppUptime) -> String {
    let lost = |ms| if ms == 0 { "-".to_owned() } else { length(ms) };
    let row = |name: &str, it: &Uptime, figure: String, note: &str| {
        vec![format!("  {name}"), figure, lost(it.total.failed_ms), lost(it.total.planned_ms), note.to_owned()]
    };
    let longest = app.servers.iter().map(|it| it.total.seen_ms).max().unwrap_or(0);
    let coverage =
        |it: &Uptime| (it.total.seen_ms < longest / 10 * 9).then(|| format!("known for {}", length(it.total.seen_ms)));
    let mut rows = vec![[app.name.as_str(), "uptime", "failures", "planned"].map(String::from).to_vec()];
    let availability = |it: &Uptime| it.total.availability();
    let server = |it: &Uptime| row(&it.name, it, percent(availability(it)), &coverage(it).unwrap_or_default());
    rows.extend(app.servers.iter().map(server));
    rows.extend(average(&app.servers, availability).map(|mean| vec!["  server average".into(), percent(mean)]));
    let Some(site) = &app.site else {
        rows.push(["  the site", "unknown", "", "", "no handler has confirmed a DNS record"].map(String::from).into());
        return columns(&rows);
    };
    let range = site.range.filter(|it| it.unknown_ms > 0);
    let figure = range.map_or_else(|| percent(site.uptime), |it| format!("{} to {}", percent(it.min), percent(it.max)));
    rows.push(row("the site", site, figure, "visits sent to a healthy server"));
    let explanation = range.map(|it| {
        let (unknown, known) = (length(it.unknown_ms), percent(site.uptime));
        format!(
            "  The range counts {unknown} of unknown time as lost or as served. The known time alone has {known}.\n"
        )
    });
    columns(&rows) + &explanation.unwrap_or_default()
}

/// The lists of failures, planned work and unknown times.
pub(crate) fn history(report: &Report) -> String {
    let mut text = String::new();
    for (title, planned, max) in [("Outages", false, MAX_FAILURES), ("Planned work", true, MAX_PLANNED)] {
        let (all, mut counts) = (report.outages.iter().filter(|it| it.planned == planned), BTreeMap::new());
        let shown =
            all.clone().filter(|it| *counts.entry(&it.server).and_modify(|count| *count += 1).or_insert(1) <= max);
        text += &section(title, &Vec::from_iter(shown.map(outage)), all.count());
    }
    let mut gaps = Vec::from_iter(&report.unknown);
    // The longest gaps can hide the most.
    gaps.sort_by_key(|gap| std::cmp::Reverse(gap.length_ms));
    gaps.truncate(MAX_GAPS);
    gaps.sort_by_key(|gap| std::cmp::Reverse(&gap.from));
    let rows = Vec::from_iter(gaps.iter().map(|gap| vec![format!("  {}", time(&gap.from)), length(gap.length_ms)]));
    let title = format!("Unknown, such as when {} was off or had no majority", report.node);
    text + &section(&title, &rows, report.unknown.len())
}

fn section(title: &str, rows: &[Vec<String>], total: usize) -> String {
    match total - rows.len() {
        _ if total == 0 => String::new(),
        0 => format!("\n{title} (UTC):\n{}", columns(rows)),
        more => format!("\n{title} (UTC):\n{}  and {more} more, which --json lists\n", columns(rows)),
    }
}

fn outage(it: &Outage) -> Vec<String> {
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
        format!("  {}", time(&it.from)),
        list(&it.apps, MAX_APP_NAMES) + &place,
        length_text,
        format!("{}{dns}", it.text),
    ]
}

fn columns(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|it| it.chars().count()).max();
    let (widths, mut text) = (Vec::from_iter((0..).map_while(width)), String::new());
    for row in rows {
        let cells = Vec::from_iter(row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")));
        add_line(&mut text, cells.join("  ").trim_end());
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The table for an answer that has only the keys of 0.5.0, and this `range`.
    fn table_with(range: &Value) -> String {
        let server = json!({ "name": "web1", "uptime": 0.5, "seen_ms": 80_000, "failed_ms": 0, "planned_ms": 40_000 });
        let site = json!({ "uptime": 0.9, "seen_ms": 80_000, "failed_ms": 0, "planned_ms": 8000, "range": range });
        let app = json!({ "name": "www", "site": site, "average": 0.5, "servers": [server] });
        table(&serde_json::from_value(app).unwrap())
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
