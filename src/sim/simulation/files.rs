//! The reload of a managed file, with the rejections that `picored apply` records. Called by `runs`.

use picored_core::node::Invocation;
use picored_core::types::rejection::Rejection;
use picored_core::types::snapshot::Snapshot;

use crate::disk::Disk;

/// A line for each published endpoint and for each value.
fn render(snapshot: &Snapshot) -> String {
    let servers = snapshot.apps.iter().flat_map(|(app, set)| set.endpoints.iter().map(move |it| (app, it)));
    let servers = servers.map(|(app, it)| format!("{app} {} {}\n", it.member, it.address));
    servers.chain(snapshot.values.iter().map(|(key, value)| format!("{key} {}\n", value.text.as_str()))).collect()
}

/// Lets the service load the text of `run`, unless it is unchanged or refused.
pub(super) fn reload(disk: &mut Disk, run: &Invocation, fails: impl FnOnce() -> bool) -> Result<(), String> {
    let handler = &run.delivery.key.handler;
    let (accepted, text) = (disk.applied.get(handler).map(|it| render(it)).unwrap_or_default(), render(&run.snapshot));
    if text == accepted {
        return Ok(());
    }
    if !run.is_recovery && disk.rejected.get(handler).is_some_and(|it| it.is_repeated(&accepted, &text)) {
        return Err("the change is not tried again".into());
    }
    let standing = disk.rejected.remove(handler).filter(|_| run.is_recovery);
    if fails() {
        let reason = "the reload failed";
        disk.rejected.insert(handler.clone(), standing.unwrap_or(Rejection { reason: reason.into(), text }));
        return Err(reason.into());
    }
    disk.rejected.extend(standing.and_then(|it| it.after_recovery(&accepted, &text)).map(|it| (handler.clone(), it)));
    Ok(())
}
