//! A numbered list of instructions for a terminal.
//!
//! Sentences are wrapped between words. A command stays on one line, however long, so that it can be copied.

use crate::terminal::{Layout, Style};

/// The column at which the sentences of a step begin.
const INDENT: usize = 4;

enum Line {
    Text(String),
    Command(String),
}

/// One instruction, and the commands that carry it out.
pub(super) struct Step(Vec<Line>);

impl Step {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(Vec::new()).text(text)
    }

    pub(super) fn text(mut self, text: impl Into<String>) -> Self {
        self.0.push(Line::Text(text.into()));
        self
    }

    pub(super) fn command(mut self, command: impl Into<String>) -> Self {
        self.0.push(Line::Command(command.into()));
        self
    }

    pub(super) fn commands(self, commands: impl IntoIterator<Item = impl Into<String>>) -> Self {
        commands.into_iter().fold(self, Self::command)
    }

    fn render(&self, layout: Layout, mut marker: &str) -> String {
        let mut shown = String::new();
        for line in &self.0 {
            shown += &match line {
                Line::Text(text) => format!("{marker:>INDENT$}{}\n", layout.wrap(Style::Plain, INDENT, text)),
                Line::Command(command) => format!("{:INDENT$}  {}\n", "", layout.paint(Style::Cyan, command)),
            };
            marker = "";
        }
        shown
    }
}

/// The `steps` with numbers, followed by the `advice`, which has no order.
pub(super) fn render(layout: Layout, steps: &[Step], advice: &[Step]) -> String {
    let mut shown = format!("\n{}\n", layout.paint(Style::Bold, "Next steps"));
    for (index, step) in steps.iter().enumerate() {
        shown += &step.render(layout, &format!("{}. ", index + 1));
    }

    if !advice.is_empty() {
        shown += &format!("\n{}\n", layout.paint(Style::Bold, "Good to know"));
    }
    for item in advice {
        shown += &item.render(layout, "- ");
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_are_wrapped_and_commands_stay_whole() {
        let step = Step::new("Start the daemon now:").command("systemctl enable --now picored");
        let shown = render(Layout { width: 20, has_colours: false }, &[step], &[]);
        assert_eq!(shown, "\nNext steps\n 1. Start the daemon\n    now:\n      systemctl enable --now picored\n");
    }
}
