//! Formats times for display: the time of day and how long ago it was. The daemon reports times as RFC 3339 in UTC.

use std::time::Duration;

use picored_core::types::time::Wall;

const DAY: Duration = Duration::from_secs(86_400);

/// `02:16:54 UTC`, after the date if that is a day or more from now. A text in another format is returned as it is.
pub(crate) fn clock(time: &str, now: Wall) -> String {
    let Some(wall) = Wall::from_rfc3339(time) else { return time.to_owned() };
    let time = wall.rfc3339();
    let shown = if now.since(wall).max(wall.since(now)) < DAY { &time[11..19] } else { &time[..19] };
    format!("{} UTC", shown.replace('T', " "))
}

/// The [`clock`] time and how long ago it was: `02:16:54 UTC (10 min ago)`. After a day, the seconds are left out.
pub(crate) fn moment(time: &str, now: Wall) -> String {
    // Another node's clock may be ahead.
    let Some(wall) = Wall::from_rfc3339(time).filter(|wall| *wall <= now) else { return clock(time, now) };
    match now.since(wall) {
        ago if ago < DAY => format!("{} ({} ago)", clock(time, now), span(ago)),
        ago => format!("{} UTC ({} ago)", wall.rfc3339()[..16].replace('T', " "), span(ago)),
    }
}

/// A text of the daemon, with each of its times as on the [`clock`].
pub(crate) fn with_clock_times(text: &str, now: Wall) -> String {
    Vec::from_iter(text.split(' ').map(|word| clock(word, now))).join(" ")
}

/// `2026-02-09 (in 8 days)`
pub(crate) fn day_to_come(time: &str, now: Wall) -> String {
    let Some(wall) = Wall::from_rfc3339(time) else { return time.to_owned() };
    format!("{} (in {})", &wall.rfc3339()[..10], span(wall.since(now)))
}

/// `12 s`, `10 min`, `3 h` or `5 days`.
fn span(long: Duration) -> String {
    match long.as_secs() {
        s @ 0..60 => format!("{s} s"),
        s @ 60..3600 => format!("{} min", s / 60),
        s @ 3600..172_800 => format!("{} h", s / 3600),
        s => format!("{} days", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_comes_with_how_long_ago_it_was() {
        let now = Wall::from_rfc3339("2026-01-31T12:00:00.000Z").unwrap();
        for (time, expected) in [
            ("2026-01-31T11:59:48.100Z", "11:59:48 UTC (11 s ago)"),
            ("2026-01-31T11:50:00.000Z", "11:50:00 UTC (10 min ago)"),
            ("2026-01-30T12:00:00.001Z", "12:00:00 UTC (23 h ago)"),
            ("2026-01-30T08:00:00.000Z", "2026-01-30 08:00 UTC (28 h ago)"),
            ("2026-01-26T11:00:00.000Z", "2026-01-26 11:00 UTC (5 days ago)"),
            ("2026-01-31T12:00:02.000Z", "12:00:02 UTC"),
            ("2026-02-02T12:00:02.000Z", "2026-02-02 12:00:02 UTC"),
            ("2026-01-31T12+01", "11:00:00 UTC (1 h ago)"),
            ("soon", "soon"),
        ] {
            assert_eq!(moment(time, now), expected);
        }
    }
}
