//! Persists an operator's maintenance and hold orders with their expiry times.
//!
//! Each line has a name and a time, or `-` for no expiry. The time refers to the clock as it was at the time of
//! writing, and is adjusted if the clock has been set since. Notes have a file of their own, because release 0.2.0 refuses
//! longer lines.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use picored_core::node::{Held, Maintained};
use picored_core::types::maintenance::{Note, Term};
use picored_core::types::name::{AppName, HoldName};
use picored_core::types::time::Wall;

use super::files::{self, StateFile};
use super::inventory::Moment;
use super::{StateDir, whole_lines};

/// The orders and their expiry times.
#[derive(Debug, PartialEq, Eq)]
pub struct Terms<N> {
    /// The expiry by name; `None` if the order does not expire.
    pub ends: BTreeMap<N, Option<Wall>>,
    /// The machine has rebooted since, so the expiry times rely on the wall clock alone.
    pub by_clock: bool,
}

impl StateDir {
    /// Reads the applications and expiry times persisted by [`Self::keep_maintenance`].
    pub fn maintenance(&self) -> Terms<AppName> {
        self.read_terms(&files::MAINTENANCE)
    }

    /// Persists which applications are in maintenance, and until when. The write happens in the background and needs a
    /// tokio runtime: see [`Self::written`].
    pub fn keep_maintenance(&self, apps: &[Maintained]) {
        let notes = apps.iter().filter_map(|(app, term)| Some(format!("{app} {}\n", term.note.as_ref()?.as_str())));
        self.writer.write(files::MAINTENANCE_NOTES.name, notes.collect());
        self.keep_terms(&files::MAINTENANCE, &apps.iter().map(|(app, term)| (app, term.until)).collect::<Vec<_>>());
    }

    /// Adds the persisted notes to the expiry times of [`Self::maintenance`].
    pub fn with_notes(&self, ends: BTreeMap<AppName, Option<Wall>>) -> BTreeMap<AppName, Term> {
        let line = |line: &str| {
            let (app, note) = line.split_once(' ')?;
            Some((app.parse().ok()?, note.parse().ok()?))
        };
        let parse = |text: &str| whole_lines(text)?.map(line).collect::<Option<BTreeMap<AppName, Note>>>();
        let mut notes = self.read_kept(&files::MAINTENANCE_NOTES, parse).map(|(notes, _)| notes).unwrap_or_default();
        ends.into_iter().map(|(app, until)| (app.clone(), Term { until, note: notes.remove(&app) })).collect()
    }

    /// Reads the holds persisted by [`Self::keep_holds`].
    pub fn holds(&self) -> Terms<HoldName> {
        self.read_terms(&files::HOLDS)
    }

    /// Persists the holds and their expiry times.
    pub fn keep_holds(&self, held: &[Held]) {
        self.keep_terms(&files::HOLDS, held);
    }

    fn read_terms<N: FromStr + Ord>(&self, file: &StateFile) -> Terms<N> {
        let line = |line: &str| {
            let (name, until) = line.split_once(' ')?;
            let until = if until == "-" { None } else { Some(Wall(until.parse().ok()?)) };
            Some((name.parse().ok()?, until))
        };
        let parse = |text: &str| whole_lines(text)?.map(line).collect::<Option<BTreeMap<N, _>>>();
        let Some((mut ends, written)) = self.read_kept(file, parse) else {
            return Terms { ends: BTreeMap::new(), by_clock: false };
        };
        let clocks = written.zip(Moment::now());
        let translate = |time: Wall| clocks.as_ref().and_then(|(then, now)| then.translate(now, time));
        let by_clock = translate(Wall::default()).is_none();
        for until in ends.values_mut().flatten() {
            *until = translate(*until).unwrap_or(*until);
        }
        Terms { ends, by_clock }
    }

    fn keep_terms(&self, file: &StateFile, terms: &[(impl Display, Option<Wall>)]) {
        let until = |until: &Option<Wall>| until.map_or_else(|| "-".to_owned(), |until| until.0.to_string());
        self.writer.write(file.name, terms.iter().map(|(name, end)| format!("{name} {}\n", until(end))).collect());
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::place;
    use super::*;

    #[tokio::test]
    async fn orders_of_an_operator_outlive_the_daemon_and_move_with_the_clock() {
        let (_dir, path) = place();
        let state = StateDir::open(&path).unwrap();
        let (www, until) = (AppName::new("www").unwrap(), Wall(1_900_000_000_000));
        state.keep_maintenance(&[(www.clone(), Term { until: Some(until), note: "new disk".parse().ok() })]);
        state.written().await;
        drop(state);
        let state = StateDir::open(&path).unwrap();
        let Terms { ends, by_clock } = state.maintenance();
        assert_eq!(state.with_notes(ends.clone())[&www].note, "new disk".parse().ok());
        // The two clocks are read at slightly different times.
        let found = ends[&www].unwrap();
        assert!(found.since(until).max(until.since(found)).as_millis() < 1000 && !by_clock, "{found:?}");

        // The clock was set an hour ahead since it was written.
        let sums = fs::read_to_string(path.join("sums")).unwrap();
        let earlier = |line: &str| {
            let (rest, offset) = line.rsplit_once(' ').unwrap();
            format!("{rest} {}\n", offset.parse::<i64>().unwrap() - 3_600_000)
        };
        fs::write(path.join("sums"), sums.lines().map(earlier).collect::<String>()).unwrap();
        drop(state);
        let found = StateDir::open(&path).unwrap().maintenance().ends[&www].unwrap();
        assert_eq!((found.since(until).as_secs() + 1) / 3600, 1, "{found:?}");

        // Older versions had no inventory.
        fs::remove_file(path.join("sums")).unwrap();
        let old = StateDir::open(&path).unwrap().maintenance();
        assert_eq!(old, Terms { ends: BTreeMap::from([(www, Some(until))]), by_clock: true });
    }
}
