//! Files and actions in a dry run: a write becomes a diff against the file on disk, and an action is only recorded.

use std::collections::BTreeMap;

use picored_core::types::dry_run::RecordedCall;
use picored_core::types::name::FileName;
use similar::TextDiff;

use super::{Call, Error, Reply, in_task};
use crate::apply::{self, Client};
use crate::handler::egress::Egress;
use crate::handler::egress::secrets::{MAX_SECRET_BYTES, Secrets};

/// A longer diff is truncated.
const MAX_DIFF_BYTES: usize = 64 << 10;
/// Longer texts are not compared, because the time grows with the square of their lines.
const MAX_DIFF_LINES: usize = 10_000;
/// A longer name or argument is truncated.
const MAX_WORD_BYTES: usize = 512;
/// Further arguments are left out. No action takes more.
const MAX_ARGUMENTS: usize = 64;

#[derive(Default)]
pub(super) struct Transcript {
    calls: Vec<RecordedCall>,
    /// The text that each file would have by now.
    texts: BTreeMap<FileName, String>,
    /// The diff of the call that is recorded next.
    diff: String,
}

impl Transcript {
    /// Compares an admitted text with the file, and returns whether writing it would change the file.
    pub(super) async fn compare(
        &mut self,
        client: &Client,
        file: FileName,
        text: &str,
        egress: &Egress,
    ) -> Result<bool, apply::Error> {
        let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let new = format!("{text}{end}");
        let (earlier, client, secrets) = (self.texts.get(&file).cloned(), client.clone(), egress.secrets().clone());
        let (name, text) = (file.clone(), new.clone());
        self.diff = in_task(async move {
            let old = match earlier {
                Some(old) => old,
                None => client.read(&name).await?,
            };
            let compared = tokio::task::spawn_blocking(move || diff(name.as_str(), &old, &text, &secrets)).await;
            compared.map_err(apply::Error::failed)
        })
        .await?;
        self.texts.insert(file, new);
        Ok(!self.diff.is_empty())
    }

    pub(super) fn record(&mut self, call: &Call, result: &Result<Reply, Error>, secrets: &Secrets) {
        // Redacts before it truncates, because half of a secret would not be recognized.
        let shown = |word: &str| {
            let word = secrets.scrub(&word[..word.floor_char_boundary(MAX_WORD_BYTES + MAX_SECRET_BYTES)]);
            word[..word.floor_char_boundary(MAX_WORD_BYTES)].to_owned()
        };
        let arguments = match call {
            Call::Put { .. } => Vec::new(),
            Call::Run { arguments, .. } => arguments.iter().take(MAX_ARGUMENTS).map(|word| shown(word)).collect(),
        };
        let (named, name) = call.subject();
        self.calls.push(RecordedCall {
            kind: named.as_str().to_owned(),
            name: shown(name),
            diff: std::mem::take(&mut self.diff),
            arguments,
            error: result.as_ref().err().map(|Error { kind, reason }| format!("{kind}: {}", secrets.scrub(reason))),
        });
    }

    pub(super) fn into_calls(self) -> Vec<RecordedCall> {
        self.calls
    }
}

/// The redacted unified diff between two texts of the file `name`; empty if they are equal.
fn diff(name: &str, old: &str, new: &str, secrets: &Secrets) -> String {
    if old == new {
        return String::new();
    }
    // `TextDiff` also ends a line at a carriage return.
    let [before, after] = [old, new].map(|text| text.matches(['\n', '\r']).count());
    if before + after > MAX_DIFF_LINES {
        return format!("{after} lines would replace {before}: too many to compare\n");
    }
    let (old, new) = (secrets.scrub(old), secrets.scrub(new));
    let changes = TextDiff::from_lines(&*old, &*new);
    let mut diff = format!("--- {name}\n+++ {name}\n{}", changes.unified_diff());
    if diff.len() > MAX_DIFF_BYTES {
        let shown = diff.floor_char_boundary(MAX_DIFF_BYTES);
        let more = diff.len() - shown;
        diff.replace_range(shown.., &format!("\n... and {more} bytes more\n"));
    }
    diff
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(old: &str, new: &str) -> String {
        diff("hosts", old, new, &Secrets::none())
    }

    #[test]
    fn diff_is_unified_and_empty_for_equal_texts() {
        assert_eq!(of("a\nb\n", "a\nc\n"), "--- hosts\n+++ hosts\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n");
        assert_eq!(of("a\n", "a\n"), "");
    }

    #[test]
    fn huge_changes_are_summarized_or_truncated() {
        assert_eq!(of("a\n", &"b\n".repeat(100_000)), "100000 lines would replace 1: too many to compare\n");
        let long = of("", &format!("{}\n", "é".repeat(100_000)));
        assert!(long.len() < MAX_DIFF_BYTES + 100 && long.ends_with(" bytes more\n"), "{}", long.len());
    }
}
