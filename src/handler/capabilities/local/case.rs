//! The `[[case.file]]` and `[[case.action]]` tables of a test case: their replies, and how a run's calls differ from them.
//!
//! Writes are matched with the files in order, and runs with the actions.

use picored_core::config::case::{Case, ExpectedAction, ExpectedFile, StubError};
use picored_core::permissions::shape::Members;
use serde_json::Value;

use super::{Call, Error};
use crate::apply::ErrorKind;
use crate::handler::testing::case::compare::{Difference, NOTHING, fits};

/// A call that the guest made, and the error that it got, if any.
struct Made<T> {
    name: String,
    content: T,
    error: Option<Error>,
}

#[derive(Default)]
pub(super) struct Transcript {
    files: Vec<Made<String>>,
    actions: Vec<Made<Vec<String>>>,
}

impl Transcript {
    /// The case's reply to a granted call.
    pub(super) fn reply(&self, case: &Case, call: &Call, members: &Members) -> Result<bool, Error> {
        let error = |kind: ErrorKind, reason: String| Error { kind: kind.as_str().to_owned(), reason };
        let unexpected = || error(ErrorKind::Failed, "the case has no such call here".to_owned());
        let (admitted, stub, is_changed) = match call {
            Call::Put { file, text } => {
                let expected = case.files.get(self.files.len()).filter(|it| it.name.as_str() == file);
                let ExpectedFile { rules, error, is_changed, .. } = expected.ok_or_else(unexpected)?;
                (rules.admit(text, Some(members)), error, *is_changed)
            }
            Call::Run { action, arguments } => {
                let expected = case.actions.get(self.actions.len()).filter(|it| it.name.as_str() == action);
                let ExpectedAction { rules, error, .. } = expected.ok_or_else(unexpected)?;
                (rules.as_ref().map_or(Ok(()), |rules| rules.admit(arguments, Some(members))), error, true)
            }
        };
        admitted.map_err(|refusal| error(ErrorKind::Shape, refusal.to_string()))?;
        match stub {
            Some(StubError { kind, reason }) => Err(Error { kind: (*kind).to_owned(), reason: reason.clone() }),
            None => Ok(is_changed),
        }
    }

    pub(super) fn record(&mut self, call: Call, result: &Result<bool, Error>) {
        let error = result.as_ref().err().cloned();
        match call {
            Call::Put { file, text } => self.files.push(Made { name: file, content: text, error }),
            Call::Run { action, arguments } => self.actions.push(Made { name: action, content: arguments, error }),
        }
    }

    pub(super) fn differences(&self, case: &Case) -> Vec<Difference> {
        let files: Vec<_> = case.files.iter().map(|it| (it.name.as_str(), &it.text, &it.error)).collect();
        let actions: Vec<_> = case.actions.iter().map(|it| (it.name.as_str(), &it.arguments, &it.error)).collect();
        let files = compare("file", &files, &self.files, |place, expected, found| text(place, expected, found));
        let actions =
            compare("action", &actions, &self.actions, |place, wanted, found| arguments(place, wanted, found));
        [files, actions].concat()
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
        match (expected.get(index), made) {
            (Some((name, wanted, stub)), Some(made)) if *name == made.name && !is_denied(made) => {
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
