//! The templates of the scheme `hmac`: text with words in braces that stand for parts of a request.
//!
//! The language stays this small. It has no conditions, no sorting and no nested hashes, so that an operator can read in a
//! review what is signed. A vendor that needs more gets a scheme of its own. The handler host fills the templates in.

use std::str::FromStr;

use super::{FieldPlace, GrantError, quoted};

/// The maximum length of a template, in bytes.
const MAX_LEN: usize = 1024;
/// The maximum number of words in a template. Each may cost the daemon's thread a pass over the body.
const MAX_WORDS: usize = 16;
const WORDS: &str = "use {method}, {path}, {body}, {body:percent}, {length}, {expires}, {secret}, {header:NAME}, \
                     {query:NAME}, {form:NAME} or {json:NAME}";

/// A checked template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Template {
    text: String,
    parts: Vec<TemplatePart>,
}

/// Plain text, or a word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    /// This text.
    Text(String),
    /// `{method}`
    Method,
    /// `{path}`, which ends before the query.
    Path,
    /// `{body}`
    Body,
    /// `{body:percent}`: the body with all but the unreserved characters percent-encoded.
    PercentBody,
    /// `{length}`: the size of the body in bytes.
    Length,
    /// `{expires}`: a time ten minutes from now, in seconds since 1970.
    Expires,
    /// `{secret}`
    Secret,
    /// `{header:NAME}`, with the name in lower case.
    Header(String),
    /// `{query:NAME}`, `{form:NAME}` or `{json:NAME}`: the field's decoded value.
    Field(FieldPlace, String),
}

impl Template {
    /// The template as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Its parts in order.
    pub fn parts(&self) -> &[TemplatePart] {
        &self.parts
    }
}

impl FromStr for Template {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        if text.len() > MAX_LEN || text.matches('{').count() > MAX_WORDS {
            let help = format!("a template has at most {MAX_LEN} bytes and {MAX_WORDS} words");
            return Err(GrantError::new("the template is too long", help));
        }

        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            let (word, after) = after.split_once('}').ok_or_else(|| GrantError::new("a `{` is not closed", WORDS))?;
            parts.push(TemplatePart::Text(before.to_owned()));
            parts.push(parse_word(word)?);
            rest = after;
        }
        parts.push(TemplatePart::Text(rest.to_owned()));
        Ok(Self { text: text.to_owned(), parts })
    }
}

fn parse_word(word: &str) -> Result<TemplatePart, GrantError> {
    let unknown = |help| GrantError::new(format!("a template has no word {{{}}}", quoted(word)), help);
    let Some((kind, name)) = word.split_once(':') else {
        return match word {
            "method" => Ok(TemplatePart::Method),
            "path" => Ok(TemplatePart::Path),
            "body" => Ok(TemplatePart::Body),
            "length" => Ok(TemplatePart::Length),
            "expires" => Ok(TemplatePart::Expires),
            "secret" => Ok(TemplatePart::Secret),
            _ => Err(unknown(WORDS)),
        };
    };

    if let Some(place) = FieldPlace::ALL.into_iter().find(|place| place.as_str() == kind) {
        place.check_name(name).map_err(unknown)?;
        return Ok(TemplatePart::Field(place, name.to_owned()));
    }
    match (kind, name) {
        ("body", "percent") => Ok(TemplatePart::PercentBody),
        ("header", _) => {
            FieldPlace::Query.check_name(name).map_err(unknown)?;
            Ok(TemplatePart::Header(name.to_ascii_lowercase()))
        }
        _ => Err(unknown(WORDS)),
    }
}
