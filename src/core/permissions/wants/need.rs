//! Whether a handler needs one of its wants, which by convention the start of the want's reason says.
//!
//! | the reason starts with | the want is |
//! |---|---|
//! | ``Needed if `KEY` is a, b or c:`` | required with one of these values in the config, and otherwise unused |
//! | ``Optional if `KEY` is a, b or c:`` | optional with one of these values, and otherwise unused |
//! | any other `Optional` or `Needed if` | optional |
//! | anything else | required |

use std::collections::BTreeMap;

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

impl Need {
    /// The need for a want with this `reason`.
    pub fn of(reason: &str, config: &BTreeMap<String, String>) -> Self {
        match Condition::of(reason) {
            Some(condition) if !config.get(condition.key).is_some_and(|value| condition.accepts(value)) => Self::Unused,
            Some(_) if reason.starts_with("Needed") => Self::Required,
            _ if ["Optional", "Needed if"].iter().any(|start| reason.starts_with(start)) => Self::Optional,
            _ => Self::Required,
        }
    }
}

/// The values of a config key for which a want is meant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition<'r> {
    pub(crate) key: &'r str,
    values: &'r str,
    /// The rest of the reason.
    pub(crate) explanation: &'r str,
}

impl<'r> Condition<'r> {
    pub(crate) fn of(reason: &'r str) -> Option<Self> {
        let rest = reason.strip_prefix("Needed if `").or_else(|| reason.strip_prefix("Optional if `"))?;
        let (key, rest) = rest.split_once("` is ")?;
        let (values, explanation) = rest.split_once(": ")?;
        Some(Self { key, values, explanation })
    }

    pub(crate) fn values(self) -> impl Iterator<Item = &'r str> {
        self.values.split(", ").flat_map(|part| part.split(" or "))
    }

    fn accepts(self, value: &str) -> bool {
        self.values().any(|own| own == value.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_and_config_decide_the_need() {
        let config = BTreeMap::from([("service".to_owned(), "b".to_owned())]);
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
            assert_eq!(Need::of(reason, &config), expected, "{reason}");
        }
    }
}
