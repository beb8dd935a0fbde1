//! The keys of `[[app]]` that select its published servers: `priority`, `min_up`, `mode` and the fallback.

use std::net::IpAddr;
use std::time::Duration;

use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text};
use super::super::{App, MAX_PUBLISH_PER_APP, Mode, Selection};
use super::value::{count, dialable, duration};
use super::{at_most, choice};
use crate::types::standby::{COPY_APP, PAGES_APP};

pub(super) fn selection(table: &Table<'_>, findings: &mut Findings) -> Result<Selection, Reported> {
    let default = Selection::default();
    let mut small = |key: &str, default: u8| {
        count(table, key, default.into(), 1..=u8::MAX.into(), findings).map(|it| u8::try_from(it).unwrap_or(u8::MAX))
    };
    let (priority, min_up) = (small("priority", default.priority), small("min_up", default.min_up));
    let mode = choice(table, "mode", &Mode::NAMES, findings);
    let fallback = fallback(table, findings);
    let range = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
    let fallback_after = duration(table, "fallback_after", default.fallback_after, range, findings);
    if let (Ok(mode @ (Mode::Single | Mode::Primary)), Ok(2..)) = (&mode, &min_up) {
        let message = format!("`min_up` asks for several servers, but mode = {:?} publishes only one", mode.as_str());
        findings.report(table.place_of("min_up"), message, "leave out `min_up` or `mode`");
    }
    if table.get("fallback_after").is_some() && table.get("fallback").is_none() && table.all_known() {
        let help = "add fallback = [\"ADDRESS\"], or leave it out";
        findings.report(table.place_of("fallback_after"), "`fallback_after` has no effect without `fallback`", help);
    }
    Ok(Selection {
        priority: priority?,
        inherited_priority: None,
        min_up: min_up?,
        mode: mode?,
        fallback: fallback?,
        fallback_after: fallback_after?,
    })
}

/// Passes a backup server's priority on with its addresses. The section of a further site is the same on all servers, and
/// would otherwise send that site's visitors to the backup.
pub(super) fn inherit_priority(apps: &mut [App], tables: &[Table<'_>]) {
    // With saved pages, the standby's recipe sets the priority from the server's role, and for one application only.
    if apps.iter().any(|app| app.name.as_str() == PAGES_APP) {
        return;
    }

    let sources = apps.iter().zip(tables).filter(|(_, table)| table.get("publish").is_some());
    let priorities = Vec::from_iter(sources.map(|(app, _)| app.selection.priority));
    let Some(&common) = priorities.first() else { return };
    if common == 1 || priorities.iter().any(|priority| *priority != common) {
        return;
    }

    for (app, table) in apps.iter_mut().zip(tables) {
        let takes_addresses = table.get("publish").is_none() && !app.is_only_observed();
        let has_own_rank = table.get("priority").is_some() && app.selection.priority != common;
        if takes_addresses && !has_own_rank && app.name.as_str() != COPY_APP {
            app.selection.inherited_priority = Some(common);
        }
    }
}

/// The addresses are sorted, so that their order is no difference between servers.
fn fallback(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<IpAddr>, Reported> {
    let texts = table.texts("fallback", findings)?.unwrap_or_default();
    at_most(MAX_PUBLISH_PER_APP, "addresses in `fallback`", texts.iter().map(Text::span), findings)?;
    let mut addresses = all(texts
        .iter()
        .map(|text| dialable("fallback", text, Some("write the address of the fallback page"), findings)))?;
    for (index, address) in addresses.iter().enumerate() {
        if addresses[..index].contains(address) {
            findings.report(texts[index].span(), format!("`fallback` has {address} twice"), "leave one of them out");
        }
    }
    addresses.sort_unstable();
    Ok(addresses)
}
