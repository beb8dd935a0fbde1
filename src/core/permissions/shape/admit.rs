//! Decides whether a handler's text may become a managed file, and its arguments a command line.
//!
//! `members` is set in the daemon. The privileged part does not know the cluster, and checks everything else.

use super::matcher::Scope;
use super::{Members, Shape, is_forbidden, trim_line};
use crate::config::{Action, Content, ManagedFile};
use crate::types::text::truncate;

/// The maximum length of a managed file's text, in bytes.
pub const MAX_FILE_LEN: usize = 256 * 1024;
/// The words of the lines that enclose a block.
const BLOCK_MARKERS: [&str; 2] = ["BEGIN picored", "END picored"];
/// The maximum number of characters that an error quotes from a line or a shape.
const MAX_QUOTED: usize = 100;
/// The maximum number of shapes that an error lists.
const MAX_LISTED: usize = 4;

/// Why a text or an argument is refused: one line of limited length, without control characters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ShapeError(String);

impl ShapeError {
    /// An error about the line or argument at `index`.
    fn at(noun: &str, index: usize, text: &str, reason: &str) -> Self {
        Self(format!("{noun} {}, {}, {reason}", index + 1, escaped(text)))
    }
}

impl ManagedFile {
    /// Checks that a handler may give the file this text.
    pub fn admit(&self, text: &str, members: Option<&Members>) -> Result<(), ShapeError> {
        if text.len() > MAX_FILE_LEN {
            return Err(ShapeError(format!("the text has {} bytes, the limit is {MAX_FILE_LEN}", text.len())));
        }
        if let Some(error) = self.refused_lines(text, members).next() {
            return Err(error);
        }
        if text.trim().is_empty() && !self.allow_empty {
            return Err(ShapeError("the text is empty, and the file does not have allow_empty = true".to_owned()));
        }
        Ok(())
    }

    /// An error for each line of `text` that the file may not have.
    pub fn refused_lines<'a>(
        &'a self,
        text: &'a str,
        members: Option<&'a Members>,
    ) -> impl Iterator<Item = ShapeError> {
        let scope = Scope { members, ranges: &self.addresses };
        // `str::lines` would hide a carriage return.
        let lines = text.split('\n').enumerate().filter(|(_, line)| !trim_line(line).is_empty());
        lines.filter_map(move |(index, line)| Some(ShapeError::at("line", index, line, &self.refusal(line, scope)?)))
    }

    fn refusal(&self, line: &str, scope: Scope<'_>) -> Option<String> {
        if self.block.is_some()
            && let Some(marker) = BLOCK_MARKERS.iter().find(|marker| line.contains(**marker))
        {
            return Some(format!("contains \"{marker}\", which marks the limits of a block"));
        }
        match &self.content {
            // A shape may end with a space itself.
            Content::Lines(shapes) if shapes.iter().any(|shape| shape.matches(line, scope)) => None,
            Content::Lines(shapes) => mismatch(shapes, trim_line(line), scope),
            Content::AnyText => line.contains('\0').then(|| "has a zero byte".to_owned()),
        }
    }
}

impl Action {
    /// Checks that a handler may run the action with these arguments: exactly one for each list of shapes.
    pub fn admit(&self, arguments: &[String], members: Option<&Members>) -> Result<(), ShapeError> {
        let (expected, given) = (self.arguments.len(), arguments.len());
        if given != expected {
            let noun = if expected == 1 { "argument" } else { "arguments" };
            return Err(ShapeError(format!("the action takes {expected} {noun}, not {given}")));
        }
        let scope = Scope { members, ranges: &self.addresses };
        for (index, (shapes, argument)) in self.arguments.iter().zip(arguments).enumerate() {
            if let Some(reason) = mismatch(shapes, argument, scope) {
                return Err(ShapeError::at("argument", index, argument, &reason));
            }
        }
        Ok(())
    }
}

/// Why `text` has none of the `shapes`, or `None` if it has one.
fn mismatch(shapes: &[Shape], text: &str, scope: Scope<'_>) -> Option<String> {
    let matches = |scope: Scope<'_>| shapes.iter().any(|shape| shape.matches(text, scope));
    if matches(scope) {
        return None;
    }
    Some(if let Some(control) = text.chars().find(|c| is_forbidden(*c)) {
        format!("has the control character {control:?}")
    } else if matches(Scope { members: None, ..scope }) {
        "has an address, port or name that belongs to no server of the cluster".to_owned()
    } else if matches(Scope::default()) {
        "has an address outside the ranges in `addresses`".to_owned()
    } else if with_port(text).is_some_and(|text| shapes.iter().any(|shape| shape.matches(&text, Scope::default()))) {
        "has port 0: set `port` in the [[app]] section of that server".to_owned()
    } else {
        let mut listed: Vec<String> = shapes.iter().take(MAX_LISTED).map(|shape| escaped(&shape.source)).collect();
        if shapes.len() > MAX_LISTED {
            listed.push(format!("{} more", shapes.len() - MAX_LISTED));
        }
        format!("does not match {}", listed.join(" or "))
    })
}

/// `text` with a valid port instead of its last `:0`, which the endpoints of an application without a port have.
fn with_port(text: &str) -> Option<String> {
    let (before, after) = text.rsplit_once(":0")?;
    (!after.starts_with(|c: char| c.is_ascii_digit())).then(|| format!("{before}:1{after}"))
}

/// The start of `text` in quotes, with its invisible characters escaped.
fn escaped(text: &str) -> String {
    format!("{:?}", truncate(text, MAX_QUOTED))
}
