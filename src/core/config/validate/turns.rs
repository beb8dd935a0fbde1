//! Reads `[turns]`.

use std::time::Duration;

use super::value;
use crate::config::TurnRules;
use crate::config::error::{Findings, Reported};
use crate::config::raw::Table;

pub(super) const KEYS: [&str; 4] = ["healthy_for", "recover_within", "reboot_within", "together_ratio"];

const MAX_TIME: Duration = Duration::from_secs(6 * 3600);

/// The rules with the keys of this section. [`crate::config::Config::turn_rules`] adds the others.
pub(super) fn turns(root: &Table<'_>, findings: &mut Findings) -> Result<TurnRules, Reported> {
    let default = TurnRules::default();
    let Some(table) = root.table("turns", "[turns]", Some(&KEYS), findings)? else { return Ok(default) };
    let range = Duration::from_secs(1)..=MAX_TIME;
    let healthy_for = value::duration(&table, "healthy_for", default.healthy_for, Duration::ZERO..=MAX_TIME, findings);
    let recover_within = value::duration(&table, "recover_within", default.recover_within, range.clone(), findings);
    let reboot_within = value::duration(&table, "reboot_within", default.reboot_within, range, findings);
    let together_ratio = value::ratio(&table, "together_ratio", default.together_ratio, findings);
    Ok(TurnRules {
        healthy_for: healthy_for?,
        recover_within: recover_within?,
        reboot_within: reboot_within?,
        together_ratio: together_ratio?,
        ..default
    })
}
