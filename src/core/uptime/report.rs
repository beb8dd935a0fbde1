//! The arithmetic of `picored uptime`: from segments to uptimes, days, outages and gaps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::RETENTION;
use super::segment::{DAY_MS, Period, Segment};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Wall;
use crate::types::uptime::{AppUptime, Bounds, Gap, Outage, Query, Report, Times, Uptime, average};

/// Times that differ by less count as the same: a shorter gap is not listed.
const TOLERANCE_MS: u64 = 2000;
/// Outages of several applications on one server are listed as one if their times differ by less.
const SIMILAR_MS: u64 = 5000;
/// An application is gone if the node has recorded this much time without it.
const GONE_AFTER_MS: u64 = 60_000;
/// The correction of a clock that was set back is looked for in this many later segments.
const MAX_LOOKAHEAD: usize = 1000;
/// A short history is divided by the first of these lengths that gives at most `MAX_STEPS` steps.
const STEP_SECONDS: [u64; 8] = [2, 5, 15, 60, 300, 900, 3600, 10_800];
const MAX_STEPS: u64 = 90;

/// The report of `node`, whose history has these segments in the order in which they were recorded.
pub fn report(node: &str, mut segments: Vec<Segment>, query: &Query, now: Wall) -> Report {
    align(&mut segments, now);
    let window = now.before(query.since.min(RETENTION)).0..now.0;
    let is_wanted = |app: &AppName| query.app.as_ref().is_none_or(|wanted| wanted == app.as_str());
    let has_one_app = query.app.is_some();
    let days = Tallies::new(window.clone(), DAY_MS, has_one_app).count(&segments, is_wanted);

    let recorded = segments.first().map_or(now, |it| it.start).0.max(window.start)..now.0;
    let step_ms = step_for(&recorded).filter(|_| has_one_app);
    let steps = step_ms.map(|step| Tallies::new(recorded, step, true).count(&segments, is_wanted));
    let mut steps = steps.unwrap_or_default();

    let mut apps = Vec::new();
    for (name, tracks) in days {
        let steps = steps.remove(name).unwrap_or_default();
        apps.extend(app_uptime(name, tracks, &steps, lifetime(name, &segments, &window)));
    }

    Report {
        node: node.to_owned(),
        from: Wall(window.start).rfc3339(),
        until: now.rfc3339(),
        recorded_since: segments.first().map(|it| it.start.rfc3339()),
        seen_ms: segments.iter().map(|it| it.end().min(now.0).saturating_sub(it.start.0.max(window.start))).sum(),
        step_ms,
        apps,
        unknown: gaps(&segments, &window),
        outages: outages(segments, is_wanted, &window),
    }
}

/// Moves segments that overlap because the clock was set back, so that they follow each other and end by `now`.
fn align(segments: &mut [Segment], now: Wall) {
    // If the clock later jumps forward by as much, it was wrong in between, as after a boot without a battery.
    for index in 1..segments.len() {
        let overlap = segments[index - 1].end().saturating_sub(segments[index].start.0);
        let has_room = |last: &usize| {
            segments.get(last + 1).map_or(now, |next| next.start).0 + TOLERANCE_MS >= segments[*last].end() + overlap
        };
        if overlap > TOLERANCE_MS
            && let Some(last) = (index..segments.len()).take(MAX_LOOKAHEAD).find(has_room)
        {
            segments[index..=last].iter_mut().for_each(|it| it.start.0 += overlap);
        }
    }
    // Otherwise the later clock is right.
    let mut limit = now.0;
    for segment in segments.iter_mut().rev() {
        limit = segment.start.0.min(limit.saturating_sub(segment.length));
        segment.start = Wall(limit);
    }
}

type Field = fn(&mut Times) -> &mut u64;
/// The total and the steps of each server, and of the site under `None`.
type Tracks<'a> = BTreeMap<Option<&'a NodeName>, (Times, Vec<Times>)>;

/// The step that divides a short history. Days are fine enough for a long one.
fn step_for(history: &Range<u64>) -> Option<u64> {
    let mut steps = STEP_SECONDS.into_iter().map(|seconds| seconds * 1000);
    steps.find(|step| history.end / step - history.start / step < MAX_STEPS)
}

/// Estimates for how long `period` has cost visits. A server stays down after its visitors have left, but the history has
/// only the sum of the loss. So this assumes that the server lost an equal share of all visits until that sum was reached.
fn loss_length(segment: &Segment, period: &Period) -> u64 {
    let length = period.until - period.from;
    if period.is_summary() {
        return length;
    }

    let watches = segment.watches.iter().filter(|watch| watch.apps.contains(&period.app));
    let servers = BTreeSet::from_iter(watches.flat_map(|watch| &watch.servers).flatten());
    length.min(period.lost.saturating_mul(servers.len().max(1) as u64))
}

/// Sums up the times in a window, and in each of its steps. A step is at most a day.
struct Tallies<'a> {
    window: Range<u64>,
    step_ms: u64,
    has_server_steps: bool,
    apps: BTreeMap<&'a AppName, Tracks<'a>>,
}

impl<'a> Tallies<'a> {
    const fn new(window: Range<u64>, step_ms: u64, has_server_steps: bool) -> Self {
        Self { window, step_ms, has_server_steps, apps: BTreeMap::new() }
    }

    fn count(
        mut self,
        segments: &'a [Segment],
        is_wanted: impl Fn(&AppName) -> bool,
    ) -> BTreeMap<&'a AppName, Tracks<'a>> {
        let first = self.window.start;
        for segment in segments.iter().filter(|it| it.end() > first) {
            for watch in &segment.watches {
                let time = segment.start.0 + watch.from..segment.start.0 + watch.until;
                for app in watch.apps.iter().filter(|app| is_wanted(app)) {
                    for server in &watch.servers {
                        self.add(app, server.as_ref(), &time, watch.until - watch.from, |it| &mut it.seen_ms);
                    }
                }
            }

            for period in segment.periods.iter().filter(|it| is_wanted(&it.app)) {
                self.add_period(segment, period);
            }
        }
        self.apps
    }

    fn add_period(&mut self, segment: &Segment, period: &'a Period) {
        let time = segment.start.0 + period.from..segment.start.0 + period.until;
        let field: Field = if period.cause.is_planned() { |it| &mut it.planned_ms } else { |it| &mut it.failed_ms };
        if let Some(server) = &period.server {
            self.add(&period.app, Some(server), &time, period.down, field);
        }

        // Only short steps show when in an outage the visits were lost.
        let end = if self.step_ms < DAY_MS { time.start + loss_length(segment, period) } else { time.end };
        self.add(&period.app, None, &(time.start..end), period.lost, field);
    }

    /// Spreads `amount` evenly over `time`, and counts the part that is in the window.
    fn add(&mut self, app: &'a AppName, server: Option<&'a NodeName>, time: &Range<u64>, amount: u64, field: Field) {
        let step = |time: u64| (time / self.step_ms - self.window.start / self.step_ms) as usize;
        let (total, steps) = self.apps.entry(app).or_default().entry(server).or_default();
        if server.is_none() || self.has_server_steps {
            steps.resize(step(self.window.end) + 1, Times::default());
        }
        let (mut from, end) = (time.start.max(self.window.start), time.end.min(self.window.end));
        let amount_until =
            |at: u64| (u128::from(amount) * u128::from(at - time.start) / u128::from(time.end - time.start)) as u64;
        while from < end {
            let until = end.min((from / self.step_ms + 1) * self.step_ms);
            let part = amount_until(until) - amount_until(from);
            steps.get_mut(step(from)).into_iter().chain([&mut *total]).for_each(|times| *field(times) += part);
            from = until;
        }
    }
}

/// For how long in the window the site of `app` has existed: from its first confirmed record, until the application was gone.
fn lifetime(app: &AppName, segments: &[Segment], window: &Range<u64>) -> u64 {
    let watches = || {
        let all = segments.iter().flat_map(|segment| segment.watches.iter().map(|watch| (segment.start.0, watch)));
        all.filter(|(_, watch)| watch.apps.contains(app))
    };
    let first = watches().filter(|(_, it)| it.servers.contains(&None)).map(|(start, it)| start + it.from).min();
    let last = watches().map(|(start, it)| start + it.until).max().unwrap_or(0);
    let without: u64 = segments.iter().map(|it| it.end().saturating_sub(it.start.0.max(last))).sum();
    let end = if without > GONE_AFTER_MS { last } else { window.end };
    first.map_or(0, |first| end.saturating_sub(first.max(window.start)))
}

/// The lowest and highest possible uptime over the site's `lifetime`. `total` covers only the observed time.
fn bounds(total: &Times, lifetime: u64) -> Bounds {
    let unknown_ms = Some(lifetime.saturating_sub(total.seen_ms)).filter(|it| *it > TOLERANCE_MS).unwrap_or(0);
    let served = total.seen_ms.saturating_sub(total.failed_ms + total.planned_ms);
    let share = |time: u64| time as f64 / (total.seen_ms + unknown_ms) as f64;
    Bounds { min: share(served), max: share(served + unknown_ms), unknown_ms }
}

fn app_uptime(name: &AppName, tracks: Tracks<'_>, steps: &Tracks<'_>, lifetime: u64) -> Option<AppUptime> {
    let all = tracks.into_iter().filter(|(_, (total, _))| total.seen_ms > 0).map(|(server, (total, days))| Uptime {
        name: server.map(ToString::to_string).unwrap_or_default(),
        uptime: total.seen_ms.saturating_sub(total.failed_ms + total.planned_ms) as f64 / total.seen_ms as f64,
        availability: server.is_some().then(|| total.availability()),
        range: server.is_none().then(|| bounds(&total, lifetime)),
        total,
        days,
        steps: steps.get(&server).map(|(_, steps)| steps.clone()).unwrap_or_default(),
    });
    let (mut site, servers): (Vec<_>, Vec<_>) = all.partition(|it| it.name.is_empty());
    (site.len() + servers.len() > 0).then(|| AppUptime {
        name: name.to_string(),
        site: site.pop(),
        average: average(&servers, |it| it.uptime),
        average_availability: average(&servers, |it| it.total.availability()),
        servers,
    })
}

fn gaps(segments: &[Segment], window: &Range<u64>) -> Vec<Gap> {
    let gap = |(index, before): (usize, &Segment)| {
        let from = before.end().max(window.start);
        let length_ms = segments.get(index + 1).map_or(window.end, |next| next.start.0).saturating_sub(from);
        (length_ms > TOLERANCE_MS).then(|| Gap { from: Wall(from).rfc3339(), length_ms })
    };
    segments.iter().enumerate().rev().filter_map(gap).collect()
}

/// The outages that reach into the window, each with its whole length.
fn outages(segments: Vec<Segment>, is_wanted: impl Fn(&AppName) -> bool, window: &Range<u64>) -> Vec<Outage> {
    let mut tracks: BTreeMap<_, Vec<Period>> = BTreeMap::new();
    for Segment { start, periods, .. } in segments {
        for next in periods.into_iter().filter(|it| is_wanted(&it.app)).map(|it| it.shifted(start.0)) {
            let track = tracks.entry((next.server.clone(), next.app.clone())).or_default();
            match track.last_mut().filter(|last| last.continues_in(&next)) {
                Some(last) => last.absorb(&next),
                None => track.push(next),
            }
        }
    }
    let mut periods: Vec<_> = tracks.into_values().flatten().filter(|it| it.until > window.start).collect();
    periods.sort_by(|a, b| (&a.server, a.from).cmp(&(&b.server, b.from)));
    let mut groups: Vec<_> = periods.chunk_by(are_alike).collect();
    groups.sort_by_key(|group| Reverse(group[0].from));
    groups.into_iter().map(|group| outage(group, window.end)).collect()
}

fn are_alike(a: &Period, b: &Period) -> bool {
    let kind = |it: &Period| (it.cause, it.starts, it.is_open, it.was_in_dns, it.dns_after.is_some());
    let times = |it: &Period| [it.from, it.until, it.dns_after.unwrap_or(0)];
    a.app != b.app
        && (&a.server, &a.detail, kind(a)) == (&b.server, &b.detail, kind(b))
        && times(a).into_iter().zip(times(b)).all(|(a, b)| a.abs_diff(b) < SIMILAR_MS)
}

fn outage(group: &[Period], now: u64) -> Outage {
    let first = &group[0];
    let is_ongoing = first.is_open && first.until + TOLERANCE_MS >= now;
    let mut apps: Vec<_> = group.iter().map(|it| it.app.to_string()).collect();
    apps.sort();
    apps.dedup();
    let partial = first.starts == 0 || first.is_open && !is_ongoing;
    let dns_after_ms = first.dns_after.filter(|_| first.starts > 0);
    Outage {
        server: first.server.as_ref().map(ToString::to_string),
        apps,
        from: Wall(first.from).rfc3339(),
        until: (!is_ongoing).then(|| Wall(first.until).rfc3339()),
        length_ms: first.down,
        partial,
        count: first.starts.max(1),
        cause: first.cause,
        text: first.cause.describe(&first.detail),
        planned: first.cause.is_planned(),
        // The server may have left DNS in the part that this node has missed.
        was_in_dns: first.was_in_dns.filter(|_| !partial || dns_after_ms.is_some()),
        dns_after_ms,
    }
}
