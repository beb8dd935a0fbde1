//! The `[[case.file]]` and `[[case.action]]` tables of a test case: their replies, and how a run's calls differ from them.
//!
//! Writes are matched with the files in order, and runs with the actions. In a recorded failure they are matched by
//! content, and a call that it lacks succeeds if it has the right shape.

use std::collections::BTreeSet;

use picored_core::permissions::shape::Members;
use serde_json::Value;

use super::{Call, Error, Reply};
use crate::apply::ErrorKind;
use crate::handler::case::{Case, ExpectedAction, ExpectedFile, StubError};
use crate::handler::compare::{Difference, NOTHING, fits};
use crate::handler::guest::report::Report;
use crate::handler::text::{SHORT, clean};

/// How much of a text or of arguments is logged.
const MAX_LOGGED_BYTES: usize = 4 << 10;

/// A call that the guest made, and the error that it got, if any.
struct Made<T> {
    name: String,
    content: T,
    error: Option<Error>,
}

/// The writes or the runs.
#[derive(Default)]
struct Calls<T> {
    made: Vec<Made<T>>,
    /// The entries of a recorded failure that have answered a call.
    used: BTreeSet<usize>,
}

impl<T> Calls<T> {
    /// The entry that answers the next call, out of those with its name.
    fn entry<'c, E>(
        &mut self,
        case: &Case,
        mut named: impl Iterator<Item = (usize, &'c E)>,
        is_same: impl Fn(&E) -> bool,
    ) -> Option<&'c E> {
        let found = match case.recorded_failure {
            Some(_) => named.find(|(index, entry)| is_same(entry) && self.used.insert(*index)),
            None => named.find(|(index, _)| *index == self.made.len()),
        };
        found.map(|(_, entry)| entry)
    }
}

#[derive(Default)]
pub(super) struct Transcript {
    files: Calls<String>,
    actions: Calls<Vec<String>>,
    unrecorded: Vec<String>,
    got_error: bool,
}

impl Transcript {
    /// The case's reply to a granted call.
    pub(super) fn reply(&mut self, case: &Case, call: &Call, members: &Members) -> Result<Reply, Error> {
        let error = |kind: ErrorKind, reason: String| Error { kind: kind.as_str().to_owned(), reason };
        let (admitted, entry) = match call {
            Call::Put { file, text: written } => {
                let named = || case.files.iter().enumerate().filter(|(_, it)| it.name.as_str() == file);
                let is_same = |it: &ExpectedFile| it.text.as_ref().is_none_or(|it| text("", it, written).is_none());
                let entry = self.files.entry(case, named(), is_same);
                let rules = entry.or_else(|| Some(named().next()?.1)).map(|it| &it.rules);
                (
                    rules.map(|it| it.admit(written, Some(members))),
                    entry.map(|it| (&it.error, Some(Reply::changed_if(it.is_changed)))),
                )
            }
            Call::Run { action, arguments: given, reads_output } => {
                let named = || case.actions.iter().enumerate().filter(|(_, it)| it.name.as_str() == action);
                let is_same =
                    |it: &ExpectedAction| it.arguments.as_ref().is_none_or(|it| arguments("", it, given).is_none());
                let entry = self.actions.entry(case, named(), is_same);
                let rules = entry.or_else(|| Some(named().next()?.1)).and_then(|it| it.rules.as_ref());
                let output = entry.and_then(|it| it.output.clone());
                let reply = if *reads_output { output.map(Reply::Output) } else { Some(Reply::Changed) };
                (rules.map(|it| it.admit(given, Some(members))), entry.map(|it| (&it.error, reply)))
            }
        };
        if entry.is_none() && case.recorded_failure.is_none() {
            return Err(error(ErrorKind::Failed, "the case has no such call here".to_owned()));
        }
        admitted.transpose().map_err(|refusal| error(ErrorKind::Shape, refusal.to_string()))?;
        match entry {
            Some((Some(StubError { kind, reason }), _)) => {
                self.got_error = true;
                Err(Error { kind: (*kind).to_owned(), reason: reason.clone() })
            }
            Some((None, Some(reply))) => Ok(reply),
            _ if call.reads_output() => {
                let reason = "the case has no output for this call: add output = \"TEXT\" to its [[case.action]]";
                Err(error(ErrorKind::Failed, reason.to_owned()))
            }
            _ => {
                let (named, name) = call.subject();
                self.unrecorded.push(format!("{} {name} is not recorded like this, and succeeds", named.as_str()));
                Ok(Reply::Changed)
            }
        }
    }

    pub(super) fn record(&mut self, call: Call, result: &Result<Reply, Error>) {
        let error = result.as_ref().err().cloned();
        let answer = || error.as_ref().map_or("ok".to_owned(), |it| format!("{}: {}", it.kind, it.reason));
        match call {
            Call::Put { file, text } => {
                let shown = clean(&text, MAX_LOGGED_BYTES);
                tracing::info!(target: "picored::guest", text = shown, "file {} -> {}", clean(&file, SHORT), answer());
                self.files.made.push(Made { name: file, content: text, error });
            }
            Call::Run { action, arguments, .. } => {
                let shown = clean(&format!("{action} {arguments:?}"), MAX_LOGGED_BYTES);
                tracing::info!(target: "picored::guest", "action {shown} -> {}", answer());
                self.actions.made.push(Made { name: action, content: arguments, error });
            }
        }
    }

    pub(super) fn report(self, case: &Case, report: &mut Report) {
        if case.recorded_failure.is_some() {
            report.replayed.unrecorded.extend(self.unrecorded);
            report.replayed.got_error |= self.got_error;
            return;
        }
        let files: Vec<_> = case.files.iter().map(|it| (it.name.as_str(), &it.text, &it.error)).collect();
        let actions: Vec<_> = case.actions.iter().map(|it| (it.name.as_str(), &it.arguments, &it.error)).collect();
        let files = compare("file", &files, &self.files.made, |place, expected, found| text(place, expected, found));
        let actions =
            compare("action", &actions, &self.actions.made, |place, wanted, found| arguments(place, wanted, found));
        report.call_differences.extend([files, actions].concat());
    }
}

/// Compares the calls of one kind in order. `content` compares the text or the arguments.
fn compare<T>(
    kind: &str,
    expected: &[(&str, &Option<T>, &Option<StubError>)],
    made: &[Made<T>],
    content: impl Fn(&str, &T, &T) -> Option<Difference>,
) -> Vec<Difference> {
    let mut found = Vec::new();
    for index in 0..expected.len().max(made.len()) {
        let (place, made) = (format!("{kind} {}", index + 1), made.get(index));
        let is_denied = |made: &Made<T>| made.error.as_ref().is_some_and(|it| it.kind == ErrorKind::Denied.as_str());
        let expects_denial =
            |stub: &Option<StubError>| stub.as_ref().is_some_and(|it| it.kind == ErrorKind::Denied.as_str());
        match (expected.get(index), made) {
            (Some((name, wanted, stub)), Some(made))
                if *name == made.name && (!is_denied(made) || expects_denial(stub)) =>
            {
                found.extend(wanted.as_ref().and_then(|wanted| content(&place, wanted, &made.content)));
                // The guest may ignore a refusal, but the case must expect it.
                if let Some(Error { kind, reason }) = &made.error
                    && stub.as_ref().is_none_or(|stub| stub.kind != kind)
                {
                    found.push(Difference::new(&place, "a call that is accepted", format!("{kind}: {reason}")));
                }
            }
            (expected, made) => {
                let describe = |made: &Made<T>| match is_denied(made) {
                    true => format!("{}, which `describe` does not ask for", made.name),
                    false => made.name.clone(),
                };
                let expected = expected.map_or(NOTHING, |(name, ..)| name);
                found.push(Difference::new(place, expected, made.map_or(NOTHING.into(), describe)));
            }
        }
    }
    found
}

/// The first line in which a text differs. The final newline does not count, because the writer adds it.
fn text(place: &str, expected: &str, found: &str) -> Option<Difference> {
    let [expected, found] = [expected, found].map(|text| text.strip_suffix('\n').unwrap_or(text));
    if fits(expected, found) {
        return None;
    }
    let [expected, found] = [expected, found].map(|text| text.split('\n').collect::<Vec<_>>());
    let same = expected.iter().zip(&found).take_while(|(pattern, line)| fits(pattern, line)).count();
    let line = |lines: &[&str]| lines.get(same).map_or(NOTHING.to_owned(), |line| Value::from(*line).to_string());
    Some(Difference::new(format!("{place}, line {}", same + 1), line(&expected), line(&found)))
}

fn arguments(place: &str, expected: &[String], found: &[String]) -> Option<Difference> {
    let is_same =
        expected.len() == found.len() && expected.iter().zip(found).all(|(pattern, word)| fits(pattern, word));
    let shown = |words: &[String]| Value::from(words).to_string();
    (!is_same).then(|| Difference::new(format!("{place}, arguments"), shown(expected), shown(found)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_differing_line_is_named() {
        for (expected, found, difference) in [
            ("a\nb\n", "a\nb", None),
            ("a\n*", "a\nb\nc\n", None),
            ("a\nb*\nc", "a\nbb\nd", Some(["file 1, line 3", "\"c\"", "\"d\""])),
            ("a", "a\n\n", Some(["file 1, line 2", "nothing", "\"\""])),
            ("a\nb", "a", Some(["file 1, line 2", "\"b\"", "nothing"])),
        ] {
            let difference = difference.map(|[place, expected, found]| Difference::new(place, expected, found));
            assert_eq!(text("file 1", expected, found), difference, "{found:?}");
        }
    }
}
