//! The calls of one run that watches each server of an application, and what came of them.
//!
//! A call that fails or is refused leaves the record as it is, so the next run makes it again. The calls for the other
//! servers go on.

use std::collections::BTreeSet;

use picored_handler::{Failure, Outcome, cluster, local, log};

use crate::arguments::Arguments;

/// A call that has not succeeded.
pub(crate) struct Problem<'a> {
    change: &'a str,
    member: &'a str,
    pub(crate) error: local::Error,
}

#[derive(Default)]
pub(crate) struct Progress<'a> {
    /// The lines of the record, after the calls that have succeeded.
    pub(crate) record: BTreeSet<String>,
    /// The changes, each with its line, that have failed or wait for one that has.
    pub(crate) postponed: Vec<(&'a str, &'a String)>,
    /// The calls whose command has failed or timed out.
    failed: Vec<Problem<'a>>,
    /// The calls whose arguments match no shape.
    refused: Vec<Problem<'a>>,
    summary: Vec<String>,
    is_changed: bool,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(record: BTreeSet<String>) -> Self {
        Self { record, ..Self::default() }
    }

    /// Runs the action for one line of the record. Fails only if the action cannot run for any server now.
    pub(crate) fn run(&mut self, action: &str, change: &'a str, line: &'a String) -> Result<(), Failure> {
        let (member, arguments) = line.split_once(' ').unwrap_or((line, ""));

        // Suppose that web3 has a new address, and the removal of its old one has failed. If web3 were added now, the
        // retried removal would come last, and a script that goes by names would drop a healthy server.
        if change == "added" && self.failed.iter().any(|it| it.change == "removed" && it.member == member) {
            self.summary.push(format!("postponed adding {member}"));
            self.postponed.push((change, line));
            return Ok(());
        }

        let Err(error) = local::run(action, &Arguments::from(arguments).fill(&[("change", change)]).words()) else {
            self.summary.push(format!("{change} {member}"));
            self.apply(change, line);
            return Ok(());
        };
        match error.kind.as_str() {
            "denied" | "busy" => return Err(error.into()),
            // The shapes never again match a server that the cluster has forgotten, so its warning would never end.
            "shape" if cluster::members().iter().all(|known| known.name != member) => {
                log::warn(&error.reason);
                self.summary.push(format!("skipped the forgotten server {member}"));
                self.apply(change, line);
            }
            "shape" => {
                self.summary.push(format!("skipped {member} ({})", error.reason));
                self.refused.push(Problem { change, member, error });
            }
            _ => {
                self.summary.push(format!("not {change} {member} ({})", error.reason));
                self.postponed.push((change, line));
                self.failed.push(Problem { change, member, error });
            }
        }
        Ok(())
    }

    fn apply(&mut self, change: &str, line: &str) {
        self.is_changed = true;
        if change == "added" {
            self.record.insert(line.to_string());
        } else {
            self.record.remove(line);
        }
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.failed.is_empty()
    }

    /// The failures come first, because only they can end without a change of the config.
    pub(crate) fn problems(&self) -> impl Iterator<Item = &Problem<'a>> {
        self.failed.iter().chain(&self.refused)
    }

    /// `later` is the number of changes for which this run had no calls left.
    pub(crate) fn outcome(&self, action: &str, later: usize) -> Outcome {
        let rest = if later == 0 { String::new() } else { format!("{later} more changes follow in the next run, ") };
        let text = format!("ran `{action}`: {rest}{}", self.summary.join(", "));

        let mut attributes = Vec::from_iter(self.warning().map(|warning| ("warning".to_string(), warning)));
        // The service still has a server that should be gone.
        if self.problems().any(|problem| problem.change == "removed") {
            attributes.push(("stale".to_string(), "true".to_string()));
        }
        Outcome { changed: self.is_changed, text, attributes }
    }

    fn warning(&self) -> Option<String> {
        if let Some(Problem { member, .. }) = self.failed.first() {
            return Some(format!(
                "the action has failed for {member}, and is retried. The log has the command's output"
            ));
        }

        let Problem { member, .. } = self.refused.first()?;
        let problem =
            "its `arguments` or `addresses` refuses that server. Correct the server's address or port, or those keys";
        Some(format!("the action skips {member}: {problem}"))
    }
}
