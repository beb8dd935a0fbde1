//! Keeps the history file within its bound.
//!
//! It joins the segments of each day, then sums up the shortest outages of the servers that have the most, which changes no
//! total. Only then does it drop segments. It never reads the clock, so a wrong clock expires nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::segment::{DAY_MS, Period, Segment, Watch};

/// How much recorded time is kept.
pub const RETENTION: Duration = Duration::from_millis(90 * DAY_MS);
/// The maximum size in bytes after compaction, for each `SERVERS_PER_BUDGET` servers.
pub const BASE_BUDGET: usize = 768 << 10;
const SERVERS_PER_BUDGET: usize = 25;
const MAX_BUDGETS: usize = 8;
/// Shorter segments are dropped first, because a node that keeps losing its majority writes many of them.
const SHORT_SEGMENT_MS: u64 = 600_000;

/// The new content of a file that has these segments.
pub fn compact(segments: Vec<Segment>) -> String {
    let mut segments = join_days(segments);
    let mut newer: u64 = segments.iter().map(|it| it.length).sum();
    segments.retain(|segment| {
        newer -= segment.length;
        Duration::from_millis(newer) < RETENTION
    });
    let servers = segments.iter().flat_map(|it| &it.watches).map(|it| it.servers.iter().flatten().count()).max();
    let budget = BASE_BUDGET * servers.unwrap_or(0).div_ceil(SERVERS_PER_BUDGET).clamp(1, MAX_BUDGETS);
    let (mut lines, mut size) = (Vec::new(), 0);
    for quota in [usize::MAX, 64, 16, 4, 1] {
        segments.iter_mut().for_each(|segment| shorten(segment, quota));
        lines = segments.iter().map(Segment::encode).collect();
        size = lines.iter().map(String::len).sum();
        if size <= budget {
            break;
        }
    }
    let mut by_value = Vec::from_iter(0..lines.len());
    by_value.sort_by_key(|index| segments[*index].length >= SHORT_SEGMENT_MS);
    for index in by_value {
        if size > budget {
            size -= std::mem::take(&mut lines[index]).len();
        }
    }
    lines.concat()
}

fn join_days(segments: Vec<Segment>) -> Vec<Segment> {
    let mut days: Vec<Segment> = Vec::new();
    for next in segments {
        let is_adjacent = |day: &&mut Segment| day.end() == next.start.0 && day.start.0 / DAY_MS == day.end() / DAY_MS;
        let Some(day) = days.last_mut().filter(is_adjacent) else {
            days.push(next);
            continue;
        };
        for watch in next.watches {
            let (from, until) = (watch.from + day.length, watch.until + day.length);
            let is_same = |it: &&mut Watch| it.until == from && it.apps == watch.apps && it.servers == watch.servers;
            match day.watches.iter_mut().rfind(is_same) {
                Some(earlier) => earlier.until = until,
                None => day.watches.push(Watch { from, until, ..watch }),
            }
        }
        day.periods.extend(next.periods.into_iter().map(|period| period.shifted(day.length)));
        day.length += next.length;
    }
    days
}

/// Joins the parts of each outage, and leaves each server at most `quota` periods for an application and a cause.
fn shorten(segment: &mut Segment, quota: usize) {
    let mut groups: BTreeMap<_, Vec<Period>> = BTreeMap::new();
    // Reports spread a period's loss evenly, so parts with different rates stay apart.
    let rate = |it: &Period| (it.lost * 100).div_ceil(it.down.max(1));
    for next in std::mem::take(&mut segment.periods) {
        let group = groups.entry((next.app.clone(), next.server.clone(), next.cause)).or_default();
        match group.last_mut().filter(|last| last.continues_in(&next) && rate(last) == rate(&next)) {
            Some(last) => last.absorb(&next),
            None => group.push(next),
        }
    }
    for mut group in groups.into_values() {
        if group.len() > quota {
            group.sort_by_key(|it| (it.is_summary(), Reverse(it.down)));
            let mut shortest = group.split_off(quota - 1);
            shortest.sort_by_key(|it| it.from);
            group.extend(shortest.into_iter().reduce(|mut summary, next| {
                summary.absorb(&next);
                summary
            }));
        }
        segment.periods.extend(group);
    }
    segment.periods.sort_by_key(|it| it.from);
}
