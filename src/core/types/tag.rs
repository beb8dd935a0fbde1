//! Tags of nodes and applications, and the text that a tag or a cluster-wide value can have.
//!
//! The text reaches files and command lines on other machines. It therefore has no space, quote or control character,
//! and cannot be mistaken for an option.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::name::TagKey;

/// The maximum length of a [`Text`], in bytes.
pub const MAX_TEXT_LEN: usize = 256;
/// The maximum number of tags of a node, and of each application.
pub const MAX_TAGS: usize = 16;
/// The maximum length of all keys and texts in the tags of a node and its applications, in bytes.
pub const MAX_TAG_BYTES: usize = 512;

/// The tags of a node or an application.
pub type Tags = BTreeMap<TagKey, Text>;

/// Why a text cannot be a tag or a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// It is empty.
    #[error("the text is empty")]
    Empty,
    /// It is longer than [`MAX_TEXT_LEN`].
    #[error("the text has {0} bytes, the limit is {MAX_TEXT_LEN}")]
    TooLong(usize),
    /// It has a character that is not allowed.
    #[error("the text has {0:?}, but only ASCII letters, digits and `._:/+=@-` are allowed")]
    Character(char),
    /// It starts with `-`.
    #[error("the text starts with `-`, which a command would read as an option")]
    LeadingDash,
}

/// The text of a tag or a value: 1 to 256 ASCII letters, digits and `._:/+=@-`, never with `-` first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Arc<str>);

impl Text {
    /// Validates `text`.
    pub fn new(text: &str) -> Result<Self, TextError> {
        if let Some(bad) = text.chars().find(|c| !c.is_ascii_alphanumeric() && !"._:/+=@-".contains(*c)) {
            return Err(TextError::Character(bad));
        }
        match text.len() {
            0 => Err(TextError::Empty),
            length if length > MAX_TEXT_LEN => Err(TextError::TooLong(length)),
            _ if text.starts_with('-') => Err(TextError::LeadingDash),
            _ => Ok(Self(text.into())),
        }
    }

    /// The text itself.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl std::str::FromStr for Text {
    type Err = TextError;

    fn from_str(text: &str) -> Result<Self, TextError> {
        Self::new(text)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_texts_are_kept_as_written() {
        for text in ["a", "v2.1-rc+3", "registry.example/app@sha256:0f", "a=b", "_", &"x".repeat(256)] {
            assert_eq!(Text::new(text).unwrap().as_str(), text);
        }
    }

    #[test]
    fn invalid_texts_say_why() {
        assert_eq!(Text::new(""), Err(TextError::Empty));
        assert_eq!(Text::new("-rf"), Err(TextError::LeadingDash));
        assert_eq!(Text::new(&"x".repeat(257)), Err(TextError::TooLong(257)));
        for bad in " \n\0;\"'$`{#,*é\u{2028}".chars() {
            assert_eq!(Text::new(&format!("a{bad}b")), Err(TextError::Character(bad)));
        }
    }

    #[test]
    fn a_text_from_the_wire_is_validated() {
        let read = |text: &str| postcard::from_bytes::<Text>(&postcard::to_stdvec(text).unwrap()).ok();
        assert_eq!((read("a;b"), read("fra")), (None, Text::new("fra").ok()));
    }
}
