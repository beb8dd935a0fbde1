//! The text in which the operator reads what an import would change. The receiver writes it, so a source cannot hide a change.
//!
//! It has the differences of configs, templates and scripts in full. Of any other file it says only that it differs, because
//! that may be a secret.

use std::time::Duration;

use picored_core::config::Source;
use picored_core::types::digest::Digest;
use picored_core::types::redact::without_passwords;
use picored_core::types::text::printable;
use similar::{ChangeTag, TextDiff};

use super::bundle::Bundle;
use super::content::{Access, Change, Content};
use super::layout::Layout;
use super::named;
use super::plan::Plan;
use super::review::Review;

const DIFF_TIMEOUT: Duration = Duration::from_secs(2);
/// A larger handler is a bundle that nobody reads. Its grants say what it can do.
const MAX_HANDLER_BYTES: usize = 32 << 10;
/// The id of a plan that has nothing to do.
pub(super) const EMPTY_PLAN: &str = "none";

/// A name for exactly these changes.
pub(super) fn plan_id(bundle: &Bundle, plan: &Plan, review: &Review) -> String {
    if plan.changes.is_empty() && review.reload.is_empty() && review.components.is_empty() {
        return EMPTY_PLAN.to_owned();
    }

    let version = |content: &Option<Content>| content.as_ref().map(|it| it.digest().to_string());
    let files: Vec<_> = plan.changes.iter().map(|it| (&it.path, version(&it.old), version(&it.new))).collect();
    let components: Vec<_> = review.components.iter().map(|it| (it.handler.as_str(), it.digest.to_string())).collect();
    let all = format!("{} {files:?} {components:?} {:?}", bundle.digest(), review.reload.restart);
    Digest::of(all.as_bytes()).to_string()[..32].to_owned()
}

pub(super) fn text(plan: &Plan, review: &Review, layout: &Layout) -> String {
    let mut changes: Vec<_> = plan.changes.iter().collect();
    changes.sort_by_key(|change| (change.path != layout.main, change.path.as_os_str()));

    let mut lines = Vec::new();
    for change in changes {
        lines.extend(of_file(change, is_shown(change, plan, layout)));
    }
    for component in &review.components {
        let rights = if component.grants.is_empty() { "without any grant" } else { "with these grants" };
        lines.push(format!("handler {} runs the component {}, {rights}", component.handler, component.digest.short()));
        lines.extend(component.grants.iter().map(|grant| format!("  {grant}")));
    }
    lines.extend(plan.notes.iter().map(|note| format!("note: {note}")));

    lines.extend(review.warnings.iter().map(|warning| format!("warning: {warning}")));
    for handler in &review.other_versions {
        lines.push(format!(
            "warning: handler {handler} runs another component here than on the source, after a `handler upgrade` or a rollback. \
             A push copies only the config and its files, so put the right component there, and push again"
        ));
    }

    if review.status.is_none() {
        lines.push("picored is not running, so no check or handler is tested".to_owned());
    } else if review.reload.needs_restart() {
        lines.push(format!("needs a restart for {}", review.reload.restart.join(", ")));
    } else if plan.changes.is_empty() {
        lines.push(
            if review.reload.is_empty() && review.components.is_empty() {
                "nothing to change"
            } else {
                "needs a reload"
            }
            .to_owned(),
        );
    }

    // Tabs are common in scripts, and harmless in a terminal.
    let shown = |line: &String| without_passwords(line).split('\t').map(printable).collect::<Vec<_>>().join("\t");
    lines.iter().map(|line| format!("  {}\n", shown(line))).collect()
}

fn is_shown(change: &Change, plan: &Plan, layout: &Layout) -> bool {
    let Change { path, old, new } = change;
    let is_script = old.iter().chain(new).all(Content::is_script);
    let is_short = old.iter().chain(new).all(|content| content.bytes.len() <= MAX_HANDLER_BYTES);
    let is_handler = plan.after.handlers.iter().any(|handler| handler.source == Source::File(path.clone()));
    let is_code = named::texts(&plan.after).contains(path) || named::programs(&plan.after).contains(path);
    layout.is_config(path) || is_script || is_code || (is_handler && is_short)
}

fn of_file(change: &Change, is_shown: bool) -> Vec<String> {
    let path = change.path.display();
    let Some(new) = &change.new else { return vec![format!("{path} is deleted")] };
    if change.old.as_ref().is_some_and(|old| old.bytes == new.bytes) {
        let Access { mode, owner, group } = &new.access;
        let owner = owner.as_deref().unwrap_or("its present owner");
        let group = group.as_deref().unwrap_or("its present group");
        return vec![format!("{path} gets the mode {mode:o}, and belongs to {owner} and {group}")];
    }

    let title = if change.old.is_some() { format!("{path} differs") } else { format!("{path} is new") };
    let old_text = change.old.as_ref().map_or(Some(""), Content::text);
    let Some((old, new)) = old_text.zip(new.text()).filter(|_| is_shown) else { return vec![title] };

    // An editor that changes all line ends would hide the real change among them.
    let [old, new] = [old, new].map(|text| text.replace("\r\n", "\n"));
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&old, &new);
    let edits = diff.iter_all_changes().filter(|edit| edit.tag() != ChangeTag::Equal);
    let lines = edits.map(|edit| format!("  {}{}", edit.tag(), edit.value().trim_end_matches(['\r', '\n'])));
    [title].into_iter().chain(lines).collect()
}
