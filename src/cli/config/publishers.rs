//! Refuses an import that would shrink a record, and leave no handler to correct it.
//!
//! A push reloads one server after the other. If it deletes an application, the handlers on the remaining servers take each
//! reloaded one out of the record, until only the source is left, even if its check fails. That is harmless for a rename, because
//! the handler then publishes the new application. Without a successor, the last write stays for good.

use std::collections::BTreeSet;

use anyhow::ensure;
use picored_core::config::{Config, Handler};
use picored_core::types::name::AppName;
use picored_core::types::status::{AbsentHandler, HandlerStatus, MemberStatus, Status};

use super::activate::running;
use super::plan::Plan;

/// `status` is that of this server's daemon. A stopped one is in no record, so its import changes none.
pub(super) fn refuse_abandoned(plan: &Plan, status: &Status) -> anyhow::Result<()> {
    let own = applications(status.members.iter().filter(|member| member.name == status.node));
    let elsewhere = applications(running(status).filter(|member| member.name != status.node));
    let kept: BTreeSet<_> = plan.after.apps.iter().map(|app| app.name.clone()).collect();
    let removed = &own - &kept;
    let remaining = &(&elsewhere - &removed) | &kept;

    // The last server with an application loses it and its handlers in one step.
    for app in removed.intersection(&elsewhere) {
        for handler in status.handlers.iter().filter(|handler| is_writing(handler)) {
            ensure!(
                !is_abandoned(&handler.name, app, &remaining, plan, status),
                "the servers would lose the application {app} one by one, so the handler {name} would publish only the last \
                 of them, for good. Use two pushes: first remove only the handler {name}, and then the application",
                name = handler.name
            );
        }

        // A running server may have missed the push that removed the handler here.
        for AbsentHandler { name, nodes } in &status.absent_handlers {
            let Some(name) = name else { continue };
            ensure!(
                !is_abandoned(name, app, &remaining, plan, status),
                "the handler {name} still runs on {}, and would shrink its record for good if the servers lose the \
                 application {app} one by one. First remove that handler there",
                nodes.join(", ")
            );
        }
    }
    Ok(())
}

fn applications<'s>(members: impl Iterator<Item = &'s MemberStatus>) -> BTreeSet<AppName> {
    members.flat_map(|member| &member.apps).filter_map(|app| AppName::new(&app.name).ok()).collect()
}

/// A push does not change a signed section.
fn is_writing(handler: &HandlerStatus) -> bool {
    handler.role.publishes && !handler.role.dry_run && handler.signed.is_none()
}

/// Whether the running handler `name` publishes `app`, and no handler will write in its place.
fn is_abandoned(name: &str, app: &AppName, remaining: &BTreeSet<AppName>, plan: &Plan, status: &Status) -> bool {
    let successors = successors(&plan.after, remaining);
    let written: BTreeSet<_> = successors.iter().flat_map(|handler| handler.written_names()).collect();

    let Some(old) = plan.before.handlers.iter().find(|handler| handler.name.as_str() == name) else {
        // Here the section is deleted already, and only the daemon knows what it has written.
        let receipts =
            status.receipts.iter().filter(|it| it.handler.as_deref() == Some(name) && it.app == app.as_str());
        return receipts.flat_map(|receipt| &receipt.records).any(|record| !written.contains(&record.to_lowercase()));
    };
    if !old.writes_for(app) {
        return false;
    }

    let records = old.written_names();
    if !records.is_empty() {
        return !records.is_subset(&written);
    }
    !successors.iter().any(|new| has_same_target(old, new))
}

/// The handlers of `config` that can write for one of the `remaining` applications.
fn successors<'c>(config: &'c Config, remaining: &BTreeSet<AppName>) -> Vec<&'c Handler> {
    let writing = config.handlers.iter().filter(|handler| !handler.dry_run && handler.publishes != Some(false));
    writing.filter(|handler| remaining.iter().any(|app| handler.writes_for(app))).collect()
}

/// For handlers without records, such as those of a floating address or a managed file.
fn has_same_target(old: &Handler, new: &Handler) -> bool {
    if !old.files.is_empty() {
        return old.files.iter().all(|file| new.files.contains(file));
    }
    old.name == new.name || (old.source == new.source && old.config == new.config)
}
