//! An order of an operator lasts for its full time, even if the machine's clock is set meanwhile.
//!
//! Maintenance and holds end at a time of day, which is what people see and what the disk keeps. When the clock is set,
//! these ends move with it. An end from before a reboot stays where it is. Only the clock can tell how long the reboot
//! took, and a clock that is wrong after a boot is corrected later.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Local;
use crate::boundary::{Output, Stored};
use crate::cluster::known::Known;
use crate::types::name::{AppName, HoldName};
use crate::types::time::{Now, Wall};

/// A clock that is off by less was not set. Time synchronization adjusts it little by little.
const STEP: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct State {
    /// When the ends and the clock last agreed.
    agreed: Now,
    /// Applications whose maintenance, and names whose hold, was ordered before the machine was rebooted.
    maintained: BTreeSet<AppName>,
    held: BTreeSet<HoldName>,
}

impl State {
    pub(crate) fn new(now: Now, stored: &Stored) -> Self {
        let (mut maintained, mut held) = (BTreeSet::new(), BTreeSet::new());
        if stored.maintained_by_clock {
            maintained.extend(stored.maintained.keys().cloned());
        }
        if stored.held_by_clock {
            held.extend(stored.held.keys().cloned());
        }
        Self { agreed: now, maintained, held }
    }

    /// The maintenance of `app` is ordered now, so its end follows the clock.
    pub(super) fn counts_maintenance(&mut self, app: &AppName) {
        self.maintained.remove(app);
    }

    /// The hold of `name` is ordered now, so its end follows the clock.
    pub(super) fn counts_hold(&mut self, name: &HoldName) {
        self.held.remove(name);
    }
}

impl Local {
    /// Moves the ends of maintenance and holds if the clock was set.
    pub(crate) fn follow_clock(&mut self, known: &mut Known, now: Now) {
        let State { agreed, maintained, held } = &mut self.clock;
        let expected = agreed.wall.after(now.at.since(agreed.at));
        let (ahead, behind) = (now.wall.since(expected), expected.since(now.wall));
        if ahead.max(behind) < STEP {
            return;
        }
        *agreed = now;
        let moved = |until: Wall| until.after(ahead).before(behind);
        let ends = known.maintained.iter_mut().filter(|(app, _)| !maintained.contains(*app));
        let has_maintained =
            ends.filter_map(|(_, term)| term.until.as_mut()).map(|until| *until = moved(*until)).count() > 0;
        let ends = known.held.iter_mut().filter(|(name, _)| !held.contains(*name));
        let has_held = ends.filter_map(|(_, until)| until.as_mut()).map(|until| *until = moved(*until)).count() > 0;
        if has_maintained {
            self.maintenance_changed(known);
        }
        if has_held {
            self.out.output(Output::Hold(Self::held(known)));
        }
    }
}
