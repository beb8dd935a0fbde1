//! A want of a handler, and whether the handler needs it with a given config.
//!
//! The attribute `need:KIND VALUE` of a description says so:
//!
//! | the attribute | the want is |
//! |---|---|
//! | none, or `required` | required |
//! | `optional` | optional |
//! | `required if KEY=a,b`, `optional if KEY=a,b` | the same with one of these values in the config, and otherwise unused |
//!
//! Components from before this attribute say it at the start of each reason. `from_reason` translates that.

use std::collections::BTreeMap;

use crate::config::Handler;
use crate::permissions::policy::quoted;
use crate::types::quoting::is_bare_key;

const PREFIX: &str = "need:";
const REQUIRED: &str = "required";
const OPTIONAL: &str = "optional";

/// Something that a component asks to be granted.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Want {
    /// `event`, `http`, `config`, ...
    pub kind: String,
    /// In the notation of that kind.
    pub value: String,
    /// The explanation for the operator.
    pub reason: String,
    /// When it applies, in the notation of the attribute.
    pub applies: String,
}

/// How much a handler with a given config needs a want.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// It does not work without.
    Required,
    /// It works without.
    Optional,
    /// The want is for another config.
    Unused,
}

impl Want {
    /// A want of a description without `need:` attributes.
    pub fn new(kind: &str, value: &str, reason: &str) -> Self {
        Self { kind: kind.into(), value: value.into(), reason: reason.into(), applies: from_reason(reason) }
    }

    /// Applies the `need:` attributes of a description to its `wants`. If it has any, the reasons no longer count.
    ///
    /// # Errors
    /// The first attribute that is malformed or has no want, with a remedy.
    pub fn declare_needs(wants: &mut [Self], attributes: &[(String, String)]) -> Result<(), String> {
        if attributes.iter().all(|(key, _)| !key.starts_with(PREFIX)) {
            return Ok(());
        }
        wants.iter_mut().for_each(|want| want.applies = REQUIRED.into());
        let mut undeclared: Vec<&mut Self> = wants.iter_mut().collect();
        for (key, need) in attributes {
            let Some(named) = key.strip_prefix(PREFIX) else { continue };
            let is_named = |want: &&mut Self| named.split_once(' ') == Some((&want.kind, &want.value));
            let Some(index) = undeclared.iter().position(is_named) else {
                return Err(format!("the attribute `{}` has no want: write {PREFIX}KIND VALUE, once", quoted(key)));
            };
            let is_valid = match need.split_once(" if ") {
                Some((level, _)) => [REQUIRED, OPTIONAL].contains(&level) && Condition::of(need).is_some(),
                None => [REQUIRED, OPTIONAL].contains(&need.as_str()),
            };
            if !is_valid {
                return Err(format!(
                    "the attribute `{}` is \"{}\": write `{REQUIRED}` or `{OPTIONAL}`, alone or before `if KEY=a,b`",
                    quoted(key),
                    quoted(need)
                ));
            }
            undeclared.remove(index).applies = need.clone();
        }
        Ok(())
    }

    /// Whether the component works without it, at least with some config.
    pub fn is_optional(&self) -> bool {
        self.applies != REQUIRED
    }

    /// How much the component needs it with the config of `handler`.
    pub fn need(&self, handler: &Handler) -> Need {
        self.need_with(&handler.config)
    }

    pub(crate) fn need_with(&self, config: &BTreeMap<String, String>) -> Need {
        match Condition::of(&self.applies) {
            Some(condition) if !config.get(condition.key).is_some_and(|value| condition.accepts(value)) => Need::Unused,
            _ if self.applies.starts_with(OPTIONAL) => Need::Optional,
            _ => Need::Required,
        }
    }

    /// The reason without the words that say when it is needed.
    pub(crate) fn explanation(&self) -> &str {
        let unconditional = || self.reason.strip_prefix("Optional: ").unwrap_or(&self.reason);
        conditional_reason(&self.reason).map_or_else(unconditional, |(_, _, explanation)| explanation)
    }
}

/// The values of a config key for which a want is meant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition<'a> {
    pub(crate) key: &'a str,
    values: &'a str,
}

impl<'a> Condition<'a> {
    /// The condition in the value of a `need:` attribute.
    pub(crate) fn of(applies: &'a str) -> Option<Self> {
        let (key, values) = applies.split_once(" if ")?.1.split_once('=')?;
        (is_bare_key(key) && !values.is_empty()).then_some(Self { key, values })
    }

    pub(crate) fn values(self) -> impl Iterator<Item = &'a str> {
        self.values.split(',').map(str::trim)
    }

    fn accepts(self, value: &str) -> bool {
        self.values().any(|own| own == value.trim())
    }
}

/// The attribute's value that stands for the start of `reason`.
fn from_reason(reason: &str) -> String {
    let conditional = conditional_reason(reason).map(|(key, values, _)| {
        let level = if reason.starts_with("Needed") { REQUIRED } else { OPTIONAL };
        format!("{level} if {key}={}", values.replace(" or ", ",").replace(", ", ","))
    });
    let is_optional = ["Optional", "Needed if"].iter().any(|start| reason.starts_with(start));
    let plain = || if is_optional { OPTIONAL } else { REQUIRED }.to_owned();
    conditional.filter(|applies| Condition::of(applies).is_some()).unwrap_or_else(plain)
}

/// The key, the values and the rest of a reason such as ``Needed if `KEY` is a, b or c: ...``.
fn conditional_reason(reason: &str) -> Option<(&str, &str, &str)> {
    let rest = reason.strip_prefix("Needed if `").or_else(|| reason.strip_prefix("Optional if `"))?;
    let (key, rest) = rest.split_once("` is ")?;
    let (values, explanation) = rest.split_once(": ")?;
    Some((key, values, explanation))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> BTreeMap<String, String> {
        BTreeMap::from([("service".to_owned(), "b".to_owned())])
    }

    /// The needs of three wants whose reasons all say otherwise than the attributes.
    fn declared(attributes: &[(&str, &str)]) -> Result<[Need; 3], String> {
        let mut wants = [("url", "The URL"), ("url", "The URL"), ("ttl", "Optional: seconds")]
            .map(|(value, reason)| Want::new("config", value, reason));
        let attributes: Vec<_> = attributes.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        Want::declare_needs(&mut wants, &attributes)?;
        Ok(wants.map(|want| want.need_with(&config())))
    }

    #[test]
    fn attributes_replace_the_reasons() {
        use Need::{Optional, Required, Unused};
        assert_eq!(declared(&[("other", "x")]), Ok([Required, Required, Optional]));
        assert_eq!(declared(&[("need:config url", "optional")]), Ok([Optional, Required, Required]));
        let both = [("need:config url", "required if service=a,bb"), ("need:config url", "optional if service=a,b")];
        assert_eq!(declared(&both), Ok([Unused, Optional, Required]));
    }

    #[test]
    fn malformed_attributes_are_errors() {
        for need in ["", "Optional", "optional if", "optional if service", "required if =a", "maybe if service=a"] {
            assert!(declared(&[("need:config url", need)]).unwrap_err().contains("write `required`"), "{need}");
        }
        for attributes in [&[("need:config zone", OPTIONAL)][..], &[("need:config ttl", OPTIONAL); 2]] {
            assert!(declared(attributes).unwrap_err().contains("has no want"), "{attributes:?}");
        }
    }

    #[test]
    fn reason_and_config_decide_the_need() {
        for (reason, expected) in [
            ("Reads the records", Need::Required),
            ("Optional: seconds", Need::Optional),
            ("Needed if the handler sees several applications: one of them", Need::Optional),
            ("Needed if `service` is a, b or c: the URL", Need::Required),
            ("Needed if `service` is a or bb: the URL", Need::Unused),
            ("Needed if `other` is b: the URL", Need::Unused),
            ("Optional if `service` is b: a token", Need::Optional),
            ("Optional if `service` is a: a token", Need::Unused),
        ] {
            assert_eq!(Want::new("config", "a", reason).need_with(&config()), expected, "{reason}");
        }
    }
}
