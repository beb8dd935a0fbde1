//! Decides whether a line could match a shape, if the tags and values in it are not known yet.
//!
//! A placeholder counts as any run of its characters here, so the answer errs towards a match. It only leads to
//! warnings, and never admits a text.

use super::matcher::{Scope, is_value};
use super::{Part, Shape};

/// One step of a pattern.
#[derive(Clone, Copy)]
struct Step {
    /// The bytes that it accepts.
    bytes: Bytes,
    /// Whether it accepts any number of them, instead of exactly one.
    repeats: bool,
}

#[derive(Clone, Copy)]
enum Bytes {
    One(u8),
    Class(fn(&u8) -> bool),
}

impl Shape {
    /// Whether `line` could have this shape in some cluster, if each `unknown` in it stands for a tag or a value.
    pub fn could_match(&self, line: &str, unknown: &str) -> bool {
        if !line.contains(unknown) {
            return self.matches(line, Scope::default());
        }
        let shape = self.parts.iter().flat_map(|part| match part {
            Part::Literal(text) => literal(text),
            Part::Placeholder(placeholder) => run(placeholder.alphabet()).to_vec(),
        });
        let pieces: Vec<_> = line.split(unknown).map(literal).collect();
        intersects(&shape.collect::<Vec<_>>(), &pieces.join(&run(is_value)[..]))
    }
}

fn literal(text: &str) -> Vec<Step> {
    text.bytes().map(|byte| Step { bytes: Bytes::One(byte), repeats: false }).collect()
}

/// One or more bytes of `class`.
fn run(class: fn(&u8) -> bool) -> [Step; 2] {
    [false, true].map(|repeats| Step { bytes: Bytes::Class(class), repeats })
}

/// Whether some text matches both patterns.
fn intersects(left: &[Step], right: &[Step]) -> bool {
    // For the current position in `left`: the positions in `right` that the same text can lead to.
    let mut reached = vec![false; right.len() + 1];
    reached[0] = true;
    for step in left.iter().map(Some).chain([None]) {
        let mut next = vec![false; reached.len()];
        for at in 0..reached.len() {
            if !reached[at] {
                continue;
            }
            let other = right.get(at);
            let overlaps = step.zip(other).is_some_and(|(step, other)| step.bytes.overlaps(other.bytes));
            let [repeats, other_repeats] = [step, other].map(|step| step.is_some_and(|step| step.repeats));
            next[at] |= repeats || (overlaps && other_repeats);
            if other_repeats || (overlaps && repeats) {
                reached[at + 1] = true;
            } else if overlaps {
                next[at + 1] = true;
            }
        }
        if step.is_some() {
            reached = next;
        }
    }
    reached[right.len()]
}

impl Bytes {
    fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::One(byte), Self::One(other)) => byte == other,
            (Self::One(byte), Self::Class(class)) | (Self::Class(class), Self::One(byte)) => class(&byte),
            // Every class has the digits.
            (Self::Class(_), Self::Class(_)) => true,
        }
    }
}
