//! Renders the templates that a reload would change, for `picored reload --dry-run`. Nothing is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use picored_core::config::ManagedFile;
use picored_core::types::event::{Event, EventKind, RunEnd};
use picored_core::types::name::FileName;
use picored_core::types::snapshot::Snapshot;
use picored_core::types::time::Wall;

use crate::admin::Preview;
use crate::handler::Loaded;

/// The maximum number of refused lines that a preview names.
const MAX_PROBLEMS: usize = 50;

/// The text that the handler gives for `snapshot`, and what its section in `files` would refuse.
pub(super) async fn render(
    loaded: &Arc<Loaded>,
    snapshot: Snapshot,
    files: &BTreeMap<FileName, ManagedFile>,
) -> Preview {
    let handler = loaded.handler().name.to_string();
    let event = Event::new("preview".into(), EventKind::Reconcile, None, None, Wall(0));
    match loaded.render(event, Arc::new(snapshot)).await {
        Ok((file, text)) => {
            let problems = files.get(&file).map(|rules| problems(rules, &text)).unwrap_or_default();
            Preview { handler, file: Some(file.to_string()), text, problems }
        }
        Err(
            RunEnd::Done { text: reason, .. }
            | RunEnd::Retry(reason)
            | RunEnd::RetryAfter(_, reason)
            | RunEnd::Permanent(reason)
            | RunEnd::Stopped(_, reason),
        ) => Preview { handler, problems: vec![reason], ..Preview::default() },
    }
}

fn problems(rules: &ManagedFile, text: &str) -> Vec<String> {
    let mut errors: Vec<_> = rules.refused_lines(text, None).take(MAX_PROBLEMS).collect();
    if errors.is_empty() {
        errors.extend(rules.admit(text, None).err());
    }
    errors.iter().map(ToString::to_string).collect()
}
