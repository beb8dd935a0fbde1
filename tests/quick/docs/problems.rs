//! `docs/problems.md` has every kind of problem, with its level and whether the chat hears of it.

use picored_core::types::status::{Chat, ProblemKind};

use super::assert_same;
use super::pages::{page, rows, sections};

#[test]
fn every_kind_of_problem_is_documented() {
    let row = |kind: &ProblemKind| {
        let chat = match kind.chat() {
            Chat::Hears(_) => "yes",
            Chat::Warns => "later",
            Chat::Silent(_) => "no",
        };
        format!("`{kind}` | {} | {chat}", kind.level().as_str())
    };
    let kinds = sections(&page("docs/problems.md")).into_iter().find(|it| it.title == "Kinds").unwrap();
    let documented = rows(&kinds.text).iter().map(|cells| cells[..3].join(" | ")).collect();
    assert_same("docs/problems.md", "rows", &documented, &ProblemKind::KNOWN.iter().map(row).collect());
}
