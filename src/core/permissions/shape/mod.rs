//! Shapes: the forms that the config allows for the lines of a managed file and the arguments of an action.
//!
//! A shape is literal text with placeholders, such as `server {endpoint};`. A handler chooses what fills the
//! placeholders and nothing else, so this module is a security boundary. The daemon checks each text before it sends it
//! to the privileged part, which checks it again. `admit` has the rules for whole texts, `matcher` those for one line.
//! `partial` is not part of the boundary: it finds mistakes in templates.

mod admit;
mod matcher;
mod partial;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

pub use self::admit::{MAX_FILE_LEN, ShapeError};

/// The maximum length of a shape, in bytes.
pub const MAX_SHAPE_LEN: usize = 1024;
/// The maximum number of placeholders in a shape.
pub const MAX_PLACEHOLDERS: usize = 16;

/// The names and addresses of the cluster's members: all that `{member}`, `{ip}` and `{endpoint}` match in the daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// For `{member}`.
    pub names: BTreeSet<String>,
    /// For `{ip}`, `{ipv4}`, `{ipv6}` and `{ips}`.
    pub addresses: BTreeSet<IpAddr>,
    /// For `{endpoint}`.
    pub endpoints: BTreeSet<SocketAddr>,
}

/// The allowed form of one line or argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    source: String,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(String),
    Placeholder(Placeholder),
}

/// No placeholder matches an empty text, white space, a control character, or a text that starts with `-`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placeholder {
    Ip,
    Ipv4,
    Ipv6,
    Ips,
    AnyIp,
    Endpoint,
    Member,
    Number,
    Base64,
    Word,
    Value,
}

const PLACEHOLDERS: [(&str, Placeholder); 11] = [
    ("{ip}", Placeholder::Ip),
    ("{ipv4}", Placeholder::Ipv4),
    ("{ipv6}", Placeholder::Ipv6),
    ("{ips}", Placeholder::Ips),
    ("{any_ip}", Placeholder::AnyIp),
    ("{endpoint}", Placeholder::Endpoint),
    ("{member}", Placeholder::Member),
    ("{number}", Placeholder::Number),
    ("{base64}", Placeholder::Base64),
    ("{word}", Placeholder::Word),
    ("{value}", Placeholder::Value),
];
/// Escapes have the form of placeholders, because doubled braces and backslashes are literal text.
const ESCAPES: [(&str, &str); 2] = [("{lbrace}", "{"), ("{rbrace}", "}")];

/// Why a text is not a shape. Each message continues a sentence about the shape.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    /// It is empty.
    #[error("is empty")]
    Empty,
    /// It is longer than [`MAX_SHAPE_LEN`].
    #[error("has {0} bytes, the limit is {MAX_SHAPE_LEN}")]
    TooLong(usize),
    /// It has a line break or another control character than a tab.
    #[error("has the control character {0:?}")]
    Control(char),
    /// It has this placeholder, with its braces, which does not exist.
    #[error("has the unknown placeholder {0}")]
    UnknownPlaceholder(String),
    /// It has more than [`MAX_PLACEHOLDERS`].
    #[error("has {0} placeholders, the limit is {MAX_PLACEHOLDERS}")]
    TooManyPlaceholders(usize),
}

impl Shape {
    /// Parses a shape. A lower-case name in braces is a placeholder or an escape, and every other brace is literal.
    pub fn parse(source: &str) -> Result<Self, SyntaxError> {
        if source.is_empty() {
            return Err(SyntaxError::Empty);
        }
        if source.len() > MAX_SHAPE_LEN {
            return Err(SyntaxError::TooLong(source.len()));
        }
        if let Some(control) = source.chars().find(|c| is_forbidden(*c)) {
            return Err(SyntaxError::Control(control));
        }
        let (mut parts, mut literal_start, mut count) = (Vec::new(), 0, 0);
        let literal = |text: &str| (!text.is_empty()).then(|| Part::Literal(text.to_owned()));
        for (start, _) in source.match_indices('{') {
            let Some(written) = leading_placeholder(&source[start..]) else { continue };
            parts.extend(literal(&source[literal_start..start]));
            literal_start = start + written.len();
            if let Some((_, brace)) = ESCAPES.iter().find(|(name, _)| *name == written) {
                parts.extend(literal(brace));
                continue;
            }
            let known = PLACEHOLDERS.iter().find(|(name, _)| *name == written);
            let (_, placeholder) = known.ok_or_else(|| SyntaxError::UnknownPlaceholder(written.to_owned()))?;
            parts.push(Part::Placeholder(*placeholder));
            count += 1;
        }
        parts.extend(literal(&source[literal_start..]));
        if count > MAX_PLACEHOLDERS {
            return Err(SyntaxError::TooManyPlaceholders(count));
        }
        Ok(Self { source: source.to_owned(), parts })
    }

    /// All placeholders, with their braces.
    pub fn placeholders() -> [&'static str; PLACEHOLDERS.len()] {
        PLACEHOLDERS.map(|(name, _)| name)
    }

    /// Whether the shape has a placeholder that `addresses` restricts.
    pub fn has_address(&self) -> bool {
        use Placeholder::{AnyIp, Endpoint, Ip, Ips, Ipv4, Ipv6};
        self.parts.iter().any(|part| matches!(part, Part::Placeholder(Ip | Ipv4 | Ipv6 | Ips | AnyIp | Endpoint)))
    }

    /// Whether the shape has `{any_ip}`, which nothing but `addresses` restricts.
    pub fn needs_ranges(&self) -> bool {
        self.parts.contains(&Part::Placeholder(Placeholder::AnyIp))
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.source)
    }
}

/// The `{name}` at the start of `text`, if the name is in lower case.
fn leading_placeholder(text: &str) -> Option<&str> {
    let (name, _) = text.strip_prefix('{')?.split_once('}')?;
    let is_name = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'));
    is_name.then(|| &text[..name.len() + 2])
}

/// A file's line without the spaces and tabs at its end, which templates leave there unseen. Those after a backslash stay,
/// because they would end a continued line.
pub fn trim_line(line: &str) -> &str {
    let trimmed = line.trim_end_matches([' ', '\t']);
    if trimmed.ends_with('\\') { line } else { trimmed }
}

/// Whether `c` is a control character or ends a line for some program. A shape may have a literal tab.
fn is_forbidden(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}')
}
